//! The part of a connection that exists only after login.

use super::deliveries::Deliveries;
use super::reads::OpenReads;
use super::{Batch, PendingQueue, frames, truncate};
use crate::edge::Edge;
use crate::outbox::Outbox;
use crate::refusal::Refusal;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, DeviceClass, Seq, SessionId};
use tim_core::rate::Meter;
use tim_core::session::{Effect, Event, Session};
use tim_core::tenant::Tenant;
use tim_core::time::Moment;
use tim_node_runtime::clock;
use tim_node_runtime::databases::Gaps;
use tim_node_runtime::session::{
    CloseReason, Envelope, Hint, Input, Mailbox, RecentSenders, Relayed, Requester, Routes, Sender,
    SharedMeter, Traces, Typed,
};
use tim_node_runtime::spare::{self, Spares};
use tim_node_service::{LocalStore, Principal};
use tim_wire::extension::DEVICE_REMOVED;
use tim_wire::extension::login::{BATCHED_READS, EXTENSIONS, GAPS};
use tim_wire::{ClientFrame, Command, Encoding, TimAck};
use tokio::sync::oneshot;

/// After a rewind, this many sessions per millisecond read their cursors again.
const SEARCHES_PER_MS: u64 = 10;

thread_local! {
    static EFFECTS: Spares<Vec<Effect>> = const { Spares::new(Vec::new()) };
}

/// A logged-in session; lives in its connection's task.
#[derive(Debug)]
pub(crate) struct Live {
    pub(crate) id: SessionId,
    pub(crate) account: AccountId,
    /// From the account's row at login.
    pub(crate) tenant: Tenant,
    pub(crate) class: DeviceClass,
    /// The device class under which its delivery cursors are stored.
    cursor_class: DeviceClass,
    pub(crate) sender: Sender,
    pub(crate) encoding: Encoding,
    /// Whether the login opted in to edits, reactions and events.
    pub(crate) extensions: bool,
    takes_batched_reads: bool,
    takes_gaps: bool,
    recent_senders: RecentSenders,
    /// Whether it has logged in with a bot credential.
    pub(crate) is_bot: bool,
    /// Whether its client runs on the node's machine.
    pub(crate) is_local: bool,
    /// Set if its device stores messages.
    local_store: Option<LocalStore>,
    /// Largest frame that its client accepts, as inferred from its requests.
    pub(crate) frame_bytes_max: usize,
    /// Largest text or binary field that its client decodes.
    field_bytes_max: usize,
    /// The client recently closed over a large frame, and no request has identified it yet.
    may_be_atim: bool,
    /// Its handshake or a frame's padding has identified atim.
    pub(crate) is_atim: bool,
    /// Whether its login has resumed an earlier session with a used token.
    pub(crate) is_resumed: bool,
    pub(crate) pending: PendingQueue,
    pub(crate) last_ping: Moment,
    pub(crate) routes: Routes,
    /// The rate meter of this session.
    pub(crate) meter: Meter,
    /// The rate meter of all the account's sessions on this node.
    pub(crate) account_meter: SharedMeter,
    /// The rewind epoch under which its positions hold.
    pub(crate) rewind_epoch: u64,
    core: Session,
    deliveries: Deliveries,
    reads: OpenReads,
    settled: Option<oneshot::Sender<()>>,
}

