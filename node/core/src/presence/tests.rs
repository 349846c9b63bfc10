use super::*;
use crate::fixture::{node, view, view_with_leaving};
use crate::placement;
use crate::time::Moment;

/// Returns an account whose primary in `view` is the given node.
pub(super) fn account_of(primary: &str, view: &View) -> AccountId {
    (0..)
        .map(|number| AccountId::new(format!("a{number}")).unwrap())
        .find(|account| placement::shard_owners_of(account, view).primary == Some(&node(primary)))
        .unwrap()
}

pub(super) fn registration(account: &AccountId, session: u64, at: &str, generation: u64) -> Registration {
    let entry = SessionEntry {
        session: SessionId(session),
        node: node(at),
        class: DeviceClass(1),
        generation: Generation(generation),
        logged_in_ms: session,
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

fn heartbeat(from: &str, view: &View, sessions: &[u64]) -> OwnerEvent {
    OwnerEvent::Heartbeat {
        from: node(from),
        request: 1,
        view: view.hash(),
        whole: true,
        sessions: sessions.iter().map(|session| SessionId(*session)).collect(),
    }
}

fn register(owner: &mut Owner, now: u64, registration: Registration) -> Vec<OwnerEffect> {
    let from = registration.entry.node.clone();
    run(
        owner,
        now,
        OwnerEvent::Register {
            from,
            request: 1,
            registrations: vec![registration],
        },
    )
}

/// An owner that every node of the view has reported to.
fn complete(name: &str, view: &Arc<View>) -> Owner {
    let mut owner = Owner::new(Config::default(), node(name), view.clone(), Moment(0));
    for other in view.nodes() {
        run(&mut owner, 0, heartbeat(other.name.as_str(), view, &[]));
    }
    owner
}

#[test]
fn offline_is_certain_only_after_every_node_has_reported() {
    let view = view(&["n0", "n1"]);
    let account = account_of("n0", &view);
    let mut owner = Owner::new(Config::default(), node("n0"), view.clone(), Moment(0));
    assert_eq!(
        owner.lookup(Moment(0), &account),
        Lookup::Unknown { seen: vec![] }
    );
    run(&mut owner, 0, heartbeat("n0", &view, &[]));
    assert_eq!(
        owner.lookup(Moment(0), &account),
        Lookup::Unknown { seen: vec![] }
    );
    run(&mut owner, 0, heartbeat("n1", &view, &[]));
    assert_eq!(owner.lookup(Moment(0), &account), Lookup::Nobody);
    let other = account_of("n1", &view);
    assert_eq!(owner.lookup(Moment(0), &other), Lookup::Unknown { seen: vec![] });
}

#[test]
fn heartbeat_with_missing_sessions_leaves_shards_incomplete() {
    let view = view(&["n0", "n1"]);
    let account = account_of("n0", &view);
    let mut owner = Owner::new(Config::default(), node("n0"), view.clone(), Moment(0));
    run(&mut owner, 0, heartbeat("n0", &view, &[]));
    let effects = run(&mut owner, 0, heartbeat("n1", &view, &[9]));
    assert!(
        matches!(&effects[..], [OwnerEffect::HeartbeatAnswer { missing, .. }] if *missing == [SessionId(9)])
    );
    assert!(matches!(
        owner.lookup(Moment(0), &account),
        Lookup::Unknown { .. }
    ));
    register(&mut owner, 0, registration(&account, 9, "n1", 1));
    run(&mut owner, 0, heartbeat("n1", &view, &[9]));
    assert!(matches!(owner.lookup(Moment(0), &account), Lookup::Found(entries) if entries.len() == 1));
}

#[test]
fn primary_accepts_and_replicates_writes() {
    let view = view(&["n0", "n1"]);
    let account = account_of("n0", &view);
    let mut primary = complete("n0", &view);
    let mut follower = complete("n1", &view);
    let refused = register(&mut follower, 0, registration(&account, 1, "n1", 1));
    assert!(matches!(&refused[..], [OwnerEffect::Registered { refused, .. }] if *refused == [SessionId(1)]));
    let effects = register(&mut primary, 0, registration(&account, 1, "n1", 1));
    let [
        OwnerEffect::Replicate { to, changes },
        OwnerEffect::Registered { refused, .. },
    ] = &effects[..]
    else {
        panic!("{effects:?}")
    };
    assert_eq!((to, refused.len()), (&node("n1"), 0));
    run(
        &mut follower,
        0,
        OwnerEvent::Replicate {
            from: node("n0"),
            changes: changes.clone(),
        },
    );
    let Lookup::Unknown { seen } = follower.lookup(Moment(0), &account) else {
        panic!()
    };
    assert_eq!(seen.len(), 1);
}

#[test]
fn entries_expire_and_leave_with_their_node() {
    let two = view(&["n0", "n1"]);
    let account = account_of("n0", &two);
    let mut owner = complete("n0", &two);
    register(&mut owner, 0, registration(&account, 1, "n1", 1));
    run(&mut owner, 10_000, heartbeat("n1", &two, &[1]));
    assert!(matches!(owner.lookup(Moment(24_999), &account), Lookup::Found(_)));
    assert_eq!(owner.lookup(Moment(25_000), &account), Lookup::Nobody);
    register(&mut owner, 25_000, registration(&account, 2, "n1", 1));
    let one = view(&["n0"]);
    run(&mut owner, 25_001, OwnerEvent::ViewChanged(one.clone()));
    run(&mut owner, 25_002, heartbeat("n0", &one, &[]));
    assert_eq!(owner.lookup(Moment(25_003), &account), Lookup::Nobody);
    assert!(owner.is_empty());
}

#[test]
fn sessions_of_a_draining_node_are_found_until_it_leaves() {
    let all = view(&["n0", "n1", "n2"]);
    let draining = view_with_leaving(&["n0", "n1"], &["n2"]);
    let account = account_of("n0", &draining);
    let found = |owner: &Owner, now: u64| match owner.lookup(Moment(now), &account) {
        Lookup::Found(entries) => entries.iter().map(|entry| entry.session.0).collect(),
        Lookup::Nobody | Lookup::Unknown { .. } => Vec::new(),
    };
    let mut owner = Owner::new(Config::default(), node("n0"), all, Moment(0));
    run(&mut owner, 1, OwnerEvent::ViewChanged(draining.clone()));
    // Like any other node, it registers its sessions with the owners that took over its shards.
    let effects = register(&mut owner, 2, registration(&account, 1, "n2", 1));
    assert!(matches!(&effects[..], [.., OwnerEffect::Registered { refused, .. }] if refused.is_empty()));
    for from in ["n0", "n1"] {
        run(&mut owner, 3, heartbeat(from, &draining, &[]));
    }
    assert!(found(&owner, 3).is_empty(), "n2 may have others");
    run(&mut owner, 4, heartbeat("n2", &draining, &[1]));
    assert_eq!(found(&owner, 4), [1]);
    run(&mut owner, 5, OwnerEvent::ViewChanged(view(&["n0", "n1"])));
    assert_eq!(
        owner.lookup(Moment(5), &account),
        Lookup::Nobody,
        "and that is certain"
    );
}

#[test]
fn higher_generation_wins() {
    let view = view(&["n0"]);
    let account = account_of("n0", &view);
    let mut owner = complete("n0", &view);
    register(&mut owner, 0, registration(&account, 1, "n0", 5));
    register(&mut owner, 0, registration(&account, 1, "n0", 4));
    run(
        &mut owner,
        0,
        OwnerEvent::Unregister {
            registrations: vec![registration(&account, 1, "n0", 4)],
        },
    );
    let Lookup::Found(entries) = owner.lookup(Moment(0), &account) else {
        panic!()
    };
    assert_eq!(entries[0].generation, Generation(5));
    run(
        &mut owner,
        0,
        OwnerEvent::Unregister {
            registrations: vec![registration(&account, 1, "n0", 5)],
        },
    );
    assert_eq!(owner.lookup(Moment(0), &account), Lookup::Nobody);
}

#[test]
fn new_primary_warms_up_from_a_complete_snapshot() {
    let before = view(&["n0"]);
    let after = view(&["n0", "n1"]);
    let account = account_of("n1", &after);
    let mut old = complete("n0", &before);
    register(&mut old, 0, registration(&account, 1, "n0", 1));
    register(&mut old, 0, registration(&account, 2, "n0", 1));
    run(&mut old, 1, OwnerEvent::ViewChanged(after.clone()));
    let mut new = Owner::new(Config::default(), node("n1"), view(&["n1"]), Moment(0));
    let effects = run(&mut new, 1, OwnerEvent::ViewChanged(after.clone()));
    assert!(effects.is_empty() || matches!(&effects[..], [OwnerEffect::AskSnapshot { .. }]));
    let shards = vec![placement::shard(&account)];
    let effects = run(
        &mut old,
        2,
        OwnerEvent::SnapshotAsked {
            from: node("n1"),
            shards,
        },
    );
    let [OwnerEffect::SendSnapshot { snapshots, .. }] = &effects[..] else {
        panic!("{effects:?}")
    };
    // A session that ended meanwhile does not come back with the snapshot.
    run(
        &mut new,
        2,
        OwnerEvent::Unregister {
            registrations: vec![registration(&account, 2, "n0", 1)],
        },
    );
    let snapshots = snapshots.clone();
    run(
        &mut new,
        3,
        OwnerEvent::SnapshotArrived {
            from: node("n0"),
            snapshots,
        },
    );
    let Lookup::Found(entries) = new.lookup(Moment(3), &account) else {
        panic!()
    };
    assert_eq!(
        entries.iter().map(|entry| entry.session).collect::<Vec<_>>(),
        [SessionId(1)]
    );
}

#[test]
fn giving_up_empties_shards_and_marks_them_incomplete() {
    let view = view(&["n0"]);
    let account = account_of("n0", &view);
    let mut owner = complete("n0", &view);
    register(&mut owner, 0, registration(&account, 1, "n0", 1));
    run(&mut owner, 0, OwnerEvent::GiveUp);
    assert_eq!(
        owner.lookup(Moment(0), &account),
        Lookup::Unknown { seen: vec![] }
    );
}

fn compare(owner: &mut Owner, now: u64, from: &str, view: &View, sessions: &[u64]) -> Comparison {
    let mut digest = Box::<Digest>::default();
    sessions
        .iter()
        .for_each(|session| digest.add(SessionId(*session)));
    let event = OwnerEvent::Compare {
        from: node(from),
        view: view.hash(),
        digest,
    };
    match &run(owner, now, event)[..] {
        [OwnerEffect::Compared { comparison, .. }] => *comparison,
        other => panic!("{other:?}"),
    }
}

/// Every node must compute the same digest.
#[test]
fn digest_sums_the_hashes_of_big_endian_ids_by_bucket() {
    let hash = placement::hash(&[0, 0, 0, 0, 0, 0, 1, 2]);
    let mut digest = Digest::default();
    digest.add(SessionId(0x102));
    assert_eq!(digest.0[(hash % 32) as usize], hash);
    assert_eq!(digest.differing(&Digest::default()), Buckets(1 << (hash % 32)));
}

#[test]
fn digest_renews_all_but_the_buckets_that_differ() {
    let view = view(&["n0", "n1"]);
    let account = account_of("n0", &view);
    let mut owner = complete("n0", &view);
    let all = Vec::from_iter(1..=100);
    for session in &all {
        register(&mut owner, 0, registration(&account, *session, "n1", 1));
    }
    assert!(
        compare(&mut owner, 10_000, "n1", &view, &all)
            .differing
            .is_empty()
    );
    // The logout of session 100 is lost.
    let comparison = compare(&mut owner, 15_000, "n1", &view, &all[..99]);
    let bucket = digest::bucket(SessionId(100));
    assert_eq!(
        (comparison.differing, comparison.needs_list),
        (Buckets(1 << bucket), false)
    );
    let listed = Vec::from_iter((1..100).filter(|session| digest::bucket(SessionId(*session)) == bucket));
    assert!(!listed.is_empty());
    let effects = run(&mut owner, 15_000, heartbeat("n1", &view, &listed));
    assert_eq!(effects.len(), 1, "the follower gets its own digest");
    compare(&mut owner, 20_000, "n1", &view, &all[..99]);
    run(&mut owner, 25_000, OwnerEvent::Timer);
    assert_eq!(owner.len(), 99);
    assert!(
        compare(&mut owner, 25_000, "n1", &view, &all[..99])
            .differing
            .is_empty()
    );
}

#[test]
fn sessions_of_a_slow_node_outlast_late_digests_and_lists() {
    let view = view(&["n0", "n1"]);
    let account = account_of("n0", &view);
    let mut owner = complete("n0", &view);
    register(&mut owner, 0, registration(&account, 1, "n1", 1));
    let is_online = |owner: &mut Owner, now| {
        run(owner, now, OwnerEvent::Timer);
        owner.lookup(Moment(now), &account) != Lookup::Nobody
    };
    compare(&mut owner, 0, "n1", &view, &[1]);
    assert!(is_online(&mut owner, 60_000));
    // Every bucket differs, and no list arrives.
    let many = Vec::from_iter(1..1_000);
    for now in (60_000..=100_000).step_by(5_000) {
        compare(&mut owner, now, "n1", &view, &many);
        assert!(is_online(&mut owner, now));
    }
    assert!(!is_online(&mut owner, 225_000));
}

#[test]
fn only_a_matching_digest_of_the_same_view_completes_shards() {
    let other_view = view(&["n0", "n1", "n2"]);
    let view = view(&["n0", "n1"]);
    let account = account_of("n0", &view);
    let mut owner = Owner::new(Config::default(), node("n0"), view.clone(), Moment(0));
    compare(&mut owner, 0, "n0", &view, &[]);
    assert!(compare(&mut owner, 0, "n1", &view, &[9]).needs_list);
    assert!(!compare(&mut owner, 0, "n1", &other_view, &[]).needs_list);
    assert_eq!(
        owner.lookup(Moment(0), &account),
        Lookup::Unknown { seen: vec![] }
    );
    assert!(!compare(&mut owner, 0, "n1", &view, &[]).needs_list);
    assert_eq!(owner.lookup(Moment(0), &account), Lookup::Nobody);
    run(
        &mut owner,
        0,
        OwnerEvent::Store(StoreEvent::Reset(StoreKind::External)),
    );
    assert!(compare(&mut owner, 0, "n1", &other_view, &[]).needs_list);
}

#[test]
fn merged_replication_has_the_effect_of_its_parts() {
    let view = view(&["n0", "n1"]);
    let account = account_of("n0", &view);
    // Each bit chooses between a registration and a logout, alternately of two sessions.
    for choices in 0..64 {
        let mut one_by_one = complete("n1", &view);
        let mut merged = Replication::default();
        for step in 0..6 {
            let mut changes = Replication::default();
            let list = if choices >> step & 1 == 0 {
                &mut changes.upserts
            } else {
                &mut changes.removals
            };
            list.push(registration(&account, step % 2, "n0", step));
            merged.append(changes.clone());
            run(
                &mut one_by_one,
                0,
                OwnerEvent::Replicate {
                    from: node("n0"),
                    changes,
                },
            );
        }
        let mut at_once = complete("n1", &view);
        run(
            &mut at_once,
            0,
            OwnerEvent::Replicate {
                from: node("n0"),
                changes: merged,
            },
        );
        let held = |owner: &Owner| {
            BTreeSet::from_iter(
                owner
                    .entries(Moment(0))
                    .map(|(_, entry)| (entry.session, entry.generation)),
            )
        };
        assert_eq!(held(&at_once), held(&one_by_one));
    }
}

#[test]
fn follower_that_stays_behind_requests_snapshots_less_often() {
    let view = view(&["n0", "n1"]);
    let mut follower = complete("n1", &view);
    let asks = |sweep: &u64| {
        let changes = Replication {
            renewals: vec![SessionId(1)],
            ..Replication::default()
        };
        let from = node("n0");
        run(
            &mut follower,
            sweep * 5_000,
            OwnerEvent::Replicate { from, changes },
        );
        !run(&mut follower, sweep * 5_000, OwnerEvent::Timer).is_empty()
    };
    assert_eq!(Vec::from_iter((1..=24).filter(asks)), [1, 2, 4, 8, 16, 24]);
}

fn yielding(effects: &[OwnerEffect]) -> Vec<(NodeName, Vec<SessionId>)> {
    let told = effects.iter().filter_map(|effect| match effect {
        OwnerEffect::Yield { to, sessions } => Some((to.clone(), sessions.clone())),
        _ => None,
    });
    told.collect()
}

/// Returns a configuration that allows one session per account.
fn one_device() -> Config {
    Config {
        devices: Some(DeviceLimits {
            per_account: 1,
            per_class: 1,
            login_interval_ms: 10_000,
        }),
        ..Config::default()
    }
}

#[test]
fn lost_eviction_is_repeated_at_the_next_sweep() {
    let view = view(&["n0", "n1"]);
    let account = account_of("n0", &view);
    let mut primary = Owner::new(one_device(), node("n0"), view.clone(), Moment(0));
    register(&mut primary, 0, registration(&account, 7, "n1", 1));
    let told = yielding(&register(&mut primary, 0, registration(&account, 8, "n0", 1)));
    assert_eq!(told, [(node("n1"), vec![SessionId(7)])]);
    // The eviction was lost, so the session is still there.
    let told = yielding(&run(&mut primary, 5_000, OwnerEvent::Timer));
    assert_eq!(told, [(node("n1"), vec![SessionId(7)])]);
    let ended = vec![registration(&account, 7, "n1", 1)];
    run(
        &mut primary,
        6_000,
        OwnerEvent::Unregister { registrations: ended },
    );
    let told = yielding(&run(&mut primary, 10_000, OwnerEvent::Timer));
    assert_eq!(told, []);
}

#[test]
fn primary_evicts_the_oldest_session_on_any_node() {
    let view = view(&["n0", "n1"]);
    let account = account_of("n0", &view);
    let config = one_device();
    let mut primary = Owner::new(config, node("n0"), view.clone(), Moment(0));
    // In these tests, a session's login time equals its number.
    assert_eq!(
        yielding(&register(&mut primary, 0, registration(&account, 7, "n1", 1))),
        []
    );
    let told = yielding(&register(&mut primary, 0, registration(&account, 8, "n0", 1)));
    assert_eq!(told, [(node("n1"), vec![SessionId(7)])]);
    // Of two concurrent logins the older is evicted, even if it is registered last.
    let told = yielding(&register(&mut primary, 0, registration(&account, 6, "n1", 1)));
    assert_eq!(told, [(node("n1"), vec![SessionId(7), SessionId(6)])]);
    run(
        &mut primary,
        0,
        OwnerEvent::Unregister {
            registrations: vec![
                registration(&account, 6, "n1", 1),
                registration(&account, 7, "n1", 1),
            ],
        },
    );
    assert_eq!(
        yielding(&register(&mut primary, 0, registration(&account, 8, "n0", 2))),
        []
    );
}

#[test]
fn session_on_a_failed_node_evicts_no_other() {
    let both = view(&["n0", "n1"]);
    let account = account_of("n0", &both);
    let mut primary = complete("n0", &both);
    register(&mut primary, 0, registration(&account, 7, "n1", 1));
    run(&mut primary, 0, OwnerEvent::ViewChanged(view(&["n0"])));
    let (Lookup::Unknown { seen: known } | Lookup::Found(known)) = primary.lookup(Moment(0), &account) else {
        return;
    };
    assert_eq!(known, []);
}

#[test]
fn entry_of_a_node_outside_the_view_is_removed_by_the_next_sweep() {
    let view = view(&["n0", "n1"]);
    let account = account_of("n0", &view);
    let mut follower = complete("n1", &view);
    let upserts = vec![
        registration(&account, 1, "n0", 1),
        registration(&account, 2, "n9", 1),
    ];
    let changes = Replication {
        upserts,
        ..Replication::default()
    };
    let from = node("n0");
    run(&mut follower, 0, OwnerEvent::Replicate { from, changes });
    assert_eq!(follower.len(), 2);
    run(&mut follower, 5_000, OwnerEvent::Timer);
    let held: Vec<SessionId> = follower
        .entries(Moment(5_000))
        .map(|(_, entry)| entry.session)
        .collect();
    assert_eq!((held, follower.len()), (vec![SessionId(1)], 1));
}

#[test]
fn accounts_with_colliding_hashes_stay_separate() {
    let view = view(&["n0"]);
    let one = account_of("n0", &view);
    let other = AccountId::new("another account with the same hash").unwrap();
    let place = placement::of_account(&one);
    let mut shard = Shard::default();
    for (account, session) in [(&one, 1), (&other, 2), (&one, 3)] {
        assert!(shard.upsert(place, registration(account, session, "n0", 1)));
    }
    let sessions = |shard: &Shard, account| -> Vec<u64> {
        let entries = shard.get(place, account);
        entries.map(|entry| entry.session.0).collect()
    };
    assert_eq!(
        (sessions(&shard, &one), sessions(&shard, &other)),
        (vec![1, 3], vec![2])
    );
    assert!(!shard.remove(place, &registration(&other, 1, "n0", 1)));
    let expired = shard.expire(place, SessionId(1)).unwrap();
    assert_eq!(expired.account, one);
    assert_eq!(
        (sessions(&shard, &one), sessions(&shard, &other)),
        (vec![3], vec![2])
    );
}
