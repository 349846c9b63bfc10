use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;
use crate::fixture::{account, node};
use crate::time::Moment;

const STEP_MS: u64 = 100;

/// Small limits, so that few sessions need requests, snapshots and several pages.
fn small() -> Config {
    Config {
        repair_max: 2,
        page_max: 3,
        logouts_max: 4,
        request_timeout_ms: 500,
        ..Config::default()
    }
}

struct Process {
    id: ListId,
    machine: Coordinates,
    is_running: bool,
    open: BTreeSet<SessionId>,
    /// The presence shards' view of the effects.
    imported: BTreeSet<SessionId>,
    removed: Vec<SessionId>,
}

/// Three data centres of two nodes. Node `2 * n` is the first gateway of data centre `n + 1`.
struct World {
    now: Moment,
    processes: Vec<Process>,
    gateways: [usize; 3],
    in_flight: Vec<(usize, Peer, Message)>,
    /// Pairs of data centres, by index, that cannot reach each other.
    cut: Vec<[usize; 2]>,
    last_session: u64,
}

impl World {
    fn new(config: Config) -> Self {
        let process = |index: u8| {
            let id = ListId {
                data_center: DataCenterNumber(index / 2 + 1),
                node: node(&format!("n{}", index % 2)),
                generation: Generation(1),
            };
            let peers = (1..=3)
                .map(DataCenterNumber)
                .filter(|peer| *peer != id.data_center);
            Process {
                machine: Coordinates::new(config, id.clone(), peers.collect(), Moment(0)),
                id,
                is_running: true,
                open: BTreeSet::new(),
                imported: BTreeSet::new(),
                removed: Vec::new(),
            }
        };
        let mut world = Self {
            now: Moment(0),
            processes: (0..6).map(process).collect(),
            gateways: [0, 2, 4],
            in_flight: Vec::new(),
            cut: Vec::new(),
            last_session: 0,
        };
        for gateway in world.gateways {
            world.elect(gateway);
        }
        world
    }

    fn elect(&mut self, gateway: usize) {
        self.gateways[gateway / 2] = gateway;
        for index in [gateway, gateway ^ 1] {
            let name = self.processes[gateway].id.node.clone();
            self.handle(index, Event::Gateway(Some(name)));
        }
    }

    fn handle(&mut self, index: usize, event: Event) {
        let process = &mut self.processes[index];
        let mut effects = Vec::new();
        if process.is_running {
            process.machine.handle(self.now, event, &mut effects);
        }
        for effect in effects {
            match effect {
                Effect::Send { to, message } => self.in_flight.push((index, to, message)),
                Effect::Import { list, opened, closed } => {
                    assert_ne!(list.data_center, process.id.data_center);
                    assert!(closed.iter().all(|id| process.imported.remove(id)));
                    assert!(opened.iter().all(|session| process.imported.insert(session.id)));
                    process.removed.extend(closed);
                }
            }
        }
    }

    fn log_in(&mut self, index: usize) -> SessionId {
        self.last_session += 1;
        let id = SessionId(self.last_session);
        let session = Session {
            id,
            account: account("alice"),
            class: DeviceClass(1),
            logged_in_ms: 1,
        };
        self.processes[index].open.insert(id);
        self.handle(index, Event::Changed(vec![Change::Opened(session)]));
        id
    }

    fn log_out_newest(&mut self, index: usize) {
        if let Some(id) = self.processes[index].open.pop_last() {
            self.handle(index, Event::Changed(vec![Change::Closed(id)]));
        }
    }

    fn deliver(&mut self, (sender, to, message): (usize, Peer, Message)) {
        let id = self.processes[sender].id.clone();
        let (index, from) = match to {
            Peer::Node(_) => (sender ^ 1, Peer::Node(id.node)),
            Peer::DataCenter(number) => (
                self.gateways[usize::from(number.0) - 1],
                Peer::DataCenter(id.data_center),
            ),
        };
        let ends = [sender / 2, index / 2];
        if !self.cut.iter().any(|[a, b]| ends == [*a, *b] || ends == [*b, *a]) {
            self.handle(index, Event::Received { from, message });
        }
    }

