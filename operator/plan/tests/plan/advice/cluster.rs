//! The problems of a TimCluster.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use serde_json::json;
use tim_catalogue::{Report, kubernetes_rollout};
use tim_crds::{
    cluster::{ClusterPhase, DataCenterState, ListenerName},
    labels::{ANNOTATION_PROMOTE, ANNOTATION_REPLACE, ANNOTATION_STORAGE_KEY},
    repartition::RepartitionPhase as Phase,
};
use tim_plan::{
    Observed, SecretKind,
    action::ObjectId,
    condition::is_true,
    observed::{
        Fallback, KeyRing, ListenerCertificate, NodeReport, RepartitionSummary, SecretFault, UnboundClaim,
        Warning,
    },
};
use tim_proto::control::v1::RewindStatus;

use super::{
    Case, Subject, case, run_all,
    site::{GIB, Site, ranges},
};
use crate::model::Model;

const KEY: &str = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
const OTHER_KEY: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";

pub(super) fn cases() -> Vec<Case<Site>> {
    let groups = [
        spec(),
        keys(),
        pods(),
        updates(),
        restores(),
        databases(),
        layouts(),
        links(),
    ];
    groups.into_iter().flatten().collect()
}

#[test]
fn advice_on_the_spec_and_its_secrets_leads_to_the_result() {
    run_all(&spec());
    run_all(&keys());
    run_all(&links());
}

#[test]
fn advice_on_pods_updates_and_restores_leads_to_the_result() {
    run_all(&pods());
    run_all(&updates());
    run_all(&restores());
}

#[test]
fn advice_on_databases_and_layouts_leads_to_the_result() {
    run_all(&databases());
    run_all(&layouts());
}

fn reports(observed: &mut Observed) -> impl Iterator<Item = &mut NodeReport> {
    observed.nodes.iter_mut().filter_map(|node| node.report.as_mut())
}

fn remove_annotations(site: &mut Site) {
    site.model.cluster.metadata.annotations = None;
}

fn refer_to_settings(site: &mut Site, content: Option<&str>) {
    site.edit(json!({"config": {"secretRefs": [{"name": "settings", "key": "node.toml"}]}}));
    site.config = [("settings/node.toml".into(), content.map(str::to_owned))].into();
}

fn set_certificate(site: &mut Site, validity: Result<(i64, i64), &str>) {
    let listener =
        json!({"name": "client", "port": 5080, "tls": true, "certificateSecretRef": {"name": "c"}});
    site.edit(json!({"listeners": [listener]}));
    site.model.listener_certificates = [(ListenerName::Client, ListenerCertificate::judged(validity))].into();
}

fn renew_certificate(site: &mut Site) {
    set_certificate(site, Ok((0, Timestamp::MAX.as_second())));
}

fn spec() -> Vec<Case<Site>> {
    vec![
        case(
            "TIM-C101",
            "remove the reported field",
            |site| site.edit(json!({"config": {"inline": {"sessions": {"typo": 1}}}})),
            |site| site.edit(json!({"config": {"inline": {"sessions": {}}}})),
        ),
        case(
            "TIM-C102",
            "the suffix for mebibytes is Mi",
            |site| site.edit(json!({"pod": {"resources": {"limits": {"memory": "512m"}}}})),
            |site| site.edit(json!({"pod": {"resources": {"limits": {"memory": "512Mi"}}}})),
        ),
        case(
            "TIM-K172",
            "set tlsSecretName",
            |site| site.edit(json!({"ingress": {"host": "chat.example"}})),
            |site| site.edit(json!({"ingress": {"host": "chat.example", "tlsSecretName": "tls"}})),
        ),
        case(
            "TIM-C103",
            "syntax",
            |site| refer_to_settings(site, Some("[sessions")),
            |site| refer_to_settings(site, Some("[sessions]")),
        ),
        case(
            "TIM-K107",
            "create the Secret",
            |site| refer_to_settings(site, None),
            |site| refer_to_settings(site, Some("")),
        ),
        case(
            "TIM-C105",
            "add the missing field",
            |site| {
                site.fault =
                    |observed| observed.workload.as_mut().unwrap().default_image = Some(String::new())
            },
            |site| site.edit(json!({"image": "tim:2"})),
        ),
        case(
            "TIM-K104",
            "delete or rename that object",
            |site| {
                site.model
                    .objects
                    .values_mut()
                    .for_each(|object| object.owned = false)
            },
            |site| {
                site.model.objects.remove(&ObjectId::new("Service", "chat-nodes"));
                site.model
                    .objects
                    .remove(&ObjectId::new("Secret", "chat-config-1"));
            },
        ),
        case(
            "TIM-K126",
            "create it with spec.clusterId: earlier",
            |site| {
                site.fault =
                    |observed| observed.kubernetes.adoption.cluster_ids = ["earlier".to_owned()].into()
            },
            |site| {
                site.model.cluster.status = None;
                site.edit(json!({"clusterId": "earlier"}));
            },
        ),
        case(
            "TIM-N131",
            "install the certificate chain and key",
            |site| set_certificate(site, Err("not PEM")),
            renew_certificate,
        ),
        case(
            "TIM-N132",
            "renew the certificate",
            |site| set_certificate(site, Ok((0, 1))),
            renew_certificate,
        ),
        case(
            "TIM-N108",
            "the system clock",
            |site| site.fault = |observed| observed.now += SignedDuration::from_hours(100 * 24),
            Site::end_fault,
        ),
    ]
}

