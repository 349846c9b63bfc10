//! Managed databases: creation, growth, updates, retirement and adoption.

#![allow(clippy::panic, clippy::print_stdout, reason = "tests")]

mod drills;
mod readiness;
mod restores;
mod servers;
mod site;
mod walks;

use serde_json::{Value, json};
use tim_crds::{Time, cluster::BackupSummary};
use tim_plan::{
    Action, Observed,
    managed::{self, Found, objects},
    plan,
};
use tim_proto::control::v1::RewindStatus;

use super::NOTHING;
use site::{Object, Site, template};

const GIB: u64 = 1 << 30;

#[test]
fn new_cluster_waits_for_all_its_databases_and_starts_balanced() {
    let mut site = Site::new(json!({"count": 2}));
    site.delays = (9, 0);
    site.run(6);
    assert!(!site.is_running);
    assert!(site.condition("Degraded").starts_with("False"));
    assert_eq!(
        site.message("db-2"),
        "waiting for a PostgreSQL or MySQL DSN in Secret chat-db-2, key dsn"
    );
    site.settle();
    assert_eq!(site.states(), "db-1 Serving, db-2 Serving");
    assert!(site.message("db-1").starts_with("for evaluation only"));
    assert_eq!(site.holders().len(), 2);
    assert_eq!(site.world.observed.layout_steps, []);
}

#[test]
fn companions_are_updated_without_an_update_of_their_database() {
    let mut site = Site::settled(json!({"count": 2, "template": template("Server", 1)}));
    site.run(1);
    let mut observed = site.observed();
    observed.managed.outdated_companions.insert("db-2".into());
    let update = Action::Database(managed::Action::UpdateCompanions("db-2".into()));
    let mut actions = plan(&observed).actions;
    actions.retain(|action| matches!(action, Action::Database(_)));
    assert_eq!(actions, [update]);
}

#[test]
fn database_is_not_blamed_while_no_node_starts() {
    let mut site = Site::new(json!({"count": 1}));
    while !site.is_running {
        site.run(1);
    }
    let mut observed = site.observed();
    observed.nodes.iter_mut().for_each(|node| node.report = None);
    assert_eq!(plan(&observed).status.waits, []);
}

#[test]
fn empty_database_is_lost_and_stalls_the_cluster_until_it_is_refilled() {
    let mut site = Site::settled(json!({"count": 2}));
    let mut observed = site.observed();
    for report in observed.nodes.iter_mut().flat_map(|node| &mut node.report) {
        report.open_databases.retain(|name| name != "db-2");
        report.database_causes = vec![tim_plan::databases::DatabaseCause {
            database: "db-2".into(),
            code: "TIM-S173".into(),
            details: "database db-2 is empty".into(),
        }];
    }
    let lost = plan(&observed);
    let status = json!(lost.status);
    assert_eq!(status["databases"][0]["state"], "Serving");
    assert_eq!(status["databases"][1]["state"], "Lost");
    assert_eq!(status["balance"]["state"], "Halted");
    let stalled = lost
        .status
        .conditions
        .iter()
        .find(|condition| condition.type_ == "Stalled");
    assert!(
        stalled.is_some_and(|it| it.status == "True" && it.message.contains("kubectl tim refill chat db-2")),
        "{stalled:?}"
    );
    assert!(
        !lost
            .actions
            .iter()
            .any(|action| matches!(action, Action::Database(_)))
    );
    site.settle();
    assert_eq!(site.states(), "db-1 Serving, db-2 Serving");
}

#[test]
fn count_adds_and_retires_databases_and_no_number_is_reused() {
    let mut site = Site::settled(json!({"count": 1}));
    site.edit("count", json!(3));
    site.settle();
    assert_eq!(site.holders().len(), 3);
    site.log.clear();
    site.edit("count", json!(2));
    site.settle();
    assert_eq!(site.changes("Database"), ["Draining", "Retired"]);
    site.pass(1_000);
    site.settle();
    assert_eq!(site.states(), "db-1 Serving, db-2 Serving, db-3 Retired");
    assert!(site.objects["db-3"].found.is_retired);
    assert!(
        site.message("db-3")
            .contains("you can delete StatefulSet chat-db-3")
    );

    site.objects.remove("db-3");
    site.settle();
    assert_eq!(site.changes("DatabaseRemoved").len(), 1);
    site.recreate();
    site.edit("count", json!(3));
    site.settle();
    assert_eq!(site.states(), "db-1 Serving, db-2 Serving, db-4 Serving");
}