    /// Delivers the messages in flight, but not those that they cause.
    fn hop(&mut self) {
        for message in std::mem::take(&mut self.in_flight) {
            self.deliver(message);
        }
    }

    fn tick(&mut self) {
        self.now = self.now.plus_ms(STEP_MS);
        for index in 0..self.processes.len() {
            let random = placement::hash(&self.now.0.to_be_bytes());
            self.handle(index, Event::Timer { random });
        }
    }

    fn run(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds / STEP_MS {
            self.tick();
            while !self.in_flight.is_empty() {
                self.hop();
            }
        }
    }

    fn assert_converged(&self) {
        for gateway in self.gateways.map(|index| &self.processes[index]) {
            let is_foreign = |other: &&Process| other.id.data_center != gateway.id.data_center;
            let foreign = self.processes.iter().filter(is_foreign);
            let open: BTreeSet<_> = foreign.flat_map(|other| other.open.clone()).collect();
            assert_eq!(gateway.imported, open, "{:?}", gateway.id);
        }
    }
}

#[test]
fn changes_are_pushed_to_all_peers_without_a_timer() {
    let mut world = World::new(Config::default());
    for change in [
        |world: &mut World| _ = world.log_in(1),
        |world: &mut World| world.log_out_newest(1),
    ] {
        change(&mut world);
        world.hop();
        world.hop();
        world.assert_converged();
        assert_eq!(world.in_flight, [], "peers do not push foreign lists on");
    }
}

#[test]
fn third_party_relays_lists_around_a_cut_link() {
    let mut world = World::new(Config::default());
    world.cut.push([0, 2]);
    world.log_in(1);
    world.log_in(4);
    world.run(30_000);
    world.assert_converged();
    assert!(world.processes.iter().all(|process| process.removed.is_empty()));
}

#[test]
fn idle_traffic_is_independent_of_the_number_of_sessions() {
    let traffic = |sessions: usize| {
        let mut world = World::new(Config::default());
        for number in 0..sessions {
            world.log_in(number % 6);
        }
        world.run(1_000);
        world.assert_converged();
        world.tick();
        let sizes = world.in_flight.iter().map(|(_, _, message)| match message {
            Message::Digest(lists) => lists.len(),
            other => panic!("{other:?}"),
        });
        let sizes: Vec<usize> = sizes.collect();
        world.hop();
        assert_eq!(world.in_flight, [], "an equal digest gets no response");
        sizes
    };
    assert_eq!(traffic(0), [6, 6, 1].repeat(3));
    assert_eq!(traffic(3_000), traffic(0));
}

#[test]
fn silent_list_expires_once_and_is_not_revived_by_a_later_copy() {
    let mut world = World::new(Config::default());
    let session = world.log_in(1);
    world.run(1_000);
    world.processes[1].is_running = false;
    // The third data centre gets a new gateway, whose copy expires 5 s after the others.
    world.run(5_000);
    world.elect(5);
    world.run(4_500);
    assert!(world.processes[2].imported.contains(&session));
    world.run(1_000);
    assert!(world.processes[2].imported.is_empty());
    assert!(world.processes[5].imported.contains(&session));
    world.run(120_000);
    for gateway in [2, 4, 5] {
        assert!(world.processes[gateway].imported.is_empty());
        assert_eq!(world.processes[gateway].removed, [session]);
    }
    assert!(
        world.processes[2]
            .machine
            .imported()
            .all(|(id, _)| *id != world.processes[1].id)
    );
}

#[test]
fn expired_list_returns_when_the_link_heals() {
    let mut world = World::new(Config::default());
    world.log_in(1);
    world.run(1_000);
    world.cut = vec![[0, 1], [0, 2]];
    world.run(11_000);
    assert!(world.processes[2].imported.is_empty());
    world.cut.clear();
    world.run(300);
    world.assert_converged();
}