fn provide_key(site: &mut Site, key: &str) {
    let content = k8s_openapi::ByteString(key.into());
    let secret = json!({"data": {"storage.key": content, "link.key": content}});
    site.keys.0 = serde_json::from_value(secret).unwrap();
}

fn join_data_centers(site: &mut Site, is_other_retired: bool) {
    let members =
        json!([{"name": "eu", "number": 1}, {"name": "us", "number": 2, "retired": is_other_retired}]);
    site.edit(json!({"dataCenter": {"name": "eu", "secretRef": {"name": "link"}, "members": members}}));
}

fn keys() -> Vec<Case<Site>> {
    vec![
        case(
            "TIM-K108",
            "recreate the Secret",
            |site| {
                site.model
                    .secrets
                    .present
                    .retain(|kind| *kind != SecretKind::Storage)
            },
            |site| site.model.secrets.present.extend([SecretKind::Storage]),
        ),
        case(
            "TIM-K120",
            "create the Secret",
            |site| site.edit(json!({"storageKeySecretRef": {"name": "vault"}})),
            |site| provide_key(site, KEY),
        ),
        case(
            "TIM-K117",
            "remove the annotation",
            |site| {
                site.model.secrets.storage_keys = Some(KeyRing {
                    keys: 1,
                    managed: true,
                });
                site.model.annotate(ANNOTATION_STORAGE_KEY, "next".into());
            },
            remove_annotations,
        ),
        case(
            "TIM-K114",
            "apply the output of tim secret datacenters",
            |site| join_data_centers(site, false),
            |site| provide_key(site, KEY),
        ),
        case(
            "TIM-K115",
            "replace it with the output of tim secret datacenters --cluster chat",
            |site| {
                join_data_centers(site, false);
                provide_key(site, OTHER_KEY);
                site.keys.1 = Some(KEY);
            },
            |site| provide_key(site, KEY),
        ),
        case(
            "TIM-K157",
            "correct the Secret",
            |site| {
                site.fault = |observed| {
                    let fault = SecretFault {
                        report: Report::new(&kubernetes_rollout::SECRET_UNUSABLE, "Secret files is missing"),
                        is_storage_key: false,
                    };
                    observed.kubernetes.fallback = Some(Fallback {
                        faults: vec![fault],
                        ..Fallback::default()
                    });
                }
            },
            Site::end_fault,
        ),
    ]
}

fn lose_last_machine(site: &mut Site) {
    let node = &mut site.model.nodes[2];
    node.stopped = Some(site.model.now);
    node.terminating = true;
    node.lost = true;
}

