//! Decides the changes to a room and its members.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use super::decide::Decider;
use super::relations::{Combined, END, Halves};
use super::restrictions::Resolved;
use super::{Obstacle, Restrictions, Role, Settings, Unread, Verdict};
use crate::conversation::{
    Applied, Declaration, MAX_MANAGERS, Mandates, QuietRuns, Relation, Room, RoomCreation, RoomMember,
    RoomProfile, RoomSettings, Standing,
};
use crate::id::{AccountId, ContentHash, Seq};

/// An account's relation to a room, with its rank.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Status {
    standing: Standing,
    is_manager: bool,
}

impl Status {
    /// Every other change of the standing replaces the field that holds this.
    fn mark(self) -> Applied {
        let mut words = *b"imported role   ";
        words[14] = self.standing.to_byte();
        words[15] = u8::from(self.is_manager);
        Applied {
            words: ContentHash(words),
            at_ns: 0,
        }
    }

    fn is_mark_of(self, row: &RoomMember) -> bool {
        row.applied == Some(self.mark())
    }
}

impl Role {
    /// The room's half comes first.
    fn halves(self) -> Halves {
        match self {
            Self::Member | Self::Manager => [Relation::Added; 2],
            Self::Applicant => [Relation::None, Relation::Added],
            Self::Banned => [Relation::Blocked, Relation::None],
            Self::Blocked => [Relation::None, Relation::Blocked],
            Self::None => END,
        }
    }
}

fn fingerprint(private: bool, founder: &AccountId, profile: &RoomProfile) -> u128 {
    // These types always serialise.
    let encoded = postcard::to_stdvec(&(private, founder, profile)).unwrap_or_default();
    xxh3_128(&encoded)
}

fn fingerprint_of(room: &Room) -> u128 {
    fingerprint(room.private, &room.founder, &room.without_claims().profile)
}

impl Settings {
    fn bits(self) -> u128 {
        u128::from(self.closed)
            | (u128::from(self.history_hidden) << 1)
            | (u128::from(self.announcement) << 2)
    }

    /// Applies those that differ from the bits of the last import, unless an administrator has locked them.
    fn apply(self, imported: u128, to: &mut RoomSettings) {
        for (bit, value, is_locked) in [
            (1, &mut to.closed, to.locks.closed),
            (2, &mut to.history_hidden, to.locks.history_hidden),
            (4, &mut to.announcement, to.locks.announcement),
        ] {
            if (self.bits() ^ imported) & bit != 0 && !is_locked {
                *value = self.bits() & bit != 0;
            }
        }
    }
}

impl Decider {
    /// Returns the bits of the last imported settings if the rest of the room is as imported. The mark is
    /// their XOR with its fingerprint.
    fn imported_settings(&self, room: &Room) -> Option<u128> {
        Some(u128::from_be_bytes(self.mark.0) ^ fingerprint_of(room)).filter(|bits| *bits < 8)
    }

    pub(super) fn room(
        &mut self,
        wanted: &RoomCreation,
        founder: &AccountId,
        created_ns: i64,
        settings: Settings,
    ) -> Verdict {
        let mark = fingerprint(wanted.private, founder, &wanted.profile);
        let before = self.found.state.room.clone();
        let declaration =
            Declaration::claimed_by(&wanted.profile).filter(|_| *founder == AccountId::system());
        // The owner of a declared room never changes, and no other room gets one.
        if before
            .as_deref()
            .is_some_and(|room| room.declaration() != declaration)
        {
            return Verdict::Kept;
        }
        let imported = before.as_deref().and_then(|room| self.imported_settings(room));
        match before.as_deref().map(fingerprint_of) {
            Some(present) if present == mark && imported.unwrap_or(0) == settings.bits() => {
                return Verdict::Unchanged;
            }
            Some(_) if imported.is_none() => return Verdict::Kept,
            _ => {}
        }
        if let Some(obstacle) = self.found.obstacle {
            return Verdict::Refused(obstacle);
        }
        let mut room = before.as_deref().cloned().unwrap_or_else(|| Room {
            id: wanted.id.clone(),
            private: false,
            founder: founder.clone(),
            managers: Vec::new(),
            members: 0,
            members_since: Seq(0),
            quiet: QuietRuns::default(),
            cancelled: false,
            created_ns,
            profile: RoomProfile::default(),
            settings: RoomSettings::default(),
            mandates: Mandates::default(),
        });
        room.private = wanted.private;
        room.founder = founder.clone();
        room.profile = wanted.profile.clone();
        if before.is_none() {
            self.found.state.last_timestamp_ns = created_ns;
        }
        settings.apply(imported.unwrap_or(0), &mut room.settings);
        self.mark = ContentHash((mark ^ settings.bits()).to_be_bytes());
        let status = Status {
            standing: Standing::MEMBER,
            is_manager: false,
        };
        if declaration.is_some() {
            self.found.state.room = Some(Arc::new(room));
            self.is_changed = true;
        } else {
            self.set(room, founder, status);
        }
        match before {
            Some(_) => Verdict::Updated,
            None => Verdict::Created,
        }
    }

