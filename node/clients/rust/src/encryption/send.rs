//! Sends encrypted messages, edits and reactions.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tim_e2ee::{Content, Encrypted, Kind, Member};
use tim_wire::extension::message as keys;
use tim_wire::structs::operation;
use tim_wire::{ErrorCode, TimMessage};
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::host::Retries;
use super::{Encryption, Error, Protection, UploadedFile, message};
use crate::client::new_message_id;
use crate::messenger::Chat;
use crate::{Advice, SendError, Sent};

/// The code in the rejection of a message whose key epoch is outdated.
const STALE_KEY_EPOCH: &str = "TIM-P118";
/// How long a message waits for another client to restore the record or member list that a rewind has lost.
const OUTDATED_MAX: Duration = Duration::from_secs(10);

/// The outcome of an encrypted message that the server has stored.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct EncryptedSent {
    /// The echo.
    pub sent: Sent,
    /// The members of a room that cannot decrypt the message.
    pub excluded: Vec<Member>,
    /// The size of the ciphertext in bytes.
    pub ciphertext_bytes: usize,
    /// The size of the message's frame in bytes.
    pub frame_bytes: usize,
}

/// These methods wait for the echo, across reconnects and key changes. A conversation has one message in
/// flight, and further ones wait in the order of the calls.
impl Encryption {
    /// Encrypts and sends content of any kind. [`Kind::Application`] is sent with odType 31.
    ///
    /// # Errors
    /// [`Error::Keys`] if the conversation is not encrypted, or the peer's identity has changed.
    pub async fn send(&self, chat: &Chat, content: Content) -> Result<EncryptedSent, Error> {
        self.send_with_upload(chat, content, None, None, None).await
    }

