//! Command 98, and its requests about the conversation list and devices.

use bytes::Bytes;
use tim_wire::extension::{self, TimDevice, TimLimits, TimReceipt, TimRequest, TimResponse, op};
use tim_wire::{Encoding, ErrorCode, WireStruct as _};
use tokio::sync::oneshot;

use super::{Chat, ConversationList, request};
use crate::client::new_message_id;
use crate::driver::Order;
use crate::{Client, Rejection, RequestError};

/// Marks a client frame as JSON.
const JSON_FLAG: u8 = 0x80;
const PAGE_SIZE: i32 = 100;
/// Ends a sync of a list that changes faster than it is read. The next sync continues it.
const SYNC_PAGES_MAX: usize = 1000;

/// Requests of command 98. They are not resent after a disconnect. One that changes something may have taken
/// effect despite [`RequestError::Timeout`] or [`RequestError::Disconnected`], and is safe to repeat.
impl Client {
    /// Sends any request of command 98 under a new `id`, and returns its response. It is not resent after a
    /// disconnect.
    ///
    /// # Errors
    /// A response with an `error` is [`RequestError::Rejected`].
    pub async fn call(&self, request: TimRequest) -> Result<TimResponse, RequestError> {
        match self.courier() {
            Some(courier) => courier.call(request).await,
            None => self.call_directly(request).await,
        }
    }

    /// Bypasses an address's outbox.
    pub(crate) async fn call_directly(&self, request: TimRequest) -> Result<TimResponse, RequestError> {
        let (id, frame) = self.request_frame(request)?;
        let (waiting, response) = oneshot::channel();
        self.order(Order::Call { id, frame, waiting }).await?;
        response.await.unwrap_or(Err(RequestError::Closed))
    }

    /// Encodes a request under a new `id`.
    pub(super) fn request_frame(&self, request: TimRequest) -> Result<(i64, Bytes), RequestError> {
        let id = new_message_id();
        let flag = if self.encoding == Encoding::Json {
            JSON_FLAG
        } else {
            0
        };
        let payload = TimRequest { id, ..request }.encode_payload(self.encoding);
        let frame = Bytes::from([&[extension::COMMAND | flag], &payload[..]].concat());
        let frame = self.checked(frame).map_err(|error| {
            RequestError::Rejected(Rejection {
                number: ErrorCode::Parameters.number(),
                info: error.to_string(),
            })
        })?;
        Ok((id, frame))
    }

    /// Applies the changes since the list's last sync. Call it after each login, on
    /// [`Update::Changed`](super::Update::Changed), after messages and periodically. After a
    /// [rewind](super::Update::Rewind) it loads the whole list again.
    ///
    /// # Errors
    /// The list keeps the pages that have arrived, and the next call continues after them.
    pub async fn sync_conversations(&self, list: &mut ConversationList) -> Result<(), RequestError> {
        for _ in 0..SYNC_PAGES_MAX {
            list.follow(self.rewind_epoch());
            let request = TimRequest {
                token: list.token().map(str::to_owned),
                limit: Some(PAGE_SIZE),
                include_hidden: list.includes_hidden.then_some(true),
                archived: list.is_archive.then_some(true),
                ..request(op::CONVERSATIONS)
            };
            let page = self.call(request).await?;
            let more = page.more == Some(true);
            list.apply(page);
            if !more && list.rewind_epoch() == self.rewind_epoch() {
                break;
            }
        }
        Ok(())
    }

