//! Reserves an attachment, binds it to its message, and deletes it.
//!
//! A message is submitted under a key that derives from its attachment's ID. Clients cannot choose keys, so
//! the key alone leads from a stored message to its attachment, and the commit of a message needs no
//! knowledge of attachments.

use super::{Attachments, object_name};
use crate::error::{AttachmentError, Error};
use crate::tenants::settings::settings_of;
use sha2::{Digest as _, Sha256};
use tim_core::id::{AccountId, ContentHash, ConversationId, MessageKey};
use tim_node_runtime::{clock, random};
use tim_store::attachment::{
    Attachment, AttachmentState, Carrier, Exceeded, MessageState, Quota, Replication,
};

/// Bounds the rows in the sum of an account's files.
pub(super) const FILES_PER_ACCOUNT_MAX: u64 = 100_000;
const PENDING_PER_ACCOUNT_MAX: u64 = 32;
/// The bits of a message key that number the messages submitted with one attachment. They are 0 in its ID.
const ATTEMPT_BITS: u8 = 0b111;
/// How often a record is read again after a concurrent change.
const CONFLICTS_MAX: usize = 4;

/// Returns the ID of the attachment that a message would carry.
pub(crate) fn attachment_id(mut message: MessageKey) -> MessageKey {
    message.0[15] &= !ATTEMPT_BITS;
    message
}

/// Returns the ID of the copy of an address's attachment. Another cluster has chosen `id`, which must not
/// name a local file.
pub(super) fn copy_id(sender: &AccountId, conversation: ConversationId, id: MessageKey) -> MessageKey {
    let hash = Sha256::digest([&conversation.0[..], &id.0, sender.as_bytes()].concat());
    attachment_id(MessageKey(std::array::from_fn(|index| hash[index])))
}

pub(crate) fn parse_id(text: &str) -> Option<MessageKey> {
    let id = MessageKey(u128::from_str_radix(text, 16).ok()?.to_be_bytes());
    (id.to_string() == text).then_some(id)
}

fn add_carrier(
    attachment: &mut Attachment,
    client_id: Option<i64>,
    content: ContentHash,
) -> Result<MessageKey, AttachmentError> {
    let AttachmentState::Stored { carriers, .. } = &mut attachment.state else {
        return Err(AttachmentError::NotUploaded);
    };
    let attempt = u8::try_from(carriers.len())
        .ok()
        .filter(|attempt| *attempt <= ATTEMPT_BITS);
    let mut key = attachment.id;
    key.0[15] |= attempt.ok_or(AttachmentError::AlreadySent)?;
    carriers.push(Carrier {
        key,
        client_id,
        content,
    });
    Ok(key)
}

pub(super) fn conflict() -> Error {
    Error::overloaded("the attachment is being changed by another request: try again")
}

impl Attachments {
    /// Returns when a step that begins now must be complete, in Unix milliseconds.
    pub(super) fn deadline_ms(&self) -> i64 {
        clock::wall_ms().saturating_add_unsigned(self.config().pending_seconds * 1_000)
    }

    /// Returns the key that sets an account's quota, and its bytes.
    pub(crate) async fn quota_of(&self, owner: &AccountId) -> Result<(&'static str, u64), Error> {
        let settings = settings_of(&self.runtime, owner).await?;
        Ok(
            match settings.and_then(|settings| settings.quotas.attachment_bytes_per_account_max) {
                Some(own) => ("tenants.list.quotas.attachment_bytes_per_account_max", own),
                None => ("attachments.quota_bytes", self.config().quota_bytes),
            },
        )
    }

    /// Creates a record if the file fits the size limit, the cluster's ceiling and the owner's quota.
    #[crate::boxed]
    pub(crate) async fn reserve(
        &self,
        (owner, conversation): (&AccountId, ConversationId),
        (name, media_type): (String, String),
        size: u64,
    ) -> Result<Attachment, Error> {
        self.check_reservable().await?;
        let config = self.config();
        let databases = &self.runtime.databases;
        if size > config.file_bytes_max {
            self.runtime.metrics.limit_reached("attachments.file_bytes_max");
            let limit = config.file_bytes_max;
            return Err(AttachmentError::TooLarge { size, limit }.into());
        }
        let attachment = Attachment {
            owner: owner.clone(),
            id: attachment_id(random::message_key()),
            conversation,
            name,
            media_type,
            size,
            expires_ms: self.deadline_ms(),
            state: AttachmentState::Reserved,
            version: 0,
            evidence_of: None,
            replication: Replication::default(),
        };
        let (key, limit) = self.quota_of(owner).await?;
        let quota = Quota {
            bytes: limit,
            files: FILES_PER_ACCOUNT_MAX,
            pending: PENDING_PER_ACCOUNT_MAX,
        };
        let space = self.ceiling.reserve_soon(&self.runtime, size).await?;
        let mut reserved = databases.reserve_attachment(&attachment, quota).await?;
        if reserved.is_err() && self.sweep_pending(owner).await? {
            reserved = databases.reserve_attachment(&attachment, quota).await?;
        }
        let Err(exceeded) = reserved else {
            space.keep();
            return Ok(attachment);
        };
        self.runtime.metrics.limit_reached(key);
        Err(Error::Attachment(match exceeded {
            Exceeded::Bytes { used } => AttachmentError::QuotaExceeded {
                size,
                used,
                limit,
                key,
            },
            Exceeded::Files => AttachmentError::TooManyFiles(quota.files),
            Exceeded::Pending => AttachmentError::TooManyPending(quota.pending),
        }))
    }

