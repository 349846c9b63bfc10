//! Last-writer-wins registers, and the friendships, memberships and rooms that follow from them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::EventRef;
use super::profile::{self, ProfileStamps};
use super::ranks::Ranks;
use crate::conversation::{
    ConversationState, MAX_MANAGERS, Mandates, Pins, QuietRuns, Relation, Relations, Room, RoomMember,
    RoomProfile, RoomSettings, Side, Standing,
};
use crate::id::{AccountId, Mid, RoomId, Seq};

pub(super) const SIDES: [Side; 2] = [Side::Smaller, Side::Larger];

/// A value and the event that wrote it. A value that is older than replication has the default stamp.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Register<T> {
    pub value: T,
    /// The event that wrote it.
    pub stamp: EventRef,
}

/// Returns whether a write replaces a register's value. A retry after lost commits can repeat a stamp with
/// another value; the higher value then wins.
pub(super) fn wins<T: Ord>(write: (EventRef, &T), register: (EventRef, &T)) -> bool {
    write.0 != EventRef::default() && write > register
}

impl<T> Register<T> {
    fn initial(value: T) -> Self {
        let stamp = EventRef::default();
        Self { value, stamp }
    }
}

impl<T: Ord> Register<T> {
    /// Keeps the later write. Returns whether that is the new one.
    pub(super) fn set(&mut self, stamp: EventRef, value: T) -> bool {
        let wins = wins((stamp, &value), (self.stamp, &self.value));
        if wins {
            *self = Self { value, stamp };
        }
        wins
    }
}

impl Register<()> {
    /// [`Self::set`] for a value that is stored elsewhere.
    fn set_in<T: Ord>(&mut self, own: &mut T, stamp: EventRef, value: T) {
        if wins((stamp, &value), (self.stamp, own)) {
            *own = value;
            self.stamp = stamp;
        }
    }

    /// [`Self::set_in`] for a setting and its lock.
    fn set_setting(&mut self, (own, is_locked): (&mut bool, &mut bool), stamp: EventRef, value: bool) {
        self.set_in(own, stamp, value);
        if self.stamp != EventRef::default() {
            *is_locked = *own && self.stamp.id.is_by_administrator();
        }
    }
}

/// An account's participation in a room, apart from bans and blocks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Part {
    /// It is not in the room.
    #[default]
    None,
    /// It has asked to join.
    Applied,
    /// It is a member.
    Member,
    /// It is invited.
    Invited,
}

/// The attributes that a room gets at its creation. Making it private writes them again.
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

    /// Removes a deleted account. The result is the same in every data centre, so it needs no new stamp.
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
    /// The attributes of the room's creation.
    Creation(Creation),
    /// The room's founder and managers.
    Leaders(Leaders),
    /// Fields of the room's profile: those that are set in the event's last such write, with the values of
    /// its first.
    Profile(Box<RoomProfile>),
    /// Whether the room has ended.
    Cancelled(bool),
    /// See [`RoomSettings::closed`].
    Closed(bool),
    /// See [`RoomSettings::history_hidden`].
    HistoryHidden(bool),
    /// See [`RoomMember::muted_until_ms`].
    Muted(AccountId, i64),
    /// The room's founder.
    Founder(AccountId),
    /// The room's managers. It replaces every earlier [`Self::Manager`].
    Managers(Vec<AccountId>),
    /// Whether one account is a manager.
    Manager(AccountId, bool),
    /// See [`RoomSettings::announcement`].
    Announcement(bool),
    /// See [`RoomSettings::link_epoch`].
    LinkEpoch(u64),
    /// All pins, which are merged by their own stamps. It is the only write of its event or baseline part.
    Pins(Pins),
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

    /// Returns the accounts whose rank it sets.
    pub fn leaders(&self) -> impl Iterator<Item = &AccountId> {
        let (one, others): (_, &[AccountId]) = match self {
            Self::Leaders(leaders) => (Some(&leaders.founder), &leaders.managers),
            Self::Founder(account) | Self::Manager(account, _) => (Some(account), &[]),
            Self::Managers(managers) => (None, managers),
            _ => (None, &[]),
        };
        one.into_iter().chain(others)
    }

    pub(super) fn is_valid_in(&self, is_room: bool) -> bool {
        match self {
            Self::Added(..) | Self::Blocked(..) => !is_room,
            Self::Leaders(leaders) => is_room && leaders.managers.len() <= MAX_MANAGERS,
            Self::Managers(managers) => is_room && managers.len() <= MAX_MANAGERS,
            Self::Pins(_) => true,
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
    pub(super) fn of(member: &RoomMember) -> Self {
        member.registers.unwrap_or_else(|| Self::initial(member))
    }

    pub(super) fn initial(member: &RoomMember) -> Self {
        let standing = member.standing;
        let part = match standing {
            Standing::MEMBER => Part::Member,
            Standing::APPLIED => Part::Applied,
            Standing::INVITED => Part::Invited,
            _ => Part::None,
        };
        Self {
            part: Register::initial(part),
            banned: Register::initial(standing.is_banned()),
            blocked: Register::initial(standing.has_blocked()),
            muted: Register::initial(member.muted_until_ms),
        }
    }

    /// Returns the event of the invitation, unless a later one has ended it.
    pub(in crate::conversation) fn invitation(self) -> Option<EventRef> {
        let Register { value, stamp } = self.part;
        (value == Part::Invited && stamp != EventRef::default()).then_some(stamp)
    }

    /// Returns the event that last made the account a member. `None` if it is none, or has been one since
    /// before replication.
    ///
    /// No request writes these registers for an account that is and stays a member, so that event has their
    /// highest stamp.
    #[must_use]
    pub fn last_join(self) -> Option<Mid> {
        let stamp = self.part.stamp.max(self.banned.stamp).max(self.blocked.stamp);
        (self.standing().is_member() && stamp != EventRef::default()).then_some(stamp.mid)
    }

    /// Returns the standing. A ban or a block overrides participation.
    fn standing(self) -> Standing {
        let side = |blocks| if blocks { Relation::Blocked } else { Relation::None };
        match (self.part.value, self.banned.value, self.blocked.value) {
            (Part::Member, false, false) => Standing::MEMBER,
            (Part::Applied, false, false) => Standing::APPLIED,
            (Part::Invited, false, false) => Standing::INVITED,
            (_, banned, blocked) => Standing {
                room: side(banned),
                account: side(blocked),
            },
        }
    }

    pub(super) fn stamped(self, account: &AccountId) -> [(EventRef, Write); 4] {
        let part = self.part;
        let banned = self.banned;
        let blocked = self.blocked;
        let muted = self.muted;
        [
            (part.stamp, Write::Part(account.clone(), part.value)),
            (banned.stamp, Write::Banned(account.clone(), banned.value)),
            (blocked.stamp, Write::BlocksRoom(account.clone(), blocked.value)),
            (muted.stamp, Write::Muted(account.clone(), muted.value)),
        ]
    }
}

/// The registers of a conversation. They are equal in data centres that hold the same events and have deleted
/// the same accounts. Where the value is in the [`Room`], only the stamp is here.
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
    /// Older rows lack them, so the store appends them to the encoded replica.
    #[serde(skip)]
    pub fields: FieldRegisters,
}

