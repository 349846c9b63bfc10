//! The rooms that timelines attend. Those of which the account is no member are *watched*: their messages
//! stay in memory, and the list omits them.

use std::sync::{Arc, Weak};

use tim_client::wire::extension::TimAttendedRoom;
use tokio::sync::Notify;

use super::{Live, Span, State, messages};
use crate::timeline_state::{END, Input, Messages as _, TimelineState};
use crate::{ConversationId, Result};

/// A watched room is trimmed after this many messages, and keeps as many besides those that it shows.
const RECENT_MAX: usize = 100;
/// The reason of an end after which attending can be retried.
const UNAVAILABLE: &str = "unavailable";

/// Shared by the timelines that attend one room. The attendance stops when it is dropped.
pub(crate) struct Attendee(Arc<Notify>);

impl Drop for Attendee {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The connection must send `attend`.
    Due,
    /// It has sent that. An event that arrives meanwhile outdates the response.
    Requested,
    Current,
    Ended(String),
}

pub(crate) struct Attendance {
    attendee: Weak<Attendee>,
    pub(crate) phase: Phase,
    pub(crate) viewers: u32,
    pub(crate) is_for_writers: bool,
    /// The messages since the room was last trimmed.
    added: usize,
}

impl Attendance {
    pub(crate) fn is_abandoned(&self) -> bool {
        self.attendee.strong_count() == 0
    }

    pub(crate) const fn is_pending(&self) -> bool {
        matches!(self.phase, Phase::Due | Phase::Requested)
    }

    pub(crate) fn end_reason(&self) -> Option<&String> {
        match &self.phase {
            Phase::Ended(reason) => Some(reason),
            _ => None,
        }
    }

    /// Makes the connection attend again, unless the attendance has ended.
    pub(crate) fn renew(&mut self) {
        if self.end_reason().is_none() {
            self.phase = Phase::Due;
        }
    }
}

impl State {
    /// Returns whether the server would refuse the history of a watched room now.
    pub(crate) fn is_unreadable(&self, id: &ConversationId) -> bool {
        let phase = self.attendances.get(id).map(|attendance| &attendance.phase);
        self.store.is_watched(id) && phase != Some(&Phase::Current)
    }

    /// Starts an attendance, or joins that of another timeline.
    pub(crate) fn add_attendee(&mut self, id: &ConversationId, work: Arc<Notify>) -> Arc<Attendee> {
        let earlier = self.attendances.get(id);
        let attendee = earlier
            .and_then(|earlier| earlier.attendee.upgrade())
            .unwrap_or_else(|| Arc::new(Attendee(work)));
        let attendance = Attendance {
            attendee: Arc::downgrade(&attendee),
            phase: Phase::Requested,
            viewers: 0,
            is_for_writers: false,
            added: 0,
        };
        self.attendances.insert(id.clone(), attendance);
        attendee
    }

    /// Applies the response to `attend`.
    pub(crate) fn attended(&mut self, id: &ConversationId, room: &TimAttendedRoom) -> Result<()> {
        self.edit(id)?;
        let Some(attendance) = self.attendances.get_mut(id) else {
            return Ok(());
        };
        attendance.viewers = room.viewers.try_into().unwrap_or(0);
        attendance.is_for_writers = room.audience == "writers";
        if attendance.phase == Phase::Requested {
            attendance.phase = Phase::Current;
        }
        if room.member == self.store.is_watched(id) {
            if !room.member {
                self.edit(id)?.unlist();
            }
            self.set_watched(id, !room.member)?;
            self.is_list_stale |= room.member;
        }
        Ok(())
    }

    pub(crate) fn end_attendance(&mut self, id: &ConversationId, reason: String) -> Result<()> {
        match self.attendances.get_mut(id) {
            Some(attendance) if reason == UNAVAILABLE => attendance.renew(),
            Some(attendance) => attendance.phase = Phase::Ended(reason),
            None => return Ok(()),
        }
        // It misses whatever happens from now on.
        self.apply(id, Input::Stale(0))
    }

    /// Discards a room's messages, and attends it again.
    pub(crate) fn lagged(&mut self, id: &ConversationId) -> Result<()> {
        let Some(attendance) = self.attendances.get_mut(id) else {
            return Ok(());
        };
        attendance.renew();
        let is_watched = self.store.is_watched(id);
        self.apply(id, if is_watched { Input::Reset } else { Input::Stale(0) })
    }

    /// Forgets an attendance that no timeline needs. The room stays watched, for the deliveries on their way.
    pub(crate) fn remove_attendance(&mut self, id: &ConversationId) -> Result<()> {
        self.attendances.remove(id);
        if self.store.is_watched(id) {
            self.apply(id, Input::Reset)?;
            self.edit(id)?.timeline = TimelineState::default();
        }
        Ok(())
    }

    /// Stores a room again that the list has gained. During an attendance, its response decides that.
    pub(super) fn unwatch_if_listed(&mut self, id: &ConversationId) -> Result<()> {
        let attendance = self.attendances.get(id);
        if self.store.is_watched(id)
            && attendance.is_none_or(|attendance| attendance.end_reason().is_some())
            && self.local.get(id).is_some_and(|local| local.listed.is_some())
        {
            self.set_watched(id, false)?;
        }
        Ok(())
    }

    fn set_watched(&mut self, id: &ConversationId, is_watched: bool) -> Result<()> {
        let timeline = &mut self.local.touch(id).timeline;
        if is_watched {
            // Watchers read the whole history.
            timeline.floor = 0;
        }
        timeline.apply(&mut messages(&self.store, id), Input::Reset)?;
        self.store.set_watched(id, is_watched);
        Ok(())
    }

    /// Counts a message of a watched room, and now and then drops those that no timeline shows.
    pub(super) fn trim(&mut self, id: &ConversationId) -> Result<()> {
        let Some(attendance) = self.attendances.get_mut(id) else {
            return self.apply(id, Input::Reset);
        };
        attendance.added = (attendance.added + 1) % RECENT_MAX;
        if attendance.added > 0 {
            return Ok(());
        }
        let mut stored = messages(&self.store, id);
        let mut kept = Vec::new();
        let shown = self.live.get(id).into_iter().flat_map(Live::spans);
        for Span { count, end } in shown.chain([Span::newest(RECENT_MAX)]) {
            let items = stored.range(1..=end, count + 1)?;
            let oldest = items.first().filter(|_| items.len() > count);
            kept.push((oldest.and_then(|item| item.mid).unwrap_or(1), end));
        }
        kept.sort_unstable();
        let timeline = &mut self.local.touch(id).timeline;
        let mut covered = 0;
        for (start, end) in kept {
            if covered < END && covered + 1 < start {
                timeline.forget(&mut stored, covered + 1, start - 1)?;
            }
            covered = covered.max(end);
        }
        Ok(())
    }
}
