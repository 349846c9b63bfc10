//! Last-writer-wins registers, and the friendships, memberships and rooms that follow from them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::EventRef;
use crate::conversation::{
    ConversationState, MAX_MANAGERS, QuietRuns, Relation, Relations, Room, RoomMember, RoomProfile,
    RoomSettings, Side, Standing,
};
use crate::id::{AccountId, RoomId, Seq};

const SIDES: [Side; 2] = [Side::Smaller, Side::Larger];

/// A value and the event that wrote it. A value that is older than replication has the default stamp.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Register<T> {
    /// The value.
    pub value: T,
    /// The event that wrote it.
    pub stamp: EventRef,
}

impl<T> Register<T> {
    fn initial(value: T) -> Self {
        let stamp = EventRef::default();
        Self { value, stamp }
    }

    /// Keeps the later write. Returns whether that is the new one.
    fn set(&mut self, stamp: EventRef, value: T) -> bool {
        let wins = stamp > self.stamp;
        if wins {
            *self = Self { value, stamp };
        }
        wins
    }
}

/// An account's participation in a room, apart from bans and blocks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    /// It is not in the room.
    #[default]
    None,
    /// It has asked to join.
    Applied,
    /// It is a member.
    Member,
}

/// The attributes of a room that never change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Creation {
    /// See [`Room::id`].
    pub id: RoomId,
    /// See [`Room::private`].
    pub private: bool,
    /// See [`Room::created_ns`].
    pub created_ns: i64,
}

/// The founder and the managers of a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leaders {
    /// See [`Room::founder`].
    pub founder: AccountId,
    /// See [`Room::managers`].
    pub managers: Vec<AccountId>,
}

impl Leaders {
    pub(super) fn of(room: Option<&Room>) -> Self {
        Self {
            founder: room.map_or_else(AccountId::system, |room| room.founder.clone()),
            managers: room.map_or_else(Vec::new, |room| room.managers.clone()),
        }
    }

    /// Returns the founder and the managers.
    pub fn accounts(&self) -> impl Iterator<Item = &AccountId> {
        std::iter::once(&self.founder).chain(&self.managers)
    }

    /// The result does not depend on the data centre, so it needs no new stamp.
    pub(super) fn remove_account(&mut self, account: &AccountId) {
        self.managers.retain(|manager| manager != account);
        if self.founder == *account {
            self.founder = AccountId::vacant();
        }
    }
}

/// A new value for one register.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Write {
    /// Whether one side has added the other as a friend.
    Added(Side, bool),
    /// Whether one side has blocked the other.
    Blocked(Side, bool),
    /// An account's participation in the room.
    Part(AccountId, Part),
    /// Whether the room has banned an account.
    Banned(AccountId, bool),
    /// Whether an account has blocked the room.
    BlocksRoom(AccountId, bool),
    /// The room's fixed attributes.
    Creation(Creation),
    /// The room's founder and managers.
    Leaders(Leaders),
    /// The room's profile.
    Profile(Box<RoomProfile>),
    /// Whether the room has ended.
    Cancelled(bool),
    /// See [`RoomSettings::closed`].
    Closed(bool),
    /// See [`RoomSettings::history_hidden`].
    HistoryHidden(bool),
    /// See [`RoomMember::muted_until_ms`].
    Muted(AccountId, i64),
}

impl Write {
    /// Returns the room member whose register this is.
    #[must_use]
    pub fn member(&self) -> Option<&AccountId> {
        match self {
            Self::Part(account, _)
            | Self::Banned(account, _)
            | Self::BlocksRoom(account, _)
            | Self::Muted(account, _) => Some(account),
            _ => None,
        }
    }

    pub(super) fn is_valid_in(&self, is_room: bool) -> bool {
        match self {
            Self::Added(..) | Self::Blocked(..) => !is_room,
            Self::Leaders(leaders) => is_room && leaders.managers.len() <= MAX_MANAGERS,
            _ => is_room,
        }
    }
}

