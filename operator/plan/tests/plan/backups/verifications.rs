//! Scheduled and requested verifications.

use serde_json::json;

use super::hourly;
use super::world::{Event, World};

fn after_hours(world: &mut World, hours: i64) -> String {
    world.apply(Event::Wait(hours * 3_600));
    world.settle();
    world.cluster.status.as_ref().unwrap().conditions[0]
        .message
        .clone()
}

fn verify_newest(world: &mut World, request: &str) {
    let uid = world.backups().pop().unwrap().metadata.uid.unwrap();
    world.request_verification(&uid, request);
}

#[test]
fn the_first_backup_is_verified_and_then_one_a_week_unless_that_is_disabled() {
    let mut world = hourly(json!({"keepLast": 1}));
    for (hours, count, day) in [(1, 1, "2026-12-28"), (167, 1, "2026-12-28"), (1, 2, "2027-01-04")] {
        let message = after_hours(&mut world, hours);
        assert!(
            message.ends_with(&format!("last succeeded at {day}T01:10:00Z")),
            "{message}"
        );
        assert_eq!(world.verifications, count);
    }
    world.cluster.spec.backup.as_mut().unwrap().verify_interval_hours = Some(0);
    after_hours(&mut world, 1_000);
    assert_eq!(world.verifications, 2);
}

#[test]
fn damage_is_reported_until_the_backup_is_repaired_or_a_later_one_is_verified() {
    let mut world = hourly(json!(null));
    after_hours(&mut world, 1);
    for is_repaired in [true, false] {
        after_hours(&mut world, 1);
        world.apply(Event::Damage);
        verify_newest(&mut world, "now");
        assert!(after_hours(&mut world, 0).starts_with("TIM-K152"));
        // The last whole backup outlasts the retention.
        world.cluster.spec.backup = hourly(json!({"keepLast": 1})).cluster.spec.backup;
        world.settle();
        let whole = world.backups().remove(0).status.unwrap().backup_name;
        let summary = world.cluster.status.clone().unwrap().backup.unwrap();
        assert_eq!(
            (world.backups().len(), summary.last_successful_backup),
            (2, whole)
        );

        let before = world.verifications;
        if is_repaired {
            world.damaged.clear();
            verify_newest(&mut world, "again");
        }
        after_hours(&mut world, i64::from(!is_repaired));
        assert_eq!(
            (world.health().as_str(), world.verifications),
            ("True Completed", before + 1)
        );
        world.cluster.spec.backup.as_mut().unwrap().retention = None;
    }
}

#[test]
fn an_unreported_verification_raises_no_alarm_and_a_failed_one_is_retried_after_an_hour() {
    let mut world = World::new(json!({}));
    world.omits_verifications = true;
    world.apply(Event::BackUp);
    let message = after_hours(&mut world, 0);
    assert!(
        message.contains("no verification has succeeded yet (the node has reported no"),
        "{message}"
    );
    assert_eq!(world.health(), "True Completed");

    world.omits_verifications = false;
    world.apply(Event::Wait(3_600));
    world.apply(Event::Schedule(usize::MAX));
    world.reconcile_all();
    world.reconcile_all();
    world.apply(Event::ToggleBucket);
    world.apply(Event::NodesWork);
    world.repair();
    world.settle();
    assert_eq!(world.health(), "False BackupNotVerified");
    assert!(after_hours(&mut world, 1).contains("last succeeded"));
}
