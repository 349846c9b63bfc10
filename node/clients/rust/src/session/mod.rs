//! The client's protocol state machine, without I/O. Frames, calls and the time go in. Frames, events and
//! delayed confirmations come out in [`Output`].

mod calls;
mod duplicates;
mod outbox;
mod questions;
mod rewinds;

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use tokio::time::Instant;

use bytes::Bytes;
use tim_wire::extension::{self, TimResponse};
use tim_wire::frame::{BigData, client_frame, confirmation_frame};
use tim_wire::{
    Command, DecodeError, Encoding, ErrorCode, ServerFrame, TimAck, TimMessage, TimMessageList, TimReq,
    WireStruct,
};

use self::calls::Calls;
use self::duplicates::Duplicates;
use self::outbox::Outbox;
pub(crate) use self::outbox::Outgoing;
use self::questions::Questions;
pub(crate) use self::questions::Waiting;
use self::rewinds::Rewinds;
use crate::options::{Confirm, Options};
use crate::{Confirmation, Event, Rejection, telemetry};

/// The driver's pending actions.
#[derive(Debug, Default)]
pub(crate) struct Output {
    /// Frames to write, in order.
    pub(crate) frames: VecDeque<Bytes>,
    /// Events for the application, in order.
    pub(crate) events: VecDeque<Event>,
    /// Frames to write later, ordered by time.
    pub(crate) later: VecDeque<(Instant, Bytes)>,
    /// The server has logged the client out, so it must not reconnect.
    pub(crate) forced_logout: bool,
    /// That logout's reason is the removal of the device.
    pub(crate) is_device_removed: bool,
}

/// One client's side of the protocol, over all its connections.
#[derive(Debug)]
pub(crate) struct Session {
    encoding: Encoding,
    confirm: Confirm,
    /// The logged-in account.
    node: String,
    /// The number of the current connection.
    connection: u64,
    outbox: Outbox,
    histories: Questions<Vec<TimMessage>>,
    /// The messages so far of a history response that spans several frames.
    page: Vec<TimMessage>,
    room_operations: Questions<TimAck>,
    calls: Calls,
    duplicates: Duplicates,
    reports_duplicates: bool,
    pub(crate) rewinds: Rewinds,
    /// Length of the largest frame sent on this connection that is not kept for resending.
    largest_sent_once: usize,
    /// The server's reason for failing to read a frame, if it has sent one.
    unreadable: Option<Rejection>,
    pub(crate) output: Output,
}