    /// Returns an upload that has not been released. Clients cannot write to a copy or send it.
    pub(crate) async fn find(&self, owner: &AccountId, id: MessageKey) -> Result<Attachment, Error> {
        let found = self.find_any(owner, id).await?;
        match found.replication.copy_of {
            None => Ok(found),
            Some(_) => Err(AttachmentError::NoSuchUpload.into()),
        }
    }

    /// Returns an upload or a copy that has not been released.
    #[crate::boxed]
    pub(super) async fn find_any(&self, owner: &AccountId, id: MessageKey) -> Result<Attachment, Error> {
        let found = self.runtime.databases.find_attachment(owner, id).await?;
        let found = found.filter(|found| !found.is_released());
        Ok(found.ok_or(AttachmentError::NoSuchUpload)?)
    }

    /// Records that a message is about to be submitted with an attachment, and returns the key to submit it
    /// under. Until one of them is stored, different messages get different keys, because two entries must
    /// never share one.
    #[crate::boxed]
    pub(crate) async fn bind(
        &self,
        mut attachment: Attachment,
        client_id: Option<i64>,
        content: ContentHash,
    ) -> Result<MessageKey, Error> {
        for _ in 0..CONFLICTS_MAX {
            let is_same = |carrier: &&Carrier| (carrier.client_id, carrier.content) == (client_id, content);
            let earlier = attachment.carriers().iter().find(is_same).copied();
            if self.message_state(&attachment).await? != MessageState::Absent {
                return self.key_of_retry(&attachment, earlier).await;
            }
            let key = match earlier {
                Some(carrier) => carrier.key,
                None => add_carrier(&mut attachment, client_id, content)?,
            };
            // Also for a retry: the new version stops a sweep that has just found the message absent.
            attachment.expires_ms = self.deadline_ms();
            if self.runtime.databases.replace_attachment(&mut attachment).await? {
                return Ok(key);
            }
            attachment = self.find(&attachment.owner, attachment.id).await?;
        }
        Err(conflict())
    }

    /// Once its message is stored, an attachment accepts only retries of it. The home recognises those by the
    /// client's ID, and the session echoes them only if they have a new key.
    async fn key_of_retry(
        &self,
        attachment: &Attachment,
        earlier: Option<Carrier>,
    ) -> Result<MessageKey, Error> {
        let earlier = earlier.filter(|carrier| carrier.client_id.is_some());
        let earlier = earlier.ok_or(AttachmentError::AlreadySent)?;
        match self
            .runtime
            .databases
            .message_state(&attachment.conversation, earlier)
            .await?
        {
            MessageState::Absent => Err(AttachmentError::AlreadySent.into()),
            MessageState::Erased | MessageState::Live => Ok(random::message_key()),
        }
    }

    /// Returns the highest state of any message that was submitted with an attachment. Those of a cancelled
    /// room count as erased.
    pub(super) async fn message_state(&self, attachment: &Attachment) -> Result<MessageState, Error> {
        let mut state = MessageState::Absent;
        for carrier in attachment.carriers() {
            let found = self
                .runtime
                .databases
                .message_state(&attachment.conversation, *carrier);
            state = state.max(found.await?);
        }
        let databases = &self.runtime.databases;
        if state == MessageState::Live && databases.is_cancelled_room(&attachment.conversation).await? {
            return Ok(MessageState::Erased);
        }
        Ok(state)
    }

    /// Deletes an upload that has not been submitted with a message. Succeeds if it is gone already.
    #[crate::boxed]
    pub(crate) async fn cancel(&self, owner: &AccountId, id: MessageKey) -> Result<(), Error> {
        for _ in 0..CONFLICTS_MAX {
            let Some(attachment) = self.runtime.databases.find_attachment(owner, id).await? else {
                return Ok(());
            };
            if !attachment.carriers().is_empty() {
                return Err(AttachmentError::AlreadySent.into());
            }
            if self.delete(attachment).await? {
                return Ok(());
            }
        }
        Err(conflict())
    }

    /// Releases a record, then deletes the content and the record. Returns `false`, and does nothing, if the
    /// record has changed since it was read.
    #[crate::boxed]
    pub(super) async fn delete(&self, mut attachment: Attachment) -> Result<bool, Error> {
        let databases = &self.runtime.databases;
        let (multipart, is_released) = match &attachment.state {
            AttachmentState::Reserved | AttachmentState::Stored { .. } => (None, false),
            AttachmentState::Receiving { multipart } => (multipart.clone(), false),
            AttachmentState::Released { multipart } => (multipart.clone(), true),
            AttachmentState::Partial(_) => (None, false),
            AttachmentState::PartialReleased(_) => (None, true),
        };
        if !is_released {
            attachment.state = match attachment.state {
                AttachmentState::Partial(parts) => AttachmentState::PartialReleased(parts),
                _ => AttachmentState::Released {
                    multipart: multipart.clone(),
                },
            };
            (attachment.name, attachment.media_type) = Default::default();
            if !databases.replace_attachment(&mut attachment).await? {
                return Ok(false);
            }
            self.deleted.add(1, &[]);
        }
        let Some(blobs) = self.deletable().await? else {
            // The record has lost its key, and stays for the first scan after a takeover.
            return Ok(true);
        };
        let name = object_name(attachment.id);
        if let AttachmentState::PartialReleased(parts) = &attachment.state {
            self.delete_parts(&name, parts).await?;
        }
        let deleted = Box::pin(blobs.delete(&name, multipart.as_deref())).await;
        deleted.map_err(|error| self.store_failed(&error))?;
        // During a repartition the row stays, for a later sweep.
        databases
            .delete_attachment(&attachment.owner, attachment.id)
            .await?;
        Ok(true)
    }
}
