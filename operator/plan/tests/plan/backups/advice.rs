//! The problems of backups; see [`crate::advice`].

use serde_json::json;
use tim_crds::backup::BackupPhase;

use super::{
    TIMEOUT_SECONDS, hourly,
    world::{Event, NODES, World},
};
use crate::advice::{Case, Subject, case, run_all};

pub(crate) struct Backups(World);

impl Backups {
    fn apply(&mut self, events: &[Event]) {
        events.iter().for_each(|event| self.0.apply(*event));
    }

    fn back_up(&mut self) {
        self.apply(&[Event::Wait(60), Event::BackUp]);
        self.0.reconcile_all();
    }

    fn repair_and_back_up(&mut self) {
        self.0.repair();
        self.back_up();
    }

    fn stop_nodes(&mut self) {
        (0..NODES).for_each(|node| self.0.apply(Event::ToggleReady(node)));
    }

    fn exceed_the_timeout(&mut self) {
        self.back_up();
        self.apply(&[Event::Wait(TIMEOUT_SECONDS + 1)]);
        self.0.reconcile_all();
        // No scheduled backup may hide the failure.
        self.0.cluster.spec.backup.as_mut().unwrap().schedule = None;
    }

    fn lose_an_attachment(&mut self) {
        self.apply(&[Event::Lose(1)]);
        self.back_up();
    }

    fn verify_newest(&mut self, request: &str) {
        let uid = self.0.backups().pop().unwrap().metadata.uid.unwrap();
        self.0.request_verification(&uid, request);
    }

    fn damage(&mut self) {
        self.apply(&[Event::Damage]);
        self.verify_newest("now");
    }
}

impl Subject for Backups {
    fn healthy() -> Self {
        let mut world = hourly(json!(null));
        world.apply(Event::Wait(3_600));
        world.settle();
        Self(world)
    }

    fn step(&mut self) -> String {
        self.apply(&[Event::Wait(10), Event::Schedule(usize::MAX)]);
        self.0.reconcile_all();
        self.apply(&[Event::NodesWork]);
        // An earlier TimBackup keeps its result.
        let newest = self.0.backups().pop().and_then(|backup| backup.status);
        json!([self.0.cluster.status, newest]).to_string()
    }

    fn has_result(&self) -> bool {
        let newest = self.0.backups().pop();
        self.0.health() == "True Completed"
            && newest.is_some_and(|backup| backup.phase() == BackupPhase::Completed)
    }
}

fn missing_recovery_key() -> Case<Backups> {
    case(
        "TIM-K195",
        "run kubectl tim backup create-key",
        |backups| {
            backups.0.recovery_key = "";
            backups.back_up();
        },
        |backups| {
            backups.0.recovery_key = "fingerprint";
            backups.back_up();
        },
    )
}

pub(crate) fn cases() -> Vec<Case<Backups>> {
    vec![
        case(
            "TIM-K140",
            "set spec.backup.s3",
            |backups| {
                backups.0.cluster.spec.backup = None;
                backups.back_up();
            },
            |backups| backups.0.cluster.spec.backup = hourly(json!(null)).cluster.spec.backup,
        ),
        missing_recovery_key(),
        case(
            "TIM-K141",
            "check the cluster",
            |backups| {
                backups.stop_nodes();
                backups.back_up();
            },
            |backups| backups.0.repair(),
        ),
        case(
            "TIM-K142",
            "check the pod's restarts",
            |backups| {
                backups.back_up();
                backups.apply(&[Event::RestartNode(0)]);
            },
            |_| {},
        ),
        case(
            "TIM-K143",
            "create another TimBackup",
            Backups::exceed_the_timeout,
            Backups::back_up,
        ),
        case(
            "TIM-K144",
            "run kubectl tim backup",
            Backups::exceed_the_timeout,
            Backups::back_up,
        ),
        case(
            "TIM-K145",
            "check the cluster",
            |backups| {
                backups.stop_nodes();
                backups.apply(&[
                    Event::Wait(3_600),
                    Event::Schedule(usize::MAX),
                    Event::Wait(TIMEOUT_SECONDS),
                ]);
            },
            |backups| backups.0.repair(),
        ),
        case(
            "TIM-K150",
            "then run kubectl tim backup",
            Backups::lose_an_attachment,
            Backups::repair_and_back_up,
        ),
        case(
            "TIM-S165",
            "then back up again",
            Backups::lose_an_attachment,
            Backups::repair_and_back_up,
        ),
        case(
            "TIM-K151",
            "delete the TimBackup",
            |backups| {
                backups.apply(&[Event::Wait(3_600)]);
                backups.0.settle();
                backups.0.cluster.metadata.uid = Some("restored".into());
                backups.0.recreate(1, |backup| backup.metadata.annotations = None);
            },
            |backups| backups.apply(&[Event::DeleteObject(1)]),
        ),
        case(
            "TIM-K152",
            "run kubectl tim backup",
            Backups::damage,
            Backups::back_up,
        ),
        case("TIM-S154", "take a new backup", Backups::damage, Backups::back_up),
        case(
            "TIM-K153",
            "change its annotation timcluster.io/verify",
            |backups| {
                backups.verify_newest("now");
                backups.0.reconcile_all();
                backups.0.reconcile_all();
                backups.apply(&[Event::ToggleBucket, Event::NodesWork, Event::ToggleBucket]);
            },
            |backups| backups.verify_newest("again"),
        ),
    ]
}

#[test]
fn advice_on_backups_leads_to_a_whole_backup() {
    run_all(&cases());
}
