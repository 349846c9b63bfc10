//! Chooses the registers that a local request writes.
//!
//! A request writes every register that it sets, even to the value that it has here, because another data
//! centre may have changed it. It writes no other register unless the value differs, so that it does not undo
//! a concurrent change.

use super::registers::{SIDES, creation};
use super::{Leaders, MemberRegisters, Registers, Write, profile};
use crate::conversation::{
    Operation, Rank, Redeclaration, Relation, Relations, Room, RoomBody, RoomChange, RoomConfiguration,
    RoomMember, RoomOperation, RoomProfile, Side, Submission,
};

/// An allowed request to a room, and its local effect.
#[derive(Debug, Clone, Copy)]
pub(in crate::conversation) struct RoomRequest<'a> {
    pub(in crate::conversation) submission: &'a Submission,
    pub(in crate::conversation) before: Option<&'a Room>,
    pub(in crate::conversation) after: &'a Room,
    /// The row that it changes, before and after.
    pub(in crate::conversation) member: Option<(&'a RoomMember, &'a RoomMember)>,
    /// Whether to use [`Write::Founder`], [`Write::Managers`] and [`Write::Manager`]. Federated rooms do not,
    /// because they have no managers.
    pub(in crate::conversation) has_rank_writes: bool,
}

impl RoomRequest<'_> {
    fn is(&self, operation: RoomOperation) -> bool {
        self.submission.operation == Operation::Room(operation)
    }

    fn body<T: RoomBody + Default>(&self, operation: RoomOperation) -> T {
        let body = self.is(operation).then(|| T::from_body(&self.submission.body));
        body.flatten().unwrap_or_default()
    }

    fn sender_rank(&self) -> Rank {
        self.before
            .map_or(Rank::Plain, |room| room.rank(&self.submission.sender))
    }

    /// Returns whether the request explicitly sets this register of its member.
    fn sets(&self, write: &Write) -> bool {
        use RoomOperation::{Admit, Ban, Block, Invite, Join, JoinByLink, Mute, Pull};
        let is_any = |operations: &[RoomOperation]| operations.iter().any(|one| self.is(*one));
        match write {
            Write::Part(..) => is_any(&[Join, JoinByLink, Invite, Ban, Block]),
            // A declaration must not lift a concurrent ban.
            Write::Banned(..) if self.submission.claim.is_some() => false,
            Write::Banned(..) => {
                is_any(&[Ban, Admit]) || (is_any(&[Pull, Invite]) && self.sender_rank() >= Rank::Manager)
            }
            Write::BlocksRoom(..) => is_any(&[Join, JoinByLink, Block, Admit]),
            Write::Muted(..) => self.is(Mute),
            _ => false,
        }
    }

    fn member_writes(&self) -> Vec<Write> {
        let Some((row, changed)) = self.member else {
            return Vec::new();
        };
        let old = MemberRegisters::of(row).stamped(&row.account);
        let new = MemberRegisters::initial(changed).stamped(&row.account);
        let pairs = old.into_iter().zip(new);
        let written = pairs.filter_map(|((_, old), (_, new))| (old != new || self.sets(&new)).then_some(new));
        written.collect()
    }
}

impl Registers {
    /// Returns the writes of a request that leaves two accounts with `relations`. `is_refused` is set for a
    /// friend request between friends.
    pub(in crate::conversation) fn writes_for_relations(
        &self,
        submission: &Submission,
        relations: Relations,
        is_refused: bool,
    ) -> Vec<Write> {
        let sender = Side::of(&submission.sender, &submission.peer);
        let ends_friendship = submission.operation != Operation::AddFriend;
        let mut writes = Vec::new();
        for side in SIDES {
            let relation = relations.get(side);
            let is_own = side == sender && !is_refused;
            let added = relation == Relation::Added;
            let blocked = relation == Relation::Blocked;
            if is_own || ends_friendship || self.added[side as usize].value != added {
                writes.push(Write::Added(side, added));
            }
            if is_own {
                writes.push(Write::Blocked(side, blocked));
            }
        }
        writes
    }

