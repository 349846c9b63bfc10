//! The task of one account: sends its messages and the requests of its [`Behaviour`], and keeps a [`Record`].

use super::behaviour::{Behaviour, Input, Request};
use super::checker::{Numbered, Record};
use super::directory::Directory;
use super::samples::Samples;
use super::schedule::{Schedule, WARM_UP};
use super::setup::{self, Account};
use super::topology::Conversation;
use crate::arguments::BenchSyncBurst;
use crate::bench::measured::Live;
use crate::bench::{Bench, payload};
use crate::failure::Outcome;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tim_client::messenger::{Chat, ConversationList, Update};
use tim_client::wire::TimMessage;
use tim_client::wire::extension::event::CHANGED;
use tim_client::wire::structs::operation;
use tim_client::{Advice, Client, Event, Events, RequestError, SendError, Sent};
use tokio::sync::oneshot;

/// State shared by all sessions.
pub(super) struct Shared {
    pub(super) schedule: Schedule,
    /// The start of the run, from which the schedule counts.
    pub(super) origin: Instant,
    /// By when every message and request has an outcome, unless its client is stuck.
    pub(super) timeout: Duration,
    pub(super) samples: Mutex<Samples>,
    pub(super) phases: Vec<Mutex<Samples>>,
    /// Scheduled messages that have not been sent.
    n_unsent: AtomicU64,
    /// Sent messages without an outcome.
    n_in_flight: AtomicU64,
    /// Whether the rest of the schedule is skipped.
    pub(super) is_stopped: AtomicBool,
    /// Deliveries that the acknowledged messages must cause.
    pub(super) n_expected_deliveries: AtomicU64,
    /// Whether the measurement has ended.
    pub(super) has_ended: AtomicBool,
    directory: Directory,
    live: Arc<Live>,
    payload_bytes: usize,
}

impl Shared {
    pub(super) fn new(bench: &Bench<'_>, schedule: Schedule, directory: Directory) -> Self {
        Self {
            origin: Instant::now(),
            timeout: bench.arguments.answer_timeout + super::TIMEOUT_MARGIN,
            samples: Mutex::default(),
            phases: schedule.ends.iter().map(|_| Mutex::default()).collect(),
            n_in_flight: AtomicU64::new(0),
            is_stopped: AtomicBool::new(false),
            n_unsent: AtomicU64::new(schedule.n_sent as u64),
            n_expected_deliveries: AtomicU64::new(0),
            has_ended: AtomicBool::new(false),
            schedule,
            directory,
            live: Arc::clone(&bench.live),
            payload_bytes: bench.payload_bytes(),
        }
    }

    /// Returns the number of messages that still need an outcome.
    pub(super) fn n_pending(&self) -> u64 {
        let n_unsent = if self.is_stopped.load(Ordering::Relaxed) {
            0
        } else {
            self.n_unsent.load(Ordering::Acquire)
        };
        n_unsent + self.n_in_flight.load(Ordering::Relaxed)
    }

    /// Updates the samples of the measurement and of the phase at `time`, unless that is in the warm-up.
    fn sample(&self, time: Duration, update: impl Fn(&mut Samples)) {
        if let Some(phase) = self.schedule.phase_at(time) {
            for samples in self.phases.get(phase).into_iter().chain([&self.samples]) {
                update(&mut samples.lock());
            }
        }
    }

    /// Returns when a sent message was due.
    fn due(&self, number: usize) -> Duration {
        self.schedule.sent_at(number).unwrap_or_default()
    }
}

enum Completion {
    Message(usize, Result<Sent, SendError>),
    Request {
        request: Request,
        /// Set if it counts for the measurement.
        started: Option<Duration>,
        outcome: Result<(), RequestError>,
        /// A sync returns the list that it has taken.
        list: Option<ConversationList>,
    },
}

