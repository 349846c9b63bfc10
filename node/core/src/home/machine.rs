//! The home's state machine and its event handling.

mod claim;
mod forget;
mod outcome;
mod pump;
mod tell;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::home::batch::{Database, Running};
use crate::home::hosted::{Hosted, Queued, Stage, Waiting};
use crate::home::last_sent::LastSent;
use crate::home::{Config, Effect, Event, RequestId};
use crate::homes::Homes;
use crate::id::{ConversationId, DatabaseName, NodeName, Tenure};
use crate::map::PartitionMap;
use crate::pacer;
use crate::submit::{Answer, LaneId, LaneStamp, OpenRefusal};
use crate::time::{Moment, earliest};
use crate::view::View;

/// The minimum interval between scans for idle conversations, in milliseconds.
const IDLE_SCAN_MS: u64 = 1_000;

/// The conversations whose home is one node.
#[derive(Debug)]
pub struct Home {
    config: Config,
    name: NodeName,
    view: Arc<View>,
    map: Arc<PartitionMap>,
    homes: Homes,
    pacer: pacer::Handle,
    hosted: BTreeMap<ConversationId, Hosted>,
    databases: BTreeMap<DatabaseName, Database>,
    batches: BTreeMap<RequestId, Running>,
    loads: BTreeMap<RequestId, Running>,
    claims: claim::Claims,
    last_sent: LastSent,
    /// Submissions in all queues.
    queued: usize,
    /// An upper bound on the total number of cached room members.
    members_at_most: usize,
    /// No eviction is attempted before this time, because the last attempt found every conversation busy.
    crowded_until: Moment,
    last_request: u64,
    scan_at: Option<Moment>,
    /// When a delayed transaction may start. Unlike `scan_at`, it triggers no scan.
    pump_at: Option<Moment>,
}

impl Home {
    /// Creates an empty home on the node `name`.
    #[must_use]
    pub fn new(
        config: Config,
        name: NodeName,
        view: Arc<View>,
        map: Arc<PartitionMap>,
        pacer: pacer::Handle,
    ) -> Self {
        Self {
            config,
            name,
            homes: Homes::new(&map, &view),
            view,
            map,
            pacer,
            hosted: BTreeMap::new(),
            databases: BTreeMap::new(),
            batches: BTreeMap::new(),
            loads: BTreeMap::new(),
            claims: claim::Claims::default(),
            last_sent: LastSent::default(),
            queued: 0,
            members_at_most: 0,
            crowded_until: Moment(0),
            last_request: 0,
            scan_at: None,
            pump_at: None,
        }
    }

    /// Handles an event and appends its effects.
    pub fn handle(&mut self, now: Moment, event: Event, effects: &mut Vec<Effect>) {
        match event {
            Event::Open {
                from,
                lane,
                attempt,
                tenure,
            } => {
                self.open(
                    now,
                    Waiting {
                        from,
                        lane,
                        attempt,
                        tenure,
                    },
                    effects,
                );
            }
            Event::Submit {
                from,
                stamp,
                submission,
            } => {
                self.submit(
                    now,
                    Queued {
                        from,
                        stamp,
                        submission,
                    },
                    effects,
                );
            }
            Event::Loaded { request, found } => self.loaded(now, request, found, effects),
            Event::BatchDone { request, result } => self.batch_done(now, request, result, effects),
            Event::ViewChanged(view) => {
                self.view = view;
                self.give_up_foreign(effects);
            }
            Event::MapChanged(map) => {
                self.map = map;
                self.give_up_foreign(effects);
                self.relist_all();
            }
            Event::GiveUp => {
                let all: Vec<ConversationId> = self.hosted.keys().copied().collect();
                for conversation in all {
                    self.end_tenure(conversation, effects);
                }
            }
            Event::Timer => self.timer(now),
        }
        self.pump(now, effects);
    }

