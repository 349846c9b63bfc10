//! Drives the state machines of each node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::Rng;
use tim_core::dispatch::{Dispatcher, Posts, TICK_MS};
use tim_core::engine::{self, Effect, Input, Shard};
use tim_core::id::{ConversationId, DatabaseName, DeviceClass, Generation, SessionId};
use tim_core::journal::{CacheVersion, Index, Kind, Reader, Update};
use tim_core::pacer;
use tim_core::placement;
use tim_core::presence::{Registration, SessionEntry};
use tim_core::session::{self, Session};
use tim_core::slots::Slots;
use tim_core::submit::Outcome;
use tim_core::time::Moment;

use super::{CHECK_MS, Cluster};

const COMMIT_MS: u64 = 2;
const POLL_MS: u64 = 1_000;

pub(super) enum Event {
    Engine(Box<Input>),
    Session(SessionId, Box<session::Event>),
    Tick,
    Cycle,
    End,
}

pub(super) struct Node {
    pub(super) is_down: bool,
    pub(super) frozen_until: u64,
    pub(super) latency_ms: u64,
    shard: Shard,
    timer: Option<Moment>,
    dispatcher: Dispatcher,
    /// Each with the cache version of its last sync.
    sessions: BTreeMap<SessionId, (Session, CacheVersion)>,
    /// Each with the time of its next poll.
    readers: BTreeMap<DatabaseName, (Reader, u64)>,
    index: Index,
    pacer: pacer::Handle,
    /// The deliveries whose requests wait for the cycle.
    waiting: Vec<(SessionId, ConversationId)>,
}

impl Cluster {
    pub(super) fn new_node(&mut self, node: usize) -> Node {
        let config = engine::Config::default();
        let now = Moment(self.now);
        let seed = self.random.random();
        let databases = self.map.databases().into_iter();
        let pacer = pacer::Handle::default();
        Node {
            is_down: false,
            frozen_until: 0,
            latency_ms: 1,
            shard: Shard::all(
                1,
                &config,
                &self.names[node],
                (&self.views[0], &self.map),
                &pacer,
                now,
                seed,
            )
            .remove(0),
            timer: None,
            dispatcher: Dispatcher::default(),
            sessions: BTreeMap::new(),
            readers: databases
                .map(|name| (name.clone(), (Reader::default(), 0)))
                .collect(),
            index: Index::new(Arc::clone(&self.map)),
            pacer,
            waiting: Vec::new(),
        }
    }

    pub(super) fn log_in(&mut self, number: usize) {
        let node = self.node_of(number);
        let session = SessionId(number as u64);
        let account = self.accounts[number].clone();
        let config = session::Config {
            check_ms: CHECK_MS,
            offline_wait_ms: 0,
            ..session::Config::default()
        };
        let machine = Session::new(config, account.clone(), Moment(self.now), 0);
        let held = &mut self.nodes[node];
        held.sessions
            .insert(session, (machine, held.index.cache_version(&self.map, 0)));
        held.dispatcher.open(session, account.clone());
        let entry = SessionEntry {
            session,
            node: self.names[node].clone(),
            class: DeviceClass(1),
            generation: Generation(1),
            logged_in_ms: self.now,
            sessions_max: 0,
            foreign: None,
        };
        self.post(0, node, Input::SessionOpened(Registration { account, entry }));
    }

    pub(super) fn handle(&mut self, node: usize, event: Event) {
        if self.now < self.nodes[node].frozen_until {
            return self.queue.push(self.nodes[node].frozen_until, (node, event));
        }
        if matches!(event, Event::Tick) {
            self.later(TICK_MS, node, Event::Tick);
        }
        match event {
            _ if self.nodes[node].is_down => {}
            Event::Engine(input) => self.engine_input(node, *input),
            Event::Session(session, event) => self.session_event(node, session, *event),
            Event::Tick => self.tick(node),
            Event::Cycle => self.run_cycle(node),
            Event::End => {}
        }
    }

    fn engine_input(&mut self, node: usize, input: Input) {
        let now = Moment(self.now);
        let held = &mut self.nodes[node];
        let mut effects = Vec::new();
        held.timer
            .take_if(|at| *at <= now && matches!(input, Input::Timer));
        held.shard.handle(now, input, &mut effects);
        if let Some(deadline) = held.shard.deadline()
            && held.timer.is_none_or(|at| at > deadline)
        {
            held.timer = Some(deadline);
            self.post(deadline.since_ms(now).max(1), node, Input::Timer);
        }
        for effect in effects {
            match effect {
                Effect::Send(to, message) => self.send(node, &to, message),
                Effect::Load(request, _, conversations) => {
                    self.work.batches += 1;
                    let found = conversations
                        .iter()
                        .map(|(id, _)| self.databases.load(*id))
                        .collect();
                    self.post(0, node, Input::Loaded(request, Some(found)));
                }
                Effect::RunBatch(request, database, batches) => {
                    self.work.batches += 1;
                    let result = self.databases.commit(database, &batches);
                    self.post(COMMIT_MS, node, Input::BatchDone(request, result));
                }
                Effect::Outcome(
                    session,
                    conversation,
                    _,
                    Outcome::Stored {
                        entry,
                        cursor,
                        repeated,
                        ..
                    },
                ) => {
                    self.nodes[node]
                        .dispatcher
                        .accepted(session, conversation, &entry);
                    self.session_event(
                        node,
                        session,
                        session::Event::Accepted {
                            conversation,
                            entry,
                            cursor,
                            repeated,
                        },
                    );
                }
                Effect::Deliver(pushes) => {
                    for push in pushes {
                        self.dispatch(node, |dispatcher, posts| dispatcher.route(push, posts));
                    }
                }
                Effect::Registered(session) => self.session_event(node, session, session::Event::Registered),
                _ => {}
            }
        }
    }

