//! The operations with which the system changes and ends a declared room. Other mirrors allow neither.

use super::{Operation, Step};
use crate::conversation::room::{MAX_PROFILE_BYTES, Room, RoomBody, RoomChange};
use crate::conversation::{EntryKind, Refusal, Submission};
use crate::id::AccountId;

impl Operation<'_> {
    pub(super) fn is_by_declarer(&self) -> bool {
        *self.sender == AccountId::system() && self.room.declaration().is_some()
    }

    /// Changes the profile, except for the part that holds the declaration. An open room can get a founder,
    /// which makes it an ordinary room.
    pub(super) fn modify_declared(&self, submission: &Submission) -> Result<Step, Refusal> {
        let change = RoomChange::from_body(&submission.body).ok_or(Refusal::Malformed)?;
        self.not_cancelled()?;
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