impl Live {
    pub(crate) fn new(
        edge: &Edge,
        id: SessionId,
        account: AccountId,
        (sender, class): (Sender, DeviceClass),
        encoding: Encoding,
    ) -> Self {
        let cursor_class = edge.runtime.session_cursors.of(class);
        let may_be_atim = edge.small_readers.include(&account, class);
        let frame_bytes_max = if may_be_atim {
            edge.runtime.config.limits.atim_frame_bytes_max as usize
        } else {
            usize::MAX
        };
        edge.runtime.sessions.dispatcher.lock().open(id, account.clone());
        let now = clock::now();
        Self {
            id,
            core: Session::new(
                Arc::clone(&edge.session_config),
                account.clone(),
                now,
                clock::wall_ns(),
            ),
            rewind_epoch: edge.runtime.databases.rewind_epoch(),
            class,
            cursor_class,
            account_meter: edge.runtime.local_accounts.join(&account, id, &sender.tid),
            sender,
            encoding,
            extensions: false,
            takes_batched_reads: false,
            takes_gaps: false,
            recent_senders: RecentSenders::default(),
            is_bot: false,
            is_local: false,
            tenant: Tenant::default(),
            local_store: None,
            frame_bytes_max,
            field_bytes_max: usize::MAX,
            may_be_atim,
            is_atim: false,
            is_resumed: false,
            pending: PendingQueue::new(Arc::clone(&edge.runtime.engine.submitted)),
            last_ping: now,
            routes: Routes::default(),
            meter: Meter::default(),
            deliveries: Deliveries::default(),
            reads: OpenReads::default(),
            settled: None,
            account,
        }
    }

    /// Applies the login's opt-ins, before anything is delivered.
    pub(crate) fn with_extensions(
        mut self,
        login: Option<&BTreeMap<String, String>>,
        local_store: Option<LocalStore>,
    ) -> Self {
        self.local_store = local_store;
        let is_set = |key: &str| {
            login
                .and_then(|extend| extend.get(key))
                .is_some_and(|value| value == "1")
        };
        self.extensions = is_set(EXTENSIONS);
        self.takes_batched_reads = is_set(BATCHED_READS);
        self.takes_gaps = self.extensions && is_set(GAPS);
        self.core = self.core.with_extensions(self.extensions);
        self
    }

    pub(crate) fn principal(&self) -> Principal {
        Principal::user(self.account.clone(), &self.sender, self.class)
            .in_session(self.id)
            .with_local_store(self.local_store)
            .with_bot(self.is_bot)
            .with_local_client(self.is_local)
            .in_tenant(self.tenant.clone())
    }

    /// Returns the next deadline of the delivery state machine or of the ping timeout.
    pub(crate) fn deadline(&self, edge: &Edge) -> Moment {
        let silent = self
            .last_ping
            .plus_ms(edge.runtime.config.sessions.ping_timeout_seconds * 1_000);
        self.core
            .deadline()
            .map_or(silent, |deadline| deadline.min(silent))
    }

    /// Handles a timer, which may be spurious. `has_unread` is set unless all of the client's input has been
    /// handled.
    pub(crate) fn timer(&mut self, batch: &mut Batch<'_>, has_unread: bool) {
        let now = batch.now.moment;
        self.routes.tidy(now);
        if now.since_ms(self.last_ping) >= batch.edge.runtime.config.sessions.ping_timeout_seconds * 1_000 {
            batch.out.close(CloseReason::Silent);
        } else if self.core.deadline().is_some_and(|deadline| deadline <= now) {
            if has_unread {
                self.handle(batch, Event::InputUnread);
            }
            if let Some(sync_id) = batch.out.first_unwritten() {
                self.handle(batch, Event::Unwritten(sync_id));
            }
            self.handle(batch, Event::Timer);
        }
    }

