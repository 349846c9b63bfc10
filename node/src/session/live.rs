//! The part of a connection that exists only after login.

use super::deliveries::Deliveries;
use super::{
    CloseReason, Envelope, Input, PendingQueue, Routes, Sender, SharedMeter, Traces, frames, truncate,
};
use crate::edge::Outbox;
use crate::mailbox::Mailbox;
use crate::node::Node;
use bytes::Bytes;
use std::sync::Arc;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, DeviceClass, SessionId};
use tim_core::rate::Meter;
use tim_core::session::{Effect, Event, Session};
use tim_core::time::Moment;
use tim_wire::{ClientFrame, Command, Encoding, TimAck};
use tokio::sync::oneshot;

/// A logged-in session; lives in its connection's task.
#[derive(Debug)]
pub(crate) struct Live {
    pub(crate) id: SessionId,
    pub(crate) account: AccountId,
    pub(crate) class: DeviceClass,
    /// The class under which it is kept what was delivered.
    cursor_class: DeviceClass,
    pub(crate) sender: Sender,
    pub(crate) encoding: Encoding,
    /// Largest frame that its client takes, as far as its requests have shown that.
    pub(crate) frame_bytes_max: usize,
    /// Largest text or binary field that its client decodes.
    field_bytes_max: usize,
    /// It has closed over a large frame lately, and has not shown yet what it is.
    may_be_atim: bool,
    pub(crate) pending: PendingQueue,
    pub(crate) last_ping: Moment,
    pub(crate) routes: Routes,
    /// Of this session's requests.
    pub(crate) meter: Meter,
    /// Of the requests of all its account's sessions on this node.
    pub(crate) account_meter: SharedMeter,
    core: Session,
    deliveries: Deliveries,
    settled: Option<oneshot::Sender<()>>,
}

impl Live {
    pub(crate) fn new(
        node: &Node,
        id: SessionId,
        account: AccountId,
        sender: Sender,
        encoding: Encoding,
    ) -> Self {
        let class = DeviceClass(sender.tid.termtyp.unwrap_or(0));
        let cursor_class = node.session_cursors.of(class);
        let may_be_atim = node.small_readers.include(&account, class);
        let frame_bytes_max = match may_be_atim {
            true => node.config.limits.atim_frame_bytes_max as usize,
            false => usize::MAX,
        };
        let now = crate::clock::now();
        Self {
            id,
            core: Session::new(Arc::clone(&node.session_config), account.clone(), now),
            class,
            cursor_class,
            account_meter: node.local_accounts.join(&account, id, &sender.tid),
            sender,
            encoding,
            frame_bytes_max,
            field_bytes_max: usize::MAX,
            may_be_atim,
            pending: PendingQueue::new(Arc::clone(&node.submitted)),
            last_ping: now,
            routes: Routes::default(),
            meter: Meter::default(),
            deliveries: Deliveries::default(),
            settled: None,
            account,
        }
    }

    /// When the delivery machine, or the wait for a ping, is due.
    pub(crate) fn deadline(&self, node: &Node) -> Moment {
        let silent = self
            .last_ping
            .plus_ms(node.config.sessions.ping_timeout_seconds * 1_000);
        self.core
            .deadline()
            .map_or(silent, |deadline| deadline.min(silent))
    }

    /// A timer has rung, perhaps for nothing.
    pub(crate) fn timer(&mut self, node: &Node, mailbox: &Arc<Mailbox>, out: &mut Outbox) {
        let now = crate::clock::now();
        self.routes.tidy(now);
        if now.since_ms(self.last_ping) >= node.config.sessions.ping_timeout_seconds * 1_000 {
            out.close(CloseReason::Silent);
        } else if self.core.deadline().is_some_and(|deadline| deadline <= now) {
            if let Some(sync_id) = out.first_unwritten() {
                self.handle(node, mailbox, Event::Unwritten(sync_id), out);
            }
            self.handle(node, mailbox, Event::Timer, out);
        }
    }

