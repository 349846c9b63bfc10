//! Changes mirrors: the rooms whose members an external user database or a backend defines.
//!
//! Each difference is submitted to the room's home and validated like any other change, so concurrent callers
//! apply it only once.

use crate::error::Error;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::try_join;
use tim_core::conversation::{Operation, Refusal, RoomOperation, Submission};
use tim_core::id::{AccountId, ContentHash, DeviceClass, RoomId};
use tim_core::placement;
use tim_core::submit::Outcome;
use tim_node_runtime::session::Envelope;
use tim_node_runtime::{Runtime, random};
use tim_store::{Listed, ListedConversation, Listing};
use tim_wire::structs::operation;
use tim_wire::{Tid, TimMessage};

/// Concurrent changes per room, and conversation lists per write: half of a group commit, and a small part of
/// a room's queue.
const AT_ONCE: usize = 256;

/// The members to add and to remove.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Difference {
    pub admit: Vec<AccountId>,
    pub dismiss: Vec<AccountId>,
}

impl Difference {
    /// Both lists must be sorted.
    pub(crate) fn between(present: &[AccountId], wanted: &[AccountId]) -> Self {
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

/// The effect of changes to a room's members.
#[derive(Debug, Default)]
pub struct Applied {
    /// The changes that no other caller has made first.
    pub changed: Difference,
    /// The accounts that a declaration has not added, because they are banned.
    pub banned: Vec<AccountId>,
    /// Whether another declaration has stopped the changes.
    pub is_superseded: bool,
}

/// The home's answers to one operation on many accounts.
struct Answers {
    changed: Vec<AccountId>,
    banned: Vec<AccountId>,
    is_superseded: bool,
}

impl Applied {
    fn add_admissions(&mut self, answers: Answers) {
        self.changed.admit.extend(answers.changed);
        self.banned.extend(answers.banned);
        self.is_superseded |= answers.is_superseded;
    }
}

/// Returns the part of the difference that no other caller has applied first.
pub(crate) async fn change_members(
    runtime: &Runtime,
    room: &RoomId,
    difference: Difference,
) -> Result<Difference, Error> {
    Ok(change_claimed_members(runtime, room, difference, None)
        .await?
        .changed)
}

/// Applies a difference for as long as the room has `claim`, if one is given. Removals come first, so that
/// they make space in a full room.
#[crate::boxed]
pub(crate) async fn change_claimed_members(
    runtime: &Runtime,
    room: &RoomId,
    difference: Difference,
    claim: Option<ContentHash>,
) -> Result<Applied, Error> {
    let dismissed = each(runtime, room, (RoomOperation::Dismiss, claim), difference.dismiss).await?;
    let mut applied = Applied::default();
    applied.changed.dismiss = dismissed.changed;
    applied.is_superseded = dismissed.is_superseded;
    // The lists of each batch are written while the one before it is admitted.
    let mut ready = Vec::new();
    for accounts in difference.admit.chunks(AT_ONCE) {
        if applied.is_superseded {
            return Ok(applied);
        }
        let admission = each(runtime, room, (RoomOperation::Admit, claim), ready);
        let (admitted, next) = try_join(admission, listed(runtime, room, accounts)).await?;
        applied.add_admissions(admitted);
        ready = next;
    }
    applied.add_admissions(each(runtime, room, (RoomOperation::Admit, claim), ready).await?);
    Ok(applied)
}

/// Bans an account from a room without a founder.
#[crate::boxed]
pub(crate) async fn ban(runtime: &Runtime, room: &RoomId, account: AccountId) -> Result<(), Error> {
    let accounts = listed(runtime, room, &[account]).await?;
    each(runtime, room, (RoomOperation::Ban, None), accounts)
        .await
        .map(drop)
}

/// Creates, modifies or cancels a mirror. Returns `false` if it had been created before.
pub(crate) async fn change_room(
    runtime: &Runtime,
    room: &RoomId,
    operation: RoomOperation,
    body: Bytes,
) -> Result<bool, Error> {
    let sealed = (body, ContentHash::default());
    submit(runtime, of_system(room, operation, AccountId::system(), sealed)).await
}

/// Submits a step of a declaration that changes the room's row. Returns whether it has changed anything.
pub(crate) async fn declare(
    runtime: &Runtime,
    room: &RoomId,
    body: Bytes,
    claim: Option<ContentHash>,
) -> Result<bool, Error> {
    let sealed = (body, ContentHash::default());
    let mut submission = of_system(room, RoomOperation::Modify, AccountId::system(), sealed);
    // Other data centres lock the settings by this mark.
    submission.key = submission.key.by_administrator();
    submission.claim = claim;
    submit(runtime, submission).await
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

/// Submits an operation for each account. The lists of the result are sorted.
async fn each(
    runtime: &Runtime,
    room: &RoomId,
    (operation, claim): (RoomOperation, Option<ContentHash>),
    accounts: Vec<AccountId>,
) -> Result<Answers, Error> {
    let changes = accounts.into_iter().map(|account| async move {
        let submission = Submission {
            claim,
            ..membership(room, operation, account.clone())
        };
        (account, submit(runtime, submission).await)
    });
    let mut results = futures::stream::iter(changes).buffer_unordered(AT_ONCE);
    let mut answers = Answers {
        changed: Vec::new(),
        banned: Vec::new(),
        is_superseded: false,
    };
    // A superseded declaration still waits for all answers, so that it reports every change that it has made.
    while let Some((account, result)) = results.next().await {
        match result {
            Ok(true) => answers.changed.push(account),
            Ok(false) => {}
            Err(Error::Rule(Refusal::BannedFromPrivate)) => answers.banned.push(account),
            Err(Error::Rule(Refusal::Superseded)) => answers.is_superseded = true,
            Err(error) => return Err(error),
        }
    }
    answers.changed.sort_unstable();
    answers.banned.sort_unstable();
    Ok(answers)
}

#[crate::boxed]
async fn submit(runtime: &Runtime, submission: Submission) -> Result<bool, Error> {
    let operation = submission.operation;
    match runtime.engine.tell(submission).await {
        Some(Outcome::Stored { .. }) => Ok(true),
        // Another caller made the change first.
        Some(Outcome::Refused(Refusal::AlreadyMember | Refusal::NothingPending | Refusal::Unchanged)) => {
            Ok(false)
        }
        Some(Outcome::Refused(refusal)) => Err(Error::rejected(operation, refusal)),
        Some(Outcome::Busy) | None => Err(Error::overloaded("too many pending room changes")),
    }
}

/// Returns the submission that adds or removes a member, with a notice from the system.
fn membership(room: &RoomId, operation: RoomOperation, account: AccountId) -> Submission {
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
        claim: None,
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