    /// Handles a posted input other than an outcome.
    pub(crate) fn input(&mut self, batch: &mut Batch<'_>, input: Input) {
        let edge = batch.edge;
        let out = &mut *batch.out;
        match input {
            Input::Pushed {
                conversation,
                entries,
                cursor,
                traces,
            } => self.pushed(batch, (conversation, entries, traces), cursor),
            Input::Core(event) => {
                if let Some(event) = edge.runtime.admit_head(&self.tenant, *event) {
                    self.handle(batch, event);
                }
            }
            Input::Relayed(relayed) => self.relayed(edge, &relayed, out),
            Input::Hint(hint) => self.hint(edge, &hint, out),
            Input::Settle(settled) => {
                self.settled = Some(settled);
                self.handle(batch, Event::StopDelivery);
            }
            Input::Resume => {
                self.settled = None;
                self.handle(batch, Event::ResumeDelivery);
            }
            Input::LogOut => self.log_out(edge, None, out),
            Input::DeviceRemoved => self.log_out(edge, Some(DEVICE_REMOVED), out),
            Input::Stream { frame, form } => {
                let is_decodable = frame.field_bytes(form) <= self.field_bytes_max;
                let room = frame.room().as_str();
                let frame = frame.bytes(form, self.encoding);
                if !is_decodable || !self.takes(&frame) {
                    let notice = truncate::dropped(Command::Stream, Some(room), frame.len(), self.form());
                    edge.runtime
                        .metrics
                        .frames_dropped
                        .add(1 + out.push_stream(notice), &[]);
                    return;
                }
                let dropped = out.push_stream(frame);
                edge.runtime.metrics.frames_delivered.add(1, &[]);
                if dropped > 0 {
                    edge.runtime.metrics.frames_dropped.add(dropped, &[]);
                }
            }
            Input::PushRefused(room) => {
                let mut refusal = Refusal::not_the_owner("not_a_pusher");
                refusal.count_as_message(&edge.runtime.metrics);
                let ack = TimAck {
                    n: Some(room.as_str().to_owned()),
                    ..refusal.ack(Command::Stream.tim_type())
                };
                out.push(frames::ack(&ack, self.encoding));
            }
            Input::Flush => out.end_deferral(),
            Input::Close(reason) => out.close(reason),
            // The connection handles these.
            Input::Outcome { .. }
            | Input::Audience(_)
            | Input::SendAs { .. }
            | Input::Probe { .. }
            | Input::MayMove(_)
            | Input::Move(_) => {}
        }
    }

    fn log_out(&self, edge: &Edge, reason: Option<&str>, out: &mut Outbox) {
        edge.runtime.metrics.sessions_ended.add(1, &[]);
        let ack = TimAck {
            n: reason.map(str::to_owned),
            ..TimAck::success(Command::Logout)
        };
        out.push(frames::ack(&ack, self.encoding));
        out.close(CloseReason::LoggedOut);
    }

    fn pushed(
        &mut self,
        batch: &mut Batch<'_>,
        (conversation, entries, traces): (ConversationId, Vec<Arc<Entry>>, Traces),
        cursor: Option<Seq>,
    ) {
        let edge = batch.edge;
        for (key, context) in traces {
            self.deliveries.arrived(edge, key, context);
        }
        let event = Event::Pushed {
            conversation,
            entries,
            cursor,
        };
        if let Some(event) = edge
            .runtime
            .admit_push((&self.account, &self.tenant), batch.mailbox, event)
        {
            self.handle(batch, event);
        }
    }

    /// The handshake has identified atim: keeps frames and fields small for the whole session.
    pub(crate) fn use_atim_limits(&mut self, edge: &Edge) {
        self.field_bytes_max = edge.runtime.config.limits.atim_field_bytes_max as usize;
        self.use_small_frames(edge);
    }

    fn use_small_frames(&mut self, edge: &Edge) {
        self.frame_bytes_max = edge.runtime.config.limits.atim_frame_bytes_max as usize;
        self.may_be_atim = false;
        self.is_atim = true;
    }

    /// Returns whether its token stays resumable after a close frame. `returning` is set if the close code
    /// means that the client will log in again.
    pub(crate) fn resumes_after_close(&self, returning: bool) -> bool {
        // After a reconnect, the ping thread of atim's old connection closes the new one, just as a logout
        // would.
        (returning && self.extensions) || (self.is_atim && self.is_resumed)
    }

    /// Infers from a request whether the client is atim, whose frames have trailing padding. A request for a
    /// list thus identifies it before the response is built.
    pub(crate) fn learn(&mut self, edge: &Edge, frame: &ClientFrame) {
        if frame.has_rest() {
            self.use_small_frames(edge);
        } else if self.may_be_atim && frame.command() != Some(Command::Auth) {
            // Only a request counts: a login without padding proves nothing.
            self.frame_bytes_max = usize::MAX;
            self.may_be_atim = false;
        }
    }

