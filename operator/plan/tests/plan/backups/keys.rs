//! What `BackupHealthy` requires of the keys and of the retention.

use serde_json::json;
use tim_crds::labels::ANNOTATION_SAVED_KEY;

use super::{
    hourly,
    world::{Event, World},
};

fn after_a_backup(world: &mut World) -> String {
    world.apply(Event::Wait(3_600));
    world.settle();
    world.health()
}

#[test]
fn backups_are_healthy_only_while_their_newest_key_exists_outside_kubernetes() {
    let mut world = hourly(json!({"keepLast": 2}));
    world.recovery_key = "";
    assert_eq!(after_a_backup(&mut world), "False KeysNotSaved");
    assert_eq!(world.good_scheduled().len(), 1);
    world.apply(Event::DeleteObject(0));
    world.settle();
    assert_eq!(world.health(), "False KeysNotSaved");

    let saved = [(ANNOTATION_SAVED_KEY.to_owned(), world.storage_key.to_owned())];
    world.cluster.metadata.annotations = Some(saved.into());
    assert_eq!(after_a_backup(&mut world), "True Completed");
    world.storage_key = "2-rotated";
    assert_eq!(after_a_backup(&mut world), "False KeysNotSaved");
    world.recovery_key = "fingerprint";
    assert_eq!(after_a_backup(&mut world), "True Completed");
}

#[test]
fn status_reports_a_schedule_without_retention() {
    for retention in [json!(null), json!({"keepLast": 2})] {
        let mut world = hourly(retention.clone());
        after_a_backup(&mut world);
        let message = &world.cluster.status.as_ref().unwrap().conditions[0].message;
        assert_eq!(message.contains("erased data stays"), retention.is_null());
    }
}
