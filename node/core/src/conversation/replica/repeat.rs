//! Repeats a register write whose event was lost in a rewind. It keeps the event's stamp, so it undoes no
//! later write, and the event changes nothing more if it returns.

use super::{EventRef, Part, Replica, Shared, Write};
use crate::conversation::{Relations, Room, RoomMember, Standing};
use crate::id::{AccountId, Seq};

impl Write {
    /// Returns whether the withdrawal log keeps it. It keeps no content, and adds no friend or member.
    #[must_use]
    pub fn is_logged(&self) -> bool {
        match self {
            Self::Added(_, is_added) => !is_added,
            Self::Part(_, part) => *part == Part::None,
            Self::Creation(creation) => creation.private,
            Self::Profile(_) | Self::Pins(_) => false,
            _ => true,
        }
    }
}

impl Replica {
    /// Repeats a write in a direct conversation, and returns the relations afterwards.
    pub fn repeat_in_chat(&mut self, stamp: EventRef, write: &Write) -> Relations {
        let mut shared = Shared {
            room: None,
            member: None,
        };
        self.registers.apply(&[(stamp, write)], &mut shared, |_| false);
        self.registers.relations()
    }

    /// Repeats a write in a room whose newest entry is `head`. `member` is the row of [`Write::member`], and
    /// `present` has those of [`Write::leaders`] that are members.
    pub fn repeat_in_room(
        &mut self,
        (stamp, write): (EventRef, &Write),
        (room, head): (&mut Room, Seq),
        member: Option<&mut RoomMember>,
        present: &[AccountId],
    ) {
        let mut shared = Shared {
            room: Some(room.clone()),
            member: member.as_deref().cloned(),
        };
        self.registers
            .apply(&[(stamp, write)], &mut shared, |one| present.contains(one));
        if let Some(mut after) = shared.room {
            // As for a baseline, which has no time of its own.
            after.update_mandates(room, 0);
            *room = after;
        }
        let Some((row, after)) = member.zip(shared.member) else {
            return;
        };
        let was_member = row.standing.is_member();
        *row = after;
        if row.standing != Standing::APPLIED {
            row.applied = None;
        }
        if was_member == row.standing.is_member() {
            return;
        }
        room.members_since = head;
        if was_member {
            row.windows.close(head);
            room.members = room.members.saturating_sub(1);
        } else {
            // The end of a ban can uncover a concurrent join.
            row.windows.open(head);
            room.members += 1;
        }
    }
}