    /// Returns the client's encoding and size limits.
    pub(crate) fn form(&self) -> frames::Form {
        frames::Form {
            encoding: self.encoding,
            frame_bytes_max: self.frame_bytes_max,
            field_bytes_max: self.field_bytes_max,
        }
    }

    /// Returns whether the frame is within the client's size limit.
    fn takes(&self, frame: &Bytes) -> bool {
        frame.len() <= self.frame_bytes_max
    }

    fn hint(&self, edge: &Edge, hint: &Hint, out: &mut Outbox) {
        // Messages also overtake the transient frames of a client that is behind.
        let is_late =
            |typed| self.recent_senders.has_overtaken(typed) || out.is_behind() || out.unstored_bytes() > 0;
        if !self.extensions || hint.typed.is_some_and(is_late) {
            return;
        }
        for frame in hint.frames(self.encoding, self.takes_batched_reads) {
            let dropped = if self.takes(frame) {
                out.push_relayed(frame.clone())
            } else {
                1
            };
            if dropped > 0 {
                edge.runtime.metrics.frames_dropped.add(dropped, &[]);
            }
        }
    }

    fn relayed(&mut self, edge: &Edge, relayed: &Relayed, out: &mut Outbox) {
        if matches!(relayed, Relayed::Event(_) | Relayed::Typing(..)) && !self.extensions {
            return;
        }
        match relayed.frame(self.encoding) {
            Ok(frame) => {
                let bytes = frame.len();
                let frame = truncate::relayed(relayed, frame, self.form());
                let dropped = u64::from(frame.len() != bytes) + out.push_relayed(frame);
                if dropped > 0 {
                    edge.runtime.metrics.frames_dropped.add(dropped, &[]);
                }
            }
            Err(error) => tracing::debug!(%error, "a relayed message is dropped"),
        }
    }

    /// Passes an event to the delivery state machine, and carries out its effects.
    pub(crate) fn handle(&mut self, batch: &mut Batch<'_>, event: Event) {
        self.handle_all(batch, event, &[]);
    }

    /// Records client activity, and the confirmations that came with it. Any frame confirms the earlier
    /// responses to the client's own messages.
    pub(crate) fn seen(&mut self, batch: &mut Batch<'_>, confirmed: &[u32]) {
        let event = if batch
            .edge
            .runtime
            .databases
            .is_busy_with_cursors(batch.now.moment)
        {
            Event::FrameUnderLoad
        } else {
            Event::Frame
        };
        if !confirmed.is_empty() {
            self.deliveries
                .confirmed(batch.edge, confirmed, batch.now.instant);
        }
        self.handle_all(batch, event, confirmed);
    }

    fn handle_all(&mut self, batch: &mut Batch<'_>, first: Event, confirmed: &[u32]) {
        let edge = batch.edge;
        let oldest = self.core.oldest_unconfirmed();
        self.follow_rewind(batch);
        let mut effects = spare::take(&EFFECTS);
        if let Event::Pushed { entries, .. } = &first {
            effects.reserve(entries.len());
        }
        // Events that an effect causes are handled after all effects, so that their output comes later.
        let mut following = Vec::new();
        let mut confirmations = confirmed.iter().copied().map(Event::Confirmed);
        let mut next = Some(first);
        while let Some(event) = next {
            if matches!(event, Event::Abridged { .. }) {
                edge.runtime.metrics.conversations_read("gap", 1);
            }
            self.reads.close(&event);
            self.core.handle(batch.now.moment, event, &mut effects);
            if !effects.is_empty() {
                effects.retain(|effect| self.reads.open(effect));
                self.reserve(&effects, batch.out);
                for effect in effects.drain(..) {
                    self.effect(batch, effect, &mut following);
                }
            }
            next = following.pop().or_else(|| confirmations.next());
        }
        let bytes = effects.capacity() * size_of::<Effect>();
        spare::put(&EFFECTS, effects, bytes);
        if self.core.oldest_unconfirmed() != oldest {
            edge.runtime
                .metrics
                .unconfirmed
                .set(self.id, self.core.oldest_unconfirmed());
        }
        if self.settled.is_some()
            && self.core.is_settled()
            && let Some(settled) = self.settled.take()
        {
            // The drain may have stopped waiting.
            let _ = settled.send(());
        }
    }

