//! The permissions of an event's sender.
//!
//! Only content depends on the conversation's state. Everything else follows from signed headers, so that
//! clusters agree on registers, erasures and keys in whatever order the events arrive.

use bytes::Bytes;
use tim_core::conversation::{
    Grants, MemberList, Operation, Part, Relation, RoomBody, RoomOperation, Side, Write,
};

use super::{Context, Void};
use crate::event::Class;
use crate::{Address, Body, Check, Event, Header, RoomName, Rules, Scope};

impl Rules<'_> {
    pub(super) fn authorise(&self, event: &Event, context: &impl Context) -> Result<(), Void> {
        let header = &event.header;
        let target = header.target.and_then(|target| context.header(target));
        let body = match &event.transfer.body {
            Body::Present(body) => Some(body),
            Body::Erased(_) | Body::Expired(_) => None,
        };
        match header.class() {
            Some(Class::Content) => {
                let fits = target.is_none_or(|target| may_annotate(header, target));
                self.require(Check::Target, fits, Void::Target)?;
                self.require(Check::Membership, may_write(header, context), Void::Membership)
            }
            Some(Class::Erase) => {
                let fits = target.is_some_and(|target| may_erase(header, target));
                self.require(Check::Target, fits, Void::Target)
            }
            Some(Class::Registers) => {
                let owns_all = header.writes.iter().all(|write| may_set(header, write));
                self.require(Check::Registers, owns_all, Void::Registers)
            }
            Some(Class::Grants) => self.require(
                Check::Grants,
                body.is_some_and(|body| may_grant(header, body)),
                Void::Keys,
            ),
            Some(Class::MemberList) => {
                let is_valid = body
                    .and_then(MemberList::from_body)
                    .is_some_and(|list| list.is_valid());
                self.require(Check::MemberList, is_valid && is_founder(header), Void::Keys)
            }
            Some(Class::Rekey) | None => Ok(()),
        }
    }
}

fn is_founder(header: &Header) -> bool {
    matches!(header.scope, Scope::Room(name) if name.founder == header.sender)
}

/// Returns whether the sender may send content. A mute is compared with the event's time, so that a cluster
/// that copies the log after the mute has ended agrees.
fn may_write(header: &Header, context: &impl Context) -> bool {
    let state = context.state();
    match header.scope {
        Scope::Direct(_) => state.relations.are_friends(),
        Scope::Room(_) => {
            let row = state.room.as_deref().zip(context.member(&header.sender));
            row.is_some_and(|(room, row)| room.may_speak(row, header.mid.timestamp_ns() / 1_000_000).is_ok())
        }
    }
}

/// Returns whether users are notified of an accepted event. A blocked or removed sender's erasures and writes
/// are silent.
pub(super) fn may_notify(header: &Header, context: &impl Context) -> bool {
    match (header.class(), header.scope) {
        (Some(Class::Erase), _) => may_write(header, context),
        (Some(Class::Registers), Scope::Direct(peer)) => {
            let side = Side::of(&peer.account(), &header.sender.account());
            context.state().relations.get(side) != Relation::Blocked
        }
        _ => true,
    }
}

fn may_annotate(header: &Header, target: &Header) -> bool {
    let is_edit = matches!(
        header.operation,
        Operation::Edit(_) | Operation::Room(RoomOperation::Edit(_))
    );
    target.is_message() && (!is_edit || target.sender == header.sender)
}

/// Returns whether an erasure is authorised: authors revoke, recipients burn, and a founder revokes any
/// message in the room.
pub(crate) fn may_erase(eraser: &Header, message: &Header) -> bool {
    let is_author = eraser.sender == message.sender;
    message.is_message()
        && match eraser.operation {
            Operation::Burn(_) => !is_author,
            _ => is_author || is_founder(eraser),
        }
}

fn may_set(header: &Header, write: &Write) -> bool {
    let sender = header.sender.account();
    match (header.scope, write) {
        // Either side ends a friendship for both.
        (Scope::Direct(_), Write::Added(_, false)) => true,
        (Scope::Direct(peer), Write::Added(side, _) | Write::Blocked(side, _)) => {
            *side == Side::of(&sender, &peer.account())
        }
        (Scope::Direct(_), _) => false,
        (Scope::Room(name), _) if is_founder(header) => founder_may_set(name, write),
        (Scope::Room(_), Write::Part(account, Part::None)) => *account == sender,
        (Scope::Room(_), _) => false,
    }
}

fn founder_may_set(name: RoomName, write: &Write) -> bool {
    match write {
        Write::Creation(creation) => creation.private && creation.id == name.id(),
        Write::Leaders(leaders) => leaders.founder == name.founder.account() && leaders.managers.is_empty(),
        _ => write
            .member()
            .is_none_or(|account| Address::of(account).is_some()),
    }
}

/// Returns whether grants are valid. Membership is not checked: voiding grants that race with a removal would
/// leave the session's later messages unreadable.
fn may_grant(header: &Header, body: &Bytes) -> bool {
    let is_recipient = |address: Address| match header.scope {
        Scope::Direct(peer) => address == peer || address == header.sender,
        Scope::Room(_) => true,
    };
    Grants::from_body(body).is_some_and(|grants| {
        let mut recipients = grants.boxes.iter().map(|(account, _)| Address::of(account));
        grants.is_valid()
            && grants.sender == header.sender.account()
            && recipients.all(|address| address.is_some_and(is_recipient))
    })
}
