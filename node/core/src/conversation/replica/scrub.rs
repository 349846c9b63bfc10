//! Removes a deleted account from events and registers; the counterpart of the rules for entries.

use std::sync::Arc;

use super::{EventHeader, EventRecord, Leaders, Replica, Replicated, Write};
use crate::conversation::{Entry, Operation, Room, SentMessages, Submission};
use crate::id::{AccountId, Seq};

impl Replica {
    /// Updates the registers after an account was deleted from the conversation. `room` is the room without the account.
    ///
    /// Data centres may choose different successors for a founder. Returns whether one was chosen, in which case the caller
    /// submits [`RoomOperation::Restate`](crate::conversation::RoomOperation::Restate) so that one choice wins.
    pub fn remove_account(&mut self, account: &AccountId, room: Option<&Room>) -> bool {
        let registers = &mut self.registers;
        let Some(room) = room else {
            let all = registers.added.iter_mut().chain(&mut registers.blocked);
            all.for_each(|register| register.value = false);
            return false;
        };
        let was_founder =
            registers.leaders.value.founder == *account || registers.effective_leaders().founder == *account;
        if was_founder {
            registers.leaders.value = Leaders::of(Some(room));
            registers.absent.clear();
        } else {
            registers.leaders.value.managers.retain(|manager| manager != account);
            registers.absent.retain(|absent| absent != account);
        }
        was_founder
    }
}

impl EventRecord {
    /// Returns the record without a deleted account, or `None` if nothing changes.
    #[must_use]
    pub fn without_account(&self, account: &AccountId) -> Option<Self> {
        let mut left = self.clone();
        left.header.remove_account(account);
        if left.peer == *account {
            left.peer = AccountId::system();
        }
        (left != *self).then_some(left)
    }
}

impl Submission {
    /// Returns a replicated submission as it is merged once `account` has been deleted here.
    #[must_use]
    pub fn without_account(&self, account: &AccountId, sent: SentMessages) -> Self {
        let mut left = self.clone();
        let is_room = matches!(self.operation, Operation::Room(_));
        let is_concerned = is_room || self.sender == *account || self.peer == *account;
        match left.replicated.as_mut().filter(|_| is_concerned).map(Arc::make_mut) {
            None => return left,
            Some(Replicated::Baseline(baseline)) => {
                baseline.writes.retain_mut(|(_, write)| write.remove_account(account));
            }
            Some(Replicated::Event(header)) => {
                if let Some(entry) = self.as_entry(header).without_account(account, sent, is_room) {
                    (left.sender, left.client_id, left.body) = (entry.sender, entry.client_id, entry.body);
                    header.kind = entry.kind;
                }
                header.remove_account(account);
            }
        }
        if left.peer == *account {
            left.peer = AccountId::system();
        }
        left
    }

    fn as_entry(&self, header: &EventHeader) -> Entry {
        Entry {
            seq: Seq(0),
            mid: Some(header.mid),
            kind: header.kind,
            key: self.key,
            sender: self.sender.clone(),
            sender_class: self.sender_class,
            client_id: self.client_id,
            timestamp_ns: header.mid.timestamp_ns(),
            audience: header.audience.clone(),
            body: self.body.clone(),
        }
    }
}

impl EventHeader {
    fn remove_account(&mut self, account: &AccountId) {
        self.audience.retain(|told| told != account);
        self.writes.retain_mut(|write| write.remove_account(account));
    }
}

impl Write {
    /// Returns whether the write is kept. A direct conversation is assumed to be the account's.
    fn remove_account(&mut self, account: &AccountId) -> bool {
        match self {
            Self::Added(..) | Self::Blocked(..) => false,
            Self::Leaders(leaders) => {
                leaders.managers.retain(|manager| manager != account);
                leaders.founder != *account
            }
            _ => self.member() != Some(account),
        }
    }
}
