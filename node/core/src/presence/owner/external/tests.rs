use super::*;
use crate::fixture::{account, node, view};
use crate::id::{DeviceClass, Generation};
use crate::presence::{Config, DeviceLimits, Lookup, OwnerEvent, Snapshot};

/// The owner on node `a`, with an external store.
struct Rig {
    owner: Owner,
    now: u64,
    /// An account whose primary is `a`.
    alice: AccountId,
}

impl Rig {
    fn new() -> Self {
        let view = view(&["a", "b"]);
        let mut accounts = (0..).map(|number| account(&format!("a{number}")));
        let alice = accounts.find(|it| placement::shard_owners_of(it, &view).primary == Some(&node("a")));
        let devices = Some(DeviceLimits {
            per_account: 1,
            per_class: 1,
            login_interval_ms: 0,
        });
        let config = Config {
            devices,
            ..Config::default()
        };
        let mut rig = Self {
            owner: Owner::new(config, node("a"), view, Moment(0)),
            now: 0,
            alice: alice.unwrap(),
        };
        rig.store(StoreEvent::Reset(StoreKind::External));
        rig.heartbeats(&[]);
        rig
    }

    fn run(&mut self, event: OwnerEvent) -> Vec<OwnerEffect> {
        let mut effects = Vec::new();
        self.owner.handle(Moment(self.now), event, &mut effects);
        effects
    }

    fn store(&mut self, event: StoreEvent) -> Vec<OwnerEffect> {
        self.run(OwnerEvent::Store(event))
    }

    fn wait(&mut self, milliseconds: u64) -> Vec<OwnerEffect> {
        self.now += milliseconds;
        self.run(OwnerEvent::Timer)
    }

    fn heartbeats(&mut self, missing: &[SessionId]) {
        self.heartbeats_under(&self.owner.view.clone(), missing);
    }

    fn heartbeats_under(&mut self, view: &View, missing: &[SessionId]) {
        for from in view.with_sessions() {
            self.store(StoreEvent::Renewed {
                from: from.clone(),
                request: 1,
                view: view.hash(),
                whole: true,
                missing: missing.to_vec(),
            });
        }
    }

    fn session(&self, number: u64) -> Registration {
        let entry = SessionEntry {
            session: SessionId(number),
            node: node("b"),
            class: DeviceClass(1),
            generation: Generation(1),
            logged_in_ms: number,
            sessions_max: 0,
            foreign: None,
        };
        let account = self.alice.clone();
        Registration { account, entry }
    }

    fn entries(&self, sessions: &[u64]) -> Vec<SessionEntry> {
        sessions
            .iter()
            .map(|number| self.session(*number).entry)
            .collect()
    }

    /// The result of a lookup for which the store returns these sessions.
    fn lookup(&mut self, sessions: &[u64]) -> Lookup {
        let effects = self.store(StoreEvent::Found {
            from: node("b"),
            request: 1,
            accounts: vec![(self.alice.clone(), self.entries(sessions))],
        });
        let [OwnerEffect::LookupAnswer { lookups, .. }] = &effects[..] else {
            panic!("{effects:?}");
        };
        lookups[0].clone()
    }

    fn checked(&mut self, sessions: &[u64]) -> Vec<OwnerEffect> {
        self.store(StoreEvent::Checked(vec![(
            self.alice.clone(),
            self.entries(sessions),
        )]))
    }

    fn check(&self) -> OwnerEffect {
        OwnerEffect::Store(StoreRequest::Accounts(vec![self.alice.clone()]))
    }

    fn departure(&self, session: u64) -> Departure {
        Departure {
            account: self.alice.clone(),
            sessions: self.entries(&[session]),
        }
    }

    /// Session 1 ends, and the absence period passes.
    fn log_out(&mut self) {
        self.store(StoreEvent::Removed(vec![(self.session(1), Vec::new())]));
        assert_eq!(self.wait(5_000), [self.check()]);
    }
}

#[test]
fn an_emptied_store_proves_nothing_until_heartbeats_have_refilled_it() {
    let mut rig = Rig::new();
    let unknown = Lookup::Unknown { seen: Vec::new() };
    assert_eq!(rig.lookup(&[]), Lookup::Nobody);
    rig.log_out();
    rig.store(StoreEvent::Reset(StoreKind::External));
    assert_eq!(rig.lookup(&[]), unknown);
    assert_eq!(rig.checked(&[]), []);
    rig.heartbeats(&[SessionId(2)]);
    assert_eq!(rig.lookup(&[]), unknown);
    rig.heartbeats(&[]);
    assert_eq!(rig.lookup(&[2]), Lookup::Found(rig.entries(&[2])));
    assert_eq!(rig.checked(&[]), [OwnerEffect::Gone(vec![rig.departure(1)])]);
}

