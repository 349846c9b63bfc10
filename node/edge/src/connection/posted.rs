//! Handles the inputs that are posted to a connection: outcomes, deliveries, requests from other nodes, and
//! timers.

use super::{Connection, Socket, Wake, commands};
use crate::session::frames;
use bytes::Bytes;
use std::task::{Context, Poll};
use tim_core::session::Event;
use tim_node_runtime::clock;
use tim_node_runtime::session::{CloseReason, Input, Mailbox};
use tim_wire::ClientFrame;
use tokio::sync::oneshot;

impl Connection {
    /// Handles a session's timer. It reads first, so that nothing is resent whose confirmation waits in the
    /// socket.
    pub(super) fn timer(&mut self, socket: &mut Socket, context: &mut Context<'_>) -> Wake {
        let read = if self.is_deaf() {
            Poll::Ready(Wake::Queued)
        } else {
            self.poll_read(socket, context)
        };
        if let Some((live, mut batch)) = self.session() {
            live.timer(&mut batch, read.is_ready());
        }
        if !matches!(read, Poll::Ready(Wake::Frame(_))) {
            self.give_up_unfinished();
        }
        self.judge_silence();
        match read {
            Poll::Ready(wake) => wake,
            Poll::Pending => Wake::Queued,
        }
    }

    /// Handles posted inputs. `inputs` is empty if a timer has fired without a session.
    pub(super) fn inputs(&mut self, inputs: Vec<Input>) {
        if self.guest.is_some() {
            Mailbox::consume(inputs, |input| self.guest_input(input));
            self.give_up_unfinished();
            return commands::guest::check_deadline(self);
        }
        if self.live.is_none() {
            return self.inputs_before_login(&inputs);
        }
        Mailbox::consume(inputs, |input| self.input(input));
    }

    /// Only a drain posts here. Mailbox requests are safe to repeat, so [`Input::Settle`] is dropped, which
    /// counts as settled.
    fn inputs_before_login(&mut self, inputs: &[Input]) {
        if inputs.iter().any(|input| matches!(input, Input::Close(_))) {
            self.out.close(CloseReason::Restart);
        }
        if self.mailboxes.is_some() {
            self.give_up_unfinished();
            return commands::mailbox::check(self);
        }
        let now = clock::now();
        if let Some(turned_away) = &self.turned_away {
            if now >= turned_away.closes_at {
                self.out.close(CloseReason::TryLater);
            }
            return;
        }
        let limit_ms = self.edge.runtime.config.sessions.login_timeout_millis;
        if self.operations.is_empty() && now.since_ms(self.opened) >= limit_ms {
            self.out.close(CloseReason::Unauthenticated);
        }
    }

    fn guest_input(&mut self, input: Input) {
        match input {
            Input::Audience(_) | Input::MayMove(_) | Input::Move(_) => self.input(input),
            // A guest confirms nothing. The drain may have stopped waiting.
            Input::Settle(settled) => {
                let _ = settled.send(());
            }
            Input::Close(reason) => self.out.close(reason),
            _ => {}
        }
    }

    fn input(&mut self, input: Input) {
        if matches!(&input, Input::Core(event) if matches!(**event, Event::Registered)) {
            self.registering_until = None;
        }
        match input {
            Input::Outcome {
                key,
                conversation,
                outcome,
            } => commands::outcome(self, key, conversation, outcome),
            Input::Audience(input) => self.audience_input(input),
            Input::SendAs { frame, taken } => self.send_as(frame, taken),
            Input::Probe { answer_limit_ms } => {
                if self.probe.begin(clock::now(), answer_limit_ms) {
                    self.flow.forget_progress();
                }
                // As in upstream tim. Clients treat it as the response to one of their own pings.
                self.out.push(frames::ping());
            }
            Input::MayMove(reply) if self.may_move() => {
                let _ = reply.send(());
            }
            // A caller that has stopped waiting resumes the deliveries.
            Input::Move(reply) if self.may_move() && !reply.is_closed() => {
                self.out.close(CloseReason::Rebalance);
                let _ = reply.send(());
            }
            other => {
                if let Some((live, mut batch)) = self.session() {
                    live.input(&mut batch, other);
                }
            }
        }
    }

    /// Closes the connection if the client has not responded to a probe in time. The deadline is extended
    /// while the node is not reading, or while a slow connection still makes progress. A connection whose
    /// output has stalled is dead.
    fn judge_silence(&mut self) {
        let now = clock::now();
        if !self.probe.is_over(now) {
            return;
        }
        let is_line_behind = self.unflushed || self.out.is_behind();
        let may_answer = if is_line_behind {
            self.flow.has_progressed()
        } else {
            self.is_deaf()
        };
        if may_answer {
            self.probe.go_on(now);
            self.flow.forget_progress();
        } else {
            self.out.close(CloseReason::Silent);
        }
    }

    /// Handles a frame that an administrator sends as this session. It queues behind running operations, like
    /// a client frame.
    fn send_as(&mut self, bytes: Bytes, taken: oneshot::Sender<()>) {
        self.wait(std::future::ready(()), move |connection, ()| {
            if let Ok(frame) = ClientFrame::parse(bytes.clone()) {
                connection.note_send_as();
                commands::send_as(connection, &frame, &bytes);
            }
            // The administrator may have stopped waiting.
            let _ = taken.send(());
        });
    }

    /// Logs the session's account, because the administrator's node knows only the connection ID.
    fn note_send_as(&self) {
        if let Some(live) = &self.live {
            let account_hash = tim_core::placement::hash(live.account.as_bytes());
            tracing::info!(
                connection = format!("{:x}", live.id.0),
                account_hash = format!("{account_hash:016x}"),
                "an administrator sends in the name of a connection"
            );
        }
    }
}
