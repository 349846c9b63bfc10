use super::*;
use crate::fixture::{node, view};
use crate::id::{DeviceClass, Generation, SessionId};
use crate::presence::OwnerEvent;
use crate::view::View;
use std::sync::Arc;

fn account_of(primary: &str, view: &View) -> AccountId {
    (0..)
        .map(|number| AccountId::new(format!("a{number}")).unwrap())
        .find(|account| placement::shard_owners_of(account, view).primary == Some(&node(primary)))
        .unwrap()
}

fn session(account: &AccountId, number: u64, at: &str) -> Registration {
    let entry = SessionEntry {
        session: SessionId(number),
        node: node(at),
        class: DeviceClass(1),
        generation: Generation(1),
        logged_in_ms: number,
        sessions_max: 0,
        foreign: None,
    };
    Registration {
        account: account.clone(),
        entry,
    }
}

fn run(owner: &mut Owner, now: u64, event: OwnerEvent) -> Vec<OwnerEffect> {
    let mut effects = Vec::new();
    owner.handle(Moment(now), event, &mut effects);
    effects
}

fn register(owner: &mut Owner, now: u64, registration: &Registration) -> Vec<OwnerEffect> {
    let event = OwnerEvent::Register {
        from: registration.entry.node.clone(),
        request: 1,
        registrations: vec![registration.clone()],
    };
    run(owner, now, event)
}

fn unregister(owner: &mut Owner, now: u64, registration: &Registration) {
    let registrations = vec![registration.clone()];
    run(owner, now, OwnerEvent::Unregister { registrations });
}

/// Sends a complete heartbeat from every node of the view, with these sessions.
fn report(owner: &mut Owner, now: u64, view: &View, sessions: &[(&str, u64)]) {
    for other in view.nodes() {
        let own = sessions.iter().filter(|(at, _)| node(at) == other.name);
        let event = OwnerEvent::Heartbeat {
            from: other.name.clone(),
            request: 1,
            view: view.hash(),
            whole: true,
            sessions: own.map(|(_, session)| SessionId(*session)).collect(),
        };
        run(owner, now, event);
    }
}

fn certain(name: &str, view: &Arc<View>) -> Owner {
    let mut owner = Owner::new(Config::default(), node(name), view.clone(), Moment(0));
    report(&mut owner, 0, view, &[]);
    owner
}

/// Returns the accounts that are announced as offline at a moment.
fn gone(owner: &mut Owner, now: u64) -> Vec<AccountId> {
    let effects = run(owner, now, OwnerEvent::Timer).into_iter();
    let gone = effects.filter_map(|effect| match effect {
        OwnerEffect::Gone(departures) => Some(departures),
        _ => None,
    });
    gone.flatten().map(|departure| departure.account).collect()
}

fn back(effects: &[OwnerEffect]) -> usize {
    let back = effects.iter().map(|effect| match effect {
        OwnerEffect::Back(sessions) => sessions.len(),
        _ => 0,
    });
    back.sum()
}

/// Delivers an owner's replicated writes to the other owner.
fn pass_on(effects: Vec<OwnerEffect>, from: &str, now: u64, other: &mut Owner) {
    for effect in effects {
        if let OwnerEffect::Replicate { changes, .. } = effect {
            let from = node(from);
            run(other, now, OwnerEvent::Replicate { from, changes });
        }
    }
}

#[test]
fn departure_is_announced_once_and_a_reconnect_is_not() {
    let view = view(&["n0"]);
    let mut owner = certain("n0", &view);
    let [stays, returns] = ["gone", "back"].map(|name| AccountId::new(name).unwrap());
    for account in [&stays, &returns] {
        let only = session(account, 1, "n0");
        register(&mut owner, 0, &only);
        unregister(&mut owner, 1_000, &only);
    }
    assert_eq!(gone(&mut owner, 5_900), []);
    register(&mut owner, 5_900, &session(&returns, 2, "n0"));
    assert_eq!(gone(&mut owner, 6_500), std::slice::from_ref(&stays));
    assert_eq!(gone(&mut owner, 9_000), [], "the announcement is in progress");
    assert_eq!(
        gone(&mut owner, 17_000),
        std::slice::from_ref(&stays),
        "the announcement was not confirmed"
    );
    run(&mut owner, 17_100, OwnerEvent::Told(vec![stays]));
    assert_eq!(gone(&mut owner, 30_000), [], "its session was not renewed");
    assert_eq!(gone(&mut owner, 36_000), [returns]);
}

#[test]
fn account_with_another_session_has_no_departure() {
    let view = view(&["n0"]);
    let mut owner = certain("n0", &view);
    let account = AccountId::new("alice").unwrap();
    let [one, other] = [1, 2].map(|number| session(&account, number, "n0"));
    register(&mut owner, 0, &one);
    register(&mut owner, 0, &other);
    unregister(&mut owner, 100, &one);
    assert_eq!(gone(&mut owner, 10_000), []);
}