    /// Takes what others posted, except outcomes.
    pub(crate) fn input(&mut self, node: &Node, mailbox: &Arc<Mailbox>, input: Input, out: &mut Outbox) {
        match input {
            Input::Pushed {
                conversation,
                entries,
                cursor,
                traces,
            } => self.pushed(node, mailbox, (conversation, entries, traces), cursor, out),
            Input::Core(event) => self.handle(node, mailbox, *event, out),
            Input::Relayed(relayed) => self.relayed(node, &relayed, out),
            Input::Settle(settled) => {
                self.settled = Some(settled);
                self.handle(node, mailbox, Event::StopDelivery, out);
            }
            Input::Resume => {
                self.settled = None;
                self.handle(node, mailbox, Event::ResumeDelivery, out);
            }
            Input::LogOut => {
                node.metrics.sessions_ended.add(1, &[]);
                out.push(frames::ack(&TimAck::success(Command::Logout), self.encoding));
                out.close(CloseReason::LoggedOut);
            }
            Input::Stream { frame, form } => {
                let is_decodable = frame.field_bytes(form) <= self.field_bytes_max;
                let (room, frame) = (frame.room().as_str(), frame.bytes(form, self.encoding));
                if !is_decodable || !self.takes(&frame) {
                    let notice = truncate::dropped(Command::Stream, Some(room), frame.len(), self.form());
                    node.metrics.frames_dropped.add(1 + out.push_stream(notice), &[]);
                    return;
                }
                let dropped = out.push_stream(frame);
                node.metrics.frames_delivered.add(1, &[]);
                if dropped > 0 {
                    node.metrics.frames_dropped.add(dropped, &[]);
                }
            }
            Input::PushRefused(room) => {
                let refused = crate::commands::push_refused(&room);
                node.metrics.rejected_with(crate::commands::PUSH_REFUSED);
                out.push(frames::ack(&refused, self.encoding));
            }
            Input::Close(reason) => out.close(reason),
            // The connection takes these.
            Input::Outcome { .. } | Input::SendAs { .. } | Input::Probe { .. } => {}
        }
    }

    fn pushed(
        &mut self,
        node: &Node,
        mailbox: &Arc<Mailbox>,
        (conversation, entries, traces): (ConversationId, Vec<Arc<Entry>>, Traces),
        cursor: Option<tim_core::id::Seq>,
        out: &mut Outbox,
    ) {
        for (key, context) in traces {
            self.deliveries.arrived(node, key, context);
        }
        let event = Event::Pushed {
            conversation,
            entries,
            cursor,
        };
        self.handle(node, mailbox, event, out);
    }

    /// The handshake has identified atim: keeps frames and fields small for the whole session.
    pub(crate) fn use_atim_limits(&mut self, node: &Node) {
        self.field_bytes_max = node.config.limits.atim_field_bytes_max as usize;
        self.use_small_frames(node);
    }

    fn use_small_frames(&mut self, node: &Node) {
        self.frame_bytes_max = node.config.limits.atim_frame_bytes_max as usize;
        self.may_be_atim = false;
    }

    /// A request came in. Those of atim show that it is one, and every request for a list does so before that is answered.
    pub(crate) fn learn(&mut self, node: &Node, frame: &ClientFrame) {
        if frame.has_rest() {
            self.use_small_frames(node);
        } else if self.may_be_atim && frame.command() != Some(Command::Auth) {
            // A login that shows nothing proves nothing.
            self.frame_bytes_max = usize::MAX;
            self.may_be_atim = false;
        }
    }

    /// What its client takes.
    pub(crate) fn form(&self) -> frames::Form {
        frames::Form {
            encoding: self.encoding,
            frame_bytes_max: self.frame_bytes_max,
            field_bytes_max: self.field_bytes_max,
        }
    }

    /// Whether the client takes a frame of that size.
    fn takes(&self, frame: &Bytes) -> bool {
        frame.len() <= self.frame_bytes_max
    }

    fn relayed(&mut self, node: &Node, relayed: &super::Relayed, out: &mut Outbox) {
        match relayed.frame(self.encoding) {
            Ok(frame) => {
                let bytes = frame.len();
                let frame = truncate::relayed(relayed, frame, self.form());
                let dropped = u64::from(frame.len() != bytes) + out.push_relayed(frame);
                if dropped > 0 {
                    node.metrics.frames_dropped.add(dropped, &[]);
                }
            }
            Err(error) => tracing::debug!(%error, "a relayed message is dropped"),
        }
    }

    /// Gives an event to the delivery machine and does what it says.
    pub(crate) fn handle(&mut self, node: &Node, mailbox: &Arc<Mailbox>, event: Event, out: &mut Outbox) {
        // What follows from an effect has its turn after the others: it may write more, and they come before that.
        let mut following = Vec::new();
        let mut next = Some(event);
        let oldest = self.core.oldest_unconfirmed();
        while let Some(event) = next {
            let mut effects = Vec::new();
            self.core.handle(crate::clock::now(), event, &mut effects);
            for effect in effects {
                self.effect(node, mailbox, effect, &mut following, out);
            }
            next = following.pop();
        }
        if self.core.oldest_unconfirmed() != oldest {
            node.metrics
                .unconfirmed
                .set(self.id, self.core.oldest_unconfirmed());
        }
        if self.settled.is_some()
            && self.core.is_settled()
            && let Some(settled) = self.settled.take()
        {
            // Whoever drains may have given up waiting.
            let _ = settled.send(());
        }
    }

