//! Distinguishes a fault of this node from an outage of a dependency.
//!
//! A *witness* is a peer that has just reached the dependency. The node is cut off if its own probes fail
//! between the responses of witnesses. An outage has no witness, so it changes nothing.

use std::collections::BTreeMap;

use super::{Dependency, Kind, Standing, Standings};
use crate::backoff::Backoff;
use crate::id::NodeName;
use crate::time::Moment;

/// The time within which the shell responds to every [`Effect`], in milliseconds.
pub const PROBE_TIMEOUT_MS: u64 = 2_000;
/// The time between the starts of two rounds. It is halved while a cutoff is being confirmed.
const ROUND_MS: u64 = 2_000;
/// How long probes must fail between witnesses.
const CONFIRM_MS: u64 = 2_000;
/// The same after an outage, from which nodes recover at different times.
const CONFIRM_AFTER_OUTAGE_MS: u64 = 5_000;
/// How long probes must succeed before the duties return. It doubles with each repeated cutoff.
const HOLD_DOWN: Backoff = Backoff::from_millis(30_000, 480_000);
/// A suspicion ends this long after the last failed request. That exceeds the backoff of webhooks and
/// gateways.
const SUSPICION_MS: u64 = 100_000;
/// A dependency without a failed request or a witness for this long is evicted, with its standing and its
/// hold-down.
const EVICT_MS: u64 = 900_000;
/// The most dependencies of a kind whose names users choose.
const PER_KIND_MAX: usize = 64;

/// The result of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Probe {
    Reached,
    Failed,
    /// The node's configuration has no such dependency.
    Unknown,
}

impl Probe {
    #[must_use]
    pub fn of(is_reached: bool) -> Self {
        if is_reached { Self::Reached } else { Self::Failed }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A request has failed or is slow, or a peer is cut off.
    Suspected(Dependency),
    /// The response to [`Effect::FindWitness`].
    Witnessed(Dependency, Option<NodeName>),
    /// The response to [`Effect::Probe`].
    Probed(Dependency, Probe),
    Timer,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Makes peers probe the dependency now, among them the last witness.
    FindWitness(Dependency, Option<NodeName>),
    /// Probes the dependency from this node.
    Probe(Dependency),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// Nothing is suspected.
    #[default]
    Idle,
    /// The next round starts at this moment.
    Due(Moment),
    /// An effect awaits its response.
    Waiting,
}

#[derive(Debug, Default)]
struct Watched {
    stage: Stage,
    standing: Option<Standing>,
    round_began: Option<Moment>,
    /// When it was last suspected or witnessed.
    relevant_at: Moment,
    /// Whether this node's last probe failed.
    is_failing: bool,
    /// Whether a round had no witness since this node last reached it.
    had_outage: bool,
    /// The last witness, and since when every round has had one while this node's probes failed.
    witness: Option<(NodeName, Moment)>,
    /// Since when all probes have succeeded.
    reached_since: Option<Moment>,
    /// The completed hold-downs.
    recoveries: u32,
}

/// One node's judgement of its own dependencies. It is idle while no request fails.
#[derive(Debug, Default)]
pub struct Monitor {
    watched: BTreeMap<Dependency, Watched>,
}

impl Monitor {
    /// Handles an event and appends its effects.
    pub fn handle(&mut self, now: Moment, event: Event, effects: &mut Vec<Effect>) {
        self.watched.retain(|_, watched| {
            watched.stage == Stage::Waiting || now.since_ms(watched.relevant_at) < EVICT_MS
        });
        match event {
            Event::Suspected(dependency) => self.suspect(now, dependency),
            Event::Witnessed(dependency, witness) => {
                if let Some(watched) = self.watched.get_mut(&dependency) {
                    watched.witnessed(now, witness);
                    if watched.stage == Stage::Waiting {
                        effects.push(Effect::Probe(dependency));
                    }
                }
            }
            Event::Probed(dependency, Probe::Unknown) => drop(self.watched.remove(&dependency)),
            Event::Probed(dependency, probe) => {
                if let Some(watched) = self.watched.get_mut(&dependency) {
                    watched.probed(now, probe == Probe::Reached);
                }
            }
            Event::Timer => {}
        }
        for (dependency, watched) in &mut self.watched {
            if watched.deadline().is_some_and(|due| due <= now) {
                effects.push(watched.begin_round(now, dependency.clone()));
            }
        }
    }

