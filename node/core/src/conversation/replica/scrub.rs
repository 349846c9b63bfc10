//! Removes a deleted account from events and registers; the counterpart of the rules for entries.

use std::sync::Arc;

use bytes::Bytes;

use super::{EventHeader, EventRecord, Leaders, Replica, Replicated, Write};
use crate::conversation::{
    Entry, EntryKind, Grants, KeyOperation, Operation, Room, RoomBody, SentMessages, Submission,
};
use crate::id::{AccountId, Seq};

impl Replica {
    /// Updates the registers after an account was deleted from the conversation. `room` is the room without
    /// the account.
    ///
    /// The founder's place in the register becomes vacant. The successor in `room` is a local choice, so this
    /// returns whether the place is vacant or `room` differs from the registers. The caller then submits
    /// [`RoomOperation::Restate`](crate::conversation::RoomOperation::Restate). The call may be repeated.
    pub fn remove_account(&mut self, account: &AccountId, room: Option<&Room>) -> bool {
        let registers = &mut self.registers;
        let Some(room) = room else {
            // The stamps go too: data centres that learned of the deletion earlier never applied some of the
            // writes.
            (registers.added, registers.blocked) = Default::default();
            self.parties = None;
            return false;
        };
        registers.change_ranks(|ranks| ranks.remove_account(account));
        registers.absent.remove(account);
        registers.leaders.value.founder == AccountId::vacant()
            || registers.effective_leaders() != Leaders::of(Some(room))
            || registers.cancelled.value != room.cancelled
    }
}

impl EventRecord {
    /// Returns every account for which [`Self::without_account`] changes the record of a room.
    #[must_use]
    pub fn accounts(&self) -> Vec<&AccountId> {
        let mut accounts = vec![&self.peer];
        accounts.extend(&self.header.audience);
        for write in &self.header.writes {
            match write {
                Write::Leaders(leaders) => accounts.extend(leaders.managers.iter().chain([&leaders.founder])),
                Write::Managers(managers) => accounts.extend(managers),
                Write::Founder(account) | Write::Manager(account, _) => accounts.push(account),
                _ => accounts.extend(write.member()),
            }
        }
        accounts
    }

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
        let has_grants = self.operation.on_keys() == Some(KeyOperation::Grants);
        let is_concerned = is_room || has_grants || self.sender == *account || self.peer == *account;
        match left
            .replicated
            .as_mut()
            .filter(|_| is_concerned)
            .map(Arc::make_mut)
        {
            None => return left,
            Some(Replicated::Baseline(baseline)) => {
                baseline
                    .writes
                    .retain_mut(|(_, write)| write.remove_account(account));
                if left.sender == *account {
                    left.sender = AccountId::system();
                }
            }
            Some(Replicated::Event(header)) => {
                if let Some(entry) = self.as_entry(header).without_account(account, sent, is_room) {
                    left.sender = entry.sender;
                    left.client_id = entry.client_id;
                    left.body = entry.body;
                    header.kind = entry.kind;
                }
                // The deletion removes the account's system conversation as a whole.
                if self.operation == Operation::System {
                    header.kind = EntryKind::Tombstone;
                    left.body = Bytes::new();
                }
                header.remove_account(account);
            }
        }
        if left.peer == *account {
            left.peer = AccountId::system();
        }
        if has_grants {
            left.body = self.grants_without(account, sent).unwrap_or_default();
        }
        left
    }

    /// Returns the grants without a deleted account. Its own grants stay if its messages are kept, because
    /// their recipients still need the keys.
    fn grants_without(&self, account: &AccountId, sent: SentMessages) -> Option<Bytes> {
        let mut grants = Grants::from_body(&self.body)?;
        grants.boxes.retain(|(recipient, _)| recipient != account);
        (grants.sender != *account || sent == SentMessages::Kept).then(|| grants.to_body())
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
                leaders.remove_account(account);
                true
            }
            Self::Founder(founder) if founder == account => {
                *founder = AccountId::vacant();
                true
            }
            Self::Managers(managers) => {
                managers.retain(|manager| manager != account);
                true
            }
            Self::Manager(manager, _) => manager != account,
            _ => self.member() != Some(account),
        }
    }
}
