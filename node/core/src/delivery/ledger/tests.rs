use proptest::prelude::*;

use super::*;
use crate::fixture::{node, view};

const NODES: [&str; 2] = ["n0", "n1"];

/// Node 0 sends to node 1.
struct Rig {
    sender: Ledger,
    receiver: Ledger,
    now: Moment,
}

fn ledger(name: &str, now: Moment, seed: u64) -> Ledger {
    let mut ledger = Ledger::new(node(name), view(&NODES), now, seed, Mutations::default());
    ledger.set_roster(now, NODES.map(node).to_vec());
    ledger
}

impl Rig {
    fn settled() -> Self {
        let now = Moment(0);
        let mut rig = Self {
            sender: ledger("n0", now, 5 << 40),
            receiver: ledger("n1", now, 0),
            now,
        };
        rig.beat(8);
        assert!(rig.is_lossless_since(rig.now));
        rig
    }

    fn push(&mut self) -> Vec<Push> {
        self.sender.heartbeat(self.now).remove(0).1
    }

    fn arrive(&mut self, mut pushes: Vec<Push>) {
        self.receiver.received(self.now, &node("n0"), &mut pushes);
        assert_eq!(pushes, [], "heartbeats do not reach sessions");
    }

    fn beat(&mut self, count: usize) {
        for _ in 0..count {
            self.now = self.now.plus_ms(HEARTBEAT_MS);
            self.receiver.heartbeat(self.now);
            let pushes = self.push();
            self.arrive(pushes);
        }
    }

    fn is_lossless_since(&self, search: Moment) -> bool {
        let since = self.receiver.lossless_since(self.now);
        since.is_some_and(|since| since <= search)
    }
}

proptest! {
    #[test]
    fn loss_is_suspected_exactly_if_a_push_never_arrives(
        copies in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..4), 0..8),
    ) {
        let mut rig = Rig::settled();
        let (search, is_whole) = (rig.now, copies.iter().all(|delays| !delays.is_empty()));
        let mut arrivals = Vec::new();
        for delays in copies {
            let pushes = rig.push();
            arrivals.extend(delays.into_iter().map(|delay| (delay, pushes.clone())));
        }
        arrivals.sort_by_key(|(delay, _)| *delay);
        for (_, pushes) in arrivals {
            rig.arrive(pushes);
        }
        for _ in 0..10 {
            rig.beat(1);
            prop_assert_eq!(rig.is_lossless_since(search), is_whole);
        }
        prop_assert!(rig.is_lossless_since(rig.now));
    }
}

#[test]
fn announced_losses_and_restarts_reach_the_peer_and_then_expire() {
    let causes: [fn(&mut Rig); 4] = [
        |rig| rig.sender.announce_loss(rig.now),
        |rig| rig.sender.view_changed(rig.now, view(&NODES)),
        |rig| rig.sender = ledger("n0", rig.now, 4 << 40),
        |rig| rig.sender = ledger("n0", rig.now, 6 << 40),
    ];
    for cause in causes {
        let mut rig = Rig::settled();
        cause(&mut rig);
        rig.beat(3);
        assert!(!rig.is_lossless_since(rig.now), "a commit may still complete");
        let search = rig.now;
        rig.beat(7);
        assert!(!rig.is_lossless_since(search) && rig.is_lossless_since(rig.now));
    }
}

#[test]
fn old_silent_and_unreachable_nodes_keep_sessions_checking() {
    let mut rig = Rig::settled();
    for _ in 0..20 {
        rig.now = rig.now.plus_ms(SILENCE_MS);
        let mut pushes = rig.push();
        pushes[0].number = None;
        rig.arrive(pushes);
        assert_eq!(rig.receiver.lossless_since(rig.now), None);
        rig.receiver.heartbeat(rig.now);
    }
    rig.receiver.view_changed(rig.now, view(&["n1"]));
    rig.now = rig.now.plus_ms(FAILED_MS);
    rig.receiver.heartbeat(rig.now);
    assert_eq!(rig.receiver.lossless_since(rig.now), None, "it is in the roster");
    rig.receiver.set_roster(rig.now, Vec::new());
    assert_eq!(
        rig.receiver.lossless_since(rig.now),
        None,
        "the roster is unknown"
    );
    rig.receiver.set_roster(rig.now, vec![node("n1")]);
    let since = rig.receiver.lossless_since(rig.now);
    assert_eq!(since, Some(rig.now.plus_ms(AFTERMATH_MS)));
}

#[test]
fn open_gaps_are_bounded() {
    let mut rig = Rig::settled();
    for _ in 0..=GAPS_MAX {
        rig.push();
        let pushes = rig.push();
        rig.arrive(pushes);
    }
    let since = rig.receiver.lossless_since(rig.now);
    assert_eq!(since, Some(rig.now.plus_ms(AFTERMATH_MS)));
}

#[test]
fn node_outside_the_roster_is_missed_unless_it_drained() {
    for drains in [false, true] {
        let (mut ledger, now) = (ledger("n1", Moment(0), 0), Moment(0));
        if drains {
            let leaving = View::clone(&view(&["n1"])).with_leaving([node("n0")]);
            ledger.view_changed(now, Arc::new(leaving));
        }
        ledger.view_changed(now, view(&["n1"]));
        ledger.set_roster(now, vec![node("n1")]);
        assert_eq!(ledger.lossless_since(now).is_some(), drains);
    }
}