pub(super) struct Session {
    shared: Arc<Shared>,
    account: usize,
    client: Arc<Client>,
    /// Taken by [`Self::run`].
    events: Option<Events>,
    list: ConversationList,
    behaviour: Behaviour,
    /// The numbers of the messages that remain to be typed, and to be sent.
    to_type: VecDeque<usize>,
    to_send: VecDeque<usize>,
    /// Limited by the schedule, the behaviour's intervals and the response timeout.
    in_flight: FuturesUnordered<BoxFuture<'static, Completion>>,
    /// The highest `mid` delivered in each conversation.
    highest: HashMap<Conversation, i64>,
    record: Record,
}

impl Session {
    pub(super) fn new(
        shared: Arc<Shared>,
        account: Account,
        behaviour: Behaviour,
        numbers: Vec<usize>,
    ) -> Self {
        Self {
            record: Record {
                before: shared.directory.summarise(account.number, &account.list),
                ..Record::default()
            },
            shared,
            account: account.number,
            client: Arc::new(account.client),
            events: Some(account.events),
            list: account.list,
            behaviour,
            to_type: numbers.clone().into(),
            to_send: numbers.into(),
            in_flight: FuturesUnordered::new(),
            highest: HashMap::new(),
        }
    }

    /// Schedules this client's sync of a burst.
    pub(super) fn join_burst(&mut self, burst: BenchSyncBurst, due: Duration) {
        if burst == BenchSyncBurst::First {
            self.list = ConversationList::default();
        }
        self.behaviour.sync_at(due);
    }

    /// Runs until the sender of `stop` is dropped, and then waits for the requests in flight.
    pub(super) async fn run(mut self, stop: oneshot::Receiver<()>) -> Self {
        if let Some(events) = self.events.take() {
            tokio::select! {
                () = self.serve(events) => {}
                _ = stop => {}
            }
        }
        let deadline = tokio::time::Instant::now() + self.shared.timeout;
        while let Ok(Some(completion)) = tokio::time::timeout_at(deadline, self.in_flight.next()).await {
            self.complete(completion);
        }
        self
    }

    /// Syncs the list a last time, and logs out.
    pub(super) async fn finish(mut self) -> Outcome<Record> {
        setup::sync(&self.client, &mut self.list).await?;
        self.record.after = self.shared.directory.summarise(self.account, &self.list);
        Ok(self.record)
    }

    async fn serve(&mut self, mut events: Events) {
        let origin = tokio::time::Instant::from_std(self.shared.origin);
        let mut timer = std::pin::pin!(tokio::time::sleep_until(origin));
        loop {
            self.send_due().await;
            let due = self.deadline().map(|due| origin + due);
            if let Some(due) = due.filter(|due| *due != timer.deadline()) {
                timer.as_mut().reset(due);
            }
            tokio::select! {
                biased;
                Some(completion) = self.in_flight.next() => self.complete(completion),
                Some(event) = events.next() => self.receive(&event).await,
                () = &mut timer, if due.is_some() => {}
                // The client has closed, and nothing remains to be sent.
                else => return,
            }
        }
    }

    fn now(&self) -> Duration {
        self.shared.origin.elapsed()
    }

    fn next_keystroke(&self) -> Option<Duration> {
        Some(self.shared.schedule.typed_at(*self.to_type.front()?))
    }

    fn next_message(&self) -> Option<Duration> {
        self.shared.schedule.sent_at(*self.to_send.front()?)
    }

    fn deadline(&self) -> Option<Duration> {
        let times = [
            self.next_keystroke(),
            self.next_message(),
            self.behaviour.deadline(),
        ];
        times.into_iter().flatten().min()
    }

