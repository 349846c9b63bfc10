//! Repartitions during the chat: `tim-core`'s coordinator and control state on the chat's nodes and
//! databases.
//!
//! The chat's checker needs no knowledge of them: a lost or duplicated write breaks its invariants. This
//! module adds that every write finds the previous write to its key, and that every repartition ends as
//! requested and leaves the fences, the map and the rows consistent (I9).

mod administrator;
mod leader;
pub(crate) mod steps;

use std::collections::BTreeMap;
use std::sync::Arc;

use tim_core::control::{Command, ControlState};
use tim_core::engine::Input;
use tim_core::id::{DatabaseName, Slot, Term};
use tim_core::map::{PartitionMap, Range};
use tim_core::placement::{self, SLOT_COUNT};
use tim_core::repartition::{self, Ending, Kind, OperationId, Phase, Plan, Progress};

use crate::database::fence::{Fence, Key, State};
use crate::event::{DatabaseIndex, Event, NodeIndex};
use crate::node::Status;
use crate::options::{MILLISECOND, Mutation, SECOND};
use crate::world::World;

use self::leader::{Leader, RunningStep};

/// Any node aborts a cutover that has paused writes for this long.
const CLOSING_MAX: u64 = 3 * SECOND;

/// How the repartitions of a run ended.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    /// Completed splits.
    pub splits: u64,
    /// Completed moves.
    pub moves: u64,
    /// Completed merges.
    pub merges: u64,
    /// Completed divides.
    pub divides: u64,
    /// Rolled back.
    pub rollbacks: u64,
    /// Cancelled.
    pub cancellations: u64,
    /// Pause requests.
    pub pauses: u64,
    /// Leader changes while a repartition was running.
    pub failovers: u64,
    /// Repartitions that started beside another.
    pub concurrent: u64,
    /// Repartitions that completed with a lower epoch than the map's highest.
    pub overtaken: u64,
    /// Committed writes, during and between repartitions.
    pub writes: u64,
}

#[derive(Debug, Clone)]
pub(crate) enum RepartitionEvent {
    /// The administrator acts, the control group checks its leader, and a node reads the fences.
    Tick,
    /// A node reads the fences.
    ReadMap { node: NodeIndex, boot: u64 },
    /// A coordinator receives an event.
    Notify {
        leader: usize,
        event: repartition::Event,
    },
    /// A coordinator's command reaches the control group.
    Propose { leader: usize, command: Command },
    /// A transaction of a coordinator's step reaches its database.
    Step(RunningStep),
}

/// The control group, without its consensus.
#[derive(Default)]
pub(crate) struct Repartitions {
    control: ControlState,
    term: Term,
    /// The leading node and its boot.
    leading: Option<(NodeIndex, u64)>,
    /// Every coordinator so far. A deposed one continues until it is refused.
    leaders: Vec<Leader>,
    /// The stored progress of each running repartition, oldest first.
    history: BTreeMap<OperationId, Vec<Progress>>,
    /// The version of each key's last committed write, in any database.
    committed: BTreeMap<Key, u64>,
    pub(crate) counts: Counts,
}

impl World {
    /// Gives every database the fences of the initial map.
    pub(crate) fn create_fences(&mut self) {
        for range in self.map.ranges() {
            let fence = Fence::open(range.from, self.map.end_of(range.from), range.epoch, Term(0));
            let database = self.database_index(&range.database);
            self.databases[database].put_fence(fence);
        }
        let map = PartitionMap::clone(&self.map);
        self.repartitions.control.apply(Command::Initialise(map));
    }

    pub(crate) fn repartition_later(&mut self, after: u64, event: RepartitionEvent) {
        self.later(after, Event::Repartition(Box::new(event)));
    }

    pub(crate) fn repartition_event(&mut self, event: RepartitionEvent) {
        self.trace.note(&[20, self.now]);
        self.trace.line(self.now, || format!("repartition {event:?}"));
        match event {
            RepartitionEvent::Tick => {
                self.administer();
                self.check_leader();
                let node = self.random_choice(self.nodes.len() as u64) as usize;
                self.read_map_soon(node);
                let after = self.between(50 * MILLISECOND, SECOND);
                self.repartition_later(after, RepartitionEvent::Tick);
            }
            RepartitionEvent::ReadMap { node, boot } => {
                if self.nodes[node].boot == boot && self.nodes[node].status == Status::Up {
                    self.repair_fences();
                    self.post(node, Input::Map(self.map.clone()));
                }
            }
            RepartitionEvent::Notify { leader, event } => self.notify(leader, event),
            RepartitionEvent::Propose { leader, command } => self.propose(leader, command),
            RepartitionEvent::Step(running) => self.run_step(running),
        }
    }

