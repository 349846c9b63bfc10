//! Backups against a model of the API server, the nodes and the bucket, and restores in the plan of a
//! cluster.
#![allow(clippy::unwrap_used, reason = "tests")]

pub(crate) mod advice;
mod keys;
mod restores;
mod verifications;
mod world;

use proptest::prelude::*;
use serde_json::json;
use tim_crds::{TimBackup, backup::BackupPhase};
use tim_plan::backup::{backup_name, is_settled, schedule};
use world::{Event, Kill, NODES, World};

const TIMEOUT_SECONDS: i64 = 3_600;

fn event() -> impl Strategy<Value = Event> {
    let kill = prop_oneof![
        4 => Just(Kill::Never),
        1 => prop::sample::select(vec![Kill::AfterCall, Kill::AfterStatus, Kill::LostReply, Kill::StaleCache]),
    ];
    prop_oneof![
        4 => prop::sample::select(vec![3, 25, 700, 3_600, 50_000]).prop_map(Event::Wait),
        4 => (0..4_usize).prop_map(Event::Schedule),
        12 => (0..4_usize, kill).prop_map(|(index, kill)| Event::Reconcile(index, kill)),
        5 => Just(Event::NodesWork),
        2 => (0..NODES).prop_map(Event::RestartNode),
        1 => (0..NODES).prop_map(Event::ToggleReady),
        1 => Just(Event::ToggleBucket),
        2 => (0..3_u64).prop_map(Event::Lose),
        1 => Just(Event::BackUp),
        1 => Just(Event::Damage),
        1 => (0..4_usize).prop_map(Event::DeleteObject),
    ]
}

fn hourly(retention: serde_json::Value) -> World {
    World::new(json!({"schedule": "@hourly", "retention": retention, "timeoutSeconds": TIMEOUT_SECONDS}))
}

fn reason(backup: &TimBackup) -> &str {
    let status = backup.status.as_ref().unwrap();
    status.phase_reason.as_deref().unwrap_or_default()
}

proptest! {
    /// The world checks the safety rules at every step.
    #[test]
    fn every_backup_finishes_and_retention_keeps_completed_ones(
        events in prop::collection::vec(event(), 0..150),
        keep_last in 1..3_usize,
        keep_days in prop::option::of(Just(1)),
    ) {
        let mut world = hourly(json!({"keepLast": keep_last, "keepDays": keep_days}));
        events.into_iter().for_each(|event| world.apply(event));

        // Without any repair, nothing stays unfinished, and every failure or wait names a remedy.
        world.apply(Event::Wait(TIMEOUT_SECONDS));
        world.reconcile_all();
        for backup in world.backups() {
            let has_ended = matches!(backup.phase(), BackupPhase::Completed | BackupPhase::Failed);
            prop_assert!(has_ended || backup.spec.delete_data, "{backup:?}");
            prop_assert!(backup.phase() != BackupPhase::Failed || reason(&backup).contains(". try: "));
        }

        // A verification has a day.
        world.apply(Event::Wait(86_400));
        world.reconcile_all();
        for backup in world.backups() {
            prop_assert!(is_settled(&backup) || backup.spec.delete_data, "{backup:?}");
        }

        // After the repair and a day, exactly the backups to keep are left, and the operator is idle.
        world.repair();
        for _ in 0..keep_last {
            world.apply(Event::Wait(86_400));
            world.settle();
        }
        prop_assert_eq!(world.good_scheduled().len(), keep_last);
        prop_assert_eq!(world.health(), "True Completed");
        let requests = world.requests;
        world.settle();
        prop_assert_eq!(world.requests, requests);
    }
}

