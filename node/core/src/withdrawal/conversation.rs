//! What one commit has withdrawn or erased in a conversation, and how a replay repeats it.

use serde::{Deserialize, Serialize};

use super::ReplicatedWithdrawal;
use crate::conversation::{
    Audience, ConversationState, DeclaredState, Mandates, Relation, Relations, Room, RoomMember,
    RoomSettings, Side, Standing,
};
use crate::id::{AccountId, ConversationId, MessageKey, Mid, Seq};

/// A room's leaders and settings. It is stored with postcard, so its fields are fixed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomAccess {
    private: bool,
    cancelled: bool,
    founder: AccountId,
    managers: Vec<AccountId>,
    mandates: Mandates,
    settings: RoomSettings,
    /// The parts of the settings that their encoding omits: the three locks, and announcements.
    flags: [bool; 4],
    link_epoch: u64,
    audience: Audience,
}

impl RoomAccess {
    #[must_use]
    pub fn of(room: &Room) -> Self {
        let settings = room.settings;
        let locks = settings.locks;
        Self {
            private: room.private,
            cancelled: room.cancelled,
            founder: room.founder.clone(),
            managers: room.managers.clone(),
            mandates: room.mandates.clone(),
            settings,
            flags: [
                locks.closed,
                locks.history_hidden,
                locks.announcement,
                settings.announcement,
            ],
            link_epoch: settings.link_epoch,
            audience: room.audience(),
        }
    }

    #[must_use]
    pub fn founder(&self) -> &AccountId {
        &self.founder
    }

    /// Appoints no manager, and hands the room only to a founder who `is_member`, because the account may be
    /// lost and its name taken by another person. It only ever narrows the audience.
    pub fn repeat(&self, room: &mut Room, is_member: bool) {
        let declared = room.declared_state();
        if declared.audience > self.audience {
            *room = room.with_state(DeclaredState {
                audience: self.audience,
                ..declared
            });
        }
        let leaders = room.leaders();
        room.private |= self.private;
        room.cancelled |= self.cancelled;
        if is_member || self.founder.is_reserved() {
            room.founder = self.founder.clone();
        }
        room.managers.clone_from(&self.managers);
        room.managers
            .retain(|manager| leaders.contains(manager) && *manager != room.founder);
        room.mandates = self.mandates.clone();
        room.settings = self.settings;
        let settings = &mut room.settings;
        [
            settings.locks.closed,
            settings.locks.history_hidden,
            settings.locks.announcement,
            settings.announcement,
        ] = self.flags;
        settings.link_epoch = self.link_epoch;
    }
}

/// An account's standing and mute in a room. It is stored with postcard, so its fields are fixed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberAccess {
    pub account: AccountId,
    standing: Standing,
    muted_until_ms: i64,
    is_mute_locked: bool,
}

impl MemberAccess {
    /// Returns the row's state if it has lost a relation, or a ban, a block or a mute has changed.
    #[must_use]
    pub fn changed(before: Option<&RoomMember>, after: &RoomMember) -> Option<Self> {
        let (was, mute) = before.map_or_else(Default::default, |row| {
            (row.standing, (row.muted_until_ms, row.is_mute_locked))
        });
        let is_logged = is_logged(was.room, after.standing.room)
            || is_logged(was.account, after.standing.account)
            || mute != (after.muted_until_ms, after.is_mute_locked);
        is_logged.then(|| Self {
            account: after.account.clone(),
            standing: after.standing,
            muted_until_ms: after.muted_until_ms,
            is_mute_locked: after.is_mute_locked,
        })
    }

    /// Changes the row of a room whose newest entry is `head`. It admits nobody.
    pub fn repeat(&self, row: &mut RoomMember, room: &mut Room, head: Seq) {
        let was = row.standing;
        row.standing = Standing {
            room: repeated(was.room, self.standing.room),
            account: repeated(was.account, self.standing.account),
        };
        row.muted_until_ms = self.muted_until_ms;
        row.is_mute_locked = self.is_mute_locked;
        if row.standing != Standing::APPLIED {
            row.applied = None;
        }
        if was.is_member() && !row.standing.is_member() {
            row.windows.close(head);
            room.members = room.members.saturating_sub(1);
            room.members_since = head;
            room.managers.retain(|manager| *manager != row.account);
        }
    }
}

/// The end of a block is logged too, so that a replay does not keep a block that was lifted.
fn is_logged(before: Relation, after: Relation) -> bool {
    before != after && (before, after) != (Relation::None, Relation::Added)
}

/// Returns the logged relation, without adding one that the database lacks.
fn repeated(stored: Relation, logged: Relation) -> Relation {
    match (stored, logged) {
        (Relation::None | Relation::Blocked, Relation::Added) => Relation::None,
        _ => logged,
    }
}

