//! The backend's own messages in rooms.
//!
//! Their sender is [`AccountId::system`], also if they display an account. They therefore answer nobody's
//! unread messages, no block applies to them, and no member is their author.

use super::SendPath;
use super::once::Sent;
use super::submit::Prepared;
use crate::chat::Chat;
use crate::command::{Body, Command};
use crate::content::edit::RESERVED_PREFIX;
use crate::error::Error;
use crate::principal::Principal;
use tim_catalogue::administration::AGAINST_THE_RULES;
use tim_core::conversation::RoomOperation;
use tim_core::feature::FeatureLevel;
use tim_core::id::{AccountId, ContentHash, RoomId};
use tim_core::placement;
use tim_wire::extension::message::{DISPLAYED_AUTHOR, MENTIONS, REPLY_TO, SILENT, VISIBLE_TO};
use tim_wire::structs::{message_kind, operation};
use tim_wire::{ErrorCode, TimMessage};

/// An earlier node refuses the sender, and would deliver a message for one member to all.
pub(crate) const BACKEND_LEVEL: FeatureLevel = FeatureLevel(8);

/// Where and how the backend posts a message.
#[derive(Debug)]
pub struct Posting {
    pub room: RoomId,
    /// The account to display as its author.
    pub from: Option<AccountId>,
    /// Keeps it out of unread counts and push.
    pub is_silent: bool,
    /// The only member who may read it.
    pub visible_to: Option<AccountId>,
}

fn unavailable(detail: &'static str) -> Error {
    Error::refused(ErrorCode::Interface, &AGAINST_THE_RULES, detail)
}

impl Posting {
    /// Validates the content, and adds the server's keys.
    fn body(&self, mut message: TimMessage) -> Result<Body, Error> {
        for key in message.extend.iter().flatten().map(|(key, _)| key.as_str()) {
            if key == MENTIONS && (self.is_silent || self.visible_to.is_some()) {
                let detail = "mentions: cannot be combined with silent or visibleTo; leave it out";
                return Err(Error::Invalid(detail.to_owned()));
            }
            if key.starts_with(RESERVED_PREFIX) && ![MENTIONS, REPLY_TO].contains(&key) {
                return Err(Error::Invalid(format!(
                    "extend: keys that begin with {RESERVED_PREFIX} are reserved; choose another name"
                )));
            }
        }
        message.ms_type = message_kind::ROOM;
        message.od_type = operation::NORMAL;
        let mut body = Body::validated(message, Some(&self.room))?;
        self.mark(&mut body.0);
        Ok(body)
    }

    /// Adds the server's keys to a validated message.
    pub(crate) fn mark(&self, message: &mut TimMessage) {
        for (key, value) in [
            (DISPLAYED_AUTHOR, self.from.as_ref().map(AccountId::as_str)),
            (SILENT, self.is_silent.then_some("1")),
            (VISIBLE_TO, self.visible_to.as_ref().map(AccountId::as_str)),
        ] {
            if let Some(value) = value {
                let extend = message.extend.get_or_insert_default();
                extend.insert(key.to_owned(), value.to_owned());
            }
        }
    }
}

impl SendPath {
    /// Stores a message of the backend, unless the room has one with the same `id`.
    #[crate::boxed]
    pub async fn post_as_backend(&self, posting: &Posting, message: TimMessage) -> Result<Sent, Error> {
        let id = message.id.filter(|id| *id != 0);
        let id = id.ok_or_else(|| Error::Invalid("id: must be an integer other than 0".to_owned()))?;
        let body = posting.body(message)?;
        let found = self.access.room(&posting.room).await?;
        if found.is_none_or(|room| room.cancelled) {
            return Err(Error::NoSuchRoom(None));
        }
        if let Some(sent) = self.posted_earlier(&posting.room, id).await? {
            return Ok(sent);
        }
        self.admit_posting(posting).await?;
        let command = Command::SendToRoom {
            room: posting.room.clone(),
            operation: RoomOperation::Message,
            body,
        };
        let not_stored = || Error::Invalid("message: it cannot be stored in this room".to_owned());
        let Prepared::Store(mut draft) = self.prepare(&Principal::backend(), command).await? else {
            return Err(not_stored());
        };
        draft.submission.content_hash = ContentHash::ANY;
        if let Some(member) = &posting.visible_to {
            draft.submission.peer = member.clone();
        }
        if posting.is_silent {
            draft.submission.key = draft.submission.key.silenced();
        }
        let (entry, is_repeat) = Box::pin(self.store(draft)).await?.ok_or_else(not_stored)?;
        if !is_repeat {
            return Ok(Sent::of(&entry, false, true));
        }
        let first = self.posted_earlier(&posting.room, id).await?;
        Ok(first.unwrap_or_else(|| Sent::of(&entry, true, false)))
    }

    #[crate::boxed]
    async fn posted_earlier(&self, room: &RoomId, id: i64) -> Result<Option<Sent>, Error> {
        let conversation = placement::room_conversation(room);
        let sender = AccountId::system();
        let databases = &self.runtime.databases;
        let found = databases.message_with_id(&conversation, (&sender, id)).await?;
        Ok(found.map(|(entry, _)| Sent::of(&entry, true, true)))
    }

    /// Checks the cluster, the displayed account and the limits of the room's tenant.
    #[crate::boxed]
    async fn admit_posting(&self, posting: &Posting) -> Result<(), Error> {
        let store = self.runtime.databases.store();
        if store.features().level() < BACKEND_LEVEL {
            return Err(unavailable(
                "the backend can post only at feature level 8: finish the upgrade, and remove upgrade.hold_feature_level",
            ));
        }
        if posting.visible_to.is_some() && store.topology().is_some() {
            return Err(unavailable(
                "visibleTo is not available with several data centres: send a direct message or a system message",
            ));
        }
        if let Some(from) = &posting.from {
            self.accounts.require(from).await?;
        }
        if !self.access.has_tenants() {
            return Ok(());
        }
        if let Some(from) = &posting.from {
            let author = Principal::administered(from.clone(), None);
            let room = Chat::Room(posting.room.clone());
            self.access
                .admit_id(&author, &room, Error::NoSuchRoom(None))
                .await?;
        }
        if let Some(tenant) = self.runtime.tenant_of_room(&posting.room).await? {
            self.tenants.limits.count_message(&tenant)?;
            if let Some(turn) = self.tenants.limits.turn(&tenant) {
                _ = turn.await;
            }
        }
        Ok(())
    }
}