    async fn send_due(&mut self) {
        if self.shared.is_stopped.load(Ordering::Relaxed) {
            self.to_type.clear();
            self.to_send.clear();
        }
        let now = self.now();
        while self.next_keystroke().is_some_and(|due| due <= now)
            && let Some(number) = self.to_type.pop_front()
        {
            let conversation = self.shared.schedule.messages[number].conversation;
            if let Some(request) = self.behaviour.keystroke(conversation, now) {
                self.start(request, now);
            }
        }
        while let Some(due) = self.next_message().filter(|due| *due <= now)
            && let Some(number) = self.to_send.pop_front()
        {
            self.send(number, due).await;
        }
        while let Some(request) = self.behaviour.poll(now) {
            self.start(request, now);
        }
    }

    async fn send(&mut self, number: usize, due: Duration) {
        let shared = &self.shared;
        shared.n_in_flight.fetch_add(1, Ordering::Relaxed);
        shared.n_unsent.fetch_sub(1, Ordering::Release);
        let chat = shared
            .directory
            .chat(self.account, shared.schedule.messages[number].conversation);
        let message = TimMessage {
            data_string: Some(payload::write(number as u64, due, shared.payload_bytes)),
            ..chat.message(operation::NORMAL)
        };
        // Awaited here, so that the messages are queued in order.
        match self.client.submit(message).await {
            Ok(receipt) => {
                Live::raise(&self.shared.live.sent);
                self.in_flight.push(Box::pin(
                    async move { Completion::Message(number, receipt.await) },
                ));
            }
            Err(error) => self.complete(Completion::Message(number, Err(error))),
        }
    }

    fn start(&mut self, request: Request, now: Duration) {
        if let Request::Read(conversation, mid) = request {
            self.record.reads.entry(conversation).or_default().requested = mid;
        }
        let shared = Arc::clone(&self.shared);
        let client = Arc::clone(&self.client);
        let account = self.account;
        let started = (now >= WARM_UP && !shared.has_ended.load(Ordering::Relaxed)).then_some(now);
        let mut list = (request == Request::Sync).then(|| std::mem::take(&mut self.list));
        self.in_flight.push(Box::pin(async move {
            let chat = |conversation| shared.directory.chat(account, conversation);
            let outcome = match request {
                Request::Typing(conversation) => client.send_typing(chat(conversation)).await,
                Request::Read(conversation, mid) => client.mark_read(chat(conversation), mid).await,
                Request::Sync => client.sync_conversations(list.get_or_insert_default()).await,
                Request::Watch { is_shown } => {
                    let room = chat(shared.schedule.topology.room(account));
                    watch(&client, is_shown.then_some(room)).await
                }
            };
            Completion::Request {
                request,
                started,
                outcome,
                list,
            }
        }));
    }

    fn complete(&mut self, completion: Completion) {
        let now = self.now();
        match completion {
            Completion::Message(number, outcome) => {
                match outcome {
                    Ok(sent) => self.acknowledged(number, sent.mid.unwrap_or(0), now),
                    Err(SendError::Timeout) => Live::raise(&self.shared.live.unanswered),
                    Err(error) => {
                        self.shared
                            .sample(self.shared.due(number), |samples| samples.refused += 1);
                        self.shared.live.refuse(error.to_string());
                    }
                }
                self.shared.n_in_flight.fetch_sub(1, Ordering::Relaxed);
            }
            Completion::Request {
                request,
                started,
                outcome,
                list,
            } => {
                if let Some(list) = list {
                    self.list = list;
                }
                // The SDKs ignore an older node's refusal.
                if let (Request::Watch { .. }, Err(RequestError::Rejected(rejection))) = (request, &outcome)
                    && matches!(rejection.advice(), Advice::DoNotRetry)
                {
                    self.behaviour.handle(Input::WatchRefused, now);
                    return;
                }
                self.responded(request, outcome.is_ok(), now);
                if let Some(started) = started {
                    let latency = outcome.map(|()| now.saturating_sub(started));
                    self.shared
                        .sample(started, |samples| samples.record_request(request, &latency));
                }
            }
        }
    }