    /// Returns when [`Event::Timer`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Moment> {
        earliest(self.scan_at, self.pump_at)
    }

    /// Returns the number of cached conversations.
    #[must_use]
    pub fn conversations(&self) -> usize {
        self.hosted.len()
    }

    /// Returns whether no transaction is in flight. A draining node waits for this.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns the number of submissions that are waiting for a transaction.
    #[must_use]
    pub fn queued(&self) -> usize {
        self.queued
    }

    fn is_mine(&self, conversation: &ConversationId) -> bool {
        self.homes.of(conversation) == Some(&self.name)
    }

    fn open(&mut self, now: Moment, waiting: Waiting, effects: &mut Vec<Effect>) {
        let conversation = waiting.lane.conversation;
        if !self.is_mine(&conversation) {
            effects.push(refuse(waiting, OpenRefusal::NotHome));
            return;
        }
        let known = self.hosted.contains_key(&conversation);
        let hosted = self
            .hosted
            .entry(conversation)
            .or_insert_with(|| Hosted::new(waiting.tenure, now));
        hosted.last_used = now;
        if let Stage::Active { tenure, .. } = hosted.stage {
            self.queued -= hosted.begin_attempt(waiting.lane, waiting.attempt);
            effects.push(opened(waiting, tenure));
            return;
        }
        hosted.waiting.retain(|other| other.lane != waiting.lane);
        hosted.waiting.push(waiting);
        if !known {
            self.hold_conversations(now, conversation, effects);
            if self.hosted.contains_key(&conversation) {
                self.claim_and_load(conversation, effects);
            }
        }
    }

    fn submit(&mut self, now: Moment, queued: Queued, effects: &mut Vec<Effect>) {
        let conversation = queued.stamp.lane.conversation;
        let full = self.queued >= self.config.max_queue;
        let active = |hosted: &&mut Hosted| {
            matches!(hosted.stage, Stage::Active { tenure, .. } | Stage::Loading { tenure, .. }
                if tenure == queued.stamp.tenure)
        };
        let Some(hosted) = self.hosted.get_mut(&conversation).filter(active) else {
            effects.push(answer(queued, Answer::Conflict));
            return;
        };
        if !hosted.is_next(&queued.stamp) {
            return;
        }
        if full || hosted.queue.len() >= self.config.max_queue_per_conversation {
            effects.push(answer(queued, Answer::Busy));
            return;
        }
        if let Some(lane) = hosted.lanes.get_mut(&queued.stamp.lane.session) {
            lane.next_index = lane.next_index.wrapping_add(1);
        }
        hosted.last_used = now;
        let has_paused = hosted.has_paused(now);
        hosted.queue.push_back(queued);
        self.queued += 1;
        if has_paused {
            self.count_load(now, conversation);
        }
        self.list_ready(conversation);
    }

    /// Ends the tenures of conversations whose home has moved.
    fn give_up_foreign(&mut self, effects: &mut Vec<Effect>) {
        self.homes = Homes::new(&self.map, &self.view);
        let foreign: Vec<ConversationId> = self
            .hosted
            .keys()
            .filter(|conversation| !self.is_mine(conversation))
            .copied()
            .collect();
        for conversation in foreign {
            self.end_tenure(conversation, effects);
        }
    }

    /// Ends a tenure and responds to its queued submissions, in order. Those in a transaction get their
    /// responses when it ends.
    fn end_tenure(&mut self, conversation: ConversationId, effects: &mut Vec<Effect>) {
        self.end_tenure_because(conversation, OpenRefusal::NotHome, effects);
    }

    fn end_tenure_because(
        &mut self,
        conversation: ConversationId,
        reason: OpenRefusal,
        effects: &mut Vec<Effect>,
    ) {
        let Some(hosted) = self.hosted.get_mut(&conversation) else {
            return;
        };
        self.queued -= hosted.queue.len();
        for queued in hosted.queue.drain(..) {
            effects.push(answer(queued, Answer::Conflict));
        }
        for waiting in hosted.waiting.drain(..) {
            effects.push(refuse(waiting, reason));
        }
        hosted.lanes.clear();
        hosted.stage = Stage::Ending;
        if hosted.running.is_none() {
            self.hosted.remove(&conversation);
        }
    }

    fn timer(&mut self, now: Moment) {
        self.pump_at = self.pump_at.filter(|at| *at > now);
        if self.scan_at.is_none_or(|at| at > now) {
            return;
        }
        self.scan_at = self.forget_idle(now);
        self.last_sent.forget_old(now);
        self.relist_all();
    }

    /// Rebuilds each database's work lists from the current map.
    fn relist_all(&mut self) {
        for database in self.databases.values_mut() {
            database.ready.clear();
            database.to_load.clear();
        }
        let mut loads = Vec::new();
        let mut ready = Vec::new();
        for (conversation, hosted) in &mut self.hosted {
            hosted.listed = false;
            match hosted.stage {
                Stage::Loading { request: None, .. } => loads.push(*conversation),
                Stage::Active { .. } => ready.push(*conversation),
                Stage::Loading { .. } | Stage::Ending => {}
            }
        }
        loads
            .into_iter()
            .for_each(|conversation| self.list_load(conversation));
        ready
            .into_iter()
            .for_each(|conversation| self.list_ready(conversation));
    }

    fn list_load(&mut self, conversation: ConversationId) {
        let database = self.map.range_of_id(&conversation.0).database.clone();
        self.databases
            .entry(database)
            .or_default()
            .to_load
            .push_back(conversation);
    }

    fn list_ready(&mut self, conversation: ConversationId) {
        let Some(hosted) = self.hosted.get_mut(&conversation) else {
            return;
        };
        let active = matches!(hosted.stage, Stage::Active { .. });
        if active && hosted.running.is_none() && !hosted.queue.is_empty() && !hosted.listed {
            hosted.listed = true;
            let database = self.map.range_of_id(&conversation.0).database.clone();
            self.databases
                .entry(database)
                .or_default()
                .ready
                .push_back(conversation);
        }
    }

    fn schedule(&mut self, at: Moment) {
        self.scan_at = earliest(self.scan_at, Some(at));
    }

    fn next_request(&mut self) -> RequestId {
        self.last_request += 1;
        RequestId(self.last_request)
    }
}

fn opened(waiting: Waiting, tenure: Tenure) -> Effect {
    Effect::Opened {
        to: waiting.from,
        lane: waiting.lane,
        attempt: waiting.attempt,
        tenure,
    }
}

fn refuse(waiting: Waiting, reason: OpenRefusal) -> Effect {
    Effect::OpenRefused {
        to: waiting.from,
        lane: waiting.lane,
        attempt: waiting.attempt,
        reason,
    }
}

fn answer(queued: Queued, answer: Answer) -> Effect {
    let LaneStamp {
        lane, attempt, index, ..
    } = queued.stamp;
    let lane: LaneId = lane;
    Effect::Answer {
        to: queued.from,
        lane,
        attempt,
        index,
        answer,
    }
}
