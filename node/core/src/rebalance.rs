//! Decides how many sessions each node closes, so that the load balancer spreads them again.
//!
//! One node surveys all, and passes the result to [`Rebalancer::plan`]. It cannot choose where a client
//! reconnects, so it works in rounds and checks that sessions arrive where they are missing.

mod spread;
#[cfg(test)]
mod tests;

pub use spread::Band;

use crate::backoff::Backoff;
use crate::id::NodeName;
use crate::time::Moment;
use std::collections::BTreeMap;

/// The shortest time between two surveys, in milliseconds.
pub const ROUND_MS: u64 = 5_000;
/// A younger session is not closed, because the SDKs back off if connections end within 15 s. In
/// milliseconds.
pub const SESSION_AGE_MIN_MS: u64 = 20_000;
/// Moving starts when a node is further than this from the mean, in percent.
const START_PERCENT: u64 = 20;
/// It stops, and a requested run starts, at this distance.
pub const STOP_PERCENT: u64 = 15;
/// Consecutive uneven surveys before an automatic start. A rolling update interrupts them.
const SURVEYS_BEFORE_START: u32 = 4;
/// Arrivals are evaluated after this many rounds, and once a random balancer would have caused this many.
const TRIAL_ROUNDS: u32 = 4;
const TRIAL_ARRIVALS: u64 = 16;
/// Consecutive rounds in which no session could be closed before a run stalls.
const EMPTY_ROUNDS_MAX: u32 = 12;
/// Each round may close this many more, because chance delays small clusters the most.
const EXTRA_MOVES_PER_NODE: u64 = 2;
/// A run closes at most twice the cluster's sessions, plus this many per node.
const SPARE_MOVES_PER_NODE: u64 = 64;
const STALL_BACKOFF: Backoff = Backoff::from_millis(600_000, 6 * 3_600_000);
/// How long a request stays in effect, in milliseconds.
const REQUEST_MS: u64 = 3_600_000;

#[derive(Debug, Clone, Copy)]
pub struct Config {
    /// Whether it runs without a request.
    pub automatic: bool,
    /// The share of all sessions that may be closed per minute.
    pub percent_per_minute: u64,
}

/// One node's part of a survey.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Load {
    pub node: NodeName,
    pub sessions: u64,
    pub obstacle: Option<Obstacle>,
}

/// Why clients must not be sent to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// It is starting, draining or not ready.
    NotServing,
    Unreachable,
    RefusesLogins,
    /// It is near its connection limit. Above the mean, that is no reason to wait.
    Full,
}

/// Why a run gave up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stall {
    /// The clients do not arrive at the nodes that lack sessions.
    NoArrivals,
    /// No session could be closed safely.
    Unmovable,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum State {
    #[default]
    Off,
    /// More surveys are needed.
    Checking,
    Balanced,
    Moving,
    Waiting(NodeName, Obstacle),
    Stalled {
        cause: Stall,
        until: Moment,
    },
}

/// The rounds from an imbalance to its end.
#[derive(Debug, Default)]
struct Run {
    rounds: u32,
    empty_rounds: u32,
    /// The indexes and counts of the nodes that the last round should have filled.
    receivers: BTreeMap<usize, u64>,
    trial: Trial,
}

/// Compares arrivals with those that a random balancer would cause.
#[derive(Debug, Default)]
struct Trial {
    rounds: u32,
    /// Multiplied by the number of nodes.
    expected: u64,
    arrived: i64,
}

#[derive(Debug)]
pub struct Rebalancer {
    config: Config,
    state: State,
    nodes: Vec<NodeName>,
    requested_until: Option<Moment>,
    uneven_surveys: u32,
    stalls: u32,
    moved: u64,
    run: Option<Run>,
}

impl Rebalancer {
    #[must_use]
    pub fn new(config: Config) -> Self {
        Self {
            config,
            state: State::Off,
            nodes: Vec::new(),
            requested_until: None,
            uneven_surveys: 0,
            stalls: 0,
            moved: 0,
            run: None,
        }
    }

    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Returns the sessions that the current or last run has closed.
    #[must_use]
    pub fn moved(&self) -> u64 {
        self.moved
    }

    /// Requests one run, also during a backoff.
    pub fn request(&mut self, now: Moment) {
        self.requested_until = Some(now.plus_ms(REQUEST_MS));
        if self.run.is_none() {
            self.state = State::Checking;
            self.moved = 0;
        }
    }

    /// Returns whether [`Self::plan`] is due. If not, drops an expired request or backoff.
    pub fn needs_survey(&mut self, now: Moment) -> bool {
        self.requested_until.take_if(|until| *until <= now);
        let is_needed = self.may_move() || self.is_backing_off(now);
        if !is_needed && self.state != State::Balanced {
            *self = Self::new(self.config);
        }
        is_needed
    }