fn pods() -> Vec<Case<Site>> {
    vec![
        case(
            "TIM-K110",
            "set spec.storage.size back to status.storageSize",
            |site| {
                site.model.volumes = Some(BTreeMap::new());
                site.edit(json!({"storage": {"size": "2Gi"}}));
                site.fault = |observed| {
                    for volume in observed.volumes.values_mut() {
                        volume.requested_size = "2Gi".into();
                        volume.expansion_error = Some("not supported".into());
                    }
                };
            },
            |site| {
                let size = site.model.cluster.status.clone().unwrap().storage_size;
                site.edit(json!({"storage": {"size": size}}));
            },
        ),
        case(
            "TIM-K156",
            "check spec.storage.storageClassName",
            |site| {
                site.model.volumes = Some(BTreeMap::new());
                site.edit(json!({"storage": {"size": "1Gi", "storageClassName": "typo"}}));
                site.fault = |observed| {
                    let class = observed.cluster.spec.storage.storage_class_name.clone();
                    if let Some(volume) = observed.volumes.get_mut("chat-2")
                        && class.as_deref() == Some("typo")
                    {
                        let warning = Some("no such class".into());
                        volume.unbound = Some(UnboundClaim {
                            class,
                            warning,
                            predates_workload: false,
                        });
                    }
                };
            },
            |site| site.edit(json!({"storage": {"size": "1Gi", "storageClassName": "standard"}})),
        ),
        case(
            "TIM-K111",
            "the quota or policy named in the message",
            |site| {
                site.fault = |observed| {
                    observed.nodes.pop();
                    let message = "exceeded quota".into();
                    observed.kubernetes.refusal = Some(Warning {
                        at: observed.now,
                        message,
                    });
                }
            },
            Site::end_fault,
        ),
        case(
            "TIM-K112",
            "kubectl describe",
            |site| {
                site.fault = |observed| {
                    observed.kubernetes.pending = [("chat-2".into(), "unschedulable".into())].into()
                }
            },
            Site::end_fault,
        ),
        case(
            "TIM-K123",
            "kubectl delete pod NODE --force",
            lose_last_machine,
            |site| site.model.nodes.retain(|node| !node.lost),
        ),
        case(
            "TIM-K125",
            "remove the annotation",
            |site| site.model.annotate(ANNOTATION_REPLACE, "malformed".into()),
            remove_annotations,
        ),
        case(
            "TIM-N104",
            "check the log",
            |site| site.fault = |observed| observed.nodes[2].report = None,
            Site::end_fault,
        ),
        case(
            "TIM-N262",
            "the privileges of its user",
            |site| {
                site.fault = |observed| {
                    reports(observed).for_each(|report| report.failing_requests = Some("logins".into()))
                }
            },
            Site::end_fault,
        ),
    ]
}

fn start_canary(site: &mut Site) {
    site.edit(json!({"image": "tim:2", "rollout": {"canary": {"soakSeconds": 30}}}));
}

fn promote(site: &mut Site) {
    let status = site.model.cluster.status.clone().unwrap();
    site.model
        .annotate(ANNOTATION_PROMOTE, status.update_revision.unwrap());
}

fn fail_canary(site: &mut Site) {
    start_canary(site);
    site.run(15);
    site.model.nodes[2].restarts += 1;
}

fn updates() -> Vec<Case<Site>> {
    vec![
        case(
            "TIM-K122",
            "set the annotation timcluster.io/promote",
            fail_canary,
            promote,
        ),
        case("TIM-K122", "revert", fail_canary, |site| {
            site.edit(json!({"image": null}))
        }),
        case(
            "TIM-K155",
            "set the annotation timcluster.io/promote",
            |site| {
                site.model.idle = true;
                start_canary(site);
            },
            promote,
        ),
        case(
            "TIM-K124",
            "set spec.drain.onTimeout to Force",
            |site| {
                site.model.nodes[2].stuck = true;
                site.edit(json!({"drain": {"timeoutSeconds": 20, "onTimeout": "Wait"}}));
            },
            |site| site.edit(json!({"drain": {"timeoutSeconds": 20, "onTimeout": "Force"}})),
        ),
        case(
            "TIM-K162",
            "end whatever delays the rolling update",
            |site| {
                let windows = json!([{"start": "02:00", "durationMinutes": 60}]);
                site.edit(json!({"image": "tim:2", "rollout": {"maintenanceWindows": windows}}));
                site.fault = |observed| {
                    let is_outdated = reports(observed).any(|report| report.version == "tim:1");
                    let report = Report::new(&kubernetes_rollout::REVOCATION_PENDING, "a token still works");
                    observed.access.pending = is_outdated.then_some(report);
                };
            },
            |site| site.edit(json!({"rollout": {}})),
        ),
        case(
            "TIM-R114",
            "wait for the cutover",
            |site| {
                site.model.repartitions = vec![RepartitionSummary {
                    started: true,
                    defers_rollout: true,
                    ..RepartitionSummary::default()
                }];
                site.edit(json!({"image": "tim:2"}));
            },
            |site| site.model.repartitions.clear(),
        ),
    ]
}

