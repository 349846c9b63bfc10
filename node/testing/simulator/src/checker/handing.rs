//! Checks deliveries: each matches the stored entry, arrives in order without gaps, and is not repeated once
//! its confirmation is durable.

use std::collections::BTreeSet;

use tim_core::conversation::EntryKind;

use crate::checker::{Checker, CommittedEntry, Conversation, Delivery, SessionHistory, StoredEntry, Tag};
use crate::event::Member;
use crate::options::SECOND;

/// Longest time for which a home that has not seen an erasure may still look up the message's recipient.
const UNDER_WAY: u64 = 20 * SECOND;

impl CommittedEntry {
    /// Returns whether the entry must be delivered to a device class. Its own entries need not be, except in
    /// rooms.
    pub(super) fn needs(&self, member: Member) -> bool {
        self.of_room.is_some() || self.sender != member.account || self.said_by != Some(member)
    }
}

impl Conversation {
    /// Applies an entry's membership change and returns its recipients, or `None` if this is not a room.
    pub(super) fn told(&mut self, stored: &StoredEntry) -> Option<BTreeSet<usize>> {
        let members = self.members.as_mut()?;
        match stored.moves {
            Some((account, true)) => members.insert(account),
            Some((account, false)) => members.remove(&account),
            None => false,
        };
        Some(match stored.kind {
            EntryKind::RoomMessage | EntryKind::RoomRevoke | EntryKind::RoomApplication => members.clone(),
            _ => stored.audience.iter().copied().collect(),
        })
    }

    /// Returns whether an entry is visible to an account's clients.
    pub(super) fn shows(&self, seq: u64, account: usize) -> bool {
        self.entries
            .get(seq as usize - 1)
            .is_some_and(|entry| match entry.kind {
                EntryKind::RoomMessage
                | EntryKind::RoomRevoke
                | EntryKind::RoomApplication
                | EntryKind::RoomApplied
                | EntryKind::RoomPassed
                | EntryKind::RoomRefused
                | EntryKind::RoomPulled
                | EntryKind::RoomKicked => {
                    let is_for = |told: &BTreeSet<usize>| told.contains(&account);
                    entry.erased_at.is_none() && entry.of_room.as_ref().is_some_and(is_for)
                }
                EntryKind::Message
                | EntryKind::Application
                | EntryKind::Revoke
                | EntryKind::Burn
                | EntryKind::FriendAccepted
                | EntryKind::System => entry.erased_at.is_none(),
                EntryKind::FriendRequest
                | EntryKind::FriendRepeated
                | EntryKind::FriendRemoved
                | EntryKind::AccountBlocked => entry.sender != account,
                // The simulated sessions do not opt in to edits and reactions.
                EntryKind::Tombstone
                | EntryKind::Unannounced
                | EntryKind::Edit
                | EntryKind::Reaction
                | EntryKind::RoomEdit
                | EntryKind::RoomReaction => false,
            })
    }

    /// Returns whether another device class of the account had confirmed a notice by time `at`, so that this
    /// class need not receive it.
    pub(super) fn is_settled(&self, seq: u64, member: Member, at: u64) -> bool {
        let has_confirmed = |(other, moves): (&Member, &Vec<(u64, u64)>)| {
            let is_other = other.account == member.account && other.class != member.class;
            is_other && moves.iter().any(|(moved, cursor)| *moved <= at && *cursor >= seq)
        };
        let entry = self.entries.get(seq as usize - 1);
        let mut later = self.entries.iter().skip(seq as usize);
        let is_open = entry.is_some_and(|entry| self.relations.waits(entry.sender))
            && later.all(|entry| entry.kind != EntryKind::FriendRequest);
        let is_told_once = |kind: EntryKind| match kind {
            EntryKind::RoomApplied => false,
            EntryKind::FriendRequest => !is_open,
            kind => kind.notice_type().is_some(),
        };
        entry.is_some_and(|entry| is_told_once(entry.kind)) && self.cursors.iter().any(has_confirmed)
    }

    /// Returns the member's durable cursor at time `at`. A new class without a cursor row starts at the
    /// account's furthest cursor.
    fn cursor_at(&self, member: Member, listed: Option<u64>, at: u64) -> u64 {
        let of = |moves: &Vec<(u64, u64)>| {
            let behind = moves.partition_point(|(moved, _)| *moved <= at);
            moves[..behind].last().map(|(_, cursor)| *cursor)
        };
        self.cursors.get(&member).and_then(of).unwrap_or_else(|| {
            if listed.is_some_and(|listed| listed <= at) {
                return 0;
            }
            let others = self
                .cursors
                .iter()
                .filter(|(other, _)| other.account == member.account);
            others
                .filter_map(|(_, moves)| of(moves))
                .max()
                .unwrap_or_default()
        })
    }
}

impl SessionHistory {
    /// Returns whether this session's own confirmation of an entry was durable when the entry was sent. A
    /// confirmation by another device of the class does not count, because this session's response may still
    /// be queued behind a stalled database operation.
    fn has_saved(&self, handed: &Delivery) -> bool {
        let saved = self.saved.get(&handed.conversation);
        saved.is_some_and(|moves| {
            moves
                .iter()
                .any(|(at, to)| *at <= handed.sent_at && *to >= handed.seq)
        })
    }
}