    /// Takes a survey of all members in a stable order. Returns how many sessions each closes now, or
    /// nothing.
    pub fn plan(&mut self, now: Moment, loads: &[Load]) -> Vec<u64> {
        if !loads.iter().map(|load| &load.node).eq(&self.nodes) {
            self.nodes = loads.iter().map(|load| load.node.clone()).collect();
            self.reset(State::Checking);
        }
        let counts: Vec<u64> = loads.iter().map(|load| load.sessions).collect();
        let has_started = self.run.is_some() || self.requested_until.is_some();
        let band = Band::around_mean(&counts, if has_started { STOP_PERCENT } else { START_PERCENT });
        if counts.iter().all(|count| band.contains(*count)) {
            self.requested_until = None;
            self.reset(State::Balanced);
            return Vec::new();
        }
        if self.is_backing_off(now) || !self.may_move() {
            return Vec::new();
        }
        if let Some(waiting) = loads.iter().find_map(|load| wait_for(load, band)) {
            self.state = waiting;
            self.uneven_surveys = 0;
            return Vec::new();
        }
        self.uneven_surveys = self.uneven_surveys.saturating_add(1);
        if self.requested_until.is_none() && self.uneven_surveys < SURVEYS_BEFORE_START {
            self.state = State::Checking;
            return Vec::new();
        }
        self.round(now, &counts)
    }

    /// Takes the number of sessions that the last plan has closed.
    pub fn closed(&mut self, sessions: u64) {
        let Some(run) = &mut self.run else { return };
        self.moved += sessions;
        run.empty_rounds = if sessions == 0 { run.empty_rounds + 1 } else { 0 };
        run.trial.rounds += 1;
        run.trial.expected += sessions * run.receivers.len() as u64;
    }

    fn may_move(&self) -> bool {
        self.config.automatic || self.requested_until.is_some()
    }

    fn is_backing_off(&self, now: Moment) -> bool {
        matches!(self.state, State::Stalled { until, .. } if now < until)
    }

    fn reset(&mut self, state: State) {
        self.state = state;
        self.run = None;
        self.uneven_surveys = 0;
        self.stalls = 0;
    }

    fn round(&mut self, now: Moment, counts: &[u64]) -> Vec<u64> {
        if self.run.is_none() {
            self.moved = 0;
        }
        let run = self.run.get_or_insert_default();
        if let Some(cause) = run.stall(counts, self.moved) {
            let until = now.plus_ms(STALL_BACKOFF.delay_ms(self.stalls));
            self.state = State::Stalled { cause, until };
            self.stalls = self.stalls.saturating_add(1);
            self.run = None;
            self.requested_until = None;
            return Vec::new();
        }
        self.state = State::Moving;
        run.next(counts, self.config.percent_per_minute)
    }
}

fn wait_for(load: &Load, band: Band) -> Option<State> {
    let obstacle = load.obstacle?;
    let needs_relief = obstacle == Obstacle::Full && load.sessions > band.mean;
    (!needs_relief).then(|| State::Waiting(load.node.clone(), obstacle))
}

impl Run {
    /// Evaluates the last round.
    fn stall(&mut self, counts: &[u64], moved: u64) -> Option<Stall> {
        let nodes = counts.len() as u64;
        let total = counts.iter().sum::<u64>();
        for (&index, before) in &self.receivers {
            self.trial.arrived += counts[index].cast_signed() - before.cast_signed();
        }
        let expected = self.trial.expected / nodes;
        let is_over = self.trial.rounds >= TRIAL_ROUNDS && expected >= TRIAL_ARRIVALS;
        let has_failed = is_over && std::mem::take(&mut self.trial).arrived < (expected / 4).cast_signed();
        if has_failed || moved >= 2 * total + SPARE_MOVES_PER_NODE * nodes {
            return Some(Stall::NoArrivals);
        }
        (self.empty_rounds >= EMPTY_ROUNDS_MAX).then_some(Stall::Unmovable)
    }

    fn next(&mut self, counts: &[u64], percent_per_minute: u64) -> Vec<u64> {
        let nodes = counts.len() as u64;
        let total = counts.iter().sum::<u64>();
        let band = Band::around_mean(counts, STOP_PERCENT);
        let missing = band.missing(counts);
        let excess = band.excess(counts);
        // A least-connections balancer sends every client to the emptiest node, and a random one only one in
        // `nodes`.
        let gain = 2_u64.saturating_pow(self.rounds).min(nodes);
        let limit = total * percent_per_minute * ROUND_MS / (100 * 60_000) + EXTRA_MOVES_PER_NODE * nodes;
        let moves = (missing * gain).max(excess).min(limit);
        let plan = spread::take_from_fullest(counts, moves, band.low);
        let below = if missing > 0 { band.low } else { band.mean + 1 };
        // A filled node counts until it sheds: clients that try their next URL reach further nodes only
        // through it.
        let receives = |(index, count): &(usize, u64)| {
            plan[*index] == 0 && (*count < below || self.receivers.contains_key(index))
        };
        self.receivers = counts.iter().copied().enumerate().filter(receives).collect();
        self.rounds = self.rounds.saturating_add(1);
        plan
    }
}
