//! The pods and volume claims of evaluation databases follow the rules of the nodes'.

use serde_json::json;
use tim_catalogue::kubernetes::UNSCHEDULABLE;
use tim_plan::{
    Action,
    managed::{self, Server, objects},
    observed::{PodStart, StartFailure, UnboundClaim, Volume, Warning},
    plan,
};

use super::site::Site;

fn server(site: &mut Site) -> &mut Server {
    let found = &mut site.objects.get_mut("db-1").unwrap().found;
    found.server.get_or_insert_default()
}

/// Returns the changes of databases that the next plan has.
fn actions(site: &mut Site) -> Vec<managed::Action> {
    let all = plan(&site.observed()).actions.into_iter();
    let own = all.filter_map(|action| match action {
        Action::Database(action) => Some(action),
        _ => None,
    });
    own.collect()
}

/// Returns a new cluster whose database has no pod and no claim.
fn starting() -> Site {
    let mut site = Site::new(json!({"count": 1}));
    site.delays = (0, u32::MAX);
    site.run(8);
    server(&mut site).claim_template = Some((None, "2Gi".into()));
    site
}

#[test]
fn claim_without_a_volume_is_named_and_follows_the_corrected_class() {
    let mut site = starting();
    server(&mut site).claim = Some(Volume {
        requested_size: "2Gi".into(),
        unbound: Some(UnboundClaim {
            predates_workload: true,
            ..UnboundClaim::default()
        }),
        ..Volume::default()
    });
    server(&mut site).pod = Some(PodStart {
        failure: Some(StartFailure {
            cause: &UNSCHEDULABLE,
            observed: "unbound claim".into(),
        }),
        ..PodStart::default()
    });
    site.run(2);
    let cause = "TIM-K156 claim data-chat-db-1-0: it names no StorageClass, and there is no default one";
    assert!(site.message("db-1").starts_with(cause));
    assert!(site.condition("Degraded").contains(cause));
    assert_eq!(actions(&mut site), []);

    site.cluster.spec.storage.storage_class_name = Some("fast".into());
    assert_eq!(
        actions(&mut site),
        [managed::Action::ReplaceWorkload("db-1".into())]
    );
    server(&mut site).claim_template = Some((Some("fast".into()), "2Gi".into()));
    assert_eq!(actions(&mut site), [managed::Action::ReplaceClaim("db-1".into())]);
    server(&mut site).claim.as_mut().unwrap().unbound = None;
    assert_eq!(actions(&mut site), [], "it has got a volume");
}

#[test]
fn deleted_database_is_created_again_only_if_it_never_had_a_volume() {
    for has_had_volume in [false, true] {
        let mut site = starting();
        let at = site.world.observed.now;
        let message = "exceeded quota".to_owned();
        server(&mut site).refusal = Some(Warning { at, message });
        site.run(2);
        assert_eq!(
            site.condition("Stalled"),
            "True TIM-K111 StatefulSet chat-db-1: exceeded quota"
        );
        if has_had_volume {
            server(&mut site).claim = Some(bound("2Gi"));
            site.run(2);
        }
        site.objects.clear();
        let mut observed = site.observed();
        observed.nodes.iter_mut().for_each(|node| node.report = None);
        let plan = plan(&observed);
        let creation = Action::Database(managed::Action::Create("db-1".into()));
        assert_eq!(plan.actions.contains(&creation), !has_had_volume);
        assert_eq!(
            plan.status.databases[0].message.contains("TIM-K170"),
            has_had_volume
        );
    }
}

fn bound(size: &str) -> Volume {
    Volume {
        requested_size: size.into(),
        capacity: Some(size.into()),
        ..Volume::default()
    }
}

#[test]
fn expansion_is_a_step_of_its_own_and_the_capacity_waits_for_it() {
    let mut site = Site::settled(json!({"count": 1, "capacity": "400Gi"}));
    let volume = objects::evaluation_volume(&site.cluster);
    server(&mut site).claim = Some(bound(&volume));
    let found = &mut site.objects.get_mut("db-1").unwrap().found;
    found.volume = Some(volume);
    found.is_incomplete = true;
    site.edit("capacity", json!("800Gi"));
    assert_eq!(
        actions(&mut site),
        [
            managed::Action::Update("db-1".into()),
            managed::Action::GrowVolume("db-1".into())
        ]
    );

    server(&mut site).claim.as_mut().unwrap().expansion_error = Some("no space".into());
    site.run(1);
    assert_eq!(
        site.condition("Stalled"),
        "True TIM-K110 expand data-chat-db-1-0: no space; allow the expansion, or lower \
         spec.managedDatabases.capacity to 409600Mi"
    );
    let effective = managed::effective(&site.cluster);
    assert_eq!(effective.spec.databases[0].capacity.as_deref(), Some("409600Mi"));
}

#[test]
fn pod_takes_the_overlay_and_the_platforms_ids_but_keeps_its_selector() {
    let overlay = json!({
        "metadata": {"labels": {"timcluster.io/database": "other"}},
        "spec": {"nodeSelector": {"disk": "fast"}, "containers": [{"name": "postgresql", "image": "mine"}]},
    });
    let mut site = Site::new(json!({"count": 1, "podOverlay": overlay}));
    for is_assigned in [false, true] {
        site.cluster.spec.pod.platform_assigns_ids = is_assigned;
        let set = objects::evaluation_stateful_set(&site.cluster, "db-1", "postgres");
        let pod = &set["spec"]["template"];
        for field in ["runAsUser", "runAsGroup", "fsGroup"] {
            assert_eq!(pod["spec"]["securityContext"][field].is_null(), is_assigned);
        }
        assert_eq!(pod["metadata"]["labels"]["timcluster.io/database"], "db-1");
        assert_eq!(pod["spec"]["nodeSelector"]["disk"], "fast");
        assert_eq!(pod["spec"]["containers"][0]["image"], "mine");
        let annotations = &set["metadata"]["annotations"];
        assert_eq!(
            annotations[tim_crds::labels::ANNOTATION_DEFAULT_IMAGE],
            "postgres"
        );
    }
}
