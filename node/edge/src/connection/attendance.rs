//! The rooms that a connection attends: passes their frames on, or skips them while the client is slow.

use super::Connection;
use crate::outbox::Outbox;
use crate::session::frames;
use bytes::Bytes;
use std::sync::Arc;
use tim_core::conversation::Entry;
use tim_core::id::{ConversationId, Seq};
use tim_core::stream::audience::Admission;
use tim_node_runtime::session::{AttendedRoom, AudienceFrame, AudienceInput, Origin};
use tim_wire::Encoding;
use tim_wire::extension::{TimResponse, event, response_frame};

/// A client with more unsent bytes skips the frames of its rooms, until it has read everything.
const BEHIND_BYTES_MAX: usize = 256 << 10;
/// Beyond this many, an own entry may arrive a second time.
const ECHOED_MAX: usize = 256;

/// Whether a client has missed something in a room, and is yet to be told.
#[derive(Debug, Default)]
struct Lag(bool);

impl Lag {
    /// Queues a frame and returns true, unless the client is behind or has skipped an earlier one.
    fn push(&mut self, out: &mut Outbox, frame: &Bytes) -> bool {
        // A lower limit of the connection leaves its other half to responses.
        self.0 |= out.held_bytes() > BEHIND_BYTES_MAX || out.is_behind();
        if !self.0 {
            out.push(frame.clone());
        }
        !self.0
    }

    /// Returns whether the client is to be told now, because it has read everything.
    fn ends(&mut self, out: &Outbox) -> bool {
        self.0 && out.held_bytes() == 0 && std::mem::take(&mut self.0)
    }
}

/// One attended room.
#[derive(Debug)]
pub(super) struct Attendance {
    room: Arc<AttendedRoom>,
    /// A member gets the room's messages and history in the ordinary way.
    is_member: bool,
    lag: Lag,
    /// The own entries that the client has as echoes, and whose copies for the audience may still come.
    echoed: Vec<Seq>,
}

impl Attendance {
    /// Returns whether an own entry has been echoed, and forgets those whose copies can no longer come.
    fn take_echoed(&mut self, seq: Seq) -> bool {
        let is_echoed = self.echoed.contains(&seq);
        self.echoed.retain(|echoed| *echoed > seq);
        if self.echoed.is_empty() {
            self.echoed = Vec::new();
        }
        is_echoed
    }
}

impl Connection {
    fn attendance(&self, room: &str) -> Option<&Attendance> {
        self.attended.iter().find(|one| one.room.id.as_str() == room)
    }

    fn index_of(&self, conversation: ConversationId) -> Option<usize> {
        self.attended
            .iter()
            .position(|one| one.room.conversation == conversation)
    }

    /// Returns a room that the connection attends.
    pub(super) fn attended_room(&self, room: &str) -> Option<&Arc<AttendedRoom>> {
        self.attendance(room).map(|one| &one.room)
    }

    /// Returns a room that the connection attends without being a member.
    pub(super) fn watched_room(&self, room: &str) -> Option<&Arc<AttendedRoom>> {
        self.attendance(room)
            .filter(|one| !one.is_member)
            .map(|one| &one.room)
    }

    pub(super) fn stop_attending(&mut self, room: &str) {
        let conversation = self.attended_room(room).map(|room| room.conversation);
        if let (Some(conversation), Some(session)) = (conversation, self.session_id()) {
            self.attended.retain(|one| one.room.conversation != conversation);
            self.edge.runtime.streams.stop_attending(session, conversation);
        }
    }

    /// Ignores the inputs of a room that the client has stopped attending in the meantime.
    pub(super) fn audience_input(&mut self, input: AudienceInput) {
        match input {
            AudienceInput::Admitted(room, admission) => self.admitted(room, &admission),
            AudienceInput::Frames(conversation, frames) => {
                if let Some(index) = self.index_of(conversation) {
                    self.pass_on(index, &frames);
                }
            }
            AudienceInput::Ended(conversation, frame) => {
                if let (Some(index), Some(form)) = (self.index_of(conversation), self.form()) {
                    self.attended.remove(index);
                    self.out.push(frame.bytes(form.encoding).clone());
                }
            }
        }
    }