    pub(crate) fn read_map_soon(&mut self, node: NodeIndex) {
        let boot = self.nodes[node].boot;
        let after = self.between(MILLISECOND, 100 * MILLISECOND);
        self.repartition_later(after, RepartitionEvent::ReadMap { node, boot });
    }

    /// Recovers from a failed coordinator, as any node does: aborts a stalled cutover, and opens the target
    /// of a decided one.
    fn repair_fences(&mut self) {
        let marks_late = self.options.mutation == Some(Mutation::LateReverseMark);
        for database in 0..self.databases.len() {
            let fences: Vec<Fence> = self.databases[database].fences.values().cloned().collect();
            for mut fence in fences {
                match &fence.state {
                    _ if self.databases[database].down => {}
                    State::Closing { attempt, since } if self.now - since >= CLOSING_MAX => {
                        fence.next_attempt = attempt + 1;
                        fence.state = State::Open;
                        self.databases[database].put_fence(fence);
                    }
                    State::Moved(to) => {
                        let target = self.database_index(to);
                        if !self.databases[target].down {
                            steps::open_target(&mut self.databases[target], &fence, marks_late);
                        }
                    }
                    _ => {}
                }
            }
        }
        self.follow_fences();
    }

    /// Keeps [`World::map`] equal to the fences, except while a range is between two databases.
    fn follow_fences(&mut self) {
        let serving = self.served_ranges();
        if serving.windows(2).any(|pair| pair[0].1 > pair[1].0.from) {
            self.violate_i9(format!("two databases serve one slot: {serving:?}"));
            return;
        }
        let slots: u32 = serving.iter().map(|(range, until)| until.0 - range.from.0).sum();
        let ranges: Vec<Range> = serving.into_iter().map(|(range, _)| range).collect();
        if slots == SLOT_COUNT
            && ranges != self.map.ranges()
            && let Ok(map) = PartitionMap::new(ranges, self.map.version() + 1)
        {
            self.map = Arc::new(map);
        }
    }

    /// Returns the ranges that the fences serve, with their ends, in order.
    fn served_ranges(&self) -> Vec<(Range, Slot)> {
        let mut serving: Vec<(Range, Slot)> = Vec::new();
        for database in &self.databases {
            let fences = database.fences.values().filter(|fence| fence.serves());
            serving.extend(fences.map(|fence| {
                let range = Range {
                    from: fence.from,
                    database: database.name.clone(),
                    epoch: fence.epoch,
                    homes: database.homes,
                };
                (range, fence.until)
            }));
        }
        serving.sort_by_key(|(range, _)| range.from);
        serving
    }

    pub(crate) fn account_key(&self, account: usize) -> Key {
        Key::Account(account, placement::slot(self.accounts[account].as_bytes()))
    }

    /// Records a committed write, and checks that it has found the previous one.
    pub(crate) fn record_write(&mut self, database: DatabaseIndex, key: Key, is_marked: bool) {
        self.check_version(database, key);
        let version = self.databases[database].raise_version(key, is_marked);
        self.repartitions.committed.insert(key, version);
        self.repartitions.counts.writes += 1;
    }

    fn check_version(&mut self, database: DatabaseIndex, key: Key) {
        let found = self.databases[database].version(key);
        let committed = self.repartitions.committed.get(&key).copied().unwrap_or(0);
        if found != committed {
            self.violate_i9(format!(
                "d{database} has version {found} of {key:?}, but {committed} was committed"
            ));
        }
    }

    fn keys_in(&self, slots: std::ops::Range<Slot>) -> Vec<Key> {
        let conversations = self.pairs.keys().chain(&self.rooms).copied();
        let accounts = (0..self.accounts.len()).map(|account| self.account_key(account));
        let mut keys: Vec<Key> = conversations.map(Key::Conversation).chain(accounts).collect();
        keys.retain(|key| slots.contains(&key.slot()));
        keys.sort_unstable();
        keys
    }