#[test]
fn surviving_owner_announces_departures_of_a_failed_node() {
    let three = view(&["n0", "n1", "n2"]);
    let mut primary = certain("n1", &three);
    let mut follower = certain("n0", &three);
    let account = (0..)
        .map(|number| AccountId::new(format!("a{number}")).unwrap())
        .find(|account| {
            let owners = placement::shard_owners_of(account, &three);
            owners.primary == Some(&node("n1")) && owners.follower == Some(&node("n0"))
        })
        .unwrap();
    let on_the_dead = session(&account, 1, "n1");
    let effects = register(&mut primary, 0, &on_the_dead);
    pass_on(effects, "n1", 0, &mut follower);
    // The node of the session was the primary as well.
    let two = view(&["n0", "n2"]);
    run(&mut follower, 1_000, OwnerEvent::ViewChanged(two.clone()));
    if placement::shard_owners_of(&account, &two).primary == Some(&node("n0")) {
        assert_eq!(gone(&mut follower, 7_000), [], "others may register it yet");
        report(&mut follower, 7_100, &two, &[]);
        assert_eq!(gone(&mut follower, 8_000), [account]);
    } else {
        // The new primary gets the departure from a snapshot.
        let mut new = Owner::new(Config::default(), node("n2"), two.clone(), Moment(1_000));
        let shards = vec![placement::shard(&account)];
        let from = node("n2");
        let effects = run(&mut follower, 1_100, OwnerEvent::SnapshotAsked { from, shards });
        let Some(OwnerEffect::SendSnapshot { snapshots, .. }) = effects.into_iter().next() else {
            panic!("no snapshot");
        };
        let from = node("n0");
        run(&mut new, 1_200, OwnerEvent::SnapshotArrived { from, snapshots });
        report(&mut new, 1_300, &two, &[]);
        assert_eq!(gone(&mut new, 8_000), [account]);
    }
}

#[test]
fn incomplete_owner_announces_no_departure() {
    let two = view(&["n0", "n1"]);
    let account = account_of("n0", &two);
    let mut owner = Owner::new(Config::default(), node("n0"), two.clone(), Moment(0));
    let [phone, desk] = [(1, "n0"), (2, "n1")].map(|(number, at)| session(&account, number, at));
    register(&mut owner, 0, &phone);
    unregister(&mut owner, 100, &phone);
    // The other session has not been registered again yet.
    assert_eq!(gone(&mut owner, 30_000), []);
    register(&mut owner, 30_100, &desk);
    report(&mut owner, 30_200, &two, &[("n1", 2)]);
    assert_eq!(gone(&mut owner, 40_000), []);
}

#[test]
fn expired_session_that_is_still_open_is_announced_as_back() {
    let two = view(&["n0", "n1"]);
    let account = account_of("n0", &two);
    let mut owner = certain("n0", &two);
    let silent = session(&account, 1, "n1");
    register(&mut owner, 0, &silent);
    assert_eq!(gone(&mut owner, 16_000), [], "it has just expired");
    assert_eq!(gone(&mut owner, 22_000), std::slice::from_ref(&account));
    run(&mut owner, 22_100, OwnerEvent::Told(vec![account.clone()]));
    assert_eq!(back(&register(&mut owner, 30_000, &silent)), 1);
    // A new login is announced by its own node.
    unregister(&mut owner, 31_000, &silent);
    assert_eq!(gone(&mut owner, 37_000), std::slice::from_ref(&account));
    let login = session(&account, 2, "n1");
    assert_eq!(back(&register(&mut owner, 37_100, &login)), 0);
    let told = run(&mut owner, 37_200, OwnerEvent::Told(vec![account]));
    assert_eq!(back(&told), 1, "it reconnected during the announcement");
}

#[test]
fn reconnect_during_the_announcement_stops_its_retries() {
    let view = view(&["n0"]);
    let mut owner = certain("n0", &view);
    let account = AccountId::new("alice").unwrap();
    let only = session(&account, 1, "n0");
    register(&mut owner, 0, &only);
    unregister(&mut owner, 100, &only);
    assert_eq!(gone(&mut owner, 6_000), std::slice::from_ref(&account));
    register(&mut owner, 14_000, &session(&account, 2, "n0"));
    let effects = run(&mut owner, 16_500, OwnerEvent::Timer);
    assert_eq!(back(&effects), 1);
    assert_eq!(gone(&mut owner, 17_500), []);
}

#[test]
fn other_owner_does_not_repeat_an_announcement() {
    let two = view(&["n0", "n1"]);
    let account = account_of("n0", &two);
    let mut primary = certain("n0", &two);
    let mut follower = certain("n1", &two);
    let only = session(&account, 1, "n1");
    let effects = register(&mut primary, 0, &only);
    pass_on(effects, "n0", 0, &mut follower);
    unregister(&mut primary, 100, &only);
    unregister(&mut follower, 100, &only);
    assert_eq!(gone(&mut primary, 6_000), std::slice::from_ref(&account));
    let effects = run(&mut primary, 6_100, OwnerEvent::Told(vec![account]));
    pass_on(effects, "n0", 6_100, &mut follower);
    let one = view(&["n1"]);
    run(&mut follower, 7_000, OwnerEvent::ViewChanged(one.clone()));
    report(&mut follower, 7_100, &one, &[]);
    assert_eq!(gone(&mut follower, 20_000), []);
}
