//! Measures how long messages and session coordinates take between data centres, with the default
//! configuration.

use std::collections::BTreeMap;
use std::fmt;

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tim_core::border::coordinates::{self, Change, Coordinates, Effect, Event, ListId, Peer, Session};
use tim_core::border::shipping;
use tim_core::id::{AccountId, DeviceClass, Generation, NodeName, SessionId};
use tim_core::time::Moment;

use super::database::SiteIndex;
use super::world::{Setup, World, number};
use crate::options::{MILLISECOND, Options, SECOND};
use crate::queue::Queue;

const SITES: usize = 5;
const DELAY: u64 = 200 * MILLISECOND;
const LOSS: f64 = 0.05;
const LOGINS: u64 = 10_000;
/// Number of runs that measure message latency. Each has about 270 messages.
const MESSAGE_RUNS: u64 = 25;

/// A percentile of a latency, and its target. Times are in microseconds.
#[derive(Debug, Clone, Copy)]
pub struct Latency {
    pub name: &'static str,
    pub percentile: f64,
    pub samples: usize,
    pub measured: u64,
    pub target: u64,
}

impl Latency {
    /// Returns whether the result is within the target.
    #[must_use]
    pub fn is_met(&self) -> bool {
        self.measured <= self.target
    }

    fn of(name: &'static str, samples: &[u64], percentile: f64, target_ms: u64) -> Self {
        Self {
            name,
            percentile,
            samples: samples.len(),
            measured: quantile(samples, percentile),
            target: target_ms * MILLISECOND,
        }
    }
}

/// The gossip cycles until all data centres know a coordinate whose direct push was lost.
#[derive(Debug, Clone, Copy)]
pub struct Cycles {
    /// The number of data centres.
    pub sites: usize,
    pub mean: f64,
    pub p99: u64,
}

impl Cycles {
    /// Returns log₂ N + ln N, the expected rounds of push gossip apart from a constant.
    #[must_use]
    pub fn bound(&self) -> f64 {
        (self.sites as f64).log2() + (self.sites as f64).ln()
    }
}

/// All measurements. They print as tables.
#[derive(Debug, Clone)]
pub struct Measurements {
    /// Five data centres, 200 ms apart.
    pub latencies: Vec<Latency>,
    /// For 3, 5 and 8 data centres.
    pub cycles: Vec<Cycles>,
}

impl fmt::Display for Measurements {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{SITES} data centres, {} ms one way", DELAY / MILLISECOND)?;
        writeln!(
            f,
            "{:<62} {:>7} {:>8} {:>7}",
            "MEASURE", "SAMPLES", "RESULT", "TARGET"
        )?;
        for latency in &self.latencies {
            let name = format!("{}, p{}", latency.name, latency.percentile);
            let [measured, target] =
                [latency.measured, latency.target].map(|time| time as f64 / SECOND as f64);
            let verdict = if latency.is_met() { "met" } else { "MISSED" };
            writeln!(
                f,
                "{name:<62} {:>7} {measured:>6.3} s {target:>5.1} s  {verdict}",
                latency.samples
            )?;
        }
        writeln!(
            f,
            "\nGossip cycles until all know a coordinate (no direct push, no delay, 5 % loss)"
        )?;
        writeln!(f, "{:>2} {:>5} {:>4}  log2 N + ln N", "N", "MEAN", "P99")?;
        for cycles in &self.cycles {
            let Cycles { sites, mean, p99 } = cycles;
            writeln!(f, "{sites:>2} {mean:>5.2} {p99:>4}  {:.2} + O(1)", cycles.bound())?;
        }
        Ok(())
    }
}

/// Runs all measurements. The result is the same every time.
#[must_use]
pub fn measure() -> Measurements {
    let gossip = |pause| Gossip {
        sites: SITES,
        delay: DELAY,
        pushes: true,
        logins: LOGINS,
        pause,
    };
    let quiet = gossip(100 * MILLISECOND).run();
    let busy = gossip(5 * MILLISECOND).run();
    let quiet_name = "coordinate known everywhere, 5 % loss, 10 logins/s";
    let busy_name = "coordinate known everywhere, 5 % loss, 200 logins/s";
    Measurements {
        latencies: vec![
            Latency::of(quiet_name, &quiet, 50.0, 300),
            Latency::of(quiet_name, &quiet, 99.9, 1_200),
            Latency::of(busy_name, &busy, 50.0, 300),
            Latency::of(busy_name, &busy, 99.9, 1_200),
            Latency::of("message across", &crossings(false), 99.0, 300),
            Latency::of("message across, direct link cut", &crossings(true), 99.0, 2_000),
        ],
        cycles: [3, 5, 8].map(cycles).to_vec(),
    }
}

/// Returns the nearest-rank percentile. Without samples it is infinite.
fn quantile(samples: &[u64], percentile: f64) -> u64 {
    let mut sorted = samples.to_vec();
    sorted.sort_unstable();
    let rank = (sorted.len() as f64 * percentile / 100.0).ceil() as usize;
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or(u64::MAX)
}