    /// Returns the writes of a request to a room.
    pub(in crate::conversation) fn writes_for_room(&self, request: RoomRequest<'_>) -> Vec<Write> {
        let RoomRequest { before, after, .. } = request;
        if request.is(RoomOperation::Restate) {
            let leaders = if request.has_rank_writes {
                Write::Founder(after.founder.clone())
            } else {
                Write::Leaders(Leaders::of(Some(after)))
            };
            return vec![leaders, Write::Cancelled(after.cancelled)];
        }
        let mut change: RoomChange = request.body(RoomOperation::Modify);
        let mut given: RoomConfiguration = request.body(RoomOperation::Configure);
        if request.is(RoomOperation::Modify)
            && let Some(declared) = Redeclaration::from_body(&request.submission.body)
        {
            change.profile = declared.written_fields();
            given = declared.settings;
        }
        let mut writes = Vec::new();
        if before.is_none() {
            writes.push(Write::Creation(creation(after)));
            writes.extend(profile::writes(&after.profile, &after.profile));
        } else if change.profile != RoomProfile::default() {
            writes.extend(profile::writes(&after.profile, &change.profile));
        }
        if before.is_some_and(|before| before.cancelled != after.cancelled) {
            writes.push(Write::Cancelled(after.cancelled));
        }
        if given.makes_private {
            writes.push(Write::Creation(creation(after)));
        }
        writes.extend(given.closed.map(|_| Write::Closed(after.settings.closed)));
        writes.extend(
            given
                .history_hidden
                .map(|_| Write::HistoryHidden(after.settings.history_hidden)),
        );
        writes.extend(given.announcement.map(Write::Announcement));
        writes.extend(given.link_epoch.map(Write::LinkEpoch));
        match before.filter(|_| request.has_rank_writes && !request.is(RoomOperation::Create)) {
            Some(before) => writes.extend(self.rank_writes(request, before, change.managers.is_some())),
            None => writes.extend(self.leaders_write(request)),
        }
        writes.extend(request.member_writes());
        writes
    }

    /// Returns whether the request changes the membership of the founder or of an absent leader. The
    /// registers may still list former leaders, who must not regain their rank by joining, or when a stand-in
    /// leaves.
    fn moves_leader(&self, request: RoomRequest<'_>) -> bool {
        let row = request.member.map(|(row, _)| row);
        row.is_some_and(|row| self.is_absent(&row.account) || row.account == request.after.founder)
    }

    fn leaders_write(&self, request: RoomRequest<'_>) -> Option<Write> {
        let leaders = Leaders::of(Some(request.after));
        let is_due = leaders != Leaders::of(request.before) || self.moves_leader(request);
        (is_due && leaders != self.leaders.value).then_some(Write::Leaders(leaders))
    }

    fn rank_writes(&self, request: RoomRequest<'_>, before: &Room, has_list: bool) -> Vec<Write> {
        let after = request.after;
        let appointed = after.managers.iter().filter(|one| !before.managers.contains(one));
        let dismissed = before.managers.iter();
        let dismissed = dismissed.filter(|one| !after.managers.contains(one) && **one != after.founder);
        let joined = request.member.filter(|(_, row)| row.standing.is_member());
        let returned = joined
            .map(|(row, _)| &row.account)
            .filter(|one| self.is_absent(one));
        let mut writes: Vec<_> = appointed.map(|one| Write::Manager(one.clone(), true)).collect();
        writes.extend(
            dismissed
                .chain(returned)
                .map(|one| Write::Manager(one.clone(), false)),
        );
        let sets_list = has_list && request.sender_rank() == Rank::Founder;
        if sets_list || (!writes.is_empty() && self.ranks().is_full()) {
            writes = vec![Write::Managers(after.managers.clone())];
        }
        let is_due = !writes.is_empty() || after.founder != before.founder || self.moves_leader(request);
        if is_due && after.founder != self.leaders.value.founder {
            writes.push(Write::Founder(after.founder.clone()));
        }
        writes
    }
}