#[test]
fn database_that_starts_slowly_is_in_no_plan_and_stalls_only_after_its_deadline() {
    let mut site = Site::settled(json!({"count": 1}));
    site.delays = (0, 30);
    site.edit("count", json!(2));
    site.run(12);
    assert!(site.message("db-2").ends_with("database db-2 is down"));
    assert!(site.condition("Ready").starts_with("True"));
    assert!(
        site.condition("LayoutDiffers")
            .starts_with("False db-2: waiting for chat-0")
    );
    assert_eq!(site.world.observed.layout_steps, []);
    site.pass(1);
    site.run(1);
    assert!(
        site.condition("Stalled")
            .starts_with("True TIM-K124 database db-2 is still being provisioned")
    );
    site.settle();
    assert!(site.condition("Stalled").starts_with("False"));
}

#[test]
fn databases_are_added_at_once_up_to_the_limit_and_stay() {
    let mut site = Site::settled(json!({"count": 1, "maxCount": 4, "capacity": "400Gi"}));
    assert_eq!(site.states(), "db-1 Serving");
    site.world.usage().bytes.fill(3 * GIB);
    site.run(3);
    assert_eq!((site.objects.len(), site.holders().len()), (3, 1));
    assert!(site.condition("Progressing").starts_with("True db-2: "));
    site.settle();
    assert_eq!((site.objects.len(), site.holders().len()), (3, 3));
    site.world.usage().bytes.fill(9 * GIB);
    site.run(100);
    assert_eq!(site.objects.len(), 4);
    assert!(site.condition("Degraded").starts_with("True TIM-R143"));
    assert!(site.condition("Stalled").starts_with("True TIM-R143"));
    site.world.usage().bytes.fill(GIB);
    site.settle();
    site.recreate();
    site.settle();
    assert_eq!(site.holders().len(), 4);
    site.edit("maxCount", json!(2));
    site.settle();
    assert_eq!(site.holders().len(), 2);
}

#[test]
fn room_that_no_database_can_hold_does_not_use_up_the_limit() {
    let mut site = Site::settled(json!({"count": 1, "maxCount": 9, "capacity": "400Gi"}));
    site.world.usage().bytes[200] = 4_000 * GIB;
    site.run(60);
    assert!(site.objects.len() <= 3, "{:?}", site.log);
    assert!(site.condition("Degraded").starts_with("True TIM-R143"));
}

#[test]
fn database_stays_while_the_others_lack_room_and_a_higher_count_resumes_it() {
    let mut site = Site::settled(json!({"count": 2, "capacity": "200Gi"}));
    site.edit("count", json!(1));
    site.run(40);
    assert_eq!(site.states(), "db-1 Serving, db-2 Draining");
    assert!(site.condition("Stalled").starts_with("True TIM-R143"));
    site.edit("count", json!(2));
    site.settle();
    assert_eq!(site.states(), "db-1 Serving, db-2 Serving");
    assert_eq!(site.changes("Create"), NOTHING);
}

#[test]
fn missing_database_is_reported_and_never_replaced() {
    for is_recreated in [false, true] {
        let mut site = Site::settled(json!({"count": 2}));
        let object = site.objects.remove("db-2").unwrap();
        if is_recreated {
            site.recreate();
        }
        site.run(20);
        assert_eq!(site.changes("Create"), NOTHING);
        assert!(
            site.condition("Stalled")
                .starts_with("True TIM-K170 StatefulSet chat-db-2 is missing")
        );

        // The advice: restore it with the label.
        site.objects.insert("db-2".into(), object);
        site.objects.get_mut("db-2").unwrap().found.is_foreign = true;
        site.run(2);
        assert!(
            site.condition("Stalled")
                .contains("lacks the label timcluster.io/cluster-id=eu.chat")
        );
        site.objects.get_mut("db-2").unwrap().found.is_foreign = false;
        site.settle();
        assert!(site.condition("Ready").starts_with("True"));
    }
}

#[test]
fn terminating_claim_is_not_reported_as_a_missing_stateful_set() {
    let mut site = Site::settled(json!({"count": 2}));
    site.objects.remove("db-2");
    let mut observed = site.observed();
    observed.managed.terminating_claims.insert("db-2".into());
    assert_eq!(
        plan(&observed).problems[0].condition_message(),
        "TIM-K170 volume claim data-chat-db-2-0 is being deleted, and may have held data; \
         delete pod chat-db-2-0 if it still runs, then run kubectl tim refill chat db-2"
    );
}