#[test]
fn neither_a_wrong_clock_nor_a_rewind_expires_backups() {
    let mut world = hourly(json!({"keepLast": 1, "keepDays": 1}));
    for _ in 0..3 {
        world.apply(Event::Wait(3_600));
        world.settle();
    }
    let expired = |world: &World| {
        let plan = schedule::plan(schedule::Observed {
            now: "2036-01-01T00:00:00Z".parse().unwrap(),
            cluster: &world.cluster,
            backups: &world.backups(),
            has_node: false,
        });
        plan.actions.len()
    };
    assert_eq!(expired(&world), 0);
    world.cluster.spec.backup = hourly(json!({"keepLast": 1})).cluster.spec.backup;
    assert_eq!(expired(&world), 2);
    let condition = &mut world.cluster.status.as_mut().unwrap().conditions[0];
    condition.type_ = "DataIntact".into();
    condition.status = "False".into();
    assert_eq!(expired(&world), 0);
}

#[test]
fn an_interrupted_backup_is_retried_twice_on_the_next_node() {
    for (restarts, phase) in [(2, BackupPhase::Completed), (3, BackupPhase::Failed)] {
        let mut world = World::new(json!({}));
        world.apply(Event::BackUp);
        for node in [0, 1, 0].into_iter().take(restarts) {
            world.reconcile_all();
            world.apply(Event::RestartNode(node));
            world.reconcile_all();
            assert!(reason(&world.backups()[0]).starts_with(&format!("TIM-K142 chat-{node} ")));
            let requests = world.requests;
            world.reconcile_all();
            assert_eq!(world.requests, requests, "no attempt starts during the backoff");
            world.apply(Event::Wait(20));
        }
        world.settle();
        let status = world.backups()[0].status.clone().unwrap();
        assert_eq!((status.phase, status.attempts), (phase, 3));
        let key = status
            .storage_key
            .map(|key| format!("{} {}", key.secret_name, key.id));
        let is_whole = phase == BackupPhase::Completed;
        assert_eq!(key.as_deref(), is_whole.then_some("chat-storage 1-abc"));
        assert_eq!(world.health() == "False LastBackupFailed", !is_whole);
    }
}

#[test]
fn an_obstacle_fails_a_backup_after_ten_minutes_but_a_queue_does_not() {
    type Obstacle = fn(&mut World);
    let obstacles: [(Obstacle, &str); 3] = [
        (|world| world.cluster.spec.backup = None, "TIM-K140"),
        (
            |world| (0..NODES).for_each(|node| world.apply(Event::ToggleReady(node))),
            "TIM-K141",
        ),
        (|world| world.apply(Event::ToggleBucket), "TIM-S152"),
    ];
    for (obstacle, code) in obstacles {
        let mut world = World::new(json!({}));
        obstacle(&mut world);
        world.apply(Event::BackUp);
        for (seconds, phase) in [
            (0, BackupPhase::Pending),
            (599, BackupPhase::Pending),
            (1, BackupPhase::Failed),
        ] {
            world.apply(Event::Wait(seconds));
            world.reconcile_all();
            let backup = &world.backups()[0];
            assert!(
                backup.phase() == phase && reason(backup).starts_with(code),
                "{backup:?}"
            );
        }
    }
    let mut world = World::new(json!({}));
    for _ in 0..2 {
        world.apply(Event::BackUp);
        world.reconcile_all();
    }
    world.apply(Event::Wait(3_000));
    world.reconcile_all();
    world.settle();
    let phases: Vec<_> = world.backups().iter().map(TimBackup::phase).collect();
    assert_eq!(phases, [BackupPhase::Completed; 2]);
}

#[test]
fn missed_times_give_one_backup_which_is_overdue_after_the_timeout() {
    let mut world = hourly(json!(null));
    world.settle();
    assert!(
        world.backups().is_empty(),
        "no time has come since the cluster was created"
    );
    (0..NODES).for_each(|node| world.apply(Event::ToggleReady(node)));
    for (seconds, health) in [(10_000, "True NoneYet"), (TIMEOUT_SECONDS, "False BackupOverdue")] {
        world.apply(Event::Wait(seconds));
        world.apply(Event::Schedule(usize::MAX));
        assert_eq!(world.health(), health);
    }
    world.repair();
    world.settle();
    let names: Vec<_> = world
        .backups()
        .into_iter()
        .map(|backup| backup.metadata.name)
        .collect();
    assert_eq!(names, [Some("chat-20261228-0300".to_owned())]);
    assert_eq!(world.health(), "True Completed");

    world.cluster.spec.backup.as_mut().unwrap().schedule = Some("0 25 * * *".into());
    world.settle();
    assert!(world.health().starts_with("False"));
}

