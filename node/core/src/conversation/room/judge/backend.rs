//! The backend's own messages. The limits that it has set for a room's members do not apply to it.

use super::{Operation, Step};
use crate::conversation::{EntryKind, Refusal};

impl Operation<'_> {
    /// A target other than the sender is the only member who may read the message.
    pub(super) fn post_as_backend(&self) -> Result<Step, Refusal> {
        self.not_cancelled()?;
        let mut step = Step::of(EntryKind::RoomMessage);
        if self.target != self.sender {
            if !self.is_member(self.target) {
                return Err(Refusal::NotAMember);
            }
            step.audience.push(self.target.clone());
        }
        Ok(step)
    }

    pub(super) fn edit_as_backend(&self) -> Result<Step, Refusal> {
        self.not_cancelled()?;
        Ok(Step::of(EntryKind::RoomEdit))
    }
}