#[test]
fn heartbeats_that_precede_their_view_count_unless_the_store_was_reset() {
    for is_reset in [false, true] {
        let mut rig = Rig::new();
        let next = view(&["a"]);
        rig.alice = (0..)
            .map(|number| account(&format!("a{number}")))
            .find(|it| !rig.owner.is_primary(placement::of_account(it)))
            .unwrap();
        rig.heartbeats_under(&next, &[]);
        if is_reset {
            rig.store(StoreEvent::Reset(StoreKind::External));
        }
        rig.run(OwnerEvent::ViewChanged(next));
        assert_eq!(rig.lookup(&[]) == Lookup::Nobody, !is_reset);
    }
}

#[test]
fn snapshots_carry_no_completeness_between_stores() {
    let mut rig = Rig::new();
    let shard = placement::shard(&rig.alice);
    let sent = rig.owner.snapshots(Moment(0), &node("b"), &[shard]);
    assert!(!sent[0].complete);
    rig.store(StoreEvent::Reset(StoreKind::External));
    let snapshots = vec![Snapshot {
        shard,
        complete: true,
        entries: vec![(rig.session(1), 0)],
        departures: Vec::new(),
    }];
    let from = node("b");
    rig.run(OwnerEvent::SnapshotArrived { from, snapshots });
    assert!(rig.owner.is_empty());
    assert_eq!(rig.lookup(&[]), Lookup::Unknown { seen: Vec::new() });
}

#[test]
fn a_departure_is_dropped_if_the_store_has_another_session() {
    let mut rig = Rig::new();
    rig.log_out();
    assert_eq!(rig.checked(&[2]), []);
    assert_eq!(rig.wait(20_000), []);
}

#[test]
fn a_login_during_the_announcement_is_reported() {
    let mut rig = Rig::new();
    rig.log_out();
    rig.checked(&[]);
    assert!(
        rig.run(OwnerEvent::Told(vec![rig.alice.clone()]))
            .contains(&rig.check())
    );
    assert_eq!(rig.checked(&[2]), [OwnerEffect::Back(vec![rig.session(2)])]);
}

#[test]
fn an_expired_last_session_is_passed_to_both_owners() {
    let mut rig = Rig::new();
    assert_eq!(
        rig.store(StoreEvent::Expired(vec![(rig.session(1), rig.entries(&[2]))])),
        []
    );
    let effects = rig.store(StoreEvent::Expired(vec![(rig.session(2), Vec::new())]));
    let passed = effects.into_iter().map(|effect| match effect {
        OwnerEffect::Replicate { to, changes } => (to, changes.departures),
        other => panic!("{other:?}"),
    });
    assert_eq!(
        Vec::from_iter(passed),
        ["a", "b"].map(|owner| (node(owner), vec![rig.departure(2)]))
    );
}

#[test]
fn sessions_of_a_lost_node_are_announced_and_then_removed() {
    let mut rig = Rig::new();
    let effects = rig.run(OwnerEvent::ViewChanged(view(&["a"])));
    assert!(effects.contains(&OwnerEffect::Store(StoreRequest::Node(node("b")))));
    rig.heartbeats(&[]);
    assert_eq!(rig.lookup(&[1]), Lookup::Nobody);
    rig.store(StoreEvent::Orphaned(vec![rig.session(1)]));
    assert_eq!(rig.wait(5_000), [rig.check()]);
    assert_eq!(rig.checked(&[1]), [OwnerEffect::Gone(vec![rig.departure(1)])]);
    let effects = rig.run(OwnerEvent::Told(vec![rig.alice.clone()]));
    assert!(effects.contains(&OwnerEffect::Store(StoreRequest::Remove(vec![rig.session(1)]))));
}

#[test]
fn an_eviction_is_repeated_until_the_session_has_ended() {
    let mut rig = Rig::new();
    let eviction = OwnerEffect::Yield {
        to: node("b"),
        sessions: vec![SessionId(1)],
    };
    let effects = rig.store(StoreEvent::Registered {
        from: node("b"),
        request: 1,
        sessions: vec![(rig.session(2), rig.entries(&[1, 2]))],
    });
    assert!(effects.contains(&eviction));
    assert_eq!(rig.wait(5_000), [rig.check()]);
    assert_eq!(rig.checked(&[1, 2]), [eviction]);
    assert_eq!(rig.wait(5_000), [rig.check()]);
    assert_eq!(rig.checked(&[2]), []);
    assert_eq!(rig.wait(5_000), []);
}
