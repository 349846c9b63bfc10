//! Objects, keys and status of a cluster with `spec.dataCenter`.

use std::collections::BTreeMap;

use anyhow::Context as _;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use jiff::SignedDuration;
use serde_json::{Value, json};
use tim_config::NodeConfig;
use tim_crds::{TimCluster, cluster::DataCenterState};
use tim_plan::{
    Action, Observed, SecretKind,
    action::ObjectId,
    data_centers::{SharedKeys, check_secret},
    intent::Intent,
    objects::desired,
    plan,
};

use crate::model::{Model, planned_condition, running};

fn data_center() -> Value {
    json!({"name": "east", "secretRef": {"name": "dc"}, "resync": 2, "members": [
        {"name": "east", "number": 1},
        {"name": "west", "number": 2},
        {"name": "north", "number": 3, "address": "north.example:443"},
        {"name": "south", "number": 4, "retired": true},
    ]})
}

fn cluster(spec: Value) -> anyhow::Result<TimCluster> {
    let mut cluster = TimCluster::new("chat", serde_json::from_value(spec)?);
    cluster.metadata.namespace = Some("eu".into());
    Ok(cluster)
}

fn gain_data_center(observed: &mut Observed) -> anyhow::Result<()> {
    observed.cluster.spec.data_center = Some(serde_json::from_value(data_center())?);
    observed.desired_workload = Intent::of(observed).revision;
    Ok(())
}

#[test]
fn nodes_get_the_link_key_the_border_port_and_default_addresses() -> anyhow::Result<()> {
    let spec = json!({
        "dataCenter": data_center(),
        "listeners": [{"name": "border", "port": 6084, "service": {"type": "LoadBalancer"}}],
        "networkPolicy": {"enabled": true},
    });
    let made = desired(&cluster(spec)?, "tim:1", &BTreeMap::new());
    assert_eq!(made.problem(), None);
    let encoded = made
        .ids()
        .find_map(|id| made.get(id)?["data"]["node.toml"].as_str());
    let config: NodeConfig = toml::from_slice(&STANDARD.decode(encoded.context("node.toml")?)?)?;
    let section = config.data_center;
    assert_eq!(
        (
            section.name.as_str(),
            section.resync,
            config.listeners.border.port()
        ),
        ("east", 2, 6084)
    );
    let members = section.members.iter();
    let members: Vec<_> = members
        .map(|one| (one.number, &*one.address, &*one.client_url, one.retired))
        .collect();
    assert_eq!(
        members,
        [
            (1, "chat-border.eu.svc:6084", "ws://chat.eu.svc:5080/tim", false),
            (2, "west-border.eu.svc:6084", "ws://west.eu.svc:5080/tim", false),
            (3, "north.example:443", "", false),
            (4, "", "", true),
        ]
    );

    let pod = made.workload(1)["spec"]["template"]["spec"].take();
    let named = |list: &Value, name: &str| {
        let mut items = list.as_array().into_iter().flatten();
        items
            .find(|item| item["name"] == name)
            .cloned()
            .unwrap_or_default()
    };
    let volume = named(&pod["volumes"], "tim-link");
    assert_eq!(volume["secret"]["secretName"], "dc");
    assert_eq!(
        volume["secret"]["items"],
        json!([{"key": "link.key", "path": "link.key"}])
    );
    let mount = named(&pod["containers"][0]["volumeMounts"], "tim-link");
    let directory = mount["mountPath"].as_str().context("mountPath")?;
    assert_eq!(
        section.link_key_file,
        std::path::Path::new(directory).join("link.key")
    );

    let spec_of = |kind, name| made.get(&ObjectId::new(kind, name)).map(|object| &object["spec"]);
    let service = spec_of("Service", "chat-border").context("Service")?;
    assert_eq!(
        (&service["type"], &service["publishNotReadyAddresses"]),
        (&json!("LoadBalancer"), &json!(true))
    );
    let target = service["ports"][0]["targetPort"].as_str().context("targetPort")?;
    assert_eq!(
        named(&pod["containers"][0]["ports"], target)["containerPort"],
        6084
    );
    let policy = spec_of("NetworkPolicy", "chat-node").context("NetworkPolicy")?;
    assert_eq!(
        policy["ingress"][4],
        json!({"ports": [{"port": 6084, "protocol": "TCP"}]})
    );
    Ok(())
}

#[test]
fn objects_without_data_centres_do_not_mention_them() -> anyhow::Result<()> {
    let made = desired(
        &cluster(json!({"networkPolicy": {"enabled": true}}))?,
        "tim:1",
        &BTreeMap::new(),
    );
    let mut text = made.workload(1).to_string();
    for object in made.ids().filter_map(|id| made.get(id)) {
        text += &object.to_string();
        text += &String::from_utf8(STANDARD.decode(object["data"]["node.toml"].as_str().unwrap_or(""))?)?;
    }
    for word in ["border", "5084", "data_center", "link.key"] {
        assert!(!text.contains(word), "{word} in {text}");
    }
    let conditions = plan(&running()).status.conditions;
    assert!(
        conditions
            .iter()
            .all(|condition| condition.type_ != "DataCentersInSync")
    );
    Ok(())
}