#[test]
fn object_of_the_same_name_without_the_label_is_left_alone() {
    let mut site = Site::new(json!({"count": 1}));
    let found = Found {
        name: "db-1".into(),
        is_foreign: true,
        ..Found::default()
    };
    site.objects.insert(
        "db-1".into(),
        Object {
            found,
            ..Object::default()
        },
    );
    site.run(9);
    assert!(
        site.condition("Stalled")
            .starts_with("True TIM-K104 StatefulSet chat-db-1")
    );
    assert_eq!((site.is_running, site.log.len()), (false, 1), "{:?}", site.log);
    site.objects.clear();
    site.settle();
}

#[test]
fn recreated_cluster_adopts_its_databases_even_without_the_ledger() {
    let mut site = Site::settled(json!({"count": 3, "template": template("Server", 1)}));
    site.edit("count", json!(2));
    site.settle();
    site.recreate();
    site.ledger = None;
    site.settle();
    assert_eq!(site.states(), "db-1 Serving, db-2 Serving, db-3 Retired");
    assert_eq!(site.changes("Create"), NOTHING);
}

#[test]
fn each_condition_of_a_deletion_keeps_the_database_by_itself() {
    let mut site = Site::settled(json!({"count": 2, "whenRetired": "Delete"}));
    site.edit("count", json!(1));
    site.settle();
    site.pass(24);
    let due = site.observed();
    let deletion = Action::Database(managed::Action::Delete("db-2".into()));
    assert!(plan(&due).actions.contains(&deletion));

    fn reports(observed: &mut Observed) -> impl Iterator<Item = &mut tim_plan::observed::NodeReport> {
        observed.nodes.iter_mut().flat_map(|node| &mut node.report)
    }
    fn back_up(observed: &mut Observed, hours_ago: i64) {
        observed.cluster.spec.backup = serde_json::from_value(json!({"s3": {"bucket": "b"}})).unwrap();
        observed.cluster.status.as_mut().unwrap().backup = Some(BackupSummary {
            last_successful_time: Some(Time(observed.now - jiff::SignedDuration::from_hours(hours_ago))),
            ..BackupSummary::default()
        });
    }
    type Obstacle = fn(&mut Observed);
    let obstacles: [(&str, Obstacle); 8] = [
        ("kept until 2026", |observed| {
            observed.now -= jiff::SignedDuration::from_hours(1)
        }),
        ("all nodes are serving", |observed| {
            observed.nodes[2].report = None
        }),
        ("partition map", |observed| {
            reports(observed).for_each(|report| report.map_version = 0)
        }),
        ("repartitions", |observed| {
            reports(observed).for_each(|report| report.repartition_databases = vec!["db-2".into()]);
        }),
        ("closed it", |observed| {
            reports(observed)
                .take(1)
                .for_each(|report| report.open_databases.push("db-2".into()))
        }),
        ("DataIntact", |observed| {
            let rewind = RewindStatus {
                epoch: 2,
                ..RewindStatus::default()
            };
            reports(observed).for_each(|report| report.rewind = Some(rewind.clone()));
        }),
        ("whole backup", |observed| back_up(observed, 25)),
        ("uses its Secret", |observed| {
            observed.cluster.spec.databases[0].dsn_secret_ref.name = "chat-db-2".into()
        }),
    ];
    for (reason, obstacle) in obstacles {
        let mut observed = due.clone();
        obstacle(&mut observed);
        let plan = plan(&observed);
        assert!(!plan.actions.contains(&deletion), "{reason}");
        assert!(
            plan.status.databases[1].message.contains(reason),
            "{:?}",
            plan.status.databases
        );
    }
    let mut backed_up = due;
    back_up(&mut backed_up, 1);
    assert!(plan(&backed_up).actions.contains(&deletion));
}