    pub(super) fn member(&mut self, account: &AccountId, records: &[(Role, &Restrictions)]) -> Vec<Verdict> {
        let (roles, restrictions): (Vec<Role>, Vec<&Restrictions>) = records.iter().copied().unzip();
        let row = self.found.members.get(account);
        let resolved = self.resolve(&restrictions, row.is_some_and(|row| row.standing.is_member()));
        let present = row.map_or(END, |row| [row.standing.room, row.standing.account]);
        let combined = Combined::new(present, roles.iter().map(|role| role.halves()).collect());
        let standing = Standing {
            room: combined.wanted[0],
            account: combined.wanted[1],
        };
        let is_manager = standing.is_member() && roles.contains(&Role::Manager);
        let wanted = Status { standing, is_manager };
        combined.verdicts(match resolved {
            Ok(resolved) => {
                let verdict = self.follow(account, wanted, combined.is_contradictory());
                self.restrict(account, &resolved, verdict)
            }
            Err(obstacle) => Verdict::Refused(obstacle),
        })
    }

    /// Applies the restrictions of a member whose role has got `verdict`, and returns the verdict of both.
    fn restrict(&mut self, account: &AccountId, resolved: &Resolved, verdict: Verdict) -> Verdict {
        let is_stored = matches!(verdict, Verdict::Created | Verdict::Updated | Verdict::Unchanged);
        if !is_stored || *resolved == Resolved::default() {
            return verdict;
        }
        // A mute outlasts the membership, so a former member needs a row.
        let before = self
            .found
            .members
            .get(account)
            .cloned()
            .unwrap_or_else(|| RoomMember {
                applied: Some(Status::default().mark()),
                ..RoomMember::non_member(account.clone())
            });
        let standing = before.standing;
        if ![false, true]
            .into_iter()
            .any(|is_manager| Status { standing, is_manager }.is_mark_of(&before))
        {
            return Verdict::Kept;
        }
        let mut row = before.clone();
        resolved.apply(&mut row);
        if row == before {
            return verdict;
        }
        if let Some(obstacle) = self.found.obstacle {
            return Verdict::Refused(obstacle);
        }
        self.found.members.insert(account.clone(), row);
        self.changed_members.insert(account.clone());
        self.is_changed = true;
        match verdict {
            Verdict::Unchanged => Verdict::Updated,
            other => other,
        }
    }

    fn follow(&mut self, account: &AccountId, wanted: Status, is_contradictory: bool) -> Verdict {
        let Some(room) = self.found.state.room.clone() else {
            return Verdict::Refused(Obstacle::NoRoom);
        };
        let row = self.found.members.get(account);
        let present = Status {
            standing: row.map(|row| row.standing).unwrap_or_default(),
            is_manager: room.managers.contains(account),
        };
        let is_founder = room.founder == *account;
        if wanted == present || (is_founder && wanted.standing.is_member()) {
            return Verdict::Unchanged;
        }
        let is_changed_here = row.is_some_and(|row| !present.is_mark_of(row));
        if is_changed_here || (is_founder && self.imported_settings(&room).is_none()) {
            return Verdict::Kept;
        }
        let joins = wanted.standing.is_member() && !present.standing.is_member();
        let is_declared = room.declaration().is_some();
        let is_declarable = if self.rules.moderates_declared_rooms && room.private {
            // An account's own side of the relation is set only together with the room's.
            wanted.standing.is_member() || wanted.standing.account == Relation::None
        } else {
            !wanted.is_manager && [Standing::MEMBER, Standing::default()].contains(&wanted.standing)
        };
        let verdict = match self.found.obstacle {
            Some(obstacle) => Verdict::Refused(obstacle),
            None if is_declared && !is_declarable => Verdict::Refused(Obstacle::Declared),
            None if room.is_mirror() && !is_declared => Verdict::Refused(Obstacle::Mirror),
            None if is_contradictory => Verdict::Refused(Obstacle::Contradiction),
            None if is_founder => Verdict::Refused(Obstacle::Founder),
            None if joins && room.members >= self.rules.members_max => Verdict::Refused(Obstacle::RoomFull),
            None if wanted.is_manager && room.managers.len() >= MAX_MANAGERS => {
                Verdict::Refused(Obstacle::TooManyManagers)
            }
            None if row.is_some() => Verdict::Updated,
            None => Verdict::Created,
        };
        if !matches!(verdict, Verdict::Refused(_)) {
            self.set(Room::clone(&room), account, wanted);
        }
        verdict
    }

    /// Stores `room` with an account's new status.
    fn set(&mut self, mut room: Room, account: &AccountId, status: Status) {
        let state = &mut self.found.state;
        // A new member's window covers the imported messages at the end, but nothing that was sent here
        // before it joined.
        let last_sent_here = self.runs.skip_back(state.head, Unread::default());
        let row = self.found.members.entry(account.clone());
        let row = row.or_insert_with(|| RoomMember::non_member(account.clone()));
        match (row.standing.is_member(), status.standing.is_member()) {
            (false, true) => {
                let after = last_sent_here.max(row.windows.last_shown(state.head));
                row.windows.open(after);
                room.members += 1;
                room.members_since = room.members_since.max(state.head);
            }
            (true, false) => {
                row.windows.close(state.head);
                // No entry records this removal, so having been a member at the head must not count as being
                // one.
                room.members = room.members.saturating_sub(1);
                room.members_since = state.head.next();
            }
            _ => {}
        }
        row.standing = status.standing;
        row.applied = Some(status.mark());
        room.managers.retain(|manager| manager != account);
        if status.is_manager {
            room.managers.push(account.clone());
            room.managers.sort();
        }
        // Until its first message, a room's time can go back, and a mandate from before would then end all
        // later links.
        if let Some(before) = state.room.as_ref().filter(|_| state.head > Seq(0)) {
            room.update_mandates(before, state.last_timestamp_ns);
        }
        state.room = Some(Arc::new(room));
        self.changed_members.insert(account.clone());
        self.is_changed = true;
    }
}