    /// Allocates once for all deliveries among the effects.
    fn reserve(&mut self, effects: &[Effect], out: &mut Outbox) {
        let is_delivery = |effect: &&Effect| matches!(effect, Effect::SendEntry { sync_id: Some(_), .. });
        let count = effects.iter().filter(is_delivery).count();
        if count > 1 {
            out.reserve(count);
            self.deliveries.reserve(count);
        }
    }

    /// Discards the session's positions after a rewind, and notifies the client before anything else is
    /// delivered.
    fn follow_rewind(&mut self, batch: &mut Batch<'_>) {
        let edge = batch.edge;
        let epoch = edge.runtime.databases.rewind_epoch();
        if std::mem::replace(&mut self.rewind_epoch, epoch) == epoch {
            return;
        }
        self.reads.rewound();
        let check_after_ms = self.id.0 % (1 + edge.runtime.sessions.count() as u64 / SEARCHES_PER_MS);
        self.core.handle(
            batch.now.moment,
            Event::Rewound { check_after_ms },
            &mut Vec::new(),
        );
        if self.extensions {
            batch.out.push(frames::rewind(epoch, self.encoding));
        }
    }

    fn effect(&mut self, batch: &mut Batch<'_>, effect: Effect, following: &mut Vec<Event>) {
        let edge = batch.edge;
        let mailbox = batch.mailbox;
        match effect {
            Effect::SendEntry {
                sync_id,
                conversation,
                entry,
            } => self.send_entry(batch, sync_id, (conversation, &entry), following),
            // A pong would confirm the copy before the device has stored it.
            Effect::SendCopy {
                sync_id,
                conversation,
                entry,
            } if self.local_store.is_some() => {
                self.send_entry(batch, Some(sync_id), (conversation, &entry), following);
            }
            Effect::SendCopy {
                sync_id,
                conversation,
                entry,
            } => {
                self.send_entry(batch, None, (conversation, &entry), following);
                batch.out.ask_receipt(sync_id);
            }
            Effect::SendOffline { sync_id, entries } => {
                batch.out.push(frames::offline_batch(
                    &entries,
                    &self.account,
                    sync_id,
                    self.form(),
                ));
            }
            Effect::SendOfflineEnd => batch.out.push(frames::offline_end()),
            Effect::FetchEntries {
                conversation,
                after,
                limit,
            } => self.fetch(edge, mailbox, conversation, (after, limit)),
            Effect::MoveCursor {
                conversation,
                from,
                to,
            } => edge.runtime.databases.move_cursor(
                mailbox,
                self.account.clone(),
                self.cursor_class,
                conversation,
                (from, to, self.rewind_epoch),
                false,
            ),
            Effect::FetchUndelivered { all } => self.search(edge, mailbox, all),
            Effect::ReportLoss(conversation) => edge.runtime.databases.note_reused_number(conversation),
        }
    }

    fn fetch(
        &self,
        edge: &Edge,
        mailbox: &Arc<Mailbox>,
        conversation: ConversationId,
        (after, limit): (Option<Seq>, u32),
    ) {
        let gaps = if !self.takes_gaps {
            Gaps::Nowhere
        } else if edge.runtime.config.storage.retention.undelivered_seconds > 0 {
            // A direct message may expire as soon as the cursor has passed it.
            Gaps::InRooms
        } else {
            Gaps::Everywhere
        };
        let is_repair = self.core.is_repairing(&conversation);
        let cause = if is_repair { "repair" } else { "backlog" };
        edge.runtime.metrics.conversations_read(cause, 1);
        let requester = self.requester(edge, mailbox);
        let account = self.account.clone();
        let databases = &edge.runtime.databases;
        databases.fetch_entries(
            requester,
            account,
            self.cursor_class,
            conversation,
            (after, limit, gaps),
            is_repair,
        );
    }

