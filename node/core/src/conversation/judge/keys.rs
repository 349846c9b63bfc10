//! The rules of encrypted conversations: which operations need the key epoch, and which change it.

use super::{Allowed, Decider};
use crate::conversation::keys::previous_key_epoch;
use crate::conversation::{
    Grants, KeyOperation, MemberList, Operation, Refusal, RoomBody, RoomOperation, Standing, Submission,
    Write, next_key_epoch,
};
use crate::id::AccountId;
use tim_wire::extension::message::ENCRYPTED_PLACEHOLDER;

/// A key epoch alone proves nothing, because a plain message may use that field for anything.
fn is_ciphertext(submission: &Submission) -> bool {
    let placeholder = ENCRYPTED_PLACEHOLDER.as_bytes();
    submission.key_epoch.is_some()
        && submission
            .body
            .windows(placeholder.len())
            .any(|window| window == placeholder)
}

impl Decider<'_> {
    /// Checks a local operation that is otherwise allowed.
    pub(super) fn check_keys(&self, submission: &Submission) -> Result<(), Refusal> {
        let operation = submission.operation;
        let epoch = self.state.key_epoch;
        match (operation.on_keys(), epoch) {
            // A rewind has lost the conversation's encryption, and with it the grants.
            (None, 0) if is_ciphertext(submission) => return Err(Refusal::StaleKeyEpoch),
            (None | Some(KeyOperation::Encrypt), 0) => return Ok(()),
            (Some(KeyOperation::Encrypt), _) => return Err(Refusal::AlreadyEncrypted),
            (Some(_), 0) => return Err(Refusal::NotEncrypted),
            _ if self.own_removal(submission).is_some() => return Ok(()),
            _ => {}
        }
        if operation.needs_key_epoch() && submission.key_epoch.ok_or(Refusal::EncryptionRequired)? != epoch {
            return Err(Refusal::StaleKeyEpoch);
        }
        let is_valid = match operation.on_keys() {
            Some(KeyOperation::Grants) => {
                Grants::from_body(&submission.body).is_some_and(|grants| self.may_grant(submission, &grants))
            }
            Some(KeyOperation::MemberList) => {
                MemberList::from_body(&submission.body).is_some_and(|list| list.is_valid())
            }
            _ => true,
        };
        is_valid.then_some(()).ok_or(Refusal::InvalidKeys)
    }

    /// Checks that only members and invitees get boxes, so that deleting an account finds all of its rows.
    fn may_grant(&self, submission: &Submission, grants: &Grants) -> bool {
        let is_member = |account: &AccountId| match self.state.room {
            Some(_) => self
                .members
                .get(account)
                .is_some_and(|row| row.standing.is_member() || row.standing.is_invited()),
            None => *account == submission.sender || *account == submission.peer,
        };
        grants.is_valid()
            && grants.sender == submission.sender
            && grants.boxes.iter().all(|(account, _)| is_member(account))
    }

    /// Changes the key epoch if the entry that is about to be stored may change who can read.
    pub(super) fn update_key_epoch(&mut self, submission: &Submission, allowed: &Allowed) {
        let changes = match submission.operation.on_keys() {
            Some(KeyOperation::Encrypt | KeyOperation::Rekey | KeyOperation::MemberList) => true,
            Some(KeyOperation::Grants) => false,
            None => self.state.key_epoch != 0 && self.changes_membership(submission, allowed),
        };
        if changes {
            self.state.key_epoch = next_key_epoch(self.state.key_epoch, &submission.key.0);
        }
        let row = allowed.step.as_ref().and_then(|step| step.member.as_ref());
        if let Some(row) = row.filter(|_| self.state.key_epoch != 0 && self.epoch_covers_members()) {
            let before = self.members.get(&row.account).map(|before| before.standing);
            // A deletion adds the bare account ID, which must not restore the term of a former member.
            for (standing, label) in [(Standing::MEMBER, "member:"), (Standing::INVITED, "invitee:")] {
                let epoch = self.state.key_epoch;
                let term = [label.as_bytes(), row.account.as_bytes()].concat();
                self.state.key_epoch = match (before == Some(standing), row.standing == standing) {
                    (false, true) => next_key_epoch(epoch, &term),
                    (true, false) => previous_key_epoch(epoch, &term),
                    _ => epoch,
                };
            }
        }
    }

    /// Returns whether the epoch has a term for each present member and invitee. It then follows the merged
    /// members in any order of arrival, so the events that an outsider can cause need not count. Federated
    /// rooms have no such events.
    fn epoch_covers_members(&self) -> bool {
        let is_signed = self
            .state
            .replica
            .as_ref()
            .is_some_and(|replica| replica.is_signed);
        self.replication.is_some() && self.state.room.is_some() && !is_signed
    }

    /// Returns whether the entry changes the membership. An event counts even if its write loses, so that the
    /// epoch does not depend on the order of arrival.
    fn changes_membership(&self, submission: &Submission, allowed: &Allowed) -> bool {
        use RoomOperation::{Block, Join, Leave, Refuse};
        let is_open_to_outsiders = matches!(
            submission.operation,
            Operation::Room(Join | Leave | Block | Refuse)
        );
        let is_membership =
            |write: &Write| matches!(write, Write::Part(..) | Write::Banned(..) | Write::BlocksRoom(..));
        let event = self.events.last().filter(|record| record.seq > self.state.head);
        match (event, &submission.replicated) {
            (Some(_), _) if is_open_to_outsiders && self.epoch_covers_members() => false,
            (Some(record), _) => record.header.writes.iter().any(is_membership),
            // A baseline replaces expired events, any of which may have changed the epoch.
            (None, Some(_)) => true,
            (None, None) => {
                let row = allowed.step.as_ref().and_then(|step| step.member.as_ref());
                row.is_some_and(|row| {
                    let before = self.members.get(&row.account).map(|before| before.standing);
                    // An outsider's join request or block must not make the members' messages stale.
                    let access = |standing: Standing| {
                        (standing.is_member(), standing.is_invited(), standing.is_banned())
                    };
                    access(before.unwrap_or_default()) != access(row.standing)
                })
            }
        }
    }
}
