//! Requests of command 98 that await their responses, which name them by ID and may come in any order.

use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

use tim_wire::extension::{TimResponse, event};
use tim_wire::{ErrorCode, TimAck};

use super::Waiting;
use crate::{Rejection, RequestError};

#[derive(Debug)]
struct Call {
    id: i64,
    deadline: Instant,
    waiting: Waiting<TimResponse>,
}

impl Call {
    fn end(self, result: Result<TimResponse, RequestError>) {
        // The caller may have stopped waiting.
        let _ = self.waiting.send(result);
    }
}

#[derive(Debug)]
pub(crate) struct Calls {
    timeout: Duration,
    /// In the order sent, which is also the order of their deadlines.
    pending: VecDeque<Call>,
    /// The writers of streamed messages, by the message's ID. A reader's stop is the server's only other
    /// response to them.
    writers: Vec<(i64, watch::Sender<bool>)>,
}

impl Calls {
    pub(crate) const fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            pending: VecDeque::new(),
            writers: Vec::new(),
        }
    }

    pub(crate) fn push(&mut self, id: i64, waiting: Waiting<TimResponse>, now: Instant) {
        let deadline = now + self.timeout;
        self.pending.push_back(Call {
            id,
            deadline,
            waiting,
        });
    }

    pub(crate) fn watch_stop(&mut self, id: i64, is_stopped: watch::Sender<bool>) {
        self.writers.retain(|(_, writer)| !writer.is_closed());
        self.writers.push((id, is_stopped));
    }

    /// Returns whether the response belongs to a pending request or to a writer.
    pub(crate) fn responded(&mut self, mut response: TimResponse) -> bool {
        if let Some(stop) = response.event.as_ref().filter(|one| one.kind == event::STOPPED) {
            for (_, is_stopped) in self.writers.iter().filter(|(id, _)| Some(*id) == stop.message_id) {
                is_stopped.send_replace(true);
            }
            return true;
        }
        let place = self.pending.iter().position(|call| Some(call.id) == response.id);
        let Some(call) = place.and_then(|place| self.pending.remove(place)) else {
            return false;
        };
        call.end(match response.error.take() {
            Some(error) => Err(RequestError::Rejected(Rejection::of_error(error))),
            None => Ok(response),
        });
        true
    }

    /// Fails the oldest request, if there is one. Only a server that does not implement the command
    /// acknowledges it.
    pub(crate) fn acknowledged(&mut self, ack: &TimAck) -> bool {
        let Some(call) = self.pending.pop_front() else {
            return false;
        };
        let mut rejection = Rejection::of(ack);
        if rejection.code() == Some(ErrorCode::Parameters) {
            rejection.info = "the server lacks the messenger extension (command 98); upgrade it".to_owned();
        }
        call.end(Err(RequestError::Rejected(rejection)));
        true
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.pending.front().map(|call| call.deadline)
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        while let Some(call) = self.pending.pop_front_if(|call| call.deadline <= now) {
            call.end(Err(RequestError::Timeout));
        }
    }

    pub(crate) fn disconnected(&mut self) {
        self.writers.clear();
        for call in self.pending.drain(..) {
            call.end(Err(RequestError::Disconnected));
        }
    }
}