fn restore(site: &mut Site) {
    *site = Site::new(Model::chat(), &[(0, "d0"), (524_288, "d1")]);
    let s3 = json!({"bucket": "backups", "credentialsSecretRef": {"name": "backups"}});
    site.edit(json!({"restore": {"backupName": "monday", "s3": s3}}));
}

fn provide_backups_key(site: &mut Site) {
    site.model.secrets.present.insert(SecretKind::Storage);
}

fn restores() -> Vec<Case<Site>> {
    vec![
        case(
            "TIM-K146",
            "create Secret chat-storage",
            restore,
            provide_backups_key,
        ),
        case(
            "TIM-K148",
            "delete the claim",
            |site| {
                restore(site);
                site.edit(json!({"replicas": 1, "databases": []}));
                site.map = ranges(&[(0, "sqlite")]);
                provide_backups_key(site);
                site.model.volumes = Some([("chat-0".into(), Default::default())].into());
            },
            |site| site.model.volumes = None,
        ),
        case(
            "TIM-K188",
            "delete it",
            |site| {
                restore(site);
                provide_backups_key(site);
                site.fault = |observed| observed.kubernetes.adoption.workload_is_orphaned = true;
            },
            Site::end_fault,
        ),
        case(
            "TIM-K147",
            "follow it with kubectl logs",
            |site| {
                site.fault = |observed| {
                    observed.kubernetes.pending =
                        [("chat-2".into(), "init container restore is running".into())].into();
                }
            },
            Site::end_fault,
        ),
    ]
}

/// One node whose only database `d0` is a SQLite file, and an edit to three replicas.
fn scale_declared_sqlite(site: &mut Site) {
    *site = Site::new(Model::new(json!({})), &[(0, "d0")]);
    site.declare(&["d0"]);
    site.set_dsn("d0", "sqlite:/var/lib/tim/d0.db");
    site.run(8);
    site.edit(json!({"replicas": 3}));
}

fn remove_d1(site: &mut Site) {
    site.declare(&["d0"]);
}

fn restore_d1(site: &mut Site) {
    site.declare(&["d0", "d1"]);
}

fn repair_dsn(site: &mut Site) {
    site.set_dsn("d1", "mysql://server");
}

fn databases() -> Vec<Case<Site>> {
    vec![
        case("TIM-C107", "set replicas to 1", scale_declared_sqlite, |site| {
            site.edit(json!({"replicas": 1}))
        }),
        case(
            "TIM-C107",
            "replace d0 in spec.databases by a PostgreSQL or MySQL database of another name",
            scale_declared_sqlite,
            |site| site.declare(&["d1"]),
        ),
        case(
            "TIM-S101",
            "correct the DSN",
            |site| site.set_dsn("d1", "oracle://server"),
            repair_dsn,
        ),
        case(
            "TIM-S102",
            "apply the Secret",
            |site| site.dsns.referenced.retain(|name, _| name != "d1"),
            repair_dsn,
        ),
        case(
            "TIM-S111",
            "add the database and its DSN back",
            |site| {
                remove_d1(site);
                site.dsns.current.clear();
            },
            restore_d1,
        ),
        case(
            "TIM-S173",
            "tim refill",
            |site| {
                site.fault = |observed| {
                    for report in observed.nodes.iter_mut().flat_map(|node| &mut node.report) {
                        report.open_databases.retain(|name| name != "d1");
                        report.database_causes = vec![tim_plan::databases::DatabaseCause {
                            database: "d1".into(),
                            code: "TIM-S173".into(),
                            details: "database d1 is empty".into(),
                        }];
                    }
                }
            },
            Site::end_fault,
        ),
        case("TIM-S121", "add the database back", remove_d1, restore_d1),
        case("TIM-S121", "tim move", remove_d1, |site| {
            site.map = ranges(&[(0, "d0"), (524_288, "d0")])
        }),
        case(
            "TIM-S170",
            "set spec.acknowledgedRewind to 1795176000",
            |site| {
                site.rewind = Some(RewindStatus {
                    epoch: 1_795_176_000,
                    repaired: true,
                    state: "unconfirmed".into(),
                    ..RewindStatus::default()
                });
            },
            |site| site.edit(json!({"acknowledgedRewind": 1_795_176_000})),
        ),
    ]
}

