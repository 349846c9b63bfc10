//! Binds an upload to the message that names it.

use super::SendPath;
use crate::attachments::parse_id;
use crate::chat::Chat;
use crate::command::Body;
use crate::error::{AttachmentError, Error};
use crate::principal::Principal;
use tim_core::id::MessageKey;
use tim_node_runtime::session::Envelope;
use tim_wire::extension::message::{ATTACHMENT, ATTACHMENT_NAME, ATTACHMENT_SIZE, ATTACHMENT_TYPE};
use tim_wire::{Tid, TimMessage};

fn has_key(message: &TimMessage, key: &str) -> bool {
    let extend = message.extend.as_ref();
    extend.is_some_and(|extend| extend.contains_key(key))
}

impl SendPath {
    /// If a message names an attachment, stamps its details and returns the key that the message must be
    /// stored under.
    pub(super) async fn attachment_key(
        &self,
        from: &Principal,
        chat: impl FnOnce() -> Chat,
        body: &mut Body,
    ) -> Result<Option<MessageKey>, Error> {
        if !has_key(&body.0, ATTACHMENT) {
            return Ok(None);
        }
        self.attach(from, &chat(), &mut body.0).await.map(Some)
    }

    /// Describes a message's attachment in its `extend`, and returns the key under which it must be
    /// submitted.
    #[crate::boxed]
    async fn attach(
        &self,
        principal: &Principal,
        chat: &Chat,
        message: &mut TimMessage,
    ) -> Result<MessageKey, Error> {
        let extend = message.extend.get_or_insert_default();
        let id = extend
            .get(ATTACHMENT)
            .and_then(|id| parse_id(id))
            .ok_or_else(|| {
                Error::Invalid(format!(
                    "message.extend: {ATTACHMENT} must be the ID of an upload"
                ))
            })?;
        let attachment = self.attachments.find(&principal.account, id).await?;
        if attachment.conversation != chat.conversation(&principal.account) {
            return Err(AttachmentError::NoSuchUpload.into());
        }
        extend.insert(ATTACHMENT_NAME.to_owned(), attachment.name.clone());
        extend.insert(ATTACHMENT_TYPE.to_owned(), attachment.media_type.clone());
        extend.insert(ATTACHMENT_SIZE.to_owned(), attachment.size.to_string());
        let (_, content) = Envelope::seal(message.clone(), &Tid::default(), None, None);
        let client_id = message.id.filter(|id| *id != 0);
        self.attachments.bind(attachment, client_id, content).await
    }
}
