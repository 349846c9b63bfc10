//! Objects, key and status of a cluster with `spec.federation`.

use std::collections::BTreeMap;

use anyhow::Context as _;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tim_catalogue::node::{BORDER_UNREACHABLE, DIRECTORY_WITHOUT_PEERS, PARTNER_NOT_READY};
use tim_config::NodeConfig;
use tim_crds::{TimCluster, cluster::RetainPolicy};
use tim_plan::{
    Action, Observed, SecretKind,
    action::ObjectId,
    federation::{Resolved, cluster_id},
    intent::Intent,
    objects::{Desired, desired},
    plan,
    platform::Platform,
    short_forms::expand,
};

use crate::model::{Model, planned_condition};

const ID: &str = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN";

fn cluster(name: &str, spec: Value) -> anyhow::Result<TimCluster> {
    let mut cluster = TimCluster::new(name, serde_json::from_value(spec)?);
    cluster.metadata.namespace = Some("eu".into());
    Ok(cluster)
}

fn objects(
    spec: Value,
    balancers: &[(&str, &str)],
    neighbours: &[TimCluster],
) -> anyhow::Result<(Desired, Resolved)> {
    let cluster = cluster("chat", spec)?;
    let mut made = desired(&cluster, "tim:1", &BTreeMap::new());
    let balancers = balancers
        .iter()
        .map(|(name, host)| ((*name).into(), (*host).into()));
    let resolved = made.add_federation(&cluster, &balancers.collect(), neighbours);
    Ok((made, resolved))
}

/// Parses the configuration file of that name in the desired Secrets.
fn file(made: &Desired, name: &str) -> anyhow::Result<NodeConfig> {
    let encoded = made.ids().find_map(|id| made.get(id)?["data"][name].as_str());
    Ok(toml::from_slice(
        &STANDARD.decode(encoded.context("no such file")?)?,
    )?)
}

fn spec_of(made: &Desired, kind: &str, name: &str) -> Value {
    let object = made.get(&ObjectId::new(kind, name));
    object.map_or(Value::Null, |object| object["spec"].clone())
}

/// Returns a settled cluster whose status has published [`ID`].
fn running(federation: Value) -> Observed {
    let mut model = Model::chat();
    model.edit(|spec| spec.federation = serde_json::from_value(federation).ok());
    model.secrets.federation_id = Some(ID.into());
    model.secrets.present.insert(SecretKind::Federation);
    model.settle();
    let mut observed = model.observed();
    observed.federation.directory = Some("[2001:db8::1]:5085".into());
    observed
}

#[test]
fn id_is_the_libp2p_peer_id_of_the_seed() {
    let zeros = format!(" {}\r\n", STANDARD.encode([0; 32]));
    assert_eq!(cluster_id(zeros.as_bytes()).as_deref(), Some(ID));
    let utf16 = format!("\u{feff}{zeros}");
    let utf16: Vec<u8> = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(cluster_id(&utf16).as_deref(), Some(ID));
    for malformed in [String::new(), "c2hvcnQ=".into(), zeros.repeat(2)] {
        assert_eq!(cluster_id(malformed.as_bytes()), None, "{malformed}");
    }
}