/// The record of one commit in one conversation. It is stored with postcard, so its fields are fixed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConversationWithdrawal {
    pub conversation: ConversationId,
    /// The conversation's newest timestamp after the commit. A database that has reached it has the commit.
    pub timestamp_ns: i64,
    /// The relations of a direct conversation, and its two accounts.
    pub relations: Option<(Relations, [AccountId; 2])>,
    pub room: Option<RoomAccess>,
    pub members: Vec<MemberAccess>,
    /// The messages that were revoked, burnt or deleted.
    pub erased: Vec<(Seq, MessageKey)>,
    /// The messages that were edited. The log keeps no content, so a replay erases them, unless they
    /// are replicated.
    pub edited: Vec<(Seq, MessageKey)>,
    /// The messages, each with an account whose reaction was removed or replaced.
    pub reactions: Vec<(Seq, MessageKey, AccountId)>,
    pub unpinned: Vec<Mid>,
    /// Set if other data centres or clusters hold the conversation too.
    pub replicated: Option<ReplicatedWithdrawal>,
    /// The accounts that have caused it. Empty if an administrator or a node is among them.
    pub actors: Vec<AccountId>,
}

impl ConversationWithdrawal {
    /// Compares the states and member rows around a commit. `parties` are the accounts of a direct
    /// conversation. The caller adds the messages, reactions, events and actors.
    #[must_use]
    pub fn between(
        (conversation, parties): (ConversationId, Option<[&AccountId; 2]>),
        (before, rows_before): (Option<&ConversationState>, &[RoomMember]),
        (after, rows): (&ConversationState, &[RoomMember]),
    ) -> Self {
        let was = before.map(|before| before.relations).unwrap_or_default();
        let has_ended = |side: Side| is_logged(was.get(side), after.relations.get(side));
        let parties = parties.filter(|_| has_ended(Side::Smaller) || has_ended(Side::Larger));
        let rooms = before
            .and_then(|before| before.room.as_ref())
            .zip(after.room.as_ref());
        let changed = rooms.filter(|(before, after)| before != after);
        let access = changed.map(|(before, after)| (RoomAccess::of(before), RoomAccess::of(after)));
        let member = |row: &RoomMember| {
            MemberAccess::changed(rows_before.iter().find(|old| old.account == row.account), row)
        };
        let mut unpinned = Vec::new();
        for old in rows_before.iter().filter(|old| old.account.is_reserved()) {
            if let Some(row) = rows.iter().find(|row| row.account == old.account) {
                let is_gone = |mid: &Mid| row.pins.messages().all(|kept| kept != *mid);
                unpinned.extend(old.pins.messages().filter(is_gone));
            }
        }
        Self {
            conversation,
            timestamp_ns: after.last_timestamp_ns,
            relations: parties.map(|parties| (after.relations, parties.map(AccountId::clone))),
            room: access.and_then(|(before, after)| (before != after).then_some(after)),
            members: rows.iter().filter_map(member).collect(),
            erased: Vec::new(),
            edited: Vec::new(),
            reactions: Vec::new(),
            unpinned,
            replicated: None,
            actors: Vec::new(),
        }
    }

    /// Returns whether it changes more than messages, reactions and pins.
    #[must_use]
    pub fn changes_access(&self) -> bool {
        self.relations.is_some() || self.room.is_some() || !self.members.is_empty()
    }

    /// Returns whether the conversation is federated.
    #[must_use]
    pub fn is_signed(&self) -> bool {
        self.replicated.as_ref().is_some_and(|events| events.is_signed)
    }

    /// Returns whether there is nothing to log.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let count = self.erased.len() + self.edited.len() + self.reactions.len() + self.unpinned.len();
        count == 0 && !self.changes_access()
    }

    /// Returns the accounts of a direct conversation in which one has blocked the other.
    #[must_use]
    pub fn blocked_between(&self) -> Option<&[AccountId; 2]> {
        let (relations, parties) = self.relations.as_ref()?;
        let sides = [Side::Smaller, Side::Larger].map(|side| relations.get(side));
        sides.contains(&Relation::Blocked).then_some(parties)
    }

    /// Returns the relations of a direct conversation after the replay. It adds no friend.
    #[must_use]
    pub fn repeated_relations(&self, stored: Relations) -> Relations {
        let Some((logged, _)) = &self.relations else {
            return stored;
        };
        [Side::Smaller, Side::Larger]
            .into_iter()
            .fold(stored, |all, side| {
                all.with(side, repeated(stored.get(side), logged.get(side)))
            })
    }
}