/// The registers of one account in a room.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRegisters {
    part: Register<Part>,
    banned: Register<bool>,
    blocked: Register<bool>,
    /// See [`RoomMember::muted_until_ms`]. Older rows lack it, so the store appends it to the member's row.
    #[serde(skip)]
    pub muted: Register<i64>,
}

impl MemberRegisters {
    fn of(member: &RoomMember) -> Self {
        member.registers.unwrap_or_else(|| Self::initial(member))
    }

    fn initial(member: &RoomMember) -> Self {
        let standing = member.standing;
        let part = match standing {
            Standing::MEMBER => Part::Member,
            Standing::APPLIED => Part::Applied,
            _ => Part::None,
        };
        Self {
            part: Register::initial(part),
            banned: Register::initial(standing.is_banned()),
            blocked: Register::initial(standing.has_blocked()),
            muted: Register::initial(member.muted_until_ms),
        }
    }

    /// A ban or a block overrides participation.
    fn standing(self) -> Standing {
        let side = |blocks| if blocks { Relation::Blocked } else { Relation::None };
        match (self.part.value, self.banned.value, self.blocked.value) {
            (Part::Member, false, false) => Standing::MEMBER,
            (Part::Applied, false, false) => Standing::APPLIED,
            (_, banned, blocked) => Standing {
                room: side(banned),
                account: side(blocked),
            },
        }
    }

    pub(super) fn stamped(self, account: &AccountId) -> [(EventRef, Write); 4] {
        let (part, banned, blocked, muted) = (self.part, self.banned, self.blocked, self.muted);
        [
            (part.stamp, Write::Part(account.clone(), part.value)),
            (banned.stamp, Write::Banned(account.clone(), banned.value)),
            (blocked.stamp, Write::BlocksRoom(account.clone(), blocked.value)),
            (muted.stamp, Write::Muted(account.clone(), muted.value)),
        ]
    }
}

/// The registers of a conversation. They are equal in data centres that hold the same events and have deleted the same
/// accounts. Where the value is in the [`Room`], only the stamp is here.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registers {
    pub(super) added: [Register<bool>; 2],
    pub(super) blocked: [Register<bool>; 2],
    creation: Register<()>,
    profile: Register<()>,
    pub(super) cancelled: Register<bool>,
    pub(super) leaders: Register<Leaders>,
    /// The accounts in `leaders` that are not members, and so have no rank.
    pub(super) absent: BTreeSet<AccountId>,
    /// Older rows lack them, so the store appends them to the encoded replica.
    #[serde(skip)]
    pub settings: SettingRegisters,
}

/// The stamps of a room's [`RoomSettings`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingRegisters {
    closed: Register<()>,
    history_hidden: Register<()>,
}

/// The room and the one member row that a set of writes applies to.
#[derive(Debug)]
pub(in crate::conversation) struct Shared {
    pub(in crate::conversation) room: Option<Room>,
    pub(in crate::conversation) member: Option<RoomMember>,
}

impl Registers {
    pub(super) fn of(state: &ConversationState) -> Self {
        let is = |relation| SIDES.map(|side| Register::initial(state.relations.get(side) == relation));
        let ended = state.room.as_deref().filter(|room| room.cancelled);
        Self {
            added: is(Relation::Added),
            blocked: is(Relation::Blocked),
            creation: Register::default(),
            profile: Register::default(),
            cancelled: Register::initial(ended.is_some()),
            leaders: Register::initial(Leaders::of(state.room.as_deref())),
            absent: ended.and_then(Room::founder).into_iter().cloned().collect(),
            settings: SettingRegisters::default(),
        }
    }

    /// A block by either side overrides both sides' additions.
    pub(in crate::conversation) fn relations(&self) -> Relations {
        let any_block = self.blocked.iter().any(|blocked| blocked.value);
        SIDES.into_iter().fold(Relations::default(), |relations, side| {
            let relation = match (self.blocked[side as usize].value, self.added[side as usize].value) {
                (true, _) => Relation::Blocked,
                (false, true) if !any_block => Relation::Added,
                (false, _) => Relation::None,
            };
            relations.with(side, relation)
        })
    }

