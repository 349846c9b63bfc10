//! Deliveries to cached sessions.

use super::*;

/// A home whose accounts all have their presence on another node.
fn rig(busy_accounts: usize, max_accounts: usize) -> Rig {
    let config = Config {
        locations: LocationConfig {
            busy_accounts,
            max_accounts,
            lookup_interval_ms: 200,
        },
        ..Config::default()
    };
    let delivery = Delivery::new(config, node("home"), view(&["n0"]));
    Rig { delivery, now: 0 }
}

fn commit(rig: &mut Rig, to: &str) -> Vec<Effect> {
    let mut committed = committed();
    committed.others = vec![account(to)];
    rig.event(Event::Committed(vec![committed]))
}

fn answer(rig: &mut Rig, asked: &[Effect], lookup: Lookup) -> Vec<Effect> {
    let request = request(asked);
    let lookups = vec![lookup];
    rig.event(Event::Answered { request, lookups })
}

fn found(sessions: &[u64]) -> Lookup {
    Lookup::Found(sessions.iter().map(|id| session(*id, "n0")).collect())
}

/// Commits a message whose recipient is looked up at once, and has session 7.
fn look_up(rig: &mut Rig, to: &str) {
    let asked = commit(rig, to);
    assert_eq!(served(&answer(rig, &asked, found(&[7]))).len(), 1);
}

fn served(effects: &[Effect]) -> Vec<(u64, Option<Seq>)> {
    let pushes = pushes(effects).iter();
    pushes.map(|push| (session_of(push).0, push.cursor)).collect()
}

fn is_cached(rig: &mut Rig, to: &str) -> bool {
    matches!(commit(rig, to)[..], [Effect::Send { .. }])
}

#[test]
fn deferred_lookup_serves_only_new_sessions_and_without_the_old_cursor() {
    let mut rig = rig(0, 8);
    look_up(&mut rig, "b");
    for now in [10, 150] {
        rig.now = now;
        assert_eq!(served(&commit(&mut rig, "b")), [(7, Some(Seq(2)))]);
    }
    let asked = rig.timer();
    assert_eq!(rig.now, 200);
    let effects = answer(&mut rig, &asked, found(&[7, 8]));
    assert_eq!(served(&effects), [(8, None), (8, None)]);
    assert_eq!(rig.delivery.pending(), 0);
    assert_eq!(served(&commit(&mut rig, "b")).len(), 2);
}

#[test]
fn cache_is_used_only_while_many_accounts_are_active() {
    let mut rig = rig(2, 8);
    for _ in 0..3 {
        look_up(&mut rig, "b");
    }
    look_up(&mut rig, "c");
    for (now, expected) in [(0, true), (1_999, true), (2_000, false)] {
        rig.now = now;
        assert_eq!(is_cached(&mut rig, "b"), expected, "at {now}");
    }
}

#[test]
fn offline_unknown_old_and_surplus_accounts_are_looked_up_at_once() {
    let unknown = Lookup::Unknown {
        seen: vec![session(7, "n0")],
    };
    for lookup in [Lookup::Nobody, unknown] {
        let mut rig = rig(0, 8);
        look_up(&mut rig, "b");
        assert!(is_cached(&mut rig, "b"));
        let asked = rig.timer();
        answer(&mut rig, &asked, lookup);
        assert!(!is_cached(&mut rig, "b"));
    }

    let mut rig = rig(0, 2);
    for to in ["b", "c", "d"] {
        look_up(&mut rig, to);
    }
    assert_eq!(
        ["b", "c", "d"].map(|to| is_cached(&mut rig, to)),
        [false, true, true]
    );
    rig.now = 30_000;
    assert!(!is_cached(&mut rig, "d"));
}