fn add_d2(site: &mut Site) {
    site.declare(&["d0", "d1", "d2"]);
}

fn balance(site: &mut Site) {
    site.edit(json!({"partitioning": {"mode": "Balanced"}}));
}

/// As in a cluster that has been in Declarative mode before, whose plans need no approval.
fn declare_layout(site: &mut Site, layout: &[(u32, &str)]) {
    let status = site.model.cluster.status.get_or_insert_default();
    status.layout_plan.get_or_insert_default();
    status.balance = None;
    site.edit(json!({"partitioning": {"mode": "Declarative", "layout": ranges(layout)}}));
}

fn set_capacities(site: &mut Site, capacities: [&str; 2]) {
    balance(site);
    site.model.edit(|spec| {
        for (database, capacity) in spec.databases.iter_mut().zip(capacities) {
            database.capacity = Some(capacity.into());
        }
    });
}

fn cancel_a_step(site: &mut Site) {
    site.outcome = Phase::Canceled;
    declare_layout(site, &[(0, "d0"), (1_024, "d1")]);
    site.run(3);
    site.outcome = Phase::Completed;
}

fn layouts() -> Vec<Case<Site>> {
    vec![
        case(
            "TIM-R137",
            "set spec.partitioning.mode to Balanced",
            add_d2,
            |site| {
                balance(site);
                site.run(30);
                assert!(site.map.iter().any(|range| range.database == "d2"));
            },
        ),
        case("TIM-R137", "remove it from spec.databases", add_d2, restore_d1),
        case(
            "TIM-R137",
            "give it a range in spec.partitioning.layout",
            |site| {
                add_d2(site);
                declare_layout(site, &[(0, "d0"), (524_288, "d1")]);
            },
            |site| declare_layout(site, &[(0, "d0"), (1_024, "d2"), (524_288, "d1")]),
        ),
        case("TIM-R124", "delete it to retry", cancel_a_step, |site| {
            site.steps.clear()
        }),
        case(
            "TIM-R124",
            "change spec.partitioning.layout",
            cancel_a_step,
            |site| declare_layout(site, &[(0, "d0"), (2_048, "d1")]),
        ),
        case(
            "TIM-R140",
            "raise the weight of the room's database",
            |site| {
                site.usage.bytes[200] = 1_024 * GIB;
                balance(site);
            },
            |site| {
                let room = site.map.iter().rfind(|range| range.from <= 200 * 4_096).unwrap();
                let index = usize::from(room.database == "d1");
                site.model.edit(|spec| spec.databases[index].weight = Some(4));
            },
        ),
        case(
            "TIM-R143",
            "add a database",
            |site| set_capacities(site, ["130Gi", "130Gi"]),
            |site| {
                let entry = json!({"name": "d2", "dsnSecretRef": {"name": "d2"}, "capacity": "130Gi"});
                site.model
                    .edit(|spec| spec.databases.push(serde_json::from_value(entry).unwrap()));
            },
        ),
        case(
            "TIM-R143",
            "raise its capacity",
            |site| set_capacities(site, ["130Gi", "130Gi"]),
            |site| set_capacities(site, ["200Gi", "200Gi"]),
        ),
    ]
}

