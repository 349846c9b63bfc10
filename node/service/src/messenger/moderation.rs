//! Moderation: muting members, closing and deleting rooms, and deleting messages and reactions.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::Chat;
use crate::command::Command;
use crate::draft::Draft;
use crate::error::Error;
use crate::fields::required;
use crate::listing::list_room;
use crate::policy::{Exclusive, NoBots, NoContent, NoFetch, NoSuchRoom};
use crate::principal::Principal;
use crate::send::mention_rule::requested_rule;
use crate::send::reactions::{is_removed, reaction_of};
use crate::service::Service;
use crate::tim::{self, stored_message};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use tim_catalogue::administration::AGAINST_THE_RULES;
use tim_core::conversation::{
    Audience, Operation, Refusal, RoomBody, RoomConfiguration, RoomMute, RoomOperation, Standing,
};
use tim_core::feature::FeatureLevel;
use tim_core::id::{AccountId, ContentHash, Mid, RoomId};
use tim_core::placement;
use tim_node_runtime::clock;
use tim_node_runtime::session::Envelope;
use tim_wire::extension::message::REACTION;
use tim_wire::extension::{TimResponse, op};
use tim_wire::structs::{message_kind, operation::REVOKE};
use tim_wire::{ErrorCode, Tid, TimMessage};

/// The longest mute: 100 years. Its end must fit Unix nanoseconds.
const MUTE_SECONDS_MAX: i64 = 100 * 365 * 86_400;
/// Removals that are in flight while a room is deleted: enough for a group commit.
const REMOVALS_AT_ONCE: usize = 64;
/// From this level on, every home takes the system's kick for the end of a ban.
const LIFT_BAN_LEVEL: FeatureLevel = FeatureLevel(8);

pub(super) enum Request {
    Mute {
        room: RoomId,
        member: AccountId,
        seconds: i64,
    },
    /// With the rule for mentioning everyone.
    Configure(RoomId, RoomConfiguration, Option<&'static str>),
    RemoveReaction(RoomId, Mid, AccountId),
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(op::MUTE_MEMBER, Exclusive, NoBots, NoFetch, NoSuchRoom, NoContent).decode(|fields| {
            Ok(Self::Mute {
                room: fields.room()?,
                member: tim::account(fields.ids, fields.account.as_deref(), "request.account")?,
                seconds: required(fields.seconds, "seconds")?,
            })
        }),
        declare(
            op::CONFIGURE_ROOM,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| {
            let change = RoomConfiguration {
                closed: fields.closed,
                history_hidden: fields.history_hidden,
                announcement: fields.announcement,
                ..RoomConfiguration::default()
            };
            Ok(Self::Configure(
                fields.room()?,
                change,
                requested_rule(fields.mention_everyone.as_ref(), fields.extend.as_ref())?,
            ))
        }),
        declare(
            op::REMOVE_REACTION,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| {
            let room = fields.room()?;
            let mid = fields.mid()?;
            let author = tim::account(fields.ids, fields.account.as_deref(), "request.account")?;
            Ok(Self::RemoveReaction(room, mid, author))
        }),
    ];

    async fn run(self, service: &Service, principal: &Principal, _: usize) -> Reply {
        match self {
            Self::Mute {
                room,
                member,
                seconds,
            } => service.mute_member(principal, &room, &member, seconds).await?,
            Self::Configure(room, change, mention_rule) => {
                if mention_rule.is_none() || change != RoomConfiguration::default() {
                    service.configure_room(principal, &room, change).await?;
                }
                if let Some(rule) = mention_rule {
                    service
                        .access
                        .moderated_room(principal, &room, RoomOperation::Configure)
                        .await?;
                    service.send_path.set_mention_rule(principal, &room, rule).await?;
                }
            }
            Self::RemoveReaction(room, mid, author) => {
                service.remove_reaction(principal, (&room, mid), &author).await?;
            }
        }
        Ok(TimResponse::default())
    }
}