    /// Advances this account's read position to `mid`, on all of its devices.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn mark_read(&self, chat: &Chat, mid: i64) -> Result<(), RequestError> {
        self.change(TimRequest {
            mid: Some(mid),
            ..chat.request(op::READ)
        })
        .await
    }

    /// [`Self::mark_read`] for a read that may have waited in a queue. It removes no unread mark, because
    /// another device may have set one since.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn send_queued_read(&self, chat: &Chat, mid: i64) -> Result<(), RequestError> {
        self.change(TimRequest {
            mid: Some(mid),
            checkpoint: Some(String::new()),
            ..chat.request(op::READ)
        })
        .await
    }

    /// Removes the unread mark of the list entry that had this `checkpoint`, and keeps a later one. `None`
    /// removes any.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn remove_unread_mark(
        &self,
        chat: &Chat,
        checkpoint: Option<String>,
    ) -> Result<(), RequestError> {
        self.change(TimRequest {
            marked_unread: Some(false),
            checkpoint,
            ..chat.request(op::PREFERENCES)
        })
        .await
    }

    /// Returns the members' read positions.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn receipts(&self, chat: &Chat) -> Result<Vec<TimReceipt>, RequestError> {
        let mut receipts = Vec::new();
        let mut token = None;
        loop {
            let request = TimRequest {
                token,
                limit: Some(PAGE_SIZE),
                ..chat.request(op::RECEIPTS)
            };
            let page = self.call(request).await?;
            receipts.extend(page.receipts.unwrap_or_default());
            token = page.token;
            if page.more != Some(true) {
                return Ok(receipts);
            }
        }
    }

    /// Sets whether this account's list shows the conversation first.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn set_pinned(&self, chat: &Chat, pinned: bool) -> Result<(), RequestError> {
        self.change(TimRequest {
            pinned: Some(pinned),
            ..chat.request(op::PREFERENCES)
        })
        .await
    }

    /// Sets whether this account's notifications for the conversation are off.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn set_muted(&self, chat: &Chat, muted: bool) -> Result<(), RequestError> {
        self.change(TimRequest {
            muted: Some(muted),
            ..chat.request(op::PREFERENCES)
        })
        .await
    }

    /// Marks the conversation as unread on all of this account's devices, or removes the mark. Reading
    /// further removes it too. Other accounts keep seeing the same read position.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn set_marked_unread(&self, chat: &Chat, marked: bool) -> Result<(), RequestError> {
        self.change(TimRequest {
            marked_unread: Some(marked),
            ..chat.request(op::PREFERENCES)
        })
        .await
    }

    /// Removes the conversation from this account's list until it has a message after `mid`, by default the
    /// newest.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn hide(&self, chat: &Chat, mid: Option<i64>) -> Result<(), RequestError> {
        self.change(TimRequest {
            mid,
            ..chat.request(op::HIDE)
        })
        .await
    }

    /// Notifies the other members that this account is typing. Repeat it every few seconds.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn send_typing(&self, chat: &Chat) -> Result<(), RequestError> {
        self.change(chat.request(op::TYPING)).await
    }

    /// Names the room that the app shows, if any. This connection then receives other accounts' `typing` and
    /// `read` events only for that room and for direct conversations. Repeat it after each login, and fetch
    /// the room's [receipts](Self::receipts) after it.
    ///
    /// # Errors
    /// As [`Self::call`]. A node of 0.8.0 rejects it, and keeps sending all events.
    pub async fn watch(&self, room: Option<&str>) -> Result<(), RequestError> {
        let request = TimRequest {
            room: room.map(str::to_owned),
            ..request(op::WATCH)
        };
        self.call_directly(request).await.map(drop)
    }

    /// Returns this account's devices that have logged in with an ID.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn devices(&self) -> Result<Vec<TimDevice>, RequestError> {
        Ok(self.call(request(op::DEVICES)).await?.devices.unwrap_or_default())
    }

    /// Deletes a device and ends its session.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn remove_device(&self, id: &str) -> Result<(), RequestError> {
        self.change(TimRequest {
            device: Some(id.to_owned()),
            ..request(op::REMOVE_DEVICE)
        })
        .await
    }

    /// Returns the size limit and quota of attachments.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn limits(&self) -> Result<TimLimits, RequestError> {
        Ok(self.call(request(op::INFO)).await?.limits.unwrap_or_default())
    }

    pub(super) async fn change(&self, request: TimRequest) -> Result<(), RequestError> {
        self.call(request).await.map(drop)
    }
}
