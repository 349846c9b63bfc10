//! The rules of declared rooms. The system changes and ends them, which other mirrors do not allow.

use super::{Operation, Step};
use crate::conversation::room::{MAX_MANAGERS, MAX_PROFILE_BYTES, Redeclaration, Room, RoomBody, RoomChange};
use crate::conversation::{Audience, EntryKind, Refusal, Submission};
use crate::id::{AccountId, ContentHash};

impl Operation<'_> {
    pub(super) fn is_by_declarer(&self) -> bool {
        *self.sender == AccountId::system() && self.room.declaration().is_some()
    }

    /// A backend freezes its room's history by closing it, and an author's messages by removing the author.
    /// A mute does not keep a watcher from revoking, but a ban does.
    pub(super) fn revoke(&self, is_vouched: bool) -> Result<Step, Refusal> {
        if self.room.is_run_by_backend() && !self.by_administrator {
            let is_writer = is_vouched
                && self.room.audience() == Audience::Writers
                && !self.row(self.sender).standing.is_banned();
            if !is_writer && !self.is_member(self.sender) {
                return Err(Refusal::NotAMember);
            }
            self.not_closed()?;
        }
        Ok(Step::of(EntryKind::RoomRevoke))
    }

    /// Also allows a watcher. Its node vouches that it attends the room, and has put the room into its
    /// conversation list, where the account's erasure finds it.
    pub(super) fn speak_or_watch(&self, kind: EntryKind, is_vouched: bool) -> Result<Step, Refusal> {
        // A ban ends the attendance, so nobody vouches for a banned watcher.
        if self.room.audience() != Audience::None && self.row(self.sender).standing.is_banned() {
            return Err(Refusal::BannedFromPrivate);
        }
        if !is_vouched || self.is_member(self.sender) {
            return self.speak(kind);
        }
        let now_ms = self.found.now_ns / 1_000_000;
        self.room.may_speak_as_watcher(&self.row(self.sender), now_ms)?;
        Ok(Step::of(kind))
    }

    /// Refuses a change of members that belongs to a superseded declaration.
    pub(super) fn holds_members_claim(&self, claim: Option<ContentHash>) -> Result<(), Refusal> {
        if claim.is_some() && claim != self.room.declared_state().members_claim {
            return Err(Refusal::Superseded);
        }
        Ok(())
    }

    fn redeclare(&self, given: &Redeclaration) -> Result<Step, Refusal> {
        let room = given.apply(self.room)?;
        if !self.room.is_run_by_backend() || (given.is_quiet && !room.looks_like(self.room)) {
            return Err(Refusal::NotAllowed);
        }
        if room.hides_history_from_audience() {
            return Err(Refusal::NotAllowed);
        }
        Ok(Step {
            room: Some(room),
            ..Step::of(EntryKind::Unannounced)
        })
    }

    /// Leaves out those who are not members, for example because they are banned.
    fn set_moderators(&self, mut managers: Vec<AccountId>, claim: ContentHash) -> Result<Step, Refusal> {
        if Some(claim) != self.room.declared_state().moderators_claim {
            return Err(Refusal::Superseded);
        }
        if managers.len() > MAX_MANAGERS {
            return Err(Refusal::Malformed);
        }
        managers.retain(|manager| self.is_member(manager));
        managers.sort();
        managers.dedup();
        Ok(Step {
            room: Some(Room {
                managers,
                ..self.room.clone()
            }),
            ..Step::of(EntryKind::Unannounced)
        })
    }

    /// Changes the profile, except for the part that holds the declaration. An open room can get a founder,
    /// which makes it an ordinary room.
    pub(super) fn modify_declared(&self, submission: &Submission) -> Result<Step, Refusal> {
        let change = RoomChange::from_body(&submission.body).ok_or(Refusal::Malformed)?;
        self.not_cancelled()?;
        if let Some(given) = Redeclaration::from_body(&submission.body) {
            return self.redeclare(&given);
        }
        if let (Some(managers), Some(claim)) = (&change.managers, submission.claim) {
            return self.set_moderators(managers.clone(), claim);
        }
        let mut room = self.room.clone();
        match change.founder {
            _ if change.managers.is_some() => return Err(Refusal::NotAllowed),
            None if change.profile.extra.is_none() => {}
            Some(founder) if !room.private => {
                if !self.is_member(&founder) {
                    return Err(Refusal::Malformed);
                }
                // No leader could end the new founder's mute.
                if self.row(&founder).muted_until_ms > self.found.now_ns / 1_000_000 {
                    return Err(Refusal::Muted);
                }
                room.founder = founder;
            }
            _ => return Err(Refusal::NotAllowed),
        }
        room.profile = room.profile.changed_by(&change.profile);
        if room.profile.to_body().len() > MAX_PROFILE_BYTES {
            return Err(Refusal::Malformed);
        }
        Ok(Step {
            room: Some(room),
            ..Step::of(EntryKind::Unannounced)
        })
    }

    pub(super) fn cancel_declared(&self) -> Result<Step, Refusal> {
        self.not_cancelled()?;
        if self.room.members > 0 {
            return Err(Refusal::NotAllowed);
        }
        Ok(Step {
            room: Some(Room {
                cancelled: true,
                ..self.room.clone()
            }),
            ..Step::of(EntryKind::Unannounced)
        })
    }
}