    /// Returns when [`Event::Timer`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Moment> {
        self.watched.values().filter_map(Watched::deadline).min()
    }

    /// Returns what this node reports to its peers.
    #[must_use]
    pub fn standings(&self) -> Standings {
        let watched = self.watched.iter();
        watched
            .filter_map(|(dependency, watched)| Some((dependency.clone(), watched.standing?)))
            .collect()
    }

    /// Returns the dependencies that this node is cut off from, and that a peer reached in the last round.
    pub fn reached_by_others(&self) -> impl Iterator<Item = &Dependency> {
        self.watched
            .iter()
            .filter(|(_, watched)| watched.standing == Some(Standing::CutOff) && watched.witness.is_some())
            .map(|(dependency, _)| dependency)
    }

    fn suspect(&mut self, now: Moment, dependency: Dependency) {
        let kind = dependency.kind;
        if !self.watched.contains_key(&dependency) && !self.make_room(kind) {
            return;
        }
        let watched = self.watched.entry(dependency).or_default();
        watched.relevant_at = now;
        if watched.stage == Stage::Idle {
            // A database is suspected because its periodic probe has failed already.
            watched.is_failing = kind == Kind::Database;
            watched.schedule(now, ROUND_MS);
        }
    }

    fn make_room(&mut self, kind: Kind) -> bool {
        let has_room =
            |all: &BTreeMap<Dependency, _>| all.keys().filter(|one| one.kind == kind).count() < PER_KIND_MAX;
        let is_configured = matches!(kind, Kind::Database | Kind::Webhook | Kind::DataCenter);
        if is_configured || has_room(&self.watched) {
            return true;
        }
        self.watched
            .retain(|one, watched| one.kind != kind || watched.stage != Stage::Idle);
        has_room(&self.watched)
    }
}

impl Watched {
    fn deadline(&self) -> Option<Moment> {
        match self.stage {
            Stage::Due(at) => Some(at),
            Stage::Idle | Stage::Waiting => None,
        }
    }

    fn schedule(&mut self, now: Moment, interval_ms: u64) {
        self.stage = Stage::Due(self.round_began.map_or(now, |began| began.plus_ms(interval_ms)));
    }

    fn begin_round(&mut self, now: Moment, dependency: Dependency) -> Effect {
        self.stage = Stage::Waiting;
        self.round_began = Some(now);
        if self.is_failing {
            Effect::FindWitness(dependency, self.witness.as_ref().map(|(node, _)| node.clone()))
        } else {
            Effect::Probe(dependency)
        }
    }

    /// Leaves the stage at [`Stage::Waiting`] if a probe must follow.
    fn witnessed(&mut self, now: Moment, witness: Option<NodeName>) {
        let since = self.witness.take().map_or(now, |(_, since)| since);
        if let Some(witness) = witness {
            let confirm_ms = if self.had_outage {
                CONFIRM_AFTER_OUTAGE_MS
            } else {
                CONFIRM_MS
            };
            if now.since_ms(since) >= confirm_ms {
                self.standing = Some(Standing::CutOff);
            }
            self.witness = Some((witness, since));
            self.relevant_at = now;
            return;
        }
        self.had_outage = true;
        if self.standing.is_some() {
            return;
        }
        if now.since_ms(self.relevant_at) < SUSPICION_MS {
            self.schedule(now, ROUND_MS);
        } else {
            self.had_outage = false;
            self.stage = Stage::Idle;
        }
    }

    fn probed(&mut self, now: Moment, is_reached: bool) {
        self.is_failing = !is_reached;
        if self.is_failing {
            self.reached_since = None;
            let is_confirmed = self.standing == Some(Standing::CutOff);
            return self.schedule(now, if is_confirmed { ROUND_MS } else { ROUND_MS / 2 });
        }
        self.witness = None;
        self.had_outage = false;
        let reached_ms = now.since_ms(*self.reached_since.get_or_insert(now));
        if self.standing.is_some() && reached_ms < HOLD_DOWN.delay_ms(self.recoveries) {
            self.standing = Some(Standing::Recovering);
            return self.schedule(now, ROUND_MS);
        }
        if self.standing.take().is_some() {
            self.recoveries = self.recoveries.saturating_add(1);
            self.relevant_at = now;
        }
        self.stage = Stage::Idle;
    }
}