/// The registers within a room's profile and leaders. Each part is `None` while one write accounts for its
/// whole value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldRegisters {
    profile: Option<Box<ProfileStamps>>,
    ranks: Option<Box<Ranks>>,
}

/// The stamps of a room's [`RoomSettings`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingRegisters {
    closed: Register<()>,
    history_hidden: Register<()>,
    /// Older rows lack it, so the store appends it to the encoded replica.
    #[serde(skip)]
    pub announcement: Register<()>,
    /// Older rows lack it, so the store appends it to the encoded replica.
    #[serde(skip)]
    pub link_epoch: Register<()>,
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
            fields: FieldRegisters::default(),
        }
    }

    /// Returns the relations. A block by either side overrides both sides' friend requests.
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

    /// Returns the leaders that are members. The first manager stands in for a founder who is not a member.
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

    /// Returns whether a room that is not cancelled has no leader among its members.
    pub(in crate::conversation) fn is_leaderless(&self, room: &Room) -> bool {
        !room.cancelled && self.is_absent(&room.founder)
    }

    /// Returns the friendship registers.
    pub(super) fn of_friendship(&self) -> impl Iterator<Item = (EventRef, Write)> {
        SIDES.into_iter().flat_map(|side| {
            let added = self.added[side as usize];
            let blocked = self.blocked[side as usize];
            [
                (added.stamp, Write::Added(side, added.value)),
                (blocked.stamp, Write::Blocked(side, blocked.value)),
            ]
        })
    }

    /// Returns the room's registers.
    pub(super) fn of_room(&self, room: &Room) -> Vec<(EventRef, Write)> {
        let stamps = self.settings;
        let settings = room.settings;
        let mut writes = vec![
            (self.creation.stamp, Write::Creation(creation(room))),
            (self.cancelled.stamp, Write::Cancelled(self.cancelled.value)),
            (stamps.closed.stamp, Write::Closed(settings.closed)),
            (
                stamps.history_hidden.stamp,
                Write::HistoryHidden(settings.history_hidden),
            ),
        ];
        // These are left out until an event has written them.
        let newer = [
            (
                stamps.announcement.stamp,
                Write::Announcement(settings.announcement),
            ),
            (stamps.link_epoch.stamp, Write::LinkEpoch(settings.link_epoch)),
        ];
        writes.extend(
            newer
                .into_iter()
                .filter(|(stamp, _)| *stamp != EventRef::default()),
        );
        writes.extend(profile::stamped(
            &room.profile,
            self.profile_stamps(room),
            self.profile.stamp,
        ));
        match &self.fields.ranks {
            Some(ranks) => writes.extend(ranks.stamped()),
            None => writes.push((self.leaders.stamp, Write::Leaders(self.leaders.value.clone()))),
        }
        writes
    }

    fn profile_stamps(&self, room: &Room) -> ProfileStamps {
        let stamps = self.fields.profile.as_deref().copied();
        stamps.unwrap_or_else(|| profile::uniform_stamps(&room.profile, self.profile.stamp))
    }

    pub(super) fn ranks(&self) -> Ranks {
        let ranks = self.fields.ranks.as_deref().cloned();
        ranks.unwrap_or_else(|| Ranks::of(&self.leaders))
    }

    pub(super) fn change_ranks(&mut self, change: impl FnOnce(&mut Ranks)) {
        let mut ranks = self.ranks();
        change(&mut ranks);
        self.leaders = ranks.leaders();
        self.fields.ranks = (ranks != Ranks::of(&self.leaders)).then(|| Box::new(ranks));
    }

    /// Applies writes, and updates the member's standing and the room's attributes and leaders from the
    /// result. `is_member` is called for the [`Write::leaders`] and reports their membership before the
    /// writes.
    pub(in crate::conversation) fn apply(
        &mut self,
        writes: &[(EventRef, &Write)],
        shared: &mut Shared,
        is_member: impl Fn(&AccountId) -> bool,
    ) {
        let mut member = shared
            .member
            .as_ref()
            .map(MemberRegisters::of)
            .unwrap_or_default();
        for &(stamp, write) in writes {
            match write {
                Write::Added(side, value) => _ = self.added[*side as usize].set(stamp, *value),
                Write::Blocked(side, value) => _ = self.blocked[*side as usize].set(stamp, *value),
                Write::Part(_, part) => _ = member.part.set(stamp, *part),
                Write::Banned(_, value) => _ = member.banned.set(stamp, *value),
                Write::BlocksRoom(_, value) => _ = member.blocked.set(stamp, *value),
                Write::Muted(_, until_ms) => _ = member.muted.set(stamp, *until_ms),
                Write::Leaders(_) | Write::Founder(_) | Write::Managers(_) | Write::Manager(..) => {
                    self.change_ranks(|ranks| ranks.apply(stamp, write));
                    let is_absent = |one: &&AccountId| {
                        if write.leaders().any(|named| named == *one) {
                            !one.is_reserved() && !is_member(one)
                        } else {
                            self.absent.contains(*one)
                        }
                    };
                    self.absent = self.leaders.value.accounts().filter(is_absent).cloned().collect();
                }
                Write::Profile(_) => self.apply_profile(stamp, writes, shared.room.as_mut()),
                Write::Cancelled(value) => _ = self.cancelled.set(stamp, *value),
                _ => self.apply_attribute(stamp, write, &mut shared.room),
            }
        }
        if let Some(row) = &mut shared.member {
            if member != MemberRegisters::of(row) {
                row.registers = Some(member);
                row.standing = member.standing();
                row.muted_until_ms = member.muted.value;
                if member.muted.stamp != EventRef::default() {
                    row.is_mute_locked =
                        member.muted.value > 0 && member.muted.stamp.id.is_by_administrator();
                }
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

    /// Applies the profile writes that have one stamp.
    fn apply_profile(&mut self, stamp: EventRef, writes: &[(EventRef, &Write)], room: Option<&mut Room>) {
        let mut profiles = writes.iter().filter_map(|(own, write)| match write {
            Write::Profile(profile) if *own == stamp => Some(&**profile),
            _ => None,
        });
        let (Some(room), Some(values)) = (room, profiles.next()) else {
            return;
        };
        let mut stamps = self.profile_stamps(room);
        let mask = profiles.next_back().unwrap_or(values);
        profile::apply((&mut room.profile, &mut stamps), stamp, (values, mask));
        self.profile.set(stamp, ());
        let is_uniform = stamps == profile::uniform_stamps(&room.profile, self.profile.stamp);
        self.fields.profile = (!is_uniform).then(|| Box::new(stamps));
    }

    fn apply_attribute(&mut self, stamp: EventRef, write: &Write, room: &mut Option<Room>) {
        match (write, room) {
            (Write::Creation(made), room) if stamp != EventRef::default() => {
                let room = room.get_or_insert_with(|| empty_room(made));
                let mut own = (room.private, room.created_ns);
                self.creation
                    .set_in(&mut own, stamp, (made.private, made.created_ns));
                (room.private, room.created_ns) = own;
            }
            (Write::Closed(value), Some(room)) => {
                let setting = (&mut room.settings.closed, &mut room.settings.locks.closed);
                self.settings.closed.set_setting(setting, stamp, *value);
            }
            (Write::HistoryHidden(value), Some(room)) => {
                let setting = (
                    &mut room.settings.history_hidden,
                    &mut room.settings.locks.history_hidden,
                );
                self.settings.history_hidden.set_setting(setting, stamp, *value);
            }
            (Write::Announcement(value), Some(Room { settings, .. })) => {
                let setting = (&mut settings.announcement, &mut settings.locks.announcement);
                self.settings.announcement.set_setting(setting, stamp, *value);
            }
            (Write::LinkEpoch(value), Some(Room { settings, .. })) => {
                self.settings
                    .link_epoch
                    .set_in(&mut settings.link_epoch, stamp, *value);
            }
            _ => {}
        }
    }
}

pub(super) fn creation(room: &Room) -> Creation {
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
        mandates: Mandates::default(),
    }
}