impl Service {
    /// Stops a member from sending for `seconds`; 0 ends the mute. The principal is a manager or
    /// [`Principal::system`].
    #[crate::boxed]
    pub async fn mute_member(
        &self,
        principal: &Principal,
        room: &RoomId,
        member: &AccountId,
        seconds: i64,
    ) -> Result<(), Error> {
        let until_ms = match seconds {
            0 => 0,
            1..=MUTE_SECONDS_MAX => clock::wall_ms() + seconds * 1_000,
            _ => {
                return Err(Error::Invalid(format!(
                    "request.seconds: {seconds}; valid: 1 to {MUTE_SECONDS_MAX}, or 0 to end the mute"
                )));
            }
        };
        let body = RoomMute { until_ms }.to_body();
        self.moderate(principal, (room, member), RoomOperation::Mute, body)
            .await
    }

    /// Lifts a ban from a room for an administrator, without adding the account. Repeating it is no error.
    #[crate::boxed]
    pub async fn lift_room_ban(&self, room: &RoomId, account: &AccountId) -> Result<(), Error> {
        self.access.room(room).await?.ok_or(Error::NoSuchRoom(None))?;
        let row = self.runtime.databases.room_member(room, account).await?;
        if !row.is_some_and(|row| row.standing.is_banned()) {
            return Ok(());
        }
        if self.runtime.databases.store().features().level() < LIFT_BAN_LEVEL {
            let detail = "a ban can be lifted only at feature level 8: add the account to the room, \
                or finish the upgrade and remove upgrade.hold_feature_level";
            return Err(Error::refused(ErrorCode::Interface, &AGAINST_THE_RULES, detail));
        }
        let system = Principal::system();
        self.moderate(&system, (room, account), RoomOperation::Kick, Bytes::new())
            .await
    }

    /// Changes the settings that are given. The principal is a manager or [`Principal::system`].
    #[crate::boxed]
    pub async fn configure_room(
        &self,
        principal: &Principal,
        room: &RoomId,
        change: RoomConfiguration,
    ) -> Result<(), Error> {
        if change == RoomConfiguration::default() {
            let detail = "request.closed: missing; set closed, historyHidden or announcement";
            return Err(Error::Invalid(detail.to_owned()));
        }
        let level = self.runtime.databases.store().features().level();
        if change.makes_private && level < RoomConfiguration::PRIVATE_LEVEL {
            let detail = "a room can become private only at feature level 8: finish the upgrade, and remove upgrade.hold_feature_level";
            return Err(Error::refused(ErrorCode::Interface, &AGAINST_THE_RULES, detail));
        }
        if change.announcement.is_some() {
            self.accounts
                .refuse_address(&principal.account, "an announcement room")?;
        }
        if change.link_epoch.is_some() {
            self.accounts
                .refuse_address(&principal.account, "an invitation link")?;
        }
        let target = (room, &principal.account);
        self.moderate(principal, target, RoomOperation::Configure, change.to_body())
            .await
    }

    /// Removes a reaction, as if its author had done so. The principal outranks the author, or is
    /// [`Principal::system`].
    #[crate::boxed]
    pub async fn remove_reaction(
        &self,
        principal: &Principal,
        (room, mid): (&RoomId, Mid),
        author: &AccountId,
    ) -> Result<(), Error> {
        self.accounts
            .refuse_address(&principal.account, "removing another member's reaction")?;
        self.access.check_room(&principal.account, room)?;
        self.access.check_room(author, room)?;
        let operation = RoomOperation::Unreact(mid);
        let found = self.access.moderated_room(principal, room, operation).await?;
        let by = &principal.account;
        // The home refuses the others. It cannot tell a removed reaction from one that has text.
        let is_allowed = *by == AccountId::system() || by == author || found.rank(by) > found.rank(author);
        if is_allowed {
            let target = (placement::room_conversation(room), mid);
            let present = reaction_of(&self.runtime.databases, target, author).await?;
            if present.as_ref().is_some_and(is_removed) {
                return Ok(());
            }
        }
        let removal = TimMessage {
            ms_type: message_kind::ROOM,
            od_type: REACTION,
            room_tid: Some(Tid::of(room.as_str())),
            data_string: Some(String::new()),
            ..TimMessage::default()
        };
        let author = Principal::administered(author.clone(), None);
        let sealed = Envelope::seal(removal, &author.address, None, Some(mid));
        let draft = Draft::in_room(
            &author,
            (room.clone(), principal.account.clone()),
            operation,
            sealed,
        );
        self.send_path.commit(draft).await.map(drop)
    }

