//! Synchronises a room's members with the external user database.
//!
//! Each difference is submitted to the room's home and validated like any other change, so concurrent
//! synchronisations apply it only once.

use super::external::ExternalDatabase;
use crate::error::Error;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use tim_core::conversation::{
    self, Operation, RoomBody, RoomCreation, RoomOperation, RoomProfile, Standing, Submission,
};
use tim_core::id::{AccountId, ContentHash, DeviceClass, RoomId};
use tim_core::placement;
use tim_core::submit::Outcome;
use tim_node_runtime::session::Envelope;
use tim_node_runtime::{Runtime, random};
use tim_store::{Listed, ListedConversation, Listing};
use tim_telemetry::names::Attribute;
use tim_telemetry::{Kind, Span, attribute, names};
use tim_wire::structs::operation;
use tim_wire::{Tid, TimMessage};

/// Concurrent changes per room, and conversation lists per write: enough for a group commit, and no more than
/// one caller's share.
const AT_ONCE: usize = 64;

/// The members to add and to remove.
#[derive(Debug, PartialEq, Eq)]
struct Difference {
    admit: Vec<AccountId>,
    dismiss: Vec<AccountId>,
}

impl Difference {
    /// Both lists must be sorted.
    fn between(present: &[AccountId], wanted: &[AccountId]) -> Self {
        let missing = |these: &[AccountId], among: &[AccountId]| {
            let missing = these.iter().filter(|one| among.binary_search(one).is_err());
            missing.cloned().collect()
        };
        Self {
            admit: missing(wanted, present),
            dismiss: missing(present, wanted),
        }
    }
}

/// Synchronises a room, and returns whether it exists. A room without external members counts as missing, and
/// its stored members are left unchanged.
#[crate::boxed]
pub(super) async fn align(
    runtime: &Runtime,
    external: &ExternalDatabase,
    room: &RoomId,
) -> Result<bool, Error> {
    let mut span = Span::root(&names::ROOM_ALIGN, Kind::Internal);
    let aligned = align_within(runtime, external, room, &mut span).await;
    if let Err(refusal) = &aligned {
        span.fail(refusal.name());
    }
    aligned
}

async fn align_within(
    runtime: &Runtime,
    external: &ExternalDatabase,
    room: &RoomId,
    span: &mut Span,
) -> Result<bool, Error> {
    let wanted = external.room_members(runtime, room).await?;
    count(span, &names::ROOM_MEMBERS_WANTED, &wanted);
    if wanted.is_empty() {
        return Ok(false);
    }
    if let Some(report) = runtime
        .databases
        .write_error_of(&placement::room_conversation(room))
    {
        return Err(report.into());
    }
    let found = runtime.databases.rooms(std::slice::from_ref(room)).await;
    let found = found?.into_iter().flatten().next();
    let present = match &found {
        Some(_) => runtime.databases.room_accounts(room, &[Standing::MEMBER]).await,
        None => Ok(Vec::new()),
    };
    let Difference { admit, dismiss } = Difference::between(&present?, &wanted);
    count(span, &names::ROOM_MEMBERS_ADMITTED, &admit);
    count(span, &names::ROOM_MEMBERS_DISMISSED, &dismiss);
    if !found.is_some_and(|found| found.is_mirror()) {
        submit(runtime, creation(room)).await?;
    }
    each(runtime, room, RoomOperation::Dismiss, dismiss).await?;
    for accounts in admit.chunks(AT_ONCE) {
        let listed = listed(runtime, room, accounts).await?;
        each(runtime, room, RoomOperation::Admit, listed).await?;
    }
    Ok(true)
}

fn count(span: &mut Span, name: &'static Attribute, accounts: &[AccountId]) {
    let number = i64::try_from(accounts.len()).unwrap_or(i64::MAX);
    span.set(attribute(name, number));
}