    fn admitted(&mut self, room: Arc<AttendedRoom>, admission: &Admission) {
        if let Some(index) = self.index_of(room.conversation) {
            let attendance = &mut self.attended[index];
            attendance.is_member = admission.is_member;
            attendance.lag.0 |= admission.has_missed;
            // After a rewind, other entries get these numbers.
            if admission.has_missed {
                attendance.echoed = Vec::new();
            }
        } else if admission.is_answer {
            self.attended.reserve_exact(1);
            self.attended.push(Attendance {
                room,
                is_member: admission.is_member,
                lag: Lag::default(),
                echoed: Vec::new(),
            });
        }
    }

    fn pass_on(&mut self, index: usize, frames: &[AudienceFrame]) {
        let Some(form) = self.form() else { return };
        let attendance = &mut self.attended[index];
        let live = self.live.as_deref();
        let mut delivered = 0;
        for frame in frames {
            if let (Some(Origin { sender, key, seq }), Some(live)) = (&frame.origin, live)
                && *sender == live.account
                && (attendance.take_echoed(*seq) || live.pending.contains(*key))
            {
                continue;
            }
            let bytes = frame.bytes(form.encoding);
            // History shortens a message that is too large for the client.
            attendance.lag.0 |= bytes.len() > form.frame_bytes_max;
            if !attendance.lag.push(&mut self.out, bytes) {
                break;
            }
            delivered += u64::from(frame.origin.is_some());
        }
        if delivered > 0 {
            self.edge.runtime.metrics.audience_delivered.add(delivered, &[]);
        }
    }

    /// Tells a client that has caught up to reload one of its rooms. Returns whether it has.
    pub(super) fn end_lag(&mut self) -> bool {
        let out = &self.out;
        let Some(index) = self.attended.iter_mut().position(|one| one.lag.ends(out)) else {
            return false;
        };
        let response = TimResponse {
            event: Some(self.attended[index].room.event(event::LAGGED)),
            ..TimResponse::default()
        };
        let frame = response_frame(&response, self.encoding(Encoding::Thrift));
        self.out.push(frame);
        self.edge.runtime.metrics.audience_reloads.add(1, &[]);
        true
    }

    /// Sends the echo of a watcher's own entry, which ordinary delivery has no window for. Returns false for
    /// any other entry.
    pub(super) fn echo_to_watcher(&mut self, conversation: ConversationId, entry: &Arc<Entry>) -> bool {
        let index = self.index_of(conversation);
        let (Some(index), Some(live)) = (index.filter(|index| !self.attended[*index].is_member), &self.live)
        else {
            return false;
        };
        let attendance = &mut self.attended[index];
        // The commit may reach this node after the client's next request for the newest page.
        attendance.room.outdate_pages();
        if attendance.echoed.len() >= ECHOED_MAX {
            attendance.echoed.remove(0);
        }
        attendance.echoed.push(entry.seq);
        let to = (&live.account, live.form());
        let encoded = || self.edge.runtime.metrics.encoded.add(1, &[]);
        match frames::entry(&self.edge.payloads, (conversation, entry), to, None, encoded) {
            Ok(Some(frame)) => self.out.push(frame),
            Ok(None) => {}
            Err(error) => tracing::debug!(%error, "an echo is dropped"),
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_client_holds_bounded_bytes_and_is_told_once_when_it_has_caught_up() {
        let frame = Bytes::from(vec![0; 1 << 10]);
        for (limit_bytes, queued_max) in [(1 << 20, 257), (64 << 10, 33)] {
            let mut out = Outbox::new(limit_bytes, 0);
            let mut lag = Lag::default();
            let queued = (0..10_000).filter(|_| lag.push(&mut out, &frame)).count();
            assert_eq!((queued, out.closing()), (queued_max, None));
            while out.pop().is_some() {
                assert!(!lag.ends(&out) && !lag.push(&mut out, &frame));
            }
            out.flushed();
            assert!(lag.ends(&out) && !lag.ends(&out));
            assert!(lag.push(&mut out, &frame));
        }
    }

    #[test]
    fn attendance_adds_40_bytes_to_its_connection() {
        assert_eq!(size_of::<Attendance>(), 40);
    }
}