    fn acknowledged(&mut self, number: usize, mid: i64, now: Duration) {
        let shared = &self.shared;
        let conversation = shared.schedule.messages[number].conversation;
        let receivers = shared.schedule.topology.n_receivers(conversation);
        shared
            .n_expected_deliveries
            .fetch_add(receivers as u64, Ordering::Relaxed);
        Live::raise(&shared.live.answered);
        let due = shared.due(number);
        shared.sample(due, |samples| samples.echo.record(now.saturating_sub(due)));
        shared.sample(now, |samples| samples.stored += 1);
        self.record.acknowledged.push(Numbered { number, mid });
        self.behaviour.handle(Input::Sent { conversation, mid }, now);
    }

    fn responded(&mut self, request: Request, is_ok: bool, now: Duration) {
        let input = match request {
            Request::Sync if is_ok => Input::SyncSucceeded,
            Request::Sync => Input::SyncFailed,
            Request::Read(conversation, mid) if is_ok => {
                let reads = self.record.reads.entry(conversation).or_default();
                reads.acknowledged = reads.acknowledged.max(mid);
                return;
            }
            Request::Read(..) | Request::Typing(_) | Request::Watch { .. } => return,
        };
        self.behaviour.handle(input, now);
    }

    async fn receive(&mut self, event: &Event) {
        let now = self.now();
        if matches!(event, Event::Frame(_)) {
            self.shared.sample(now, |samples| samples.events += 1);
        }
        match event {
            Event::Frame(frame) if !may_be_changed(&frame.payload) => {}
            Event::Frame(_) => {
                for update in self.client.updates(event) {
                    if matches!(update, Update::Changed { .. }) {
                        self.behaviour.handle(Input::Changed, now);
                    }
                }
            }
            Event::Reconnecting { .. } => Live::raise(&self.shared.live.reconnects),
            // The set-up has consumed the event of the first login.
            Event::Connected { .. } => {
                self.record
                    .reconnected_at
                    .get_or_insert(self.record.delivered.len());
                self.behaviour.handle(Input::Reconnected, now);
                // If this fails, the next reconnect repeats the request.
                self.client.request_offline().await.ok();
            }
            Event::Echo(message) => self.delivered(message, now),
            other => other
                .messages()
                .iter()
                .for_each(|message| self.delivered(message, now)),
        }
    }

    /// Records a delivery, unless it is not a message of this run.
    fn delivered(&mut self, message: &TimMessage, now: Duration) {
        let Some((number, _)) = message.data_string.as_deref().and_then(payload::read) else {
            return;
        };
        let shared = &self.shared;
        let number = number as usize;
        let mid = message.mid.unwrap_or(0);
        let Some(planned) = shared.schedule.messages.get(number) else {
            return;
        };
        self.record.delivered.push(Numbered { number, mid });
        let conversation = planned.conversation;
        let highest = self.highest.entry(conversation).or_default();
        if mid <= *highest || planned.sender == self.account {
            return;
        }
        *highest = mid;
        Live::raise(&shared.live.delivered);
        let due = shared.due(number);
        shared.sample(due, |samples| samples.delivery.record(now.saturating_sub(due)));
        shared.sample(now, |samples| samples.delivered += 1);
        self.behaviour.handle(Input::Received { conversation, mid }, now);
    }
}

/// Names the shown room, and then fetches its receipts, as the app layers do.
async fn watch(client: &Client, shown: Option<&Chat>) -> Result<(), RequestError> {
    let Some(chat @ Chat::Room(room)) = shown else {
        return client.watch(None).await;
    };
    client.watch(Some(room.as_str())).await?;
    client.receipts(chat).await.map(drop)
}

/// Returns false for most events other than `changed`, without decoding them. Both encodings contain the kind
/// as text.
fn may_be_changed(payload: &[u8]) -> bool {
    payload
        .windows(CHANGED.len())
        .any(|bytes| bytes == CHANGED.as_bytes())
}
