//! A node's sessions by account and by room.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeInclusive;

use crate::id::{AccountId, ConversationId, Seq, SessionId};
use crate::placement;
use crate::slots::Slots;

/// Entries during which an account is known to have been a member. It still was after the last of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Membership {
    pub(super) after: Seq,
    pub(super) until: Seq,
}

/// A session that may be in a room.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Follower {
    /// The newest entry that was posted to it.
    pub(super) posted: Seq,
    /// `None` until it has read its windows.
    pub(super) membership: Option<Membership>,
}

impl Follower {
    /// Returns the newest entry that suggests a membership.
    pub(super) fn newest(&self) -> Seq {
        self.membership
            .map_or(self.posted, |known| known.until.max(self.posted))
    }
}

#[derive(Debug)]
struct Local {
    account: AccountId,
    rooms: Vec<ConversationId>,
}

#[derive(Debug, Default)]
pub(super) struct Index {
    sessions: HashMap<SessionId, Local>,
    by_hash: BTreeSet<(u64, SessionId)>,
    by_room: BTreeMap<(ConversationId, SessionId), Follower>,
}

fn any_session<K: Copy>(key: K) -> RangeInclusive<(K, SessionId)> {
    (key, SessionId(0))..=(key, SessionId(u64::MAX))
}

impl Index {
    pub(super) fn open(&mut self, session: SessionId, account: AccountId) {
        self.close(session);
        self.by_hash
            .insert((placement::hash(account.as_bytes()), session));
        let rooms = Vec::new();
        self.sessions.insert(session, Local { account, rooms });
    }

    pub(super) fn close(&mut self, session: SessionId) {
        if let Some(Local { account, rooms }) = self.sessions.remove(&session) {
            self.by_hash
                .remove(&(placement::hash(account.as_bytes()), session));
            for room in rooms {
                self.by_room.remove(&(room, session));
            }
        }
    }

    pub(super) fn sessions(&self) -> Vec<SessionId> {
        self.by_hash.iter().map(|(_, session)| *session).collect()
    }

    pub(super) fn account(&self, session: SessionId) -> Option<&AccountId> {
        self.sessions.get(&session).map(|local| &local.account)
    }

    pub(super) fn of_hash(&self, hash: u64) -> impl Iterator<Item = SessionId> {
        self.by_hash.range(any_session(hash)).map(|(_, session)| *session)
    }

    pub(super) fn of_account(&self, account: &AccountId) -> impl Iterator<Item = SessionId> {
        let sessions = self.of_hash(placement::hash(account.as_bytes()));
        sessions.filter(move |session| self.account(*session) == Some(account))
    }

    /// Returns `None` if the session has ended.
    pub(super) fn follow(&mut self, session: SessionId, room: ConversationId) -> Option<&mut Follower> {
        let local = self.sessions.get_mut(&session)?;
        Some(self.by_room.entry((room, session)).or_insert_with(|| {
            local.rooms.push(room);
            Follower::default()
        }))
    }

    pub(super) fn unfollow(&mut self, session: SessionId, room: ConversationId) {
        self.by_room.remove(&(room, session));
        if let Some(local) = self.sessions.get_mut(&session)
            && let Some(index) = local.rooms.iter().rposition(|other| *other == room)
        {
            local.rooms.swap_remove(index);
            local.rooms.shrink_to(2 * local.rooms.len());
        }
    }

    pub(super) fn follower(&self, session: SessionId, room: ConversationId) -> Option<&Follower> {
        self.by_room.get(&(room, session))
    }

    pub(super) fn followers(&self, room: ConversationId) -> impl Iterator<Item = (SessionId, &Follower)> {
        let followers = self.by_room.range(any_session(room));
        followers.map(|((_, session), follower)| (*session, follower))
    }

    pub(super) fn followers_mut(
        &mut self,
        room: ConversationId,
    ) -> impl Iterator<Item = (SessionId, &AccountId, &mut Follower)> {
        let sessions = &self.sessions;
        let followers = self.by_room.range_mut(any_session(room));
        followers.filter_map(move |((_, session), follower)| {
            Some((*session, &sessions.get(session)?.account, follower))
        })
    }

    /// Discards everything that refers to a `seq` in these slots.
    pub(super) fn forget(&mut self, slots: &Slots) {
        for ((room, _), follower) in &mut self.by_room {
            if slots.contains(room) {
                *follower = Follower::default();
            }
        }
    }
}