    fn dispatch(&mut self, node: usize, step: impl FnOnce(&mut Dispatcher, &mut Posts)) {
        let mut posts = Posts::new();
        step(&mut self.nodes[node].dispatcher, &mut posts);
        for (session, event) in posts {
            self.session_event(node, session, event);
        }
    }

    fn session_event(&mut self, node: usize, session: SessionId, event: session::Event) {
        use session::Effect::{FetchEntries, FetchUndelivered, MoveCursor, SendCopy, SendEntry};
        let mut effects = Vec::new();
        let (machine, _) = self.nodes[node].sessions.get_mut(&session).unwrap();
        machine.handle(Moment(self.now), event, &mut effects);
        for effect in effects {
            self.undelivered -= isize::from(matches!(effect, SendEntry { .. } | SendCopy { .. }));
            let response = match effect {
                SendEntry {
                    sync_id: Some(sync_id),
                    conversation,
                    ..
                } => {
                    self.join_cycle(node, session, conversation);
                    session::Event::Confirmed(sync_id)
                }
                SendCopy { sync_id, .. } => session::Event::Confirmed(sync_id),
                MoveCursor { conversation, to, .. } => session::Event::CursorMoved {
                    conversation,
                    cursor: to,
                },
                FetchEntries {
                    conversation, after, ..
                } => {
                    self.read_position(node, session, conversation);
                    self.databases.fetch(conversation, after.unwrap_or_default())
                }
                FetchUndelivered { .. } => {
                    let list = self.lists[session.0 as usize].clone().into_iter();
                    let positions = list.map(|id| self.read_position(node, session, id)).collect();
                    session::Event::Undelivered {
                        positions,
                        complete: true,
                    }
                }
                _ => session::Event::Frame,
            };
            self.later(0, node, Event::Session(session, Box::new(response)));
        }
    }

    fn read_position(
        &mut self,
        node: usize,
        session: SessionId,
        conversation: ConversationId,
    ) -> session::Position {
        self.work.conversations_read += 1;
        self.work.batches += 1;
        let position = self.databases.position(conversation);
        if conversation == self.databases.room {
            let windows = self.databases.founder.windows.clone();
            self.dispatch(node, |dispatcher, posts| {
                dispatcher.reading(session, conversation);
                dispatcher.found(session, conversation, Some((&windows, position.head)), posts);
            });
        }
        position
    }

    fn tick(&mut self, node: usize) {
        let now = self.now;
        let held = &self.nodes[node];
        let polled = held.readers.iter().filter(|(_, (_, due))| *due <= now);
        let polled = Vec::from_iter(polled.map(|(name, _)| name.clone()));
        let due = held
            .sessions
            .iter()
            .filter(|(_, (machine, _))| machine.deadline().is_some_and(|at| at.0 <= now));
        for session in Vec::from_iter(due.map(|(session, _)| *session)) {
            self.session_event(node, session, session::Event::Timer);
        }
        for database in &polled {
            self.read_journal(node, database);
        }
        self.dispatch(node, Dispatcher::tick);
    }

    fn read_journal(&mut self, node: usize, database: &DatabaseName) {
        let now = Moment(self.now);
        let held = &mut self.nodes[node];
        let journal = self.databases.journals.entry(database.clone()).or_default();
        let (reader, due) = held.readers.get_mut(database).unwrap();
        *due = self.now + POLL_MS;
        let began = held.index.begin_read();
        let update = loop {
            self.work.journal_reads += 1;
            let query = reader.query(now);
            if let Some(update) = reader.accept(now, &query, 0, query.select(journal)) {
                break update;
            }
        };
        held.index.apply(database, began, &update);
        match update {
            Update::Changed(record) => held.dispatcher.changed(&record),
            Update::Reset => held.dispatcher.reset(&Slots::of_database(&self.map, database)),
        }
    }

    fn join_cycle(&mut self, node: usize, session: SessionId, conversation: ConversationId) {
        let now = Moment(self.now);
        let held = &mut self.nodes[node];
        held.pacer.lock().count(now, session.0);
        held.waiting.push((session, conversation));
        if held.waiting.len() == 1 {
            let start = held.pacer.lock().join(now, held.readers.len());
            self.later(start.since_ms(now), node, Event::Cycle);
        }
    }

    fn run_cycle(&mut self, node: usize) {
        let map = Arc::clone(&self.map);
        let waiting = std::mem::take(&mut self.nodes[node].waiting);
        let database_of = |conversation: &ConversationId| &map.range_of_id(&conversation.0).database;
        let request = self.nodes[node].index.cache_version(&map, 0);
        let listed = waiting
            .iter()
            .flat_map(|(session, _)| &self.lists[session.0 as usize]);
        for database in BTreeSet::from_iter(listed.map(database_of)) {
            self.read_journal(node, database);
        }
        let held = &mut self.nodes[node];
        let mut synced = BTreeSet::new();
        for (session, _) in &waiting {
            let (_, cache_version) = held.sessions.get_mut(session).unwrap();
            let since = std::mem::replace(cache_version, held.index.cache_version(&map, 0));
            for conversation in &self.lists[session.0 as usize] {
                let changed =
                    held.index
                        .has_changed(Kind::Activity, placement::hash(&conversation.0), since, request);
                self.work.conversations_read += usize::from(changed.is_none());
                if changed != Some(false) {
                    synced.insert(database_of(conversation));
                }
            }
        }
        // Read positions and cursors share a transaction.
        let written = BTreeSet::from_iter(waiting.iter().map(|(_, conversation)| database_of(conversation)));
        self.work.batches += synced.len() + written.len();
    }
}