    fn search(&self, edge: &Edge, mailbox: &Arc<Mailbox>, all: bool) {
        let runtime = &edge.runtime;
        let databases = &runtime.databases;
        runtime.metrics.session_searches.add(1, &[]);
        let requester = self.requester(edge, mailbox);
        let account = self.account.clone();
        databases.fetch_undelivered(requester, account, self.cursor_class, all, &self.core, runtime);
    }

    fn requester(&self, edge: &Edge, mailbox: &Arc<Mailbox>) -> Requester {
        Requester {
            table: Arc::clone(&edge.runtime.sessions),
            id: self.id,
            mailbox: Arc::clone(mailbox),
        }
    }

    fn send_entry(
        &mut self,
        batch: &mut Batch<'_>,
        sync_id: Option<u32>,
        (conversation, entry): (ConversationId, &Arc<Entry>),
        following: &mut Vec<Event>,
    ) {
        let edge = batch.edge;
        let to = (&self.account, self.form());
        let encoded = || edge.runtime.metrics.encoded.add(1, &[]);
        let frame = frames::entry(&edge.payloads, (conversation, entry), to, sync_id, encoded);
        let frame = frame.unwrap_or_else(|error| {
            tracing::warn!(%conversation, seq = entry.seq.0, %error, "a stored message cannot be delivered");
            None
        });
        if self.extensions && entry.sender != self.account {
            // A timestamp in the future must not suppress later typing.
            let at_ns = entry.timestamp_ns.min(batch.wall_ns());
            let room = entry.kind.is_of_room().then_some(conversation);
            self.recent_senders.note(Typed::new(&entry.sender, room, at_ns));
        }
        match (frame, sync_id) {
            (Some(frame), sync_id) => {
                batch.out.push(frame);
                if let Some(sync_id) = sync_id {
                    self.deliveries.sent(edge, sync_id, entry, batch.now.instant);
                }
            }
            // Confirm an unsent entry here, or it would block everything behind it.
            (None, Some(sync_id)) => following.push(Event::Confirmed(sync_id)),
            (None, None) => {}
        }
        if let Some(mid) = Envelope::erased_by(entry) {
            following.push(Event::Erased { conversation, mid });
        }
    }

    /// See [`Session::retained_bytes`].
    pub(crate) fn retained_bytes(&self) -> usize {
        self.core.retained_bytes()
    }

    /// Removes the session from this node's tables.
    pub(crate) fn forget(&self, edge: &Edge) {
        edge.runtime.sessions.remove(self.id);
        edge.runtime.sessions.dispatcher.lock().close(self.id);
        edge.runtime.metrics.unconfirmed.set(self.id, None);
        edge.runtime.local_accounts.leave(&self.account, self.id);
    }

    /// Handles a client that closed over a frame that was too large for it. Its next login gets smaller
    /// frames. If it happens again, the message is skipped, but stays in the history and reaches devices of
    /// other classes.
    pub(crate) fn sent_too_large(&mut self, edge: &Edge) {
        tracing::debug!(
            tim.session.id = self.id.0,
            "a client takes no frame as large as it was sent"
        );
        if !edge.small_readers.include(&self.account, self.class) {
            edge.small_readers.remember(&self.account, self.class);
            return;
        }
        // The effects are not needed: the client is gone, and cursors are saved when the session ends.
        let mut effects = Vec::new();
        self.core.handle(clock::now(), Event::TooLarge, &mut effects);
    }

    /// Saves the confirmed cursors at the end of the session, so that those messages are not redelivered.
    pub(crate) fn save(&self, edge: &Edge, mailbox: &Arc<Mailbox>) {
        for (conversation, from, to) in self.core.unsaved() {
            edge.runtime.databases.move_cursor(
                mailbox,
                self.account.clone(),
                self.cursor_class,
                conversation,
                (from, to, self.rewind_epoch),
                true,
            );
        }
    }
}