#[test]
fn nodes_get_the_key_the_ports_and_their_neighbours_addresses() -> anyhow::Result<()> {
    let alpha_address = format!("/dns/alpha-directory.eu.svc/tcp/5085/p2p/{ID}");
    let neighbour = |name, network, address: Option<&str>| -> anyhow::Result<TimCluster> {
        let mut neighbour = cluster(name, json!({"federation": {"network": network}}))?;
        let status = json!({"federation": {"id": ID, "bootstrapAddress": address}});
        neighbour.status = Some(serde_json::from_value(status)?);
        Ok(neighbour)
    };
    let neighbours = [
        neighbour("alpha", "example", Some(&alpha_address))?,
        neighbour("alien", "other", Some(&alpha_address))?,
        neighbour("new", "example", None)?,
    ];
    let bootstrap = ["alpha", "chat", "alien", "new", "gone"].map(|name| json!({"cluster": name}));
    let spec = json!({
        "federation": {"network": "example", "bootstrap": bootstrap},
        "networkPolicy": {"enabled": true},
    });
    let (made, resolved) = objects(spec, &[], &neighbours)?;
    assert_eq!(made.problem(), None);
    assert_eq!(
        resolved.unresolved,
        [
            "bootstrap cluster alien is not in this network",
            "bootstrap cluster new has no address yet",
            "bootstrap cluster gone does not exist",
        ]
    );
    let settings = file(&made, "federation.toml")?.federation;
    assert_eq!(settings.bootstrap, [alpha_address]);
    assert_eq!(
        json!(settings.advertise),
        json!({
            "border": "chat-border.eu.svc:5084",
            "directory": "chat-directory.eu.svc:5085",
            "client_url": "ws://chat.eu.svc:5080/tim",
        })
    );

    let fixed = file(&made, "node.toml")?.federation;
    assert_eq!(fixed.network, "example");
    assert_eq!(fixed.key_file.to_str(), Some("/etc/tim/federation/cluster.key"));
    let pod = made.workload(1)["spec"]["template"]["spec"].to_string();
    for part in [
        r#""--config","/etc/tim/federation/federation.toml""#,
        r#""mountPath":"/etc/tim/federation""#,
        r#""chat-federation""#,
        r#""chat-federation-settings""#,
        r#""containerPort":5085"#,
    ] {
        assert!(pod.contains(part), "{part} is missing in {pod}");
    }
    let selected =
        |service| spec_of(&made, "Service", service)["selector"]["statefulset.kubernetes.io/pod-name"].take();
    assert_eq!(
        ["chat-directory", "chat-border"].map(selected),
        [json!("chat-0"), Value::Null]
    );
    let ingress = spec_of(&made, "NetworkPolicy", "chat-node")["ingress"].take();
    for (index, port) in [(4, 5084), (5, 5085)] {
        assert_eq!(
            ingress[index],
            json!({"ports": [{"port": port, "protocol": "TCP"}]})
        );
    }
    Ok(())
}

#[test]
fn clients_fail_over_to_the_name_in_the_certificate() -> anyhow::Result<()> {
    let written = cluster(
        "chat",
        json!({"host": "chat.example.com", "federation": {"network": "example"}}),
    )?;
    let spec = json!(expand(&written, &Platform::default()).spec);
    let (made, _) = objects(spec, &[("chat", "192.0.2.1")], &[])?;
    let advertised = file(&made, "federation.toml")?.federation.advertise;
    assert_eq!(advertised.client_url, "wss://chat.example.com:443/tim");
    Ok(())
}

#[test]
fn load_balancers_are_advertised_once_they_have_an_address() -> anyhow::Result<()> {
    let listeners = [("border", 443), ("directory", 5085)]
        .map(|(name, port)| json!({"name": name, "port": port, "service": {"type": "LoadBalancer"}}));
    let spec = json!({"federation": {"network": "example"}, "listeners": listeners});
    assert_eq!(objects(spec.clone(), &[], &[])?.1.directory, None);

    let balancers = [("chat-border", "lb.example"), ("chat-directory", "2001:db8::1")];
    let (made, _) = objects(spec, &balancers, &[])?;
    assert_eq!(
        json!(file(&made, "federation.toml")?.federation.advertise),
        json!({"border": "lb.example:443", "directory": "[2001:db8::1]:5085", "client_url": ""})
    );
    for (service, _) in balancers {
        assert_eq!(
            spec_of(&made, "Service", service)["externalTrafficPolicy"],
            "Local"
        );
    }
    Ok(())
}