impl Session {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            encoding: options.encoding,
            confirm: options.confirm,
            node: String::new(),
            connection: 0,
            outbox: Outbox::new(options.limits.send_timeout),
            histories: Questions::new(options.limits.request_timeout),
            page: Vec::new(),
            room_operations: Questions::new(options.limits.request_timeout),
            calls: Calls::new(options.limits.request_timeout),
            duplicates: Duplicates::new(options.limits.remembered_max),
            reports_duplicates: false,
            rewinds: Rewinds::new(),
            largest_sent_once: 0,
            unreadable: None,
            output: Output::default(),
        }
    }

    /// Handles a login. Unacknowledged messages are resent in order, before any newer one.
    pub(crate) fn connected(&mut self, node: String) {
        self.connection += 1;
        self.largest_sent_once = 0;
        self.unreadable = None;
        self.node.clone_from(&node);
        self.output.frames.clear();
        self.output.frames.extend(self.outbox.frames());
        self.output.events.push_back(Event::Connected { node });
    }

    /// Handles the rewind epoch of a later login or of an event, and reports a change once.
    pub(crate) fn observe_rewind_epoch(&mut self, epoch: i64, now: Instant) {
        if self.rewinds.observe(epoch, now) {
            let frame = rewinds::event_frame(epoch, self.encoding);
            self.output.events.push_back(Event::Frame(frame));
        }
    }

    /// Handles a disconnect, and fails the requests that only that connection could answer.
    pub(crate) fn disconnected(&mut self) {
        self.output.frames.clear();
        self.output.later.clear();
        self.histories.disconnected();
        self.page.clear();
        self.room_operations.disconnected();
        self.calls.disconnected();
        self.rewinds.disconnected();
    }

    /// Keeps a message until its outcome, and sends it if there is a connection.
    pub(crate) fn send(&mut self, outgoing: Outgoing, connected: bool, now: Instant) {
        if connected {
            self.output.frames.push_back(outgoing.frame.clone());
        }
        self.outbox.push(outgoing, now);
    }

    /// Sends a frame that has no outcome to wait for.
    pub(crate) fn send_once(&mut self, frame: Bytes) {
        self.largest_sent_once = self.largest_sent_once.max(frame.len());
        self.output.frames.push_back(frame);
    }

    /// Handles a close because of an oversized frame. The server does not identify the frame, but the largest
    /// one is certainly too large. If that is a message, it must not be resent, or it would end the next
    /// connection too.
    pub(crate) fn frame_was_too_large(&mut self) {
        let reason = self.unreadable.take().unwrap_or_else(|| Rejection {
            number: ErrorCode::Parameters.number(),
            info: "exceeds the server's frame size limit".to_owned(),
        });
        self.outbox.refuse_largest(self.largest_sent_once, reason);
    }

    /// Requests history.
    pub(crate) fn request_history(
        &mut self,
        request: &TimReq,
        waiting: Waiting<Vec<TimMessage>>,
        now: Instant,
    ) {
        let payload = request.encode_payload(self.encoding);
        self.output
            .frames
            .push_back(client_frame(Command::PullMessages, self.encoding, &payload));
        self.histories.push(waiting, now);
    }

    /// Sends an operation on a virtual room.
    pub(crate) fn operate_room(&mut self, request: &TimReq, waiting: Waiting<TimAck>, now: Instant) {
        let payload = request.encode_payload(self.encoding);
        self.output
            .frames
            .push_back(client_frame(Command::VirtualRoom, self.encoding, &payload));
        self.room_operations.push(waiting, now);
    }

    /// Sends a request of command 98.
    pub(crate) fn call(&mut self, id: i64, frame: Bytes, waiting: Waiting<TimResponse>, now: Instant) {
        self.send_once(frame);
        self.calls.push(id, waiting, now);
    }

    /// Reports a reader's stop of the streamed message `id`, until the connection ends.
    pub(crate) fn watch_stop(&mut self, id: i64, is_stopped: tokio::sync::watch::Sender<bool>) {
        self.calls.watch_stop(id, is_stopped);
    }

    /// Confirms a delivery, unless it arrived on an earlier connection.
    pub(crate) fn confirm(&mut self, confirmation: Confirmation) {
        if confirmation.connection == self.connection {
            self.output
                .frames
                .push_back(confirmation_frame(confirmation.sync_id, self.encoding));
        }
    }

    /// From now on a redelivery is not confirmed but reported as an empty batch, because the first copy may
    /// still await its key.
    pub(crate) const fn report_duplicates(&mut self) {
        self.reports_duplicates = true;
    }

    /// Returns whether no message or request awaits its outcome.
    pub(crate) fn is_idle(&self) -> bool {
        let deadlines = [
            self.outbox.deadline(),
            self.calls.deadline(),
            self.histories.deadline(),
        ];
        deadlines.iter().all(Option::is_none)
    }

    /// Returns when [`Self::tick`] is next due.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let later = self.output.later.front().map(|(time, _)| *time);
        let questions = [self.histories.deadline(), self.room_operations.deadline()];
        let others = [
            self.outbox.deadline(),
            self.calls.deadline(),
            self.rewinds.deadline(),
            later,
        ];
        questions.into_iter().chain(others).flatten().min()
    }

    /// Expires timed-out messages and requests, and sends the frames that are due.
    pub(crate) fn tick(&mut self, now: Instant) {
        self.outbox.expire(now);
        self.histories.expire(now);
        self.room_operations.expire(now);
        self.calls.expire(now);
        self.output.frames.extend(self.rewinds.tick(now));
        while let Some((_, frame)) = self.output.later.pop_front_if(|(time, _)| *time <= now) {
            self.output.frames.push_back(frame);
        }
    }

    /// Handles a frame from the server.
    ///
    /// # Errors
    /// The frame is malformed. The server then speaks another protocol, and the connection is unusable.
    pub(crate) fn receive(&mut self, frame: Bytes, now: Instant) -> Result<(), DecodeError> {
        let frame = ServerFrame::parse(frame)?;
        let event = match frame.command() {
            Some(Command::Ping) => return Ok(()),
            Some(Command::Ack) => return self.receive_ack(&frame),
            Some(Command::Message) => return self.receive_message(&frame, now),
            Some(Command::OfflineMessages) => return self.receive_batch(&frame, now),
            Some(Command::PullMessages) => {
                let list: TimMessageList = self.decode(&frame)?;
                self.page.extend(list.message_list.unwrap_or_default());
                // The ID is the number of frames that follow.
                if list.id.is_none() {
                    self.histories.answered(Ok(std::mem::take(&mut self.page)));
                }
                return Ok(());
            }
            Some(Command::OfflineEnd) => Event::OfflineEnd,
            Some(Command::Presence) => Event::Presence(self.decode(&frame)?),
            Some(Command::Nodes) => Event::Nodes(self.decode(&frame)?),
            Some(Command::Stream) => Event::Stream(self.decode(&frame)?),
            Some(command) if command.is_big_data() => big_data(command, frame),
            None if frame.number == extension::COMMAND => {
                let response: TimResponse = self.decode(&frame)?;
                if let Some(event) = &response.event
                    && event.kind == extension::event::REWIND
                {
                    self.observe_rewind_epoch(event.rewind_epoch.unwrap_or_default(), now);
                    return Ok(());
                }
                if let Some(batch) = response.event.as_ref().filter(|event| event.receipts.is_some()) {
                    for read in batch.single_reads() {
                        let payload = read.encode_payload(self.encoding);
                        self.output
                            .events
                            .push_back(Event::Frame(ServerFrame { payload, ..frame }));
                    }
                    return Ok(());
                }
                if self.rewinds.responded(&response) || self.calls.responded(response) {
                    return Ok(());
                }
                Event::Frame(frame)
            }
            _ => Event::Frame(frame),
        };
        self.output.events.push_back(event);
        Ok(())
    }

    fn decode<T: WireStruct>(&self, frame: &ServerFrame) -> Result<T, DecodeError> {
        T::decode_payload(&frame.payload, self.encoding)
    }

    fn receive_ack(&mut self, frame: &ServerFrame) -> Result<(), DecodeError> {
        let ack: TimAck = self.decode(frame)?;
        let command = u8::try_from(ack.tim_type).ok().and_then(Command::from_number);
        let taken = match command {
            Some(Command::Logout) => {
                self.output.forced_logout = true;
                self.output.is_device_removed = ack.n.as_deref() == Some(extension::DEVICE_REMOVED);
                true
            }
            Some(Command::Message | Command::RevokeMessage | Command::BurnMessage) if !ack.ok => {
                self.outbox.rejected(&ack)
            }
            Some(Command::PullMessages) if !ack.ok => self.histories.answered(Err(Rejection::of(&ack))),
            Some(Command::VirtualRoom) => {
                let answer = if ack.ok {
                    Ok(ack.clone())
                } else {
                    Err(Rejection::of(&ack))
                };
                self.room_operations.answered(answer)
            }
            None if u8::try_from(ack.tim_type) == Ok(extension::COMMAND) => self.calls.acknowledged(&ack),
            // An error without a command means that the server could not read a frame. A close follows.
            None if !ack.ok => {
                self.unreadable = Some(Rejection::of(&ack));
                false
            }
            _ => false,
        };
        if !taken {
            self.output.events.push_back(Event::Ack(ack));
        }
        Ok(())
    }

    fn receive_message(&mut self, frame: &ServerFrame, now: Instant) -> Result<(), DecodeError> {
        let message: TimMessage = self.decode(frame)?;
        let own = !self.node.is_empty() && message.from_node() == Some(&self.node);
        let span = if own {
            tracing::Span::none()
        } else {
            telemetry::process(&message)
        };
        let _entered = span.entered();
        let confirmation = self.confirmation(frame);
        let is_news = self.duplicates.is_news(&message, &self.node);
        if own && self.outbox.echoed(&message) {
            self.settle(confirmation, now);
            return Ok(());
        }
        if is_news {
            let event = if own && confirmation.is_none() {
                Event::Echo(message)
            } else {
                Event::Message {
                    message,
                    confirmation,
                }
            };
            self.output.events.push_back(event);
            self.settle_automatically(confirmation, now);
        } else {
            // A duplicate: only the confirmation was lost.
            self.settle_duplicate(confirmation, now);
        }
        Ok(())
    }

    fn receive_batch(&mut self, frame: &ServerFrame, now: Instant) -> Result<(), DecodeError> {
        let list: TimMessageList = self.decode(frame)?;
        let confirmation = self.confirmation(frame);
        let mut messages = list.message_list.unwrap_or_default();
        let was_empty = messages.is_empty();
        messages.retain(|message| {
            let is_news = self.duplicates.is_news(message, &self.node);
            // An own message whose echo was lost with a connection arrives here instead.
            let own = !self.node.is_empty() && message.from_node() == Some(&self.node);
            !(own && self.outbox.echoed(message)) && is_news
        });
        if messages.is_empty() && !was_empty {
            self.settle_duplicate(confirmation, now);
            return Ok(());
        }
        self.output.events.push_back(Event::OfflineBatch {
            messages,
            confirmation,
        });
        self.settle_automatically(confirmation, now);
        Ok(())
    }

    fn confirmation(&self, frame: &ServerFrame) -> Option<Confirmation> {
        frame.sync_id.map(|sync_id| Confirmation {
            connection: self.connection,
            sync_id,
        })
    }

    /// Confirms a delivery, unless the application does so itself.
    fn settle_automatically(&mut self, confirmation: Option<Confirmation>, now: Instant) {
        if self.confirm != Confirm::ByApplication {
            self.settle(confirmation, now);
        }
    }

    fn settle_duplicate(&mut self, confirmation: Option<Confirmation>, now: Instant) {
        if self.reports_duplicates && confirmation.is_some() {
            self.output.events.push_back(Event::OfflineBatch {
                messages: Vec::new(),
                confirmation,
            });
        } else {
            self.settle(confirmation, now);
        }
    }

    /// Confirms a delivery, at once or after the configured delay.
    fn settle(&mut self, confirmation: Option<Confirmation>, now: Instant) {
        let Some(confirmation) = confirmation else {
            return;
        };
        let frame = confirmation_frame(confirmation.sync_id, self.encoding);
        match self.confirm {
            Confirm::After(wait) => self.output.later.push_back((now + wait, frame)),
            Confirm::OnReceipt | Confirm::ByApplication => self.output.frames.push_back(frame),
        }
    }
}

/// Converts a big-data frame into an event. Only its separator can be invalid.
fn big_data(command: Command, frame: ServerFrame) -> Event {
    match BigData::parse_from_server(command, &frame.payload) {
        Some(stream) if command == Command::BigBinaryStream => Event::BinaryStream(stream),
        Some(big_data) => Event::BigData(big_data),
        None => Event::Frame(frame),
    }
}