fn federate(site: &mut Site) {
    site.edit(json!({"federation": {"network": "example", "partners": [{"cluster": "other"}]}}));
    site.model.secrets.federation_id = Some("id".into());
}

fn report_cause(observed: &mut Observed, code: &str) {
    reports(observed).for_each(|report| report.causes.push((code.into(), "details".into())));
}

fn links() -> Vec<Case<Site>> {
    vec![
        case(
            "TIM-K116",
            "set retired: true on its member",
            |site| {
                join_data_centers(site, false);
                provide_key(site, KEY);
                site.fault = |observed| {
                    reports(observed).for_each(|report| {
                        report.data_centers = vec![("us".into(), DataCenterState::Unreachable)]
                    });
                };
            },
            |site| join_data_centers(site, true),
        ),
        case(
            "TIM-K118",
            "restore it from a backup",
            |site| {
                federate(site);
                site.run(2);
                site.model.secrets.federation_id = Some("another".into());
            },
            |site| site.model.secrets.federation_id = Some("id".into()),
        ),
        case(
            "TIM-K119",
            "the advertised directory address is reachable",
            |site| {
                federate(site);
                site.fault = |observed| reports(observed).for_each(|report| report.directory_peers = Some(0));
            },
            Site::end_fault,
        ),
        case(
            "TIM-N263",
            "compare federation.partners",
            |site| {
                federate(site);
                site.fault = |observed| report_cause(observed, "TIM-N263");
            },
            Site::end_fault,
        ),
        case(
            "TIM-N264",
            "forward the port",
            |site| {
                federate(site);
                site.fault = |observed| report_cause(observed, "TIM-N264");
            },
            Site::end_fault,
        ),
        case(
            "TIM-N265",
            "open that port",
            |site| {
                federate(site);
                site.fault = |observed| report_cause(observed, "TIM-N265");
            },
            Site::end_fault,
        ),
    ]
}

/// The schema refuses `replicas: 3` without databases, and advises server databases.
#[test]
fn node_on_sqlite_that_gets_databases_and_replicas_in_one_edit_moves_its_data_and_then_adds_the_pods() {
    let layout = ranges(&[(0, "d1"), (1_024, "d0")]);
    for partitioning in [
        json!({}),
        json!({"layout": layout}),
        json!({"mode": "Declarative", "layout": layout}),
        json!({"mode": "Balanced"}),
    ] {
        let mut site = Site::new(Model::new(json!({})), &[(0, "sqlite")]);
        site.run(8);
        assert!(site.has_result());
        site.declare(&["d0", "d1"]);
        site.edit(json!({"replicas": 3, "partitioning": partitioning}));
        // Each step checks that no second pod exists meanwhile.
        while site.map.iter().any(|range| range.database == "sqlite") {
            let told = site.step();
            let status = site.model.cluster.status.clone().unwrap();
            assert!(
                !told.contains("TIM-") && site.model.now.as_second() % 3_600 < 60,
                "{partitioning}: {told}"
            );
            assert_eq!(status.phase, Some(ClusterPhase::ScalingOut));
            assert!(!is_true(&status.conditions, "Ready") && is_true(&status.conditions, "Progressing"));
            assert!(
                told.contains("the pods are added once the data has left database sqlite"),
                "{told}"
            );
        }
        site.run(12);
        let told = site.step();
        assert!(
            site.has_result() && !told.contains("TIM-"),
            "{partitioning}: {told}"
        );
        assert_eq!(site.map.len(), 2, "{partitioning}: {:?}", site.map);
    }
}

#[test]
fn unused_database_causes_one_event_and_leaves_the_cluster_ready() {
    let mut site = Site::healthy();
    add_d2(&mut site);
    let mut notes = Vec::new();
    for _ in 0..3 {
        let before = site.model.cluster.status.clone().unwrap();
        site.step();
        let events = tim_plan::events::of_cluster(&before, site.model.cluster.status.as_ref().unwrap());
        notes.extend(events.into_iter().map(|event| event.note));
        assert!(site.has_result());
    }
    assert!(
        notes.len() == 1 && notes[0].starts_with("TIM-R137 databases: no slots are in d2;"),
        "{notes:?}"
    );
}