    /// Like [`Self::send`], with an optional result of [`Self::upload`], under an `id` such as
    /// [`new_message_id`] returns.
    ///
    /// Repeating the call on this device stores the message once, also after a restart, while it is among the
    /// last 100.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_with_id(
        &self,
        chat: &Chat,
        id: i64,
        content: Content,
        file: Option<&UploadedFile>,
    ) -> Result<EncryptedSent, Error> {
        self.send_with_udtype(chat, id, content, file, None).await
    }

    /// Like [`Self::send_with_id`], with an [unauthenticated
    /// `udtype`](crate::messenger::MessengerOptions::unauthenticated_udtype).
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_with_udtype(
        &self,
        chat: &Chat,
        id: i64,
        mut content: Content,
        file: Option<&UploadedFile>,
        udtype: Option<i16>,
    ) -> Result<EncryptedSent, Error> {
        if let Some(file) = file {
            content.attachment = Some(file.attachment.clone());
        }
        self.send_with_upload(chat, content, file.map(|file| file.id.as_str()), Some(id), udtype)
            .await
    }

    /// Sends the result of [`Self::upload`] with a text, which may be empty.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_attachment(
        &self,
        chat: &Chat,
        file: &UploadedFile,
        text: &str,
    ) -> Result<EncryptedSent, Error> {
        let content = Content {
            attachment: Some(file.attachment.clone()),
            ..Content::text(text)
        };
        self.send_with_upload(chat, content, Some(&file.id), None, None)
            .await
    }

    /// Replaces the text of this account's message, as returned by [`Self::fetch_message`].
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn edit(&self, chat: &Chat, original: &TimMessage, text: &str) -> Result<EncryptedSent, Error> {
        self.send(chat, Self::edit_content(original, text)?).await
    }

    /// Returns the content that [`Self::edit`] sends, for [`Self::send_with_id`].
    ///
    /// # Errors
    /// The original is not a decrypted message.
    pub fn edit_content(original: &TimMessage, text: &str) -> Result<Content, Error> {
        if !Protection::of(original).is_decrypted() {
            return Err(Error::NotDecrypted("content"));
        }
        Ok(message::edit(original, text))
    }

    /// Sets this account's reaction to the message `mid`. An empty text removes it. If this account may not
    /// send, the removal is not encrypted.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn react(&self, chat: &Chat, mid: i64, text: &str) -> Result<EncryptedSent, Error> {
        let content = Content {
            kind: Kind::Reaction,
            target: Some(mid),
            ..Content::text(text)
        };
        let error = match self.send(chat, content).await {
            Ok(sent) => return Ok(sent),
            Err(error) => error,
        };
        let forbidden = [ErrorCode::PermissionDenied, ErrorCode::Blocked].map(ErrorCode::number);
        if !text.is_empty()
            || error
                .rejection()
                .is_none_or(|why| !forbidden.contains(&why.number))
        {
            return Err(error);
        }
        Ok(EncryptedSent {
            sent: self.client().react(chat, mid, "").await.map_err(|_| error)?,
            excluded: Vec::new(),
            ciphertext_bytes: 0,
            frame_bytes: 0,
        })
    }

    #[tim_macros::boxed]
    pub(super) async fn send_with_upload(
        &self,
        chat: &Chat,
        content: Content,
        upload: Option<&str>,
        id: Option<i64>,
        udtype: Option<i16>,
    ) -> Result<EncryptedSent, Error> {
        let _sending = self.lock_sender(chat).await;
        let od_type = match content.kind {
            Kind::Message => operation::NORMAL,
            Kind::Edit => keys::EDIT,
            Kind::Reaction => keys::REACTION,
            Kind::Application => operation::APPLICATION_FIRST,
        };
        let name = chat.into();
        let mut retries = Retries::new();
        loop {
            self.end_sessions_after_failover().await;
            let encrypted = self.encrypt(&name, &content, id).await?;
            let mut message = message::outgoing(chat, od_type, content.target, &encrypted);
            message.id = Some(id.unwrap_or_else(new_message_id));
            message.udtype = udtype;
            let upload = upload.map(|id| (keys::ATTACHMENT.to_owned(), id.to_owned()));
            // The server wakes devices for mentions and calls, and authorises burns, so it gets a copy. Other
            // clusters would reject it.
            let shared: &[&str] = match content.kind {
                _ if tim_e2ee::network::is_address(self.client().node()) => &[],
                Kind::Message => &[keys::MENTIONS, keys::RING, keys::BURNABLE],
                Kind::Edit => &[keys::ADDED_MENTIONS],
                Kind::Reaction | Kind::Application => &[],
            };
            let copies = Vec::from_iter(
                shared
                    .iter()
                    .filter_map(|key| Some(((*key).to_owned(), content.extend.get(*key)?.clone()))),
            );
            (message.extend.get_or_insert_default()).extend(upload.into_iter().chain(copies));
            let frame_bytes = self.client().frame(tim_wire::Command::Message, &message)?.len();
            let error = match self.submit(&message, &mut retries).await {
                Ok(sent) => {
                    if let (None, Some(mid)) = (content.target, sent.mid) {
                        self.device().await.sent(&name, mid);
                    }
                    return Ok(EncryptedSent {
                        sent,
                        excluded: encrypted.excluded,
                        ciphertext_bytes: encrypted.data.len(),
                        frame_bytes,
                    });
                }
                Err(error) => error,
            };
            if !matches!(&error, SendError::Rejected(why) if why.info.starts_with(STALE_KEY_EPOCH)) {
                return Err(error.into());
            }
            match id {
                Some(id) => self.device().await.invalidate_with_id(&name, &content, id),
                None => self.device().await.invalidate(&name),
            }
            if !retries.wait().await {
                return Err(error.into());
            }
        }
    }

    async fn encrypt(
        &self,
        chat: &tim_e2ee::Chat,
        content: &Content,
        id: Option<i64>,
    ) -> Result<Encrypted, tim_e2ee::Error> {
        use tim_e2ee::Error::{OutdatedMemberList, OutdatedRecord};
        let mut retries = Retries::within(OUTDATED_MAX);
        loop {
            let mut device = self.device().await;
            let result = match id {
                Some(id) => device.encrypt_with_id(chat, content, id).await,
                None => device.encrypt(chat, content).await,
            };
            drop(device);
            let is_outdated = matches!(result, Err(OutdatedRecord(_) | OutdatedMemberList(_)));
            if !is_outdated || !retries.wait().await {
                return result;
            }
        }
    }

    /// A host that fails may not have replicated the latest grants.
    async fn end_sessions_after_failover(&self) {
        if let Some(host) = self.client().host()
            && self.0.grants_host.swap(host, Ordering::Relaxed) != host
        {
            self.device().await.invalidate_all();
        }
    }

    /// Retries with the same bytes, so that the server recognises a duplicate.
    async fn submit(&self, message: &TimMessage, retries: &mut Retries) -> Result<Sent, SendError> {
        loop {
            match self.client().send_message(message.clone()).await {
                Err(error) if error.advice() == Advice::RetryLater && retries.wait().await => {}
                outcome => return outcome,
            }
        }
    }

    async fn lock_sender(&self, chat: &Chat) -> OwnedMutexGuard<()> {
        let chat = chat.canonical();
        let mut senders = self.0.senders.lock().await;
        senders.retain(|_, lock| lock.strong_count() > 0);
        let lock: Arc<Mutex<()>> = senders.get(&chat).and_then(Weak::upgrade).unwrap_or_default();
        senders.insert(chat, Arc::downgrade(&lock));
        drop(senders);
        lock.lock_owned().await
    }
}