    /// Counts and checks a repartition that has just ended.
    fn repartition_ended(&mut self, progress: &Progress) {
        let plan = &progress.plan;
        // The ranges of other databases may be in the middle of a concurrent repartition.
        let mut served = self.served_ranges();
        served.retain(|(range, _)| plan.uses(&range.database));
        let state = &mut self.repartitions;
        state.history.remove(&plan.operation);
        let is_overtaken = self
            .map
            .ranges()
            .iter()
            .any(|range| range.epoch > plan.joined_epoch());
        state.counts.overtaken += u64::from(is_overtaken && progress.phase == Phase::Completed);
        match (&progress.phase, plan.kind) {
            (Phase::Completed, Kind::Split) => state.counts.splits += 1,
            (Phase::Completed, Kind::Move) => state.counts.moves += 1,
            (Phase::Completed, Kind::Merge) => state.counts.merges += 1,
            (Phase::Completed, Kind::Divide) => state.counts.divides += 1,
            (Phase::RolledBack, _) => state.counts.rollbacks += 1,
            _ => state.counts.cancellations += 1,
        }
        let settings = state.control.repartitions.get(&plan.operation);
        let wants_rollback = settings.is_some_and(|held| held.settings.wants_rollback());
        let published = state.control.map.iter().flat_map(PartitionMap::ranges);
        let published = published.filter(|range| plan.uses(&range.database));
        let is_published = published.eq(served.iter().map(|(range, _)| range));
        let holder = served
            .iter()
            .find(|(range, until)| (range.from..*until).contains(&plan.from));
        let owner = holder.map(|(range, _)| &range.database);
        let expected = match progress.phase {
            Phase::Completed => &plan.target,
            _ => &plan.source,
        };
        let mut fences = self
            .databases
            .iter()
            .filter(|database| plan.uses(&database.name))
            .flat_map(|database| database.fences.values());
        let problem = if matches!(progress.phase, Phase::Ended(Ending::Failed(_))) {
            "it failed"
        } else if wants_rollback && progress.phase != Phase::RolledBack {
            "an accepted rollback did not happen"
        } else if !is_published || owner != Some(expected) {
            "the map, the fences and the outcome disagree"
        } else if fences.any(|fence| fence.marked) {
            "a fence is still marked"
        } else if self.has_leftovers(plan, expected) && !progress.target_abandoned {
            "rows are left in a database that does not serve them"
        } else {
            return;
        };
        self.violate_i9(format!("{problem}: {progress:?}"));
    }

    fn has_leftovers(&self, plan: &Plan, owner: &DatabaseName) -> bool {
        let others = [&plan.source, &plan.target]
            .into_iter()
            .filter(|name| *name != owner);
        let keys = self.keys_in(plan.from..plan.until);
        let abandoned = |fence: &Fence| fence.state == State::Incoming && !fence.belongs_to(plan);
        others
            .map(|name| &self.databases[self.database_index(name)])
            .any(|database| {
                let is_left =
                    |key: &Key| database.has_rows(*key) && !database.fence(key.slot()).is_some_and(abandoned);
                keys.iter().any(is_left)
            })
    }

    /// Checks that no repartition is still running at the end of the run, and that each key is in exactly one
    /// database, with its last write. Only an abandoned target may keep a copy.
    pub(crate) fn finish_repartitions(&mut self) {
        let control = &self.repartitions.control;
        if let Some(held) = control.running().first() {
            self.violate_i9(format!("a repartition did not end: {held:?}"));
            return;
        }
        if control.map.as_ref().map(PartitionMap::ranges) != Some(self.map.ranges()) {
            self.violate_i9("the published map differs from the fences".to_owned());
        }
        for key in self.keys_in(Slot(0)..Slot(SLOT_COUNT)) {
            let mut serving = 0;
            for index in 0..self.databases.len() {
                let fence = self.databases[index].fence(key.slot());
                let is_abandoned = fence.is_some_and(|fence| fence.state == State::Incoming);
                if fence.is_some_and(Fence::serves) {
                    serving += 1;
                    self.check_version(index, key);
                } else if !is_abandoned && self.databases[index].has_rows(key) {
                    self.violate_i9(format!("rows of {key:?} are left in d{index}"));
                }
            }
            if serving != 1 {
                self.violate_i9(format!("{serving} databases serve {key:?}"));
            }
        }
    }

    fn violate_i9(&mut self, what: String) {
        self.checker.violate("I9", self.now, what);
    }
}