#[test]
fn a_new_cluster_of_the_same_name_never_expires_the_backups_of_the_old_one() {
    let mut world = hourly(json!({"keepLast": 1}));
    world.apply(Event::Wait(3_600));
    world.settle();
    let old = world.backups();
    assert_eq!(old.len(), 1);
    world.cluster.metadata.uid = Some("another".into());
    world.cluster.status = None;
    for _ in 0..3 {
        world.apply(Event::Wait(3_600));
        world.settle();
    }
    assert_eq!((world.backups().len(), &world.backups()[0]), (2, &old[0]));
}

#[test]
fn a_backup_that_lacks_data_is_unhealthy_and_does_not_displace_fuller_ones() {
    let mut world = hourly(json!({"keepLast": 1}));
    let mut back_up = |loss| {
        world.apply(Event::Lose(loss));
        world.apply(Event::Wait(3_600));
        world.settle();
        let status = |backup: TimBackup| backup.status.unwrap();
        let statuses: Vec<_> = world.backups().into_iter().map(status).collect();
        let summary = world.cluster.status.clone().unwrap().backup.unwrap();
        assert_eq!(summary.last_successful_backup, statuses[0].backup_name);
        let condition = &statuses.last().unwrap().conditions[0];
        assert_eq!(condition.type_, if loss > 0 { "LacksData" } else { "Complete" });
        let health = if loss > 0 {
            "False LastBackupLacksData"
        } else {
            "True Completed"
        };
        assert_eq!(world.health(), health);
        statuses
            .iter()
            .map(|status| status.possible_loss())
            .collect::<Vec<_>>()
    };
    assert_eq!(back_up(0), [0]);
    assert_eq!(back_up(1), [0, 1]);
    assert_eq!(back_up(1), [0, 1]);
    assert_eq!(back_up(5), [0, 1, 5]);
    assert_eq!(back_up(11), [0, 1, 11]);
    assert_eq!(back_up(0), [0]);
}

#[test]
fn a_recreated_timbackup_adopts_its_backup_and_expires_in_its_turn() {
    let mut world = hourly(json!({"keepLast": 2}));
    for _ in 0..2 {
        world.apply(Event::Wait(3_600));
        world.settle();
    }
    let before = world.backups();
    world.apply(Event::Wait(60));
    world.recreate(0, |_| {});
    // The nodes take longer to start than a new TimBackup would wait.
    (0..NODES).for_each(|node| world.apply(Event::ToggleReady(node)));
    for _ in 0..2 {
        world.reconcile_all();
        world.apply(Event::Wait(700));
    }
    world.repair();
    world.settle();
    let point = |backup: &TimBackup| backup.status.clone().unwrap().point_in_time;
    let adopted = &world.backups()[0];
    assert_eq!(
        (backup_name(adopted), point(adopted)),
        (backup_name(&before[0]), point(&before[0]))
    );
    world.apply(Event::Wait(3_600));
    world.settle();
    assert_eq!((world.backups().len(), &world.backups()[0]), (2, &before[1]));
}

#[test]
fn a_recreated_timbackup_without_a_known_backup_takes_none() {
    let mut world = hourly(json!(null));
    world.apply(Event::Wait(3_600));
    world.settle();
    // The namespace was saved under version 0.3.0, which wrote no annotation.
    world.cluster.metadata.uid = Some("restored".into());
    world.recreate(0, |backup| backup.metadata.annotations = None);
    world.settle();
    let backup = &world.backups()[0];
    assert!(reason(backup).starts_with("TIM-K151"), "{backup:?}");
    assert_eq!(
        (backup.phase(), backup.status.as_ref().unwrap().attempts),
        (BackupPhase::Failed, 0)
    );
    assert_eq!(world.health(), "True Completed");
}