/// Returns the times from the commit of a message to its commit in each other data centre, or only across a
/// cut link.
fn crossings(is_cut: bool) -> Vec<u64> {
    let setup = Setup {
        sites: SITES,
        delay: DELAY..=DELAY,
        loss: 0.0,
        shipping: shipping::Config::default(),
        sweeps: false,
        entries_max: None,
        messages_only: true,
        calm: 20 * SECOND,
    };
    let mut samples = Vec::new();
    for seed in 1..=MESSAGE_RUNS {
        let mut world = World::new(
            &Options::new(seed),
            setup.clone(),
            ChaCha8Rng::seed_from_u64(seed),
        );
        if is_cut {
            world.cuts.extend([(1, 2), (2, 1)]);
        }
        world.run_to_end();
        if !world.checker.violations.is_empty() {
            return Vec::new();
        }
        let crossings = world.checker.crossings.iter();
        let wanted = crossings.filter(|one| !is_cut || world.cuts.contains(&(one.from, one.to)));
        samples.extend(wanted.map(|crossing| crossing.took));
    }
    samples
}

fn cycles(sites: usize) -> Cycles {
    let gossip = Gossip {
        sites,
        delay: 0,
        pushes: false,
        logins: 1_000,
        pause: 300 * MILLISECOND,
    };
    let interval = coordinates::Config::default().interval_ms * MILLISECOND;
    let samples: Vec<u64> = gossip
        .run()
        .into_iter()
        .map(|time| time.div_ceil(interval))
        .collect();
    Cycles {
        sites,
        mean: samples.iter().map(|cycles| *cycles as f64).sum::<f64>() / samples.len() as f64,
        p99: quantile(&samples, 99.0),
    }
}

/// A gossip experiment: logins in data centres of one node each.
struct Gossip {
    sites: usize,
    delay: u64,
    /// Whether the direct push of a login is delivered.
    pushes: bool,
    logins: u64,
    /// The mean time between logins.
    pause: u64,
}

impl Gossip {
    /// Returns for each login the time until all other data centres had imported it.
    fn run(&self) -> Vec<u64> {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        let mut queue = Queue::default();
        let mut machines: Vec<_> = (0..self.sites).filter_map(|site| self.machine(site)).collect();
        for site in 0..self.sites {
            let event = Event::Timer {
                random: random.random(),
            };
            queue.push(random.random_range(0..100 * MILLISECOND), (site, event));
        }
        // For each login its time, and the data centres that do not know it yet.
        let mut waiting = BTreeMap::new();
        let mut at = SECOND;
        for id in (0..self.logins).map(SessionId) {
            at += random.random_range(0..2 * self.pause);
            waiting.insert(id, (at, self.sites - 1));
            queue.push(at, (random.random_range(0..self.sites), login(id)));
        }
        let mut samples = Vec::new();
        while let Some((now, (site, event))) = queue.pop().filter(|(now, _)| *now < at + 10 * SECOND) {
            let is_timer = matches!(event, Event::Timer { .. });
            let is_login = matches!(event, Event::Changed(_));
            let mut effects = Vec::new();
            machines[site].handle(Moment(now / MILLISECOND), event, &mut effects);
            if let Some(deadline) = machines[site].deadline().filter(|_| is_timer) {
                queue.push(
                    deadline.0 * MILLISECOND,
                    (
                        site,
                        Event::Timer {
                            random: random.random(),
                        },
                    ),
                );
            }
            for effect in effects {
                match effect {
                    Effect::Send { .. } if (is_login && !self.pushes) || random.random_bool(LOSS) => {}
                    Effect::Send {
                        to: Peer::DataCenter(to),
                        message,
                    } => {
                        let from = Peer::DataCenter(number(site));
                        queue.push(
                            now + self.delay,
                            (usize::from(to.0) - 1, Event::Received { from, message }),
                        );
                    }
                    Effect::Send { .. } => {}
                    Effect::Import { opened, .. } => {
                        for session in opened {
                            waiting.entry(session.id).and_modify(|(_, left)| *left -= 1);
                            if let Some((since, 0)) = waiting.get(&session.id).copied() {
                                waiting.remove(&session.id);
                                samples.push(now - since);
                            }
                        }
                    }
                }
            }
        }
        samples.extend(waiting.values().map(|_| u64::MAX));
        samples
    }

    fn machine(&self, site: SiteIndex) -> Option<Coordinates> {
        let node = NodeName::new("node").ok()?;
        let own = ListId {
            data_center: number(site),
            node: node.clone(),
            generation: Generation(1),
        };
        let peers = (0..self.sites).filter(|peer| *peer != site).map(number).collect();
        let mut machine = Coordinates::new(coordinates::Config::default(), own, peers, Moment(0));
        machine.handle(Moment(0), Event::Gateway(Some(node)), &mut Vec::new());
        Some(machine)
    }
}

fn login(id: SessionId) -> Event {
    Event::Changed(vec![Change::Opened(Session {
        id,
        account: AccountId::system(),
        class: DeviceClass(1),
        logged_in_ms: 0,
    })])
}