    fn effect(
        &mut self,
        node: &Node,
        mailbox: &Arc<Mailbox>,
        effect: Effect,
        following: &mut Vec<Event>,
        out: &mut Outbox,
    ) {
        match effect {
            Effect::SendEntry {
                sync_id,
                conversation,
                entry,
            } => self.send_entry(node, sync_id, (conversation, &entry), following, out),
            Effect::SendCopy {
                sync_id,
                conversation,
                entry,
            } => {
                self.send_entry(node, None, (conversation, &entry), following, out);
                out.ask_receipt(sync_id);
            }
            Effect::SendOffline { sync_id, entries } => {
                out.push(frames::offline_batch(
                    &entries,
                    &self.account,
                    sync_id,
                    self.form(),
                ));
            }
            Effect::SendOfflineEnd => out.push(frames::offline_end()),
            Effect::FetchEntries {
                conversation,
                after,
                limit,
            } => node.databases.fetch_entries(
                mailbox,
                self.account.clone(),
                self.cursor_class,
                conversation,
                after,
                limit,
            ),
            Effect::MoveCursor {
                conversation,
                from,
                to,
            } => node.databases.move_cursor(
                mailbox,
                self.account.clone(),
                self.cursor_class,
                conversation,
                (from, to),
                false,
            ),
            Effect::FetchUndelivered { all } => {
                node.databases
                    .fetch_undelivered(mailbox, self.account.clone(), self.cursor_class, all);
            }
        }
    }

    fn send_entry(
        &mut self,
        node: &Node,
        sync_id: Option<u32>,
        (conversation, entry): (ConversationId, &Arc<Entry>),
        following: &mut Vec<Event>,
        out: &mut Outbox,
    ) {
        let frame = frames::entry(entry, &self.account, sync_id, self.form()).unwrap_or_else(|error| {
            tracing::warn!(%conversation, seq = entry.seq.0, %error, "a stored message cannot be delivered");
            None
        });
        match (frame, sync_id) {
            (Some(frame), sync_id) => {
                out.push(frame);
                if let Some(sync_id) = sync_id {
                    self.deliveries.sent(node, sync_id, entry.key);
                }
            }
            // No client confirms what it is not sent: it would hold up everything behind it.
            (None, Some(sync_id)) => following.push(Event::Confirmed(sync_id)),
            (None, None) => {}
        }
        if let Some(seq) = Envelope::target_of(entry) {
            following.push(Event::Erased { conversation, seq });
        }
    }

    /// Takes the session out of the tables of this node.
    pub(crate) fn forget(&self, node: &Node) {
        node.sessions.remove(self.id);
        node.metrics.unconfirmed.set(self.id, None);
        node.local_accounts.leave(&self.account, self.id);
    }

    /// The client has closed its connection over a frame that is larger than it takes. At its next login it is given smaller ones.
    /// Where it has done so again, the message is passed over: it stays in history and comes to devices of other classes.
    pub(crate) fn sent_too_large(&mut self, node: &Node) {
        tracing::debug!(
            tim.session.id = self.id.0,
            "a client takes no frame as large as it was sent"
        );
        if !node.small_readers.include(&self.account, self.class) {
            node.small_readers.remember(&self.account, self.class);
            return;
        }
        // Nobody is left to be written to, and cursors are saved with the end of the session.
        let mut effects = Vec::new();
        self.core
            .handle(crate::clock::now(), Event::TooLarge, &mut effects);
    }

    /// The session ends: what the client has confirmed is kept, so that it is not given that again.
    pub(crate) fn save(&self, node: &Node, mailbox: &Arc<Mailbox>) {
        for (conversation, from, to) in self.core.unsaved() {
            node.databases.move_cursor(
                mailbox,
                self.account.clone(),
                self.cursor_class,
                conversation,
                (from, to),
                true,
            );
        }
    }

    /// The client confirmed a sync id.
    pub(crate) fn confirmed(&mut self, node: &Node, mailbox: &Arc<Mailbox>, sync_id: u32, out: &mut Outbox) {
        self.deliveries.confirmed(node, sync_id);
        self.handle(node, mailbox, Event::Confirmed(sync_id), out);
    }
}
