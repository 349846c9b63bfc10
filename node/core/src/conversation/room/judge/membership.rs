//! The operations that change who is in a room.

use super::{Operation, Step, before};
use crate::conversation::room::{Applied, Rank, Room, RoomMember, RoomMove, Standing};
use crate::conversation::{EntryKind, Refusal, Relation};
use crate::id::{AccountId, ContentHash};

/// An identical join request within this time (one minute) is refused as a duplicate.
const SAME_WORDS_NS: u64 = 60_000_000_000;

impl Operation<'_> {
    /// Makes the account a member from this entry on, and addresses the entry to it.
    fn admit(&self, mut row: RoomMember, kind: EntryKind) -> Result<Step, Refusal> {
        if self.room.members >= self.found.members_max {
            return Err(Refusal::RoomFull);
        }
        row.standing = Standing::MEMBER;
        row.applied = None;
        row.windows.open(before(self.found.seq));
        let account = row.account.clone();
        Ok(Step {
            audience: vec![account.clone()],
            room: Some(Room {
                members: self.room.members + 1,
                members_since: self.found.seq,
                ..self.room.clone()
            }),
            member: Some(row),
            moves: Some(RoomMove::Joined(account)),
            ..Step::of(kind)
        })
    }

    /// Sets a standing other than membership, removing the account if it was a member. If `is_told`, this
    /// entry is the last that it sees.
    fn part(&self, mut row: RoomMember, standing: Standing, kind: EntryKind, is_told: bool) -> Step {
        let was_member = row.standing.is_member();
        row.standing = standing;
        row.applied = None;
        let account = row.account.clone();
        let mut step = Step::of(kind);
        if is_told {
            step.audience.push(account.clone());
        }
        if was_member {
            row.windows.close(if is_told {
                self.found.seq
            } else {
                before(self.found.seq)
            });
            let mut room = self.room.clone();
            room.members = room.members.saturating_sub(1);
            room.members_since = self.found.seq;
            room.managers.retain(|manager| *manager != account);
            step.room = Some(room);
            step.moves = Some(RoomMove::Left(account));
        } else if is_told {
            row.windows.show(self.found.seq);
        }
        step.member = Some(row);
        step
    }

    fn by_system(&self) -> Result<(), Refusal> {
        if *self.sender == AccountId::system() && self.room.is_mirror() {
            Ok(())
        } else {
            Err(Refusal::NotAllowed)
        }
    }

    /// Adds an account to a mirror, regardless of earlier blocks. A ban stops only a declaration.
    pub(super) fn admit_as_said(&self, claim: Option<ContentHash>) -> Result<Step, Refusal> {
        self.by_system()?;
        self.holds_members_claim(claim)?;
        let row = self.row(self.target);
        if claim.is_some() && row.standing.is_banned() {
            return Err(Refusal::BannedFromPrivate);
        }
        if row.standing.is_member() {
            return Err(Refusal::AlreadyMember);
        }
        self.admit(row, EntryKind::RoomPulled)
    }

    pub(super) fn dismiss(&self, claim: Option<ContentHash>) -> Result<Step, Refusal> {
        self.by_system()?;
        self.holds_members_claim(claim)?;
        let row = self.row(self.target);
        if !row.standing.is_member() {
            return Err(Refusal::NothingPending);
        }
        Ok(self.part(row, Standing::default(), EntryKind::RoomKicked, true))
    }

    /// Returns the sender's row if the sender may join.
    fn newcomer(&self) -> Result<RoomMember, Refusal> {
        self.not_cancelled()?;
        let row = self.row(self.sender);
        if row.standing.is_member() {
            return Err(Refusal::AlreadyMember);
        }
        if row.standing.is_banned() {
            return Err(if self.room.private {
                Refusal::BannedFromPrivate
            } else {
                Refusal::Blocked
            });
        }
        self.not_closed()?;
        Ok(row)
    }

    pub(super) fn invitee(&self) -> Result<RoomMember, Refusal> {
        let row = Some(self.row(self.sender)).filter(|row| row.standing.is_invited());
        row.ok_or(Refusal::InvitationInvalid)
    }

    pub(super) fn accept(&self) -> Result<Step, Refusal> {
        self.admit(self.newcomer()?, EntryKind::RoomPassed)
    }

    pub(super) fn uninvite(&self, row: RoomMember) -> Step {
        self.part(row, Standing::default(), EntryKind::Unannounced, false)
    }

    /// Joins with a link. An encrypted room refuses links, because its founder must sign each new member.
    pub(super) fn join_by_link(&self) -> Result<Step, Refusal> {
        if self.found.is_encrypted || self.by_target().by_manager().is_err() {
            return Err(Refusal::InvitationInvalid);
        }
        self.accept()
    }

    pub(super) fn join(&self, words: ContentHash) -> Result<Step, Refusal> {
        let mut row = self.newcomer()?;
        if !self.room.private || row.standing.is_invited() {
            return self.admit(row, EntryKind::RoomPassed);
        }
        let at_ns = self.found.now_ns;
        // Each request costs an entry and a notice to every leader. A later repeat is allowed, because they
        // may have missed the first.
        let is_repeated =
            |before: Applied| before.words == words && before.at_ns.abs_diff(at_ns) < SAME_WORDS_NS;
        if row.standing == Standing::APPLIED && row.applied.is_some_and(is_repeated) {
            return Err(Refusal::AlreadyApplied);
        }
        row.standing = Standing::APPLIED;
        row.applied = Some(Applied { words, at_ns });
        Ok(Step {
            audience: self.room.leaders(),
            member: Some(row),
            ..Step::of(EntryKind::RoomApplied)
        })
    }

    pub(super) fn refuse(&self) -> Result<Step, Refusal> {
        self.not_cancelled()?;
        self.by_manager()?;
        let row = self.row(self.target);
        if row.standing == Standing::APPLIED {
            Ok(self.part(row, Standing::default(), EntryKind::RoomRefused, true))
        } else if row.standing == Standing::default() {
            Err(Refusal::NothingPending)
        } else {
            Err(Refusal::OtherwiseRelated)
        }
    }

    pub(super) fn pull(&self) -> Result<Step, Refusal> {
        if self.sender == self.target {
            return Err(Refusal::OwnAccount);
        }
        self.not_cancelled()?;
        let is_manager = self.by_manager().is_ok();
        if self.room.private && !is_manager {
            return Err(Refusal::NotAllowed);
        }
        if self.found.is_encrypted {
            self.by_founder()?;
        }
        // Any account may add others to an open room, except one that the room has banned.
        if self.row(self.sender).standing.is_banned() {
            return Err(Refusal::Blocked);
        }
        self.not_muted()?;
        let row = self.row(self.target);
        if row.standing.is_member() {
            return Err(Refusal::AlreadyMember);
        }
        if row.standing.has_blocked() || (row.standing.is_banned() && !is_manager) {
            return Err(Refusal::Blocked);
        }
        self.not_closed()?;
        let kind = if row.standing == Standing::APPLIED {
            EntryKind::RoomPassed
        } else {
            EntryKind::RoomPulled
        };
        self.admit(row, kind)
    }

    /// Invites an account, with the same permissions as a pull. A pending join request counts as consent.
    pub(super) fn invite(&self) -> Result<Step, Refusal> {
        let pulled = self.pull()?;
        let mut row = self.row(self.target);
        match row.standing {
            Standing::APPLIED => return Ok(pulled),
            Standing::INVITED => return Err(Refusal::Unchanged),
            _ => {
                row.standing = Standing::INVITED;
                row.invited_at = self.found.seq;
            }
        }
        Ok(Step {
            member: Some(row),
            ..Step::of(EntryKind::Unannounced)
        })
    }

    pub(super) fn kick(&self) -> Result<Step, Refusal> {
        self.above_target()?;
        let row = self.row(self.target);
        if row.standing.is_invited() {
            return Ok(self.uninvite(row));
        }
        if !row.standing.is_member() {
            return Err(Refusal::NothingPending);
        }
        Ok(self.part(row, Standing::default(), EntryKind::RoomKicked, true))
    }

    pub(super) fn ban(&self) -> Result<Step, Refusal> {
        self.above_target()?;
        Ok(self.banned())
    }

    pub(super) fn banned(&self) -> Step {
        let row = self.row(self.target);
        let standing = Standing {
            room: Relation::Blocked,
            account: keeps_block(row.standing.account),
        };
        self.part(row, standing, EntryKind::Unannounced, false)
    }

    /// Returns whether a kick removes a ban, which only the system can do.
    pub(super) fn lifts_ban(&self) -> bool {
        *self.sender == AccountId::system() && self.row(self.target).standing.is_banned()
    }

    pub(super) fn lift_ban(&self) -> Result<Step, Refusal> {
        self.not_cancelled()?;
        let row = self.row(self.target);
        let standing = Standing {
            room: Relation::None,
            account: keeps_block(row.standing.account),
        };
        Ok(self.part(row, standing, EntryKind::Unannounced, false))
    }

    pub(super) fn block(&self) -> Result<Step, Refusal> {
        self.not_founder()?;
        let row = self.row(self.sender);
        let standing = Standing {
            room: keeps_block(row.standing.room),
            account: Relation::Blocked,
        };
        Ok(self.part(row, standing, EntryKind::Unannounced, false))
    }

    pub(super) fn leave(&self, lifts_block: bool) -> Result<Step, Refusal> {
        self.not_founder()?;
        let row = self.row(self.sender);
        let is_pending = row.standing.account == Relation::Added || row.standing.is_invited();
        let ends_block = lifts_block && row.standing.has_blocked();
        if !is_pending && !ends_block {
            return Err(Refusal::NothingPending);
        }
        let standing = Standing {
            room: keeps_block(row.standing.room),
            account: Relation::None,
        };
        Ok(self.part(row, standing, EntryKind::Unannounced, false))
    }

    fn not_founder(&self) -> Result<(), Refusal> {
        if self.room.rank(self.sender) == Rank::Founder && !self.room.cancelled {
            Err(Refusal::NotAllowed)
        } else {
            Ok(())
        }
    }

    pub(super) fn cancel(&self) -> Result<Step, Refusal> {
        let alone = self.room.members == 1 && self.is_member(self.sender);
        if self.by_manager()? != Rank::Founder || !alone {
            return Err(Refusal::NotAllowed);
        }
        let row = self.row(self.sender);
        let mut step = self.part(row, Standing::default(), EntryKind::Unannounced, false);
        if let Some(room) = &mut step.room {
            room.cancelled = true;
        }
        Ok(step)
    }
}

/// Resets a relation, unless it is a block.
fn keeps_block(side: Relation) -> Relation {
    match side {
        Relation::Blocked => Relation::Blocked,
        Relation::None | Relation::Added => Relation::None,
    }
}