#[test]
fn shared_secret_is_validated_like_a_node_would() -> anyhow::Result<()> {
    let cluster = cluster(json!({"dataCenter": data_center()}))?;
    let keys = SharedKeys::generate(None)?;
    let problem = |file: &str, text: Option<String>| {
        let mut secret = keys.secret("dc");
        let data = secret.data.get_or_insert_default();
        data.remove(file);
        data.extend(text.map(|text| (file.to_owned(), k8s_openapi::ByteString(text.into()))));
        let checked = check_secret(&cluster, Some(&secret), Some(keys.storage.as_bytes()));
        checked.err().map(|report| report.cause().code)
    };
    let storage = keys.storage.as_str();
    let link = keys.link.as_str();
    assert_eq!(
        problem("storage.key", Some(format!(" {}\r\n", storage.trim()))),
        None
    );
    assert_eq!(
        problem("link.key", Some(format!("{link}{storage}"))),
        None,
        "during a rotation"
    );
    assert_eq!(problem("storage.key", Some(format!("{storage}{link}"))), None);
    assert_eq!(problem("storage.key", Some(link.into())), Some("TIM-K115"));
    for file in ["storage.key", "link.key"] {
        for text in [None, Some(String::new()), Some("c2hvcnQ=".into())] {
            assert_eq!(problem(file, text), Some("TIM-K114"), "{file}");
        }
    }
    Ok(())
}

#[test]
fn a_different_storage_key_stops_the_rollout_before_any_pod_is_touched() -> anyhow::Result<()> {
    let touches_pods = |observed: &Observed| {
        plan(observed).actions.iter().any(|action| {
            matches!(
                action,
                Action::ApplyWorkload { .. } | Action::Drain { .. } | Action::DeleteNode { .. }
            )
        })
    };
    let mut observed = running();
    gain_data_center(&mut observed)?;
    assert!(touches_pods(&observed));

    let own = SharedKeys::generate(None)?;
    let other = SharedKeys::generate(None)?.secret("dc");
    observed.secrets.data_center_problem =
        check_secret(&observed.cluster, Some(&other), Some(own.storage.as_bytes())).err();
    assert!(!touches_pods(&observed));
    let stalled = planned_condition(&observed, "Stalled");
    assert!(
        stalled.starts_with("True TIM-K115") && stalled.ends_with("tim secret datacenters --cluster chat"),
        "{stalled}"
    );
    Ok(())
}

#[test]
fn a_new_data_centre_gets_no_storage_key_until_the_secret_exists() -> anyhow::Result<()> {
    let mut observed = Model::chat().observed();
    gain_data_center(&mut observed)?;
    let creates_key = |observed: &Observed| {
        plan(observed)
            .actions
            .contains(&Action::CreateSecret(SecretKind::Storage))
    };
    assert!(creates_key(&observed));
    observed.secrets.data_center_problem = check_secret(&observed.cluster, None, None).err();
    assert!(!creates_key(&observed));
    assert!(planned_condition(&observed, "Ready").starts_with("False TIM-K114"));
    Ok(())
}

#[test]
fn peer_states_are_written_once_per_change_and_leave_readiness_alone() -> anyhow::Result<()> {
    use DataCenterState::{InSync, Retired, Unreachable};
    let mut model = Model::chat();
    let section = serde_json::from_value(data_center())?;
    model.edit(|spec| spec.data_center = Some(section));
    model.settle();
    let mut observed = model.observed();
    assert!(planned_condition(&observed, "DataCentersInSync").starts_with("Unknown"));

    // Returns whether the status changed.
    let report = |observed: &mut Observed, west: Option<[DataCenterState; 3]>| {
        for (index, report) in observed
            .nodes
            .iter_mut()
            .flat_map(|node| &mut node.report)
            .enumerate()
        {
            let peers = west.map(|west| [("west", west[index]), ("north", InSync), ("south", Retired)]);
            report.data_centers = peers
                .iter()
                .flatten()
                .map(|(name, state)| ((*name).into(), *state))
                .collect();
        }
        observed.now += SignedDuration::from_secs(10);
        let status = Some(plan(observed).status);
        std::mem::replace(&mut observed.cluster.status, status.clone()) != status
    };
    assert!(report(&mut observed, Some([InSync; 3])));
    assert_eq!(
        planned_condition(&observed, "DataCentersInSync"),
        "True all data centres are in sync"
    );
    assert!(!report(&mut observed, Some([InSync; 3])));

    assert!(report(&mut observed, Some([InSync, Unreachable, InSync])));
    let since = observed.now;
    assert!(!report(&mut observed, Some([Unreachable; 3])));
    assert_eq!(
        planned_condition(&observed, "DataCentersInSync"),
        "False TIM-K116 west is Unreachable"
    );
    assert_eq!(planned_condition(&observed, "Ready"), "True 3 nodes are ready");
    assert!(planned_condition(&observed, "Degraded").starts_with("False"));

    report(&mut observed, None);
    let peers = observed.cluster.status.context("status")?.data_centers;
    assert_eq!(
        peers.iter().map(|peer| peer.state).collect::<Vec<_>>(),
        [Unreachable, InSync, Retired]
    );
    assert_eq!(peers[0].since.0, since);
    Ok(())
}