#[test]
fn snapshot_is_paged_and_keeps_sessions_that_stay_open() {
    let mut world = World::new(small());
    for _ in 0..10 {
        world.log_in(0);
    }
    world.run(500);
    world.cut = vec![[0, 1], [0, 2]];
    world.log_out_newest(0);
    for _ in 0..10 {
        world.log_in(0);
        world.log_in(0);
        world.log_out_newest(0);
    }
    world.run(500);
    world.cut.clear();
    world.tick();
    let mut pages = Vec::new();
    while !world.in_flight.is_empty() {
        for (_, to, message) in &world.in_flight {
            if let (Peer::DataCenter(DataCenterNumber(2)), Message::Page(_, page)) = (to, message) {
                pages.push(page.sessions.len());
            }
        }
        world.hop();
    }
    assert_eq!(pages, [3, 3, 3, 3, 3, 3, 1]);
    world.assert_converged();
    assert_eq!(world.processes[2].removed, [SessionId(10)]);
}

#[test]
fn sessions_of_a_retired_data_center_expire() {
    let mut world = World::new(Config::default());
    world.log_in(0);
    world.run(500);
    world.handle(2, Event::Peers(vec![DataCenterNumber(3)]));
    world.run(11_000);
    assert!(world.processes[2].imported.is_empty());
    assert_eq!(world.processes[4].imported.len(), 1);
}

#[test]
fn lists_and_sessions_are_limited() {
    let mut world = World::new(Config::default());
    let config = Config {
        lists_max: 2,
        sessions_max: 3,
        ..Config::default()
    };
    let id = world.processes[2].id.clone();
    let peers = [1, 3].map(DataCenterNumber);
    world.processes[2].machine = Coordinates::new(config, id, peers.into(), world.now);
    world.elect(2);
    for index in [0, 4].repeat(5) {
        world.log_in(index);
    }
    world.run(1_000);
    let lists = world.processes[2].machine.imported();
    let sizes: BTreeMap<u8, usize> = lists.map(|(id, list)| (id.data_center.0, list.len())).collect();
    assert_eq!(sizes, BTreeMap::from([(1, 3)]));
}

#[test]
fn gateways_register_a_session_under_different_aliases() {
    let list = World::new(small()).processes.remove(0).id;
    let session = Session {
        id: SessionId(7),
        account: account("alice"),
        class: DeviceClass(1),
        logged_in_ms: 1,
    };
    let [one, other] = ["a", "b"].map(|name| {
        list.registration(session.clone(), &node(name), Generation(1))
            .entry
    });
    assert_ne!(one.session, other.session);
    assert_eq!((one.origin_id(), other.origin_id()), (session.id, session.id));
}

#[derive(Debug, Clone)]
enum Step {
    LogIn(usize),
    LogOut(usize),
    Elect(usize),
    Tick,
    /// Delivers a message the given number of times, out of order.
    Deliver(prop::sample::Index, usize),
    Hop,
    LoseAll,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..3usize).prop_map(Step::LogIn),
        6 => (0..3usize).prop_map(Step::LogOut),
        1 => (0..6usize).prop_map(Step::Elect),
        3 => Just(Step::Tick),
        8 => (any::<prop::sample::Index>(), 0..3usize).prop_map(|(index, times)| Step::Deliver(index, times)),
        3 => Just(Step::Hop),
        2 => Just(Step::LoseAll),
    ]
}

proptest! {
    #[test]
    fn copies_converge_despite_loss_duplicates_and_reordering(steps in prop::collection::vec(step(), 0..400)) {
        // Expiry would repair a wrong copy and hide the defect.
        let mut world = World::new(Config { expiry_ms: 1_000_000, ..small() });
        for step in steps {
            match step {
                Step::LogIn(index) => _ = world.log_in(index),
                Step::LogOut(index) => world.log_out_newest(index),
                Step::Elect(index) => world.elect(index),
                Step::Tick => world.tick(),
                Step::Deliver(index, times) if !world.in_flight.is_empty() => {
                    let message = world.in_flight.remove(index.index(world.in_flight.len()));
                    (0..times).for_each(|_| world.deliver(message.clone()));
                }
                Step::Deliver(..) => {}
                Step::Hop => world.hop(),
                Step::LoseAll => world.in_flight.clear(),
            }
        }
        world.run(2_000);
        world.assert_converged();
        let open: BTreeSet<_> = world.processes.iter().flat_map(|process| &process.open).collect();
        for process in &world.processes {
            prop_assert!(!process.removed.iter().any(|id| open.contains(id)), "an open session was removed");
        }
    }
}
