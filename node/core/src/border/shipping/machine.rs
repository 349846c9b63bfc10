//! The shipper's state, and its requests to the log and the peer.

mod rows;

use std::collections::{BTreeMap, VecDeque};

use super::deferred::Deferred;
use super::progress::{Ends, Progress, Remedy};
use super::{
    Answer, Blockage, Config, Effect, Event, LogEvent, LogRange, Page, RequestId, Scan, Settled, Shipment,
    Stream, Window,
};
use crate::conversation::EventRef;
use crate::id::{ConversationId, DataCenterNumber, Seq};
use crate::mutation::Mutations;
use crate::time::{Moment, earliest};
use rows::Rows;

const STREAMS: [Stream; 2] = [Stream::Live, Stream::Backlog];
/// The maximum number of pages that a conversation reads beyond its last acknowledgement.
const PAGES_AHEAD: usize = 8;
const BASELINES_AT_ONCE: usize = 4;

/// A conversation's log up to `through`, in one attempt.
#[derive(Debug, Clone, Copy)]
struct Part {
    conversation: ConversationId,
    attempt: u64,
    through: Seq,
    /// The timestamp of the newest head at `through`.
    timestamp_ns: i64,
}

#[derive(Debug)]
enum Request {
    List(Scan, usize),
    Settle(Vec<Settled>),
    Read(Stream, Vec<Part>),
    Send(Stream, Vec<Part>, Load),
    Baseline(Part),
}

/// The share of a [`Window`] that shipments take. An offer counts as one event.
#[derive(Debug, Clone, Copy, Default)]
struct Load {
    events: usize,
    bytes: usize,
}

#[derive(Debug, Default)]
struct StreamState {
    conversations: usize,
    /// Conversations with entries to read, and their attempts.
    ready: VecDeque<(ConversationId, u64)>,
    is_reading: bool,
    /// Offers in the order in which they are due.
    offers: VecDeque<(Moment, Part, Vec<EventRef>)>,
    unanswered: Load,
}

/// Ships one database's owed conversations to one peer.
#[derive(Debug)]
pub struct Shipper {
    config: Config,
    ends: Ends,
    mutations: Mutations,
    conversations: BTreeMap<ConversationId, Progress>,
    deferred: Deferred,
    streams: [StreamState; 2],
    rows: Rows,
    /// Conversations that wait for their baseline to be sent.
    baselines: VecDeque<Part>,
    requests: BTreeMap<RequestId, (Moment, Request)>,
    /// The source of both request IDs and attempt numbers.
    counter: u64,
    paused_until: Moment,
    failures: u32,
}

impl Shipper {
    /// Creates the shipper of data centre `own` for `peer`. Its first deadline is `now`.
    #[must_use]
    pub fn new(
        config: Config,
        own: DataCenterNumber,
        peer: DataCenterNumber,
        mutations: Mutations,
        now: Moment,
    ) -> Self {
        Self {
            config,
            ends: Ends { own, peer },
            mutations,
            conversations: BTreeMap::new(),
            deferred: Deferred::default(),
            streams: Default::default(),
            rows: Rows::new(now),
            baselines: VecDeque::new(),
            requests: BTreeMap::new(),
            counter: 0,
            paused_until: Moment(0),
            failures: 0,
        }
    }

    /// Handles an event and appends its effects.
    pub fn handle(&mut self, now: Moment, event: Event, effects: &mut Vec<Effect>) {
        match event {
            Event::Listed(id, _)
            | Event::Read(id, _)
            | Event::Answered(id, _)
            | Event::Settled(id)
            | Event::Failed(id) => {
                if let Some((_, request)) = self.requests.remove(&id) {
                    self.complete(now, request, event, effects);
                }
            }
            Event::Disconnected(stream) => self.disconnected(now, stream),
            Event::Owed => self.list_by(now),
            Event::Timer => self.expire(now, effects),
        }
        if now < self.paused_until {
            return;
        }
        self.paused_until = Moment(0);
        self.request_rows(now, effects);
        self.send_baselines(now, effects);
        for stream in STREAMS {
            self.send_offers(now, stream, effects);
            self.request_read(now, stream, effects);
        }
    }