#[test]
fn template_reaches_one_database_at_a_time_and_stops_at_one_that_does_not_return() {
    let mut site = Site::settled(json!({"count": 3, "template": template("Server", 1)}));
    let window = json!({"maintenanceWindows": [{"start": "13:00", "durationMinutes": 600}]});
    site.cluster.spec.rollout = serde_json::from_value(window).unwrap();
    site.delays = (0, u32::MAX);
    site.edit("template", template("Server", 2));
    site.run(3);
    assert!(
        site.message("db-1")
            .starts_with("its update waits for the maintenance window")
    );
    for _ in 0..3 {
        site.pass(1);
        site.run(3);
    }
    assert_eq!(site.changes("Update"), ["db-1"]);
    assert!(
        site.condition("Stalled")
            .contains("waits for db-1 to be reachable")
    );

    site.delays = (0, 2);
    site.edit("template", template("Server", 3));
    site.run(30);
    assert_eq!(site.changes("Update"), ["db-1", "db-1"]);
    site.run(120);
    assert_eq!(site.changes("Update"), ["db-1", "db-1", "db-2", "db-3"]);
}

#[test]
fn new_kind_replaces_the_databases_but_a_removed_template_does_not() {
    let mut site = Site::settled(json!({"count": 2}));
    site.are_templates_allowed = false;
    site.edit("template", template("Server", 1));
    site.run(9);
    assert!(site.condition("Stalled").starts_with("True TIM-K171"));
    assert_eq!(site.states(), "db-1 Serving, db-2 Serving");
    site.are_templates_allowed = true;
    site.settle();
    let replaced = "db-1 Retired, db-2 Retired, db-3 Serving, db-4 Serving";
    assert_eq!(site.states(), replaced);

    site.edit("template", Value::Null);
    site.run(9);
    assert!(site.condition("Stalled").ends_with("add the template back"));
    site.edit("template", template("Server", 1));
    site.settle();
    assert_eq!(site.states(), replaced);
}

#[test]
fn declared_databases_migrate_by_their_weight_and_can_take_a_managed_one_over() {
    let mut site = Site::new(json!({"count": 0}));
    let declared = |name: &str| json!([{"name": name, "dsnSecretRef": {"name": "chat-db-1"}}]);
    site.cluster.spec.databases = serde_json::from_value(declared("own")).unwrap();
    site.settle();
    site.cluster.spec.databases[0].weight = Some(0);
    site.edit("count", json!(1));
    for _ in 0..30 {
        site.run(1);
        assert!(
            site.condition("Ready").starts_with("True"),
            "{:#?}",
            site.status()
        );
    }
    assert_eq!(Vec::from_iter(site.holders()), ["db-1"]);

    site.cluster.spec.databases = serde_json::from_value(declared("db-1")).unwrap();
    site.edit("count", json!(0));
    site.settle();
    assert_eq!((site.states(), site.holders().len()), (String::new(), 1));
}

#[test]
fn template_chooses_neither_its_name_nor_its_namespace_nor_an_owner() {
    let mut object = template("Server", 1);
    object["metadata"] = json!({
        "name": "other",
        "namespace": "kube-system",
        "ownerReferences": [{"uid": "1"}],
        "labels": {"team": "chat", "timcluster.io/cluster-id": "other"},
    });
    let mut site = Site::new(json!({"count": 1, "template": object}));
    site.cluster.spec.cluster_id = Some("a".repeat(105));
    let object = objects::from_template(&site.cluster, "db-7").unwrap();
    let metadata = object["metadata"].as_object().unwrap();
    assert!(
        metadata
            .keys()
            .all(|key| ["name", "labels", "annotations"].contains(&key.as_str()))
    );
    assert_eq!(
        (&metadata["name"], &object["spec"]),
        (&json!("chat-db-7"), &json!({"size": 1}))
    );
    assert_eq!(metadata["labels"]["team"], "chat");
    assert_eq!(
        metadata["labels"]["timcluster.io/cluster-id"]
            .as_str()
            .unwrap()
            .len(),
        63
    );
    assert!(metadata["annotations"]["argocd.argoproj.io/sync-options"].is_string());
}

#[test]
fn node_on_sqlite_that_gets_the_block_and_replicas_moves_its_data_and_then_adds_the_pods() {
    let mut site = Site::new(json!({"count": 2}));
    site.is_running = true;
    site.is_founded = true;
    site.world.observed.nodes.truncate(1);
    site.world.observed.workload.as_mut().unwrap().replicas = 1;
    site.world.publish(&[(0, "sqlite")]);
    for _ in 0..100 {
        let planned = site.tick(usize::MAX);
        assert_eq!(planned.problems, []);
        let mut actions = planned.actions.iter();
        if actions.any(|action| matches!(action, Action::ApplyWorkload { replicas: 3, .. })) {
            assert_eq!(site.holders(), ["db-1".into(), "db-2".into()].into());
            return;
        }
    }
    unreachable!("no pod is added: {:#?}", site.status());
}