#[test]
fn reloaded_settings_leave_pods_alone_and_invalid_ones_never_reach_them() -> anyhow::Result<()> {
    let of = |federation| objects(json!({"federation": federation}), &[], &[]).map(|(made, _)| made);
    let plain = of(json!({"network": "example"}))?;
    let changed = of(json!({
        "network": "example",
        "bootstrap": [{"address": format!("/ip4/192.0.2.7/tcp/5085/p2p/{ID}")}],
        "advertise": {"border": "chat.example:5084"},
        "allow": [ID],
        "deny": [ID],
        "privateNetworks": ["10.0.0.0/8"],
    }))?;
    assert_eq!(changed.workload_hash(), plain.workload_hash());
    let settings = file(&changed, "federation.toml")?.federation;
    assert_eq!([settings.allow, settings.deny], [[ID], [ID]]);
    assert_eq!(settings.private_networks, ["10.0.0.0/8"]);

    let invalid = of(json!({"network": "example", "privateNetworks": ["10.0.0.0"]}))?;
    let problem = invalid.problem().context("accepted")?.observed();
    assert!(
        problem.starts_with("spec.federation.privateNetworks[0]"),
        "{problem}"
    );
    assert!(file(&invalid, "federation.toml").is_err());

    let (without, _) = objects(json!({"networkPolicy": {"enabled": true}}), &[], &[])?;
    let all = without.ids().filter_map(|id| without.get(id));
    let text = json!([without.workload(1), all.collect::<Vec<_>>()]).to_string();
    assert!(!text.contains("federation") && !text.contains("5085"), "{text}");
    Ok(())
}

#[test]
fn key_is_created_once_and_a_lost_or_replaced_one_blocks_rollouts() -> anyhow::Result<()> {
    let creates_key = |observed: &Observed| {
        let actions = plan(observed).actions;
        actions.contains(&Action::CreateSecret(SecretKind::Federation))
    };
    assert!(!creates_key(&Model::chat().observed()));
    assert!(creates_key(
        &Model::new(json!({"federation": {"network": "n"}})).observed()
    ));

    for (is_present, id, reason) in [
        (false, None, "is missing"),
        (true, None, "needs cluster.key"),
        (true, Some("other"), "is not the key of"),
    ] {
        let mut observed = running(json!({"network": "n"}));
        observed.cluster.spec.image = Some("tim:2".into());
        observed.desired_workload = Intent::of(&observed).revision;
        observed
            .secrets
            .present
            .retain(|kind| is_present || *kind != SecretKind::Federation);
        observed.secrets.federation_id = id.map(Into::into);
        let planned = plan(&observed);
        assert_eq!(planned.actions, []);
        assert_eq!(planned.status.federation.context("status")?.id, ID);
        let stalled = planned_condition(&observed, "Stalled");
        assert!(
            stalled.starts_with("True TIM-K118") && stalled.contains(reason),
            "{stalled}"
        );
    }
    Ok(())
}

#[test]
fn key_is_deleted_only_with_the_data() {
    for (policy, is_deleted) in [(RetainPolicy::Retain, false), (RetainPolicy::Delete, true)] {
        let mut observed = running(json!({"network": "n"}));
        observed.databases.clear();
        observed.cluster.spec.databases.clear();
        observed.cluster.spec.storage.retain.when_deleted = policy;
        observed.cluster.metadata.finalizers = Some(vec![tim_crds::labels::FINALIZER.into()]);
        observed.cluster.metadata.deletion_timestamp = Some(tim_crds::Time(observed.now));
        observed.workload = None;
        observed.nodes = Vec::new();
        let actions = plan(&observed).actions;
        assert_eq!(
            actions.contains(&Action::DeleteSecret(SecretKind::Federation)),
            is_deleted
        );
    }
}

#[test]
fn condition_follows_the_directory_and_leaves_readiness_alone() -> anyhow::Result<()> {
    let mut observed = running(json!({"network": "n", "bootstrap": [{"cluster": "alpha"}]}));
    let address = plan(&observed)
        .status
        .federation
        .context("status")?
        .bootstrap_address;
    assert_eq!(address, Some(format!("/ip6/2001:db8::1/tcp/5085/p2p/{ID}")));
    let cause = (
        DIRECTORY_WITHOUT_PEERS.code.into(),
        "the name does not resolve".into(),
    );
    observed.nodes[0]
        .report
        .as_mut()
        .context("report")?
        .causes
        .push(cause);
    for (peers, unresolved, expected) in [
        (None, None, "Unknown"),
        (Some(0), None, "False TIM-K119 the name does not resolve"),
        (Some(0), Some("alpha is gone"), "False TIM-K119 alpha is gone"),
        (Some(1), Some("alpha is gone"), "True"),
    ] {
        observed.nodes[0]
            .report
            .as_mut()
            .context("report")?
            .directory_peers = peers;
        observed.federation.unresolved = unresolved.into_iter().map(Into::into).collect();
        let connected = planned_condition(&observed, "FederationConnected");
        assert!(connected.starts_with(expected), "{connected}");
        assert!(planned_condition(&observed, "Ready").starts_with("True"));
    }
    Ok(())
}

