use proptest::prelude::*;

use super::*;
use crate::duty::Duty;
use crate::fixture::{node, view};
use crate::id::Generation;
use crate::time::Moment;
use crate::view::View;

const NAMES: [&str; 3] = ["a", "b", "c"];
const STEP_MS: u64 = 250;
const ALL: [bool; 3] = [true; 3];
const NONE: [bool; 3] = [false; 3];

/// Three monitors, and an outbox that needs one dependency.
struct Cluster {
    now: Moment,
    dependency: Dependency,
    /// How long a failing request takes: no time if it is refused, and its timeout if packets are dropped.
    failure_ms: u64,
    monitors: [Monitor; 3],
    pending: Vec<(Moment, usize, Event)>,
    owner: usize,
    moves: usize,
    effects: usize,
}

impl Cluster {
    fn new(kind: Kind, drops_packets: bool) -> Self {
        let mut cluster = Self {
            now: Moment(0),
            dependency: Dependency::new(kind, "d0"),
            failure_ms: if drops_packets { PROBE_TIMEOUT_MS } else { 0 },
            monitors: Default::default(),
            pending: Vec::new(),
            owner: 0,
            moves: 0,
            effects: 0,
        };
        cluster.owner = cluster.place();
        cluster
    }

    fn place(&self) -> usize {
        let cutoffs = NAMES
            .map(node)
            .into_iter()
            .zip(self.monitors.iter().map(Monitor::standings));
        let view = View::clone(&view(&NAMES)).with_cutoffs(cutoffs.collect());
        let database = DatabaseName::new("d0").unwrap();
        let owner = Duty::Outbox(&database, Some(&self.dependency))
            .owner(&view)
            .unwrap();
        NAMES.iter().position(|name| *name == owner.as_str()).unwrap()
    }

    fn only_owner(&self) -> [bool; 3] {
        std::array::from_fn(|index| index == self.owner)
    }

    fn run(&mut self, is_cut: [bool; 3], seconds: u64) {
        for _ in 0..seconds * 1_000 / STEP_MS {
            self.now = self.now.plus_ms(STEP_MS);
            for (index, is_cut) in is_cut.into_iter().enumerate() {
                self.pending.push((self.now, index, Event::Timer));
                if is_cut {
                    let event = Event::Suspected(self.dependency.clone());
                    self.pending
                        .push((self.now.plus_ms(self.failure_ms), index, event));
                }
            }
            while let Some(due) = self.pending.iter().position(|(at, ..)| *at <= self.now) {
                let (_, index, event) = self.pending.remove(due);
                self.handle(index, event, is_cut);
            }
            let owner = self.place();
            self.moves += usize::from(owner != self.owner);
            self.owner = owner;
        }
    }

    fn handle(&mut self, index: usize, event: Event, is_cut: [bool; 3]) {
        let mut effects = Vec::new();
        self.monitors[index].handle(self.now, event, &mut effects);
        self.effects += effects.len();
        for effect in effects {
            let witness = (0..3)
                .find(|peer| *peer != index && !is_cut[*peer])
                .map(|peer| node(NAMES[peer]));
            let (has_failed, event) = match effect {
                Effect::FindWitness(one, _) => (witness.is_none(), Event::Witnessed(one, witness)),
                Effect::Probe(one) => (is_cut[index], Event::Probed(one, Probe::of(!is_cut[index]))),
            };
            self.pending.push((
                self.now.plus_ms(u64::from(has_failed) * self.failure_ms),
                index,
                event,
            ));
        }
    }
}

proptest! {
    #[test]
    fn duty_reaches_a_working_node_within_ten_seconds_and_stays_in_an_outage(
        kind in prop::sample::select(&Kind::ALL[..]),
        drops_packets: bool,
        periods in prop::collection::vec((any::<[bool; 3]>(), 1..40_u64), 1..8),
    ) {
        let mut cluster = Cluster::new(kind, drops_packets);
        for (is_cut, seconds) in periods {
            let moves = cluster.moves;
            for second in 1..=seconds {
                cluster.run(is_cut, 1);
                if is_cut == ALL {
                    prop_assert_eq!(cluster.moves, moves);
                } else if second >= 10 {
                    prop_assert!(!is_cut[cluster.owner], "after {} s", second);
                }
            }
        }
    }
}

#[test]
fn outage_moves_nothing_although_the_owner_loses_it_first_and_regains_it_last() {
    for drops_packets in [false, true] {
        let mut cluster = Cluster::new(Kind::Database, drops_packets);
        let owner = cluster.only_owner();
        for (is_cut, seconds) in [(owner, 1), (ALL, 60), (owner, 3), (NONE, 10)] {
            cluster.run(is_cut, seconds);
        }
        let effects = cluster.effects;
        cluster.run(NONE, 60);
        assert_eq!((cluster.moves, cluster.effects), (0, effects));
    }
}

#[test]
fn flapping_route_stops_moving_the_duty_and_a_stable_one_gets_it_back() {
    // The hold-down is 30, 60 and then 120 s.
    for (seconds_up, moves) in [(5, 1), (25, 1), (45, 3), (100, 5)] {
        let mut cluster = Cluster::new(Kind::Database, true);
        let owner = cluster.only_owner();
        for _ in 0..6 {
            cluster.run(owner, 10);
            cluster.run(NONE, seconds_up);
        }
        assert_eq!(cluster.moves, moves, "up for {seconds_up} s");
        cluster.run(NONE, 120);
        assert_eq!(cluster.only_owner(), owner);
    }
}

#[test]
fn endpoints_that_users_choose_are_limited_and_displace_no_database() {
    let mut monitor = Monitor::default();
    let mut effects = Vec::new();
    for kind in [Kind::FederatedCluster, Kind::Database] {
        for number in 0..100 {
            monitor.handle(
                Moment(0),
                Event::Suspected(Dependency::new(kind, number.to_string())),
                &mut effects,
            );
        }
    }
    assert_eq!(effects.len(), 64 + 100);
}

fn cut_off() -> Standings {
    [(Dependency::new(Kind::Database, "d0"), Standing::CutOff)].into()
}

#[test]
fn newest_report_arrives_around_a_broken_link_and_ends_with_its_generation() {
    let view = view(&NAMES);
    let [mut a, mut b, mut c] = <[Reports; 3]>::default();
    a.set_own(&node("a"), cut_off(), &view);
    c.receive(node("a"), a.outgoing());
    assert_eq!(c.cutoffs(&view), [(node("a"), cut_off())].into());
    let mut restarted = view.nodes().to_vec();
    restarted[0].boot_generation = Generation(2);
    assert!(c.cutoffs(&View::new(restarted)).is_empty());
    a.set_own(&node("a"), Standings::new(), &view);
    b.receive(node("a"), a.outgoing());
    c.receive(node("b"), b.outgoing());
    assert!(c.cutoffs(&view).is_empty());
}
