//! Pinned messages. A pin is only a `mid`, so each reader gets a message only if its own history has it.

use super::history::response;
use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::{Chat, Visibility};
use crate::draft::Draft;
use crate::error::Error;
use crate::fields::required;
use crate::policy::{
    BotsToo, Carries, Exclusive, NoBots, NoContent, NoFetch, NoSuchRoom, NotAMember, WritePath,
};
use crate::principal::Principal;
use crate::service::Service;
use futures::future::join;
use tim_core::conversation::{MAX_PINS, Operation, PinChange, Refusal, RoomBody, RoomOperation};
use tim_core::id::{AccountId, Mid};
use tim_wire::extension::{TimResponse, op};

pub(super) enum Request {
    Change(Chat, PinChange),
    List { chat: Chat, before: Option<Mid> },
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(
            op::PIN_MESSAGE,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            Carries(WritePath::Pin),
        )
        .decode(|fields| {
            let mid = fields.mid()?;
            let pinned = required(fields.pinned, "pinned")?;
            Ok(Self::Change(fields.chat()?, PinChange { mid, pinned }))
        }),
        declare(op::PINS, Exclusive, BotsToo, NoFetch, NotAMember, NoContent).decode(|fields| {
            let before = fields.optional_mid()?;
            let chat = fields.chat()?;
            Ok(Self::List { chat, before })
        }),
    ];

    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        match self {
            Self::Change(chat, change) => service.pin_message(principal, &chat, change).await?,
            Self::List { chat, before } => return service.pins(principal, &chat, before, bytes_max).await,
        }
        Ok(TimResponse::default())
    }
}

impl Service {
    /// Pins or unpins a message for all members. In a room, the principal is a manager or
    /// [`Principal::system`].
    #[crate::boxed]
    pub async fn pin_message(
        &self,
        principal: &Principal,
        chat: &Chat,
        change: PinChange,
    ) -> Result<(), Error> {
        let account = &principal.account;
        let databases = &self.runtime.databases;
        self.accounts
            .refuse_address(&principal.account, "a pinned message")?;
        self.access.check_chat(account, chat)?;
        self.access.admit_chat(principal, chat).await?;
        let vouched = self.may_pin(principal, chat, change).await?;
        let conversation = chat.conversation(account);
        let visibility = async {
            if change.pinned && *account != AccountId::system() {
                self.access.readable(account, chat).await
            } else {
                Ok(Visibility::all())
            }
        };
        let (visibility, pins) = join(visibility, databases.pins(&conversation)).await;
        let visibility = visibility?;
        let pins = pins?;
        if change.pinned {
            let found = databases.entry_by_mid(&conversation, change.mid).await?;
            let found = found.filter(|entry| entry.kind.is_message() && visibility.shows(entry));
            if !found.ok_or(Refusal::NoSuchMessage)?.is_for_all() {
                let detail = "request.mid: the message is for one member, and pins are for all; pin another";
                return Err(Error::Invalid(detail.to_owned()));
            }
        }
        if pins.contains(&change.mid) == change.pinned {
            return Ok(());
        }
        let mut changes = Vec::new();
        if change.pinned && pins.len() >= MAX_PINS {
            // Erasure and retention leave pins behind, which no client can see and remove.
            let kept = databases
                .existing_messages(&conversation, &Visibility::all(), &pins)
                .await?;
            let stale = pins.iter().filter(|mid| !kept.contains(mid));
            changes.extend(stale.map(|&mid| PinChange { mid, pinned: false }));
        }
        if change.pinned && pins.len() >= MAX_PINS && changes.is_empty() {
            let hidden = self.oldest_hidden_pin(account, chat, &pins).await?;
            changes.extend(hidden.map(|mid| PinChange { mid, pinned: false }));
        }
        changes.push(change);
        for change in changes {
            let operations = (Operation::Pin, RoomOperation::Pin);
            let mut draft = Draft::in_chat(principal, chat, operations, change.to_body());
            draft.submission.vouched = vouched;
            self.send_path.commit(draft).await?;
        }
        Ok(())
    }

    /// Returns the pinned messages below `before` that the principal may read, highest `mid` first.
    async fn pins(&self, principal: &Principal, chat: &Chat, before: Option<Mid>, bytes_max: usize) -> Reply {
        self.accounts
            .refuse_address(&principal.account, "a pinned message")?;
        let viewer = &principal.account;
        let conversation = chat.conversation(&principal.account);
        let visibility = self.access.readable(viewer, chat).await?;
        let mut pins = self.runtime.databases.pins(&conversation).await?;
        pins.retain(|mid| before.is_none_or(|before| *mid < before));
        let databases = &self.runtime.databases;
        let page = databases.messages_by_mid(&conversation, &visibility, &pins, bytes_max);
        Ok(response(page.await?, viewer, pins.len(), bytes_max))
    }

    /// Returns the `mid`s of all pinned messages, for an administrator. `account` is the other side of a
    /// [`Chat::Peer`].
    #[crate::boxed]
    pub async fn pinned_mids(&self, account: &AccountId, chat: &Chat) -> Result<Vec<Mid>, Error> {
        if let Chat::Room(room) = chat {
            self.access.room(room).await?.ok_or(Error::NoSuchRoom(None))?;
        }
        let conversation = chat.conversation(account);
        let pins = self.runtime.databases.pins(&conversation).await?;
        Ok(self
            .runtime
            .databases
            .existing_messages(&conversation, &Visibility::all(), &pins)
            .await?)
    }

    /// Returns a pin that the account cannot list, and so cannot remove itself.
    #[crate::boxed]
    async fn oldest_hidden_pin(
        &self,
        account: &AccountId,
        chat: &Chat,
        pins: &[Mid],
    ) -> Result<Option<Mid>, Error> {
        if *account == AccountId::system() {
            return Ok(None);
        }
        let visibility = self.access.readable(account, chat).await?;
        let conversation = chat.conversation(account);
        let databases = &self.runtime.databases;
        let visible = databases
            .existing_messages(&conversation, &visibility, pins)
            .await?;
        Ok(pins.iter().rfind(|mid| !visible.contains(mid)).copied())
    }

    /// Returns whether something other than friendship allows it in a direct conversation.
    async fn may_pin(&self, principal: &Principal, chat: &Chat, change: PinChange) -> Result<bool, Error> {
        match chat {
            Chat::Room(room) => self
                .access
                .moderated_room(principal, room, RoomOperation::Pin)
                .await
                .map(|_| false),
            Chat::Peer(peer) if *peer == principal.account => Ok(true),
            Chat::Peer(_) if !change.pinned => {
                self.access.require_administered(principal).await.map(|()| true)
            }
            Chat::Peer(peer) => {
                self.access.require_administered(principal).await?;
                let vouched = self.access.authorise(principal, peer, None, None).await?;
                self.access
                    .check_relations(&principal.account, peer, vouched)
                    .await?;
                Ok(vouched)
            }
        }
    }
}