/// A former member of a room may still revoke its own message, and gets the echo.
fn is_for_account(entry: &CommittedEntry, member: Member) -> bool {
    let is_echo = entry.kind == EntryKind::RoomRevoke && entry.said_by == Some(member);
    is_echo
        || entry
            .of_room
            .as_ref()
            .is_none_or(|told| told.contains(&member.account))
}

impl Checker {
    pub(crate) fn handed(&mut self, now: u64, handed: &Delivery) {
        self.delivered += 1;
        // The echo of an erased message may reach its sender late, so its order is not checked.
        let late_answer = handed.own && self.is_erased(handed);
        let wrong = self.wrong_entry(handed);
        if let Some(what) = wrong.or_else(|| (!late_answer).then(|| self.wrong_place(handed)).flatten()) {
            let Delivery {
                conversation,
                seq,
                tag,
                member,
                session,
                ..
            } = handed;
            let what = format!("{conversation} {seq} (t{tag}) to {member:?} session {session}: {what}");
            self.violate("I1", now, what);
        }
        if late_answer {
            return;
        }
        if let Some(place) = self.by_id.get(&handed.session) {
            self.sessions[*place]
                .seen
                .entry(handed.conversation)
                .or_default()
                .insert(handed.seq);
        }
        let reached = &mut self.conversations.entry(handed.conversation).or_default().reached;
        let times = reached.entry(handed.member).or_default();
        let place = handed.seq as usize;
        if times.len() <= place {
            times.resize(place + 1, 0);
        }
        if times[place] == 0 {
            times[place] = now;
        }
    }

    fn is_erased(&self, handed: &Delivery) -> bool {
        let entries = self
            .conversations
            .get(&handed.conversation)
            .map(|held| &held.entries);
        entries
            .and_then(|entries| entries.get(handed.seq as usize - 1))
            .is_some_and(|entry| entry.erased_at.is_some())
    }

    /// Returns an error unless the delivery matches the entry stored at its sequence number, even if that has
    /// been erased since.
    fn wrong_entry(&self, handed: &Delivery) -> Option<String> {
        let conversation = self.conversations.get(&handed.conversation)?;
        match conversation.entries.get(handed.seq as usize - 1) {
            None => Some("it is not durable".to_owned()),
            Some(entry) if !is_for_account(entry, handed.member) => {
                Some("it is not for this account".to_owned())
            }
            Some(entry) if entry.tag != handed.tag => Some(format!("there is t{} in this place", entry.tag)),
            Some(entry) => {
                let session = self
                    .by_id
                    .get(&handed.session)
                    .map(|place| &self.sessions[*place])?;
                // A delivery that was in flight may still arrive once its recipient has been found.
                let before = entry.erased_at.is_some_and(|at| at + UNDER_WAY < session.from);
                (before && !handed.own).then(|| "it was erased long before the session began".to_owned())
            }
        }
    }

    fn wrong_place(&self, handed: &Delivery) -> Option<String> {
        let conversation = self.conversations.get(&handed.conversation)?;
        let session = self
            .by_id
            .get(&handed.session)
            .map(|place| &self.sessions[*place])?;
        let listed = self.listed.get(&handed.member).copied();
        let cursor_at = |at| conversation.cursor_at(handed.member, listed, at);
        let seen = session.seen.get(&handed.conversation);
        let highest = seen.and_then(|seen| seen.last().copied()).unwrap_or_default();
        let again = seen.is_some_and(|seen| seen.contains(&handed.seq));
        if !handed.own && cursor_at(session.from) >= handed.seq {
            return Some("its confirmation was durable before the login".to_owned());
        }
        // A friend request is delivered to every device until it has been answered.
        let may_be_open = conversation.entries[handed.seq as usize - 1].kind == EntryKind::FriendRequest;
        let long_before = session.from.saturating_sub(UNDER_WAY);
        if !may_be_open && !handed.own && conversation.is_settled(handed.seq, handed.member, long_before) {
            return Some("another device had told of it long before".to_owned());
        }
        if again {
            let wrong = session.has_saved(handed) && session.confirms && handed.to_confirm;
            return wrong.then(|| "it was given again although confirmed".to_owned());
        }
        if handed.seq < highest {
            let said_again = |tag: &Tag| tag.sessions.len() > 1;
            // Only its sender still waits for it, and that echo may be late.
            let was_confirmed = cursor_at(handed.sent_at) >= handed.seq;
            let answers = handed.own
                && !handed.to_confirm
                && (was_confirmed || self.tags.get(&handed.tag).is_some_and(said_again));
            return (!answers).then(|| format!("after {highest}"));
        }
        let floor = highest.max(cursor_at(handed.sent_at));
        let missing = (floor + 1..handed.seq).find(|seq| {
            conversation.shows(*seq, handed.member.account)
                && !conversation.is_settled(*seq, handed.member, handed.sent_at)
        });
        missing.map(|missing| format!("before {missing}"))
    }
}