    /// Only members have a rank. The first manager stands in for a founder who is not a member.
    pub(super) fn effective_leaders(&self) -> Leaders {
        let mut leaders = self.leaders.value.clone();
        leaders.managers.retain(|manager| !self.absent.contains(manager));
        if self.is_absent(&leaders.founder) && !leaders.managers.is_empty() {
            leaders.founder = leaders.managers.remove(0);
        }
        leaders
    }

    /// Returns whether an account is a leader without being a member.
    pub(in crate::conversation) fn is_absent(&self, account: &AccountId) -> bool {
        self.absent.contains(account) || *account == AccountId::vacant()
    }

    /// Returns whether a room that goes on has no member who leads it.
    pub(in crate::conversation) fn is_leaderless(&self, room: &Room) -> bool {
        !room.cancelled && self.is_absent(&room.founder)
    }

    /// Returns the friendship registers.
    pub(super) fn of_friendship(&self) -> impl Iterator<Item = (EventRef, Write)> {
        SIDES.into_iter().flat_map(|side| {
            let (added, blocked) = (self.added[side as usize], self.blocked[side as usize]);
            [
                (added.stamp, Write::Added(side, added.value)),
                (blocked.stamp, Write::Blocked(side, blocked.value)),
            ]
        })
    }

    /// Returns the room's registers.
    pub(super) fn of_room(&self, room: &Room) -> Vec<(EventRef, Write)> {
        let (stamps, settings) = (self.settings, room.settings);
        vec![
            (self.creation.stamp, Write::Creation(creation(room))),
            (self.profile.stamp, Write::Profile(Box::new(room.profile.clone()))),
            (self.cancelled.stamp, Write::Cancelled(self.cancelled.value)),
            (self.leaders.stamp, Write::Leaders(self.leaders.value.clone())),
            (stamps.closed.stamp, Write::Closed(settings.closed)),
            (
                stamps.history_hidden.stamp,
                Write::HistoryHidden(settings.history_hidden),
            ),
        ]
    }

    /// Returns the writes that make the registers yield `relations`.
    pub(in crate::conversation) fn writes_for_relations(&self, relations: Relations) -> Vec<Write> {
        let mut writes = Vec::new();
        for side in SIDES {
            let relation = relations.get(side);
            let (added, blocked) = (relation == Relation::Added, relation == Relation::Blocked);
            if self.added[side as usize].value != added {
                writes.push(Write::Added(side, added));
            }
            if self.blocked[side as usize].value != blocked {
                writes.push(Write::Blocked(side, blocked));
            }
        }
        writes
    }

    /// Returns the writes that turn the room `before` into `after`, and the first row of `member` into the second.
    pub(in crate::conversation) fn writes_for_room(
        &self,
        before: Option<&Room>,
        after: &Room,
        member: Option<(&RoomMember, &RoomMember)>,
    ) -> Vec<Write> {
        let mut writes = Vec::new();
        if before.is_none() {
            writes.push(Write::Creation(creation(after)));
        }
        if before.is_none_or(|before| before.profile != after.profile) {
            writes.push(Write::Profile(Box::new(after.profile.clone())));
        }
        if before.is_some_and(|before| before.cancelled != after.cancelled) {
            writes.push(Write::Cancelled(after.cancelled));
        }
        let settings = before.map(|before| before.settings).unwrap_or_default();
        if settings.closed != after.settings.closed {
            writes.push(Write::Closed(after.settings.closed));
        }
        if settings.history_hidden != after.settings.history_hidden {
            writes.push(Write::HistoryHidden(after.settings.history_hidden));
        }
        // The register may still list former leaders. They must not regain their rank by joining, or when a stand-in leaves.
        let leaders = Leaders::of(Some(after));
        let moves = |(row, _): (&RoomMember, _)| self.is_absent(&row.account) || row.account == after.founder;
        if leaders != self.leaders.value && (leaders != Leaders::of(before) || member.is_some_and(moves)) {
            writes.push(Write::Leaders(leaders));
        }
        if let Some((row, changed)) = member {
            let old = MemberRegisters::of(row).stamped(&row.account);
            let new = MemberRegisters::initial(changed).stamped(&row.account);
            let pairs = old.into_iter().zip(new);
            writes.extend(pairs.filter_map(|((_, old), (_, new))| (old != new).then_some(new)));
        }
        writes
    }