/// Adds the room to the accounts' conversation lists, which are supersets and so are written first. Returns
/// the accounts without those that are being deleted.
async fn listed(runtime: &Runtime, room: &RoomId, accounts: &[AccountId]) -> Result<Vec<AccountId>, Error> {
    let listed = ListedConversation {
        conversation: placement::room_conversation(room),
        what: Listed::Room(room.clone()),
    };
    let listings = runtime.databases.list_for_each(accounts, &listed).await?;
    let listed = accounts
        .iter()
        .zip(listings)
        .filter(|(_, listing)| *listing == Listing::Listed);
    Ok(listed.map(|(account, _)| account.clone()).collect())
}

async fn each(
    runtime: &Runtime,
    room: &RoomId,
    operation: RoomOperation,
    accounts: Vec<AccountId>,
) -> Result<(), Error> {
    let changes = accounts
        .into_iter()
        .map(|account| submit(runtime, change(room, operation, account)));
    futures::stream::iter(changes)
        .buffer_unordered(AT_ONCE)
        .try_for_each(|()| std::future::ready(Ok(())))
        .await
}

#[crate::boxed]
async fn submit(runtime: &Runtime, submission: Submission) -> Result<(), Error> {
    match runtime.engine.tell(submission).await {
        Some(
            Outcome::Stored { .. }
            // Another node made the change first.
            | Outcome::Refused(
                conversation::Refusal::AlreadyMember | conversation::Refusal::NothingPending,
            ),
        ) => Ok(()),
        Some(Outcome::Refused(refusal)) => {
            let detail = format!("cannot synchronise the room's members, retry later: {refusal}");
            Err(Error::overloaded(&detail))
        }
        Some(Outcome::Busy) | None => Err(Error::overloaded(
            "too many pending room changes",
        )),
    }
}

/// Returns the submission that creates an empty mirror room.
fn creation(room: &RoomId) -> Submission {
    let made = RoomCreation {
        id: room.clone(),
        private: true,
        profile: RoomProfile::default(),
    };
    let sealed = (made.to_body(), ContentHash::default());
    of_system(room, RoomOperation::Create, AccountId::system(), sealed)
}

/// Returns the submission that adds or removes a member, with a notice from the system.
fn change(room: &RoomId, operation: RoomOperation, account: AccountId) -> Submission {
    let mut notice = TimMessage::direct(account.as_str(), operation::BUSINESS);
    notice.room_tid = Some(Tid::of(room.as_str()));
    let sealed = Envelope::seal_system(notice, Tid::of(account.as_str()));
    of_system(room, operation, account, sealed)
}

fn of_system(
    room: &RoomId,
    operation: RoomOperation,
    concerned: AccountId,
    (body, content_hash): (Bytes, ContentHash),
) -> Submission {
    Submission {
        key: random::message_key(),
        conversation: placement::room_conversation(room),
        sender: AccountId::system(),
        peer: concerned,
        sender_class: DeviceClass(0),
        operation: Operation::Room(operation),
        client_id: None,
        content_hash,
        attempt: 1,
        vouched: false,
        key_epoch: None,
        body,
        replicated: None,
        federated: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn difference_lists_members_to_add_and_remove() {
        let accounts = |names: &[&str]| -> Vec<AccountId> {
            names.iter().map(|name| AccountId::new(name).unwrap()).collect()
        };
        let difference = |present: &[&str], wanted: &[&str]| {
            let found = Difference::between(&accounts(present), &accounts(wanted));
            (found.admit, found.dismiss)
        };
        assert_eq!(
            difference(&["a", "b", "d"], &["b", "c", "d", "e"]),
            (accounts(&["c", "e"]), accounts(&["a"]))
        );
        assert_eq!(difference(&[], &["a"]), (accounts(&["a"]), accounts(&[])));
        assert_eq!(
            difference(&["a", "b"], &["a", "b"]),
            (accounts(&[]), accounts(&[]))
        );
    }
}