    async fn moderate(
        &self,
        principal: &Principal,
        (room, target): (&RoomId, &AccountId),
        operation: RoomOperation,
        body: Bytes,
    ) -> Result<(), Error> {
        let found = self.access.moderated_room(principal, room, operation).await?;
        if operation == RoomOperation::Mute && found.audience() != Audience::None {
            // A watcher's mute gives it a row in the room, and its deletion visits only its listed rooms.
            self.accounts.refuse_address(target, "a room's audience")?;
            self.accounts.require(target).await?;
            list_room(&self.runtime.databases, target, room).await?;
        }
        let sealed = (body, ContentHash::default());
        let draft = Draft::in_room(principal, (room.clone(), target.clone()), operation, sealed);
        let key = (principal.account == AccountId::system()).then(|| draft.submission.key.by_administrator());
        self.send_path.commit(draft.with_key(key)).await.map(drop)
    }

    /// Erases a message for an administrator, as if its author had revoked it, and returns the author.
    /// `account` is the other side of a [`Chat::Peer`].
    #[crate::boxed]
    pub async fn delete_message(
        &self,
        account: &AccountId,
        chat: &Chat,
        mid: Mid,
    ) -> Result<AccountId, Error> {
        let conversation = chat.conversation(account);
        let entry = self.runtime.databases.entry_by_mid(&conversation, mid).await?;
        let entry = entry.filter(|entry| entry.kind.is_message());
        let entry = entry.ok_or(Refusal::NoSuchMessage)?;
        let author = Principal::administered(entry.sender.clone(), None);
        let (operation, peer) = match chat {
            Chat::Room(_) => (Operation::Room(RoomOperation::Delete(mid)), &entry.sender),
            Chat::Peer(peer) if *peer == entry.sender => (Operation::Delete(mid), account),
            Chat::Peer(peer) => (Operation::Delete(mid), peer),
        };
        let mut revoke = TimMessage::direct(peer.as_str(), REVOKE);
        let to = match chat {
            Chat::Room(room) => {
                revoke.ms_type = message_kind::ROOM;
                revoke.room_tid = Some(Tid::of(room.as_str()));
                None
            }
            Chat::Peer(_) => {
                revoke.room_tid = stored_message(&entry, account, false).and_then(|message| message.room_tid);
                revoke.to_tid.take()
            }
        };
        let sealed = Envelope::seal(revoke, &author.address, to, Some(mid));
        let draft = Draft::new(&author, (conversation, peer.clone()), operation, sealed);
        drop(entry);
        self.send_path.commit(draft).await?;
        Ok(author.account)
    }

    /// Closes a room, removes its members and cancels it. After a failure, another call continues with the
    /// remaining members.
    #[crate::boxed]
    pub async fn delete_room(&self, room: &RoomId) -> Result<(), Error> {
        self.accounts.users.refuse_room_changes()?;
        let found = self.access.room(room).await?;
        if found.is_some_and(|found| found.declaration().is_some()) {
            return self.delete_declared(room).await;
        }
        let close = RoomConfiguration {
            closed: Some(true),
            ..RoomConfiguration::default()
        };
        self.configure_room(&Principal::system(), room, close).await?;
        let found = self.access.room(room).await?.ok_or(Error::NoSuchRoom(None))?;
        let founder = &Principal::administered(found.founder.clone(), None);
        let submit = |operation, target| {
            let command = Command::Membership {
                room: room.clone(),
                operation,
                target,
                text: String::new(),
            };
            self.send_path.submit(founder, command)
        };
        let databases = &self.runtime.databases;
        let mut members = databases.stored_room_accounts(room, &[Standing::MEMBER]).await?;
        members.retain(|member| *member != founder.account);
        futures::stream::iter(members)
            .map(Ok)
            .try_for_each_concurrent(REMOVALS_AT_ONCE, |member| {
                let removal = submit(RoomOperation::Kick, Some(member));
                async {
                    match removal.await {
                        // The member has left in the meantime.
                        Ok(_) | Err(Error::Rule(Refusal::NothingPending)) => Ok(()),
                        Err(error) => Err(error),
                    }
                }
            })
            .await?;
        submit(RoomOperation::Cancel, None).await.map(drop)
    }
}