    /// Returns the writes that assert a room's leaders and whether it has ended, changed or not.
    pub(in crate::conversation) fn restate(room: &Room) -> Vec<Write> {
        vec![
            Write::Leaders(Leaders::of(Some(room))),
            Write::Cancelled(room.cancelled),
        ]
    }

    /// Applies writes, and updates the member's standing and the room's attributes and leaders from the result.
    /// `is_member` answers for the accounts in a [`Write::Leaders`], as of before the writes.
    pub(in crate::conversation) fn apply<'a>(
        &mut self,
        writes: impl Iterator<Item = (EventRef, &'a Write)>,
        shared: &mut Shared,
        is_member: impl Fn(&AccountId) -> bool,
    ) {
        let mut member = shared
            .member
            .as_ref()
            .map(MemberRegisters::of)
            .unwrap_or_default();
        for (stamp, write) in writes {
            match write {
                Write::Added(side, value) => _ = self.added[*side as usize].set(stamp, *value),
                Write::Blocked(side, value) => _ = self.blocked[*side as usize].set(stamp, *value),
                Write::Part(_, part) => _ = member.part.set(stamp, *part),
                Write::Banned(_, value) => _ = member.banned.set(stamp, *value),
                Write::BlocksRoom(_, value) => _ = member.blocked.set(stamp, *value),
                Write::Muted(_, until_ms) => _ = member.muted.set(stamp, *until_ms),
                Write::Leaders(leaders) => {
                    if self.leaders.set(stamp, leaders.clone()) {
                        let is_absent = |one: &&AccountId| !one.is_reserved() && !is_member(one);
                        self.absent = leaders.accounts().filter(is_absent).cloned().collect();
                    }
                }
                Write::Cancelled(value) => _ = self.cancelled.set(stamp, *value),
                _ => self.apply_attribute(stamp, write, &mut shared.room),
            }
        }
        if let Some(row) = &mut shared.member {
            if member != MemberRegisters::of(row) {
                (row.registers, row.standing) = (Some(member), member.standing());
                row.muted_until_ms = member.muted.value;
            }
            self.absent.remove(&row.account);
            if !row.standing.is_member() && self.leaders.value.accounts().any(|one| *one == row.account) {
                self.absent.insert(row.account.clone());
            }
        }
        if let Some(room) = &mut shared.room {
            Leaders {
                founder: room.founder,
                managers: room.managers,
            } = self.effective_leaders();
            room.cancelled = self.cancelled.value;
        }
    }

    fn apply_attribute(&mut self, stamp: EventRef, write: &Write, room: &mut Option<Room>) {
        match (write, room) {
            (Write::Creation(made), room) if self.creation.set(stamp, ()) => {
                let room = room.get_or_insert_with(|| empty_room(made));
                (room.private, room.created_ns) = (made.private, made.created_ns);
            }
            (Write::Profile(profile), Some(room)) if self.profile.set(stamp, ()) => {
                room.profile = RoomProfile::clone(profile);
            }
            (Write::Closed(value), Some(room)) if self.settings.closed.set(stamp, ()) => {
                room.settings.closed = *value
            }
            (Write::HistoryHidden(value), Some(room)) if self.settings.history_hidden.set(stamp, ()) => {
                room.settings.history_hidden = *value;
            }
            _ => {}
        }
    }
}

fn creation(room: &Room) -> Creation {
    Creation {
        id: room.id.clone(),
        private: room.private,
        created_ns: room.created_ns,
    }
}

fn empty_room(made: &Creation) -> Room {
    Room {
        id: made.id.clone(),
        private: made.private,
        founder: AccountId::system(),
        managers: Vec::new(),
        members: 0,
        members_since: Seq(0),
        quiet: QuietRuns::default(),
        cancelled: false,
        created_ns: made.created_ns,
        profile: RoomProfile::default(),
        settings: RoomSettings::default(),
    }
}