    /// Returns when [`Event::Timer`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Moment> {
        let timeout = self.requests.values().map(|(deadline, _)| *deadline).min();
        if self.paused_until > Moment(0) {
            return earliest(timeout, Some(self.paused_until));
        }
        let offers = self.streams.iter().filter_map(|stream| stream.offers.front());
        let offer = offers.map(|(due, ..)| *due).min();
        earliest(earliest(timeout, offer), self.rows_due().map(|(due, _)| due))
    }

    /// Returns whether no conversation is in progress. Rows may be owed all the same.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.conversations.is_empty()
    }

    fn complete(&mut self, now: Moment, request: Request, event: Event, effects: &mut Vec<Effect>) {
        self.release(&request);
        match (request, event) {
            (Request::List(scan, limit), Event::Listed(_, rows)) => self.listed(now, (scan, limit), &rows),
            (Request::Settle(rows), Event::Settled(_)) => self.settled(now, &rows),
            (Request::Read(stream, parts), Event::Read(_, pages)) if pages.len() == parts.len() => {
                let pages = parts.into_iter().zip(pages);
                let shipments = pages.filter_map(|(part, page)| self.page(now, part, page, effects));
                let shipments = shipments.collect();
                self.send(now, stream, shipments, effects);
            }
            (Request::Send(_, parts, _), Event::Answered(_, answers)) if answers.len() == parts.len() => {
                self.failures = 0;
                for (part, answer) in parts.into_iter().zip(answers) {
                    self.answered(now, part, answer, effects);
                }
            }
            (Request::Baseline(part), Event::Answered(_, mut answers)) if answers.len() == 1 => {
                self.baseline_answered(now, part, answers.remove(0), effects);
            }
            (request, _) => self.failed(now, request),
        }
    }

    /// Releases the capacity that a request occupied.
    fn release(&mut self, request: &Request) {
        match request {
            Request::List(..) | Request::Settle(_) => self.rows.is_busy = false,
            Request::Read(stream, _) => self.streams[*stream as usize].is_reading = false,
            Request::Send(stream, _, load) => {
                let unanswered = &mut self.streams[*stream as usize].unanswered;
                unanswered.events -= load.events;
                unanswered.bytes -= load.bytes;
            }
            Request::Baseline(_) => {}
        }
    }

    fn failed(&mut self, now: Moment, request: Request) {
        if now >= self.paused_until {
            self.paused_until = now.plus_ms(self.config.retry.delay_ms(self.failures));
            self.failures = self.failures.saturating_add(1);
        }
        match request {
            Request::List(..) => self.list_by(now),
            Request::Settle(rows) => self.settle_failed(rows),
            Request::Read(_, parts) | Request::Send(_, parts, _) => {
                for part in parts {
                    if self.progress_of(part).is_some() {
                        self.restart(part.conversation);
                    }
                }
            }
            Request::Baseline(part) => self.defer(now, part),
        }
    }

    fn disconnected(&mut self, now: Moment, stream: Stream) {
        let is_lost = |request: &Request| matches!(request, Request::Send(on, ..) if *on == stream);
        let lost = self.requests.extract_if(.., |_, (_, request)| is_lost(request));
        for (_, (_, request)) in lost.collect::<Vec<_>>() {
            self.release(&request);
            self.failed(now, request);
        }
    }

    fn expire(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let is_late =
            |(id, (deadline, _)): (&RequestId, &(Moment, Request))| (*deadline <= now).then_some(*id);
        for id in self.requests.iter().filter_map(is_late).collect::<Vec<_>>() {
            let Some((_, request)) = self.requests.remove(&id) else {
                continue;
            };
            if let Request::Send(stream, ..) = request {
                effects.push(Effect::Disconnect(stream));
                self.disconnected(now, stream);
            }
            self.release(&request);
            self.failed(now, request);
        }
    }

    fn begin(&mut self, now: Moment, request: Request) -> RequestId {
        let timeout_ms = match request {
            Request::Baseline(_) => self.config.baseline_timeout_ms,
            _ => self.config.timeout_ms,
        };
        self.counter += 1;
        let id = RequestId(self.counter);
        self.requests.insert(id, (now.plus_ms(timeout_ms), request));
        id
    }

    fn window(&self, stream: Stream) -> Window {
        match stream {
            Stream::Live => self.config.live,
            Stream::Backlog => self.config.backlog,
        }
    }

    fn entries_ahead(&self) -> u64 {
        (self.config.page_events * PAGES_AHEAD) as u64
    }

    /// Returns the conversation's progress if `part` belongs to its current attempt.
    fn progress_of(&mut self, part: Part) -> Option<&mut Progress> {
        let progress = self.conversations.get_mut(&part.conversation);
        progress.filter(|progress| progress.attempt == part.attempt)
    }

    /// Queues a conversation for reading if it has entries and room.
    fn wake(&mut self, conversation: ConversationId) {
        let ahead = self.entries_ahead();
        if let Some(progress) = self.conversations.get_mut(&conversation)
            && !progress.is_busy
            && progress.unread(1, ahead).is_some()
        {
            progress.is_busy = true;
            let ready = &mut self.streams[progress.stream as usize].ready;
            ready.push_back((conversation, progress.attempt));
        }
    }

    fn new_attempt(&mut self, conversation: ConversationId) {
        self.counter += 1;
        if let Some(progress) = self.conversations.get_mut(&conversation) {
            progress.restart(self.counter);
        }
    }

    fn restart(&mut self, conversation: ConversationId) {
        self.new_attempt(conversation);
        self.wake(conversation);
    }

    fn queue_baseline(&mut self, conversation: ConversationId) {
        self.new_attempt(conversation);
        if let Some(progress) = self.conversations.get_mut(&conversation) {
            progress.is_busy = true;
            self.baselines.push_back(Part {
                conversation,
                attempt: progress.attempt,
                through: Seq(0),
                timestamp_ns: 0,
            });
        }
    }

    fn remove(&mut self, conversation: &ConversationId) {
        if let Some(progress) = self.conversations.remove(conversation) {
            self.streams[progress.stream as usize].conversations -= 1;
        }
    }

    /// Frees the conversation's place. Its row stays, and is found again after a pause.
    fn defer(&mut self, now: Moment, part: Part) {
        if self.progress_of(part).is_some() {
            self.remove(&part.conversation);
            let until = self.deferred.defer(now, part.conversation, self.config.deferral);
            self.list_by(until);
            self.rows.slow_scan(now.plus_ms(self.config.idle_poll_ms));
        }
    }

    fn block(&mut self, now: Moment, part: Part, blockage: Blockage, effects: &mut Vec<Effect>) {
        self.defer(now, part);
        effects.push(Effect::Blocked(part.conversation, blockage));
    }

    fn request_read(&mut self, now: Moment, stream: Stream, effects: &mut Vec<Effect>) {
        let window = self.window(stream);
        let ahead = self.entries_ahead();
        let state = &mut self.streams[stream as usize];
        let events = window
            .events
            .saturating_sub(state.unanswered.events + state.offers.len());
        let mut events = events.min(self.config.read_events);
        let bytes = window.bytes.saturating_sub(state.unanswered.bytes);
        if state.is_reading || bytes == 0 {
            return;
        }
        let mut parts = Vec::new();
        let mut ranges = Vec::new();
        while events > 0
            && let Some((conversation, attempt)) = state.ready.pop_front()
        {
            let progress = self.conversations.get_mut(&conversation);
            let Some(progress) = progress.filter(|progress| progress.attempt == attempt) else {
                continue;
            };
            let Some((from, to)) = progress.unread(events.min(self.config.page_events) as u64, ahead) else {
                progress.is_busy = false;
                continue;
            };
            events -= (to.0 - from.0 + 1) as usize;
            ranges.push(LogRange {
                conversation,
                from,
                to,
            });
            parts.push(Part {
                conversation,
                attempt,
                through: progress.last,
                timestamp_ns: 0,
            });
        }
        if !ranges.is_empty() {
            state.is_reading = true;
            let id = self.begin(now, Request::Read(stream, parts));
            effects.push(Effect::Read(id, ranges, bytes.min(self.config.read_bytes)));
        }
    }

    /// Handles a page and returns the shipment to send, if any. `part` ends at the last entry that was owed
    /// before the read.
    fn page(
        &mut self,
        now: Moment,
        part: Part,
        page: Page,
        effects: &mut Vec<Effect>,
    ) -> Option<(Part, Shipment)> {
        let progress = self.progress_of(part)?;
        progress.is_busy = false;
        let mut shipment = None;
        match page {
            Page::Events(events) => shipment = self.select(now, part, events),
            Page::End(heads) => {
                progress.read(Seq(0), part.through);
                shipment = Some(offer(part.up_to(part.through, &heads), heads));
            }
            Page::Skipped => {}
            Page::Moved => self.defer(now, part),
            Page::Unreadable => self.block(now, part, Blockage::Unreadable, effects),
        }
        self.wake(part.conversation);
        shipment
    }

    /// Returns a shipment of the events to send at once, and schedules an offer if the page ends with omitted
    /// events.
    fn select(&mut self, now: Moment, part: Part, events: Vec<LogEvent>) -> Option<(Part, Shipment)> {
        let ends = self.ends;
        let relays_rooms = self.config.relays_rooms;
        let progress = self.progress_of(part)?;
        progress.read(events.first()?.seq, events.last()?.seq);
        let mut selected = Vec::new();
        let mut last_selected = None;
        let mut tail = None;
        for event in events {
            if progress.select(&event, ends, relays_rooms) {
                selected.push(event.submission);
                last_selected = Some((event.seq, event.heads));
                tail = None;
            } else {
                tail = Some((event.seq, event.heads));
            }
        }
        let stream = progress.stream;
        if let Some((seq, heads)) = tail {
            let due = match stream {
                Stream::Live => now.plus_ms(self.config.relay_delay_ms),
                Stream::Backlog => now,
            };
            let part = part.up_to(seq, &heads);
            let heads = if self.mutations.no_relaying() {
                Vec::new()
            } else {
                heads
            };
            self.streams[stream as usize].offers.push_back((due, part, heads));
        }
        let (seq, heads) = last_selected?;
        let part = part.up_to(seq, &heads);
        let shipment = Shipment {
            conversation: part.conversation,
            events: selected,
            heads,
        };
        Some((part, shipment))
    }

    fn send_offers(&mut self, now: Moment, stream: Stream, effects: &mut Vec<Effect>) {
        let offers = &mut self.streams[stream as usize].offers;
        let count = offers.partition_point(|(due, ..)| *due <= now);
        let due: Vec<_> = offers.drain(..count.min(self.config.read_events)).collect();
        let mut shipments = Vec::new();
        for (_, part, heads) in due {
            if self
                .progress_of(part)
                .is_some_and(|progress| progress.awaits(part.through))
            {
                shipments.push(offer(part, heads));
            }
        }
        self.send(now, stream, shipments, effects);
    }

    fn send(
        &mut self,
        now: Moment,
        stream: Stream,
        shipments: Vec<(Part, Shipment)>,
        effects: &mut Vec<Effect>,
    ) {
        if shipments.is_empty() {
            return;
        }
        let (parts, shipments): (Vec<Part>, Vec<Shipment>) = shipments.into_iter().unzip();
        let events = shipments.iter().flat_map(|shipment| &shipment.events);
        let load = Load {
            events: shipments
                .iter()
                .map(|shipment| shipment.events.len().max(1))
                .sum(),
            bytes: events.map(|event| event.body.len()).sum(),
        };
        let unanswered = &mut self.streams[stream as usize].unanswered;
        unanswered.events += load.events;
        unanswered.bytes += load.bytes;
        let id = self.begin(now, Request::Send(stream, parts, load));
        effects.push(Effect::Send(id, stream, shipments));
    }

    fn answered(&mut self, now: Moment, part: Part, answer: Answer, effects: &mut Vec<Effect>) {
        let Some(progress) = self
            .progress_of(part)
            .filter(|progress| progress.awaits(part.through))
        else {
            return;
        };
        match answer {
            Answer::Present => {
                progress.present(part.through);
                let from = progress.first;
                self.rows.acknowledge(from, part);
                self.wake(part.conversation);
            }
            Answer::Missing => match progress.missing(part.through) {
                Remedy::Resend => self.restart(part.conversation),
                Remedy::Baseline => self.queue_baseline(part.conversation),
                Remedy::None => self.block(now, part, Blockage::Incomplete, effects),
            },
            Answer::Refused(reason) => self.block(now, part, Blockage::Refused(reason), effects),
            Answer::Unavailable => self.defer(now, part),
        }
    }

    fn send_baselines(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let is_baseline = |(_, request): &&(Moment, Request)| matches!(request, Request::Baseline(_));
        while !self.baselines.is_empty()
            && self.requests.values().filter(is_baseline).count() < BASELINES_AT_ONCE
            && let Some(part) = self.baselines.pop_front()
        {
            if self.progress_of(part).is_some() {
                let id = self.begin(now, Request::Baseline(part));
                effects.push(Effect::SendBaseline(id, part.conversation));
            }
        }
    }

    fn baseline_answered(&mut self, now: Moment, part: Part, answer: Answer, effects: &mut Vec<Effect>) {
        if self.progress_of(part).is_none() {
            return;
        }
        match answer {
            Answer::Present => self.restart(part.conversation),
            Answer::Missing => self.block(now, part, Blockage::Incomplete, effects),
            Answer::Refused(reason) => self.block(now, part, Blockage::Refused(reason), effects),
            Answer::Unavailable => self.defer(now, part),
        }
    }
}

impl Part {
    fn up_to(self, through: Seq, heads: &[EventRef]) -> Self {
        let newest = heads.iter().map(|head| head.mid.timestamp_ns()).max();
        Self {
            through,
            timestamp_ns: newest.unwrap_or(0),
            ..self
        }
    }
}

fn offer(part: Part, heads: Vec<EventRef>) -> (Part, Shipment) {
    let shipment = Shipment {
        conversation: part.conversation,
        events: Vec::new(),
        heads,
    };
    (part, shipment)
}