#[test]
fn partners_reach_the_nodes_and_a_relay_gets_its_port() -> anyhow::Result<()> {
    let mut beta = cluster("beta", json!({"federation": {"network": "example"}}))?;
    beta.status = Some(serde_json::from_value(json!({"federation": {"id": ID}}))?);
    let spec = |port| {
        let partners =
            json!([{"cluster": "chat"}, {"cluster": "gone"}, {"cluster": "beta", "relayPort": port}]);
        json!({"federation": {"network": "example", "partners": partners}, "networkPolicy": {"enabled": true}})
    };
    let (made, resolved) = objects(spec(5086), &[], &[beta])?;
    assert_eq!(resolved.unresolved_partners, ["partner gone does not exist"]);
    let expected =
        json!([{"id": ID, "border": "", "addresses_max": 1000, "relay_port": 5086, "use_relay": false}]);
    assert_eq!(
        json!(file(&made, "federation.toml")?.federation.partners),
        expected
    );
    assert_eq!(
        spec_of(&made, "Service", "chat-directory")["ports"][1]["targetPort"],
        5086
    );
    let policy = made
        .ids()
        .find(|id| id.kind == "NetworkPolicy")
        .and_then(|id| made.get(id));
    assert!(
        policy
            .context("policy")?
            .to_string()
            .contains(r#"{"ports":[{"port":5086,"protocol":"TCP"}]}"#)
    );
    let taken = tim_plan::federation::check(&cluster("chat", spec(5084))?);
    assert!(taken.is_err_and(|report| report.to_string().contains("relayPort 5084")));
    Ok(())
}

#[test]
fn conditions_name_a_partner_that_is_not_ready_and_an_unreachable_border() {
    let mut observed = running(json!({"network": "example", "partners": [{"id": ID}]}));
    observed.federation.partners = 1;
    for (active, expected) in [(0, "Unknown"), (1, "True")] {
        let reports = observed.nodes.iter_mut().filter_map(|node| node.report.as_mut());
        reports.for_each(|report| report.active_partners = Some(active));
        assert!(planned_condition(&observed, "PartnersReady").starts_with(expected));
    }
    for (cause, condition) in [
        (&PARTNER_NOT_READY, "PartnersReady"),
        (&BORDER_UNREACHABLE, "FederationConnected"),
    ] {
        let report = observed.nodes[0].report.as_mut().unwrap();
        report.directory_peers = Some(1);
        report.causes.push((cause.code.into(), "details".into()));
        let shown = planned_condition(&observed, condition);
        assert!(
            shown.starts_with(&format!("False {} details", cause.code)),
            "{shown}"
        );
        assert!(planned_condition(&observed, "Ready").starts_with("True"));
    }
}

#[test]
fn directory_service_follows_the_node_that_runs_the_directory() {
    let mut observed = running(json!({"network": "example"}));
    assert!(observed.nodes.len() >= 3);
    let last = observed.nodes.len() - 1;
    let first = desired(&observed.cluster, "tim:1", &BTreeMap::new());
    let id = ObjectId::new("Service", "chat-directory");
    for (is_first_ready, serving, expected) in [
        (true, vec![0], 0),
        (true, vec![], 0),
        (false, vec![], last),
        (false, vec![1], 1),
        (true, vec![1], 1),
        (true, vec![0, 1], 0),
    ] {
        observed.nodes[0].ready = is_first_ready;
        for (index, node) in observed.nodes.iter_mut().enumerate() {
            node.report.as_mut().unwrap().directory_peers = serving.contains(&index).then_some(0);
        }
        let mut made = first.clone();
        made.follow_directory(&observed.cluster, &observed.nodes);
        let selector = spec_of(&made, "Service", "chat-directory")["selector"].take();
        assert_eq!(
            selector["statefulset.kubernetes.io/pod-name"],
            format!("chat-{expected}")
        );
        assert_eq!(made.hashes()[&id] == first.hashes()[&id], expected == 0);
        assert_eq!(made.workload_hash(), first.workload_hash());
    }
}
