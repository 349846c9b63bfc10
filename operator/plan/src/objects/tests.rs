use k8s_openapi::api::{
    apps::v1::StatefulSet, core::v1::Service, networking::v1::NetworkPolicy, policy::v1::PodDisruptionBudget,
};
use serde::de::DeserializeOwned;

use super::*;

fn cluster(spec: Value) -> TimCluster {
    let mut cluster = TimCluster::new("chat", serde_json::from_value(spec).expect("a spec"));
    cluster.metadata.namespace = Some("eu".into());
    cluster.metadata.uid = Some("u-1".into());
    cluster
}

fn of(spec: Value) -> Desired {
    desired(&cluster(spec), "tim:1", &BTreeMap::new())
}

fn typed<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("an object of that kind")
}

fn get<T: DeserializeOwned>(desired: &Desired, kind: &str, name: &str) -> T {
    typed(
        desired
            .get(&ObjectId::new(kind, name))
            .cloned()
            .unwrap_or_default(),
    )
}

/// Returns the name and the files of the configuration Secret.
fn configuration(desired: &Desired) -> (String, BTreeMap<String, String>) {
    let id = desired.ids().find(|id| id.kind == "Secret").expect("a Secret");
    let secret: k8s_openapi::api::core::v1::Secret = get(desired, "Secret", &id.name);
    assert_eq!(secret.immutable, Some(true));
    let files = secret.data.into_iter().flatten();
    let files = files.map(|(key, bytes)| (key, String::from_utf8(bytes.0).expect("text")));
    (id.name.clone(), files.collect())
}

fn with_secret(content: &str) -> Desired {
    let cluster = cluster(json!({"config": {"secretRefs": [{"name": "s", "key": "k"}]}}));
    desired(
        &cluster,
        "tim:1",
        &[("s/k".to_owned(), Some(content.to_owned()))].into(),
    )
}

#[test]
fn pods_mount_an_immutable_copy_of_their_configuration() {
    let texts = ["storage.connections_max = 4", "storage.connections_max = 5"];
    let names = texts.map(|text| {
        let desired = with_secret(text);
        let (name, files) = configuration(&desired);
        assert_eq!(files["0.toml"], text);
        assert!(names::is_config_secret("chat", &name));
        let volumes = desired.workload(1)["spec"]["template"]["spec"]["volumes"].to_string();
        assert_eq!(volumes.matches(&name).count(), 2, "{volumes}");
        assert!(
            !volumes.contains(r#""s""#) && !volumes.contains("configMap"),
            "{volumes}"
        );
        name
    });
    assert_ne!(names[0], names[1]);
}

#[test]
fn a_mistake_in_a_secret_is_reported_without_its_value() {
    for (content, code, part) in [
        (
            "[accounts]\nsalz = \"canary\"",
            "TIM-C101",
            "Secret s/k, line 2: unknown field `salz`",
        ),
        ("[accounts]\nsalt = canary", "TIM-C103", "Secret s/k, line 2"),
        (
            "storage.connections_max = \"canary\"",
            "TIM-C102",
            "Secret s/k, line 1",
        ),
        (
            "telemetry.trace_ratio = 7.25",
            "TIM-C102",
            "telemetry.trace_ratio",
        ),
    ] {
        let desired = with_secret(content);
        let message = desired.problem().expect(content).to_string();
        assert!(message.starts_with(code) && message.contains(part), "{message}");
        assert!(
            !message.contains("canary") && !message.contains("7.25"),
            "{message}"
        );
        assert!(desired.ids().all(|id| id.kind != "Secret"));
    }
    // Another file or the environment may supply what these lack.
    for partial in [
        "listeners.client.tls = false",
        "webhooks.url = \"https://example.org/\"",
    ] {
        assert_eq!(with_secret(partial).problem(), None);
    }
}

#[test]
fn a_platform_that_assigns_ids_gets_no_fs_group() {
    for (assigns, group) in [(false, json!(65532)), (true, Value::Null)] {
        let workload = of(json!({"pod": {"platformAssignsIds": assigns}})).workload(1);
        assert_eq!(
            workload["spec"]["template"]["spec"]["securityContext"]["fsGroup"],
            group
        );
    }
}

fn two_databases() -> Value {
    json!({"replicas": 3, "databases": [{"name": "d0", "dsnSecretRef": {"name": "s0"}}, {"name": "d1", "dsnSecretRef": {"name": "s1", "key": "url"}}]})
}

#[test]
fn every_object_belongs_to_the_cluster_and_carries_its_hash() {
    let desired = of(two_databases());
    let names: Vec<String> = desired.ids().map(ToString::to_string).collect();
    assert_eq!(
        names,
        [
            "PodDisruptionBudget/chat-node",
            &format!("Secret/{}", configuration(&desired).0),
            "Service/chat",
            "Service/chat-admin",
            "Service/chat-nodes",
            "ServiceAccount/chat-node"
        ]
    );
    let hashes = desired.hashes();
    for id in desired.ids() {
        let object = desired.get(id).cloned().unwrap_or_default();
        assert_eq!(
            object.pointer("/metadata/ownerReferences/0/uid"),
            Some(&json!("u-1")),
            "{id}"
        );
        assert_eq!(
            object["metadata"]["annotations"][labels::ANNOTATION_DESIRED],
            json!(hashes[id]),
            "{id}"
        );
        assert_eq!(object["metadata"]["namespace"], "eu", "{id}");
    }
    assert!(desired.problem().is_none());
}

#[test]
fn workload_hash_ignores_only_replicas() {
    let desired = of(two_databases());
    let set: StatefulSet = typed(desired.workload(5));
    assert_eq!(set.spec.and_then(|spec| spec.replicas), Some(5));
    let mut more = two_databases();
    more["replicas"] = json!(7);
    assert_eq!(of(more).workload_hash(), desired.workload_hash());
    let mut other = two_databases();
    other["image"] = json!("tim:2");
    assert_ne!(of(other).workload_hash(), desired.workload_hash());
}

#[test]
fn pods_are_restricted_and_find_their_files() {
    let set: StatefulSet = typed(of(two_databases()).workload(3));
    let template = set.spec.expect("a spec").template;
    let pod = template.spec.expect("a pod");
    assert_eq!(pod.automount_service_account_token, Some(false));
    let security = pod.security_context.expect("a context");
    assert_eq!(security.run_as_non_root, Some(true));
    assert_eq!(
        security.seccomp_profile.map(|profile| profile.type_),
        Some("RuntimeDefault".into())
    );
    let node = &pod.containers[0];
    let security = node.security_context.as_ref().expect("a context");
    assert_eq!(
        (
            security.allow_privilege_escalation,
            security.read_only_root_filesystem
        ),
        (Some(false), Some(true))
    );
    assert_eq!(
        security
            .capabilities
            .as_ref()
            .and_then(|capabilities| capabilities.drop.clone()),
        Some(vec!["ALL".into()])
    );
    let mounted: Vec<&str> = node
        .volume_mounts
        .iter()
        .flatten()
        .map(|mount| mount.name.as_str())
        .collect();
    let volumes = pod.volumes.unwrap_or_default();
    for mount in &mounted {
        assert!(
            *mount == "data" || volumes.iter().any(|volume| volume.name == *mount),
            "{mount}"
        );
    }
    assert!(
        node.volume_mounts
            .iter()
            .flatten()
            .all(|mount| mount.sub_path.is_none()),
        "subPath does not refresh"
    );
    let databases = volumes.iter().find(|volume| volume.name == "databases");
    assert_eq!(
        json!(databases)["projected"]["sources"],
        json!([{"secret": {"name": "chat-node-databases"}}])
    );
    assert_eq!(
        template
            .metadata
            .and_then(|meta| meta.labels)
            .and_then(|labels| labels.get(labels::LABEL_REVISION).cloned())
            .map(|revision| revision.len()),
        Some(12)
    );
}

#[test]
fn only_headless_service_includes_unready_nodes() {
    let desired = of(
        json!({"listeners": [{"name": "client", "port": 6000, "service": {"type": "LoadBalancer", "annotations": {"a": "b"}}}]}),
    );
    let client: Service = get(&desired, "Service", "chat");
    let spec = client.spec.unwrap_or_default();
    assert_eq!(spec.type_.as_deref(), Some("LoadBalancer"));
    assert_eq!(spec.ports.unwrap_or_default()[0].port, 6000);
    assert_eq!(client.metadata.annotations.unwrap_or_default()["a"], "b");
    assert_ne!(spec.publish_not_ready_addresses, Some(true));
    let nodes: Service = get(&desired, "Service", "chat-nodes");
    assert_eq!(
        nodes.spec.unwrap_or_default().publish_not_ready_addresses,
        Some(true)
    );
    let admin: Service = get(&desired, "Service", "chat-admin");
    assert_eq!(
        admin.spec.and_then(|spec| spec.ports).unwrap_or_default()[0].port,
        5082,
        "the default where the list leaves it out"
    );
}

#[test]
fn network_policy_is_created_when_enabled() {
    let desired =
        of(json!({"networkPolicy": {"enabled": true, "clientFrom": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]}}));
    let policy: NetworkPolicy = get(&desired, "NetworkPolicy", "chat-node");
    let ingress = policy.spec.and_then(|spec| spec.ingress).unwrap_or_default();
    assert_eq!(ingress.len(), 4);
    let block = ingress[0]
        .from
        .clone()
        .unwrap_or_default()
        .pop()
        .and_then(|peer| peer.ip_block);
    assert_eq!(block.map(|block| block.cidr), Some("10.0.0.0/8".into()));
    let budget: PodDisruptionBudget = get(&desired, "PodDisruptionBudget", "chat-node");
    assert_eq!(
        budget.spec.and_then(|spec| spec.unhealthy_pod_eviction_policy),
        Some("AlwaysAllow".into())
    );
}

#[test]
fn admin_port_admits_all_pods_and_the_listed_sources() {
    let api_server = json!({"ipBlock": {"cidr": "192.0.2.0/28"}});
    let desired = of(json!({"networkPolicy": {"enabled": true, "adminFrom": [api_server]}}));
    let policy = get::<Value>(&desired, "NetworkPolicy", "chat-node");
    assert_eq!(
        policy["spec"]["ingress"][3],
        json!({"from": [{"namespaceSelector": {}}, api_server], "ports": [{"port": 5082, "protocol": "TCP"}]})
    );
}

#[test]
fn overlay_overrides_all_but_selector_labels() {
    let desired = of(json!({"pod": {"overlay": {
        "metadata": {"labels": {"app.kubernetes.io/instance": "other", "team": "a"}},
        "spec": {"containers": [{"name": "node", "imagePullPolicy": "Never"}], "nodeSelector": {"disk": "fast"}},
    }}}));
    let template = &desired.workload(1)["spec"]["template"];
    assert_eq!(
        template["metadata"]["labels"]["app.kubernetes.io/instance"],
        "chat"
    );
    assert_eq!(template["metadata"]["labels"]["team"], "a");
    assert_eq!(template["spec"]["containers"][0]["imagePullPolicy"], "Never");
    assert_eq!(template["spec"]["containers"][0]["image"], "tim:1");
    let wrong = of(json!({"pod": {"overlay": {"spec": {"containers": "none"}}}}));
    assert_eq!(
        wrong.problem().map(|report| report.cause().code),
        Some("TIM-C102")
    );
}

#[test]
fn config_secrets_are_mounted_and_passed_in_order() {
    let desired = of(json!({"config": {"secretRefs": [{"name": "a", "key": "x"}, {"name": "b"}]}}));
    let container = &desired.workload(1)["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(
        container["args"],
        json!([
            "run",
            "--config",
            "/etc/tim/config/node.toml",
            "--config",
            "/etc/tim/databases/databases.toml",
            "--config",
            "/etc/tim/extra/0.toml",
            "--config",
            "/etc/tim/extra/1.toml"
        ])
    );
}

#[test]
fn listener_certificate_is_mounted_and_configured() {
    let listener = |secret: &str| json!({"listeners": [{"name": "client", "port": 5080, "tls": true, "certificateSecretRef": {"name": secret}}]});
    let desired = of(listener("chat-tls"));
    let set: StatefulSet = typed(desired.workload(1));
    let pod = set.spec.and_then(|spec| spec.template.spec).expect("a pod");
    let volumes = pod.volumes.unwrap_or_default();
    let volume = volumes.iter().find(|volume| volume.name == "client-certificate");
    let secret = volume
        .and_then(|volume| volume.secret.as_ref())
        .expect("a Secret");
    assert_eq!(secret.secret_name.as_deref(), Some("chat-tls"));
    assert!(secret.items.is_none());
    let node = &pod.containers[0];
    let mount = node
        .volume_mounts
        .iter()
        .flatten()
        .find(|mount| mount.name == "client-certificate")
        .expect("a mount");
    assert_eq!(mount.mount_path, "/etc/tim/certificates/client");
    assert_eq!((mount.read_only, &mount.sub_path), (Some(true), &None));
    let mut environment: BTreeMap<String, String> = node
        .env
        .iter()
        .flatten()
        .filter_map(|variable| Some((variable.name.clone(), variable.value.clone()?)))
        .collect();
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("node.toml");
    std::fs::write(&file, &configuration(&desired).1["node.toml"]).expect("a file");
    environment.insert("TIM_NODE__NAME".into(), "chat-0".into());
    environment.insert("TIM_STORAGE__DATABASES".into(), "d0".into());
    let config = tim_config::load(&[file], &environment);
    let client = config.expect("the node takes it").listeners.client;
    assert!(client.tls);
    assert_eq!(
        client.certificate_file.to_str(),
        Some("/etc/tim/certificates/client/tls.crt")
    );
    assert_eq!(
        client.key_file.to_str(),
        Some("/etc/tim/certificates/client/tls.key")
    );
}

#[test]
fn changing_certificate_secret_name_restarts_nodes() {
    let revision = |spec: Value| Intent::new(&cluster(spec), "tim:1", &BTreeMap::new()).revision;
    let with = |secret: &str| {
        revision(
            json!({"listeners": [{"name": "client", "port": 5080, "tls": true, "certificateSecretRef": {"name": secret}}]}),
        )
    };
    assert_ne!(with("a"), with("b"));
}

#[test]
fn non_root_pod_can_bind_privileged_port() {
    let sysctls = |port: u16| {
        let desired = of(json!({"listeners": [{"name": "client", "port": port}]}));
        desired.workload(1)["spec"]["template"]["spec"]["securityContext"]["sysctls"].clone()
    };
    assert_eq!(
        sysctls(443),
        json!([{"name": "net.ipv4.ip_unprivileged_port_start", "value": "0"}])
    );
    assert_eq!(sysctls(5080), Value::Null);
}

#[test]
fn unset_resource_requests_get_defaults() {
    let resources = |pod: Value| {
        of(json!({"pod": pod})).workload(1)["spec"]["template"]["spec"]["containers"][0]["resources"].clone()
    };
    assert_eq!(
        resources(json!({})),
        json!({"requests": {"cpu": "100m", "memory": "128Mi"}})
    );
    assert_eq!(
        resources(json!({"resources": {"requests": {"cpu": "2"}}})),
        json!({"requests": {"cpu": "2", "memory": "128Mi"}})
    );
    let small = json!({"limits": {"memory": "96Mi"}});
    let in_overlay = json!({"overlay": {"spec": {"containers": [{"name": "node", "resources": small}]}}});
    for pod in [json!({"resources": small}), in_overlay] {
        assert_eq!(
            resources(pod),
            json!({"requests": {"cpu": "100m"}, "limits": {"memory": "96Mi"}})
        );
    }
    assert_eq!(
        resources(json!({"overlay": {"spec": {"resources": small}}})),
        json!({"requests": {"cpu": "100m"}})
    );
    // Kubernetes also accepts a quantity as a number.
    assert_eq!(
        resources(json!({"resources": {"requests": {"cpu": 2}}}))["requests"]["memory"],
        "128Mi"
    );
}

#[test]
fn common_metadata_reaches_every_object_and_restarts_no_node() {
    let mut spec = json!({
        "networkPolicy": {"enabled": true},
        "ingress": {"host": "chat.example.org"},
        "httpRoute": {"parentRefs": [{"name": "public"}]},
        "listeners": [{"name": "client", "port": 5080, "service": {"labels": {"tier": "edge"}}}],
    });
    let revision = |spec: &Value| Intent::new(&cluster(spec.clone()), "tim:1", &BTreeMap::new()).revision;
    let before = revision(&spec);
    spec["commonMetadata"] =
        json!({"labels": {"team": "im", "tier": "core"}, "annotations": {"owner": "ops"}});
    assert_eq!(revision(&spec), before);
    let desired = of(spec);
    let set = desired.workload(1);
    let mut objects: Vec<&Value> = desired.ids().filter_map(|id| desired.get(id)).collect();
    objects.extend([
        &set,
        &set["spec"]["template"],
        &set["spec"]["volumeClaimTemplates"][0],
    ]);
    assert_eq!(objects.len(), 12);
    for object in objects {
        let metadata = &object["metadata"];
        let has_own = object["kind"] == "Service" && metadata["name"] == "chat";
        assert_eq!(metadata["labels"]["tier"], if has_own { "edge" } else { "core" });
        assert_eq!(metadata["labels"]["team"], "im", "{object}");
        assert_eq!(metadata["annotations"]["owner"], "ops", "{object}");
    }
    assert!(!set["spec"]["selector"].to_string().contains("team"));
}

#[test]
fn the_live_claim_template_is_kept_and_its_differences_are_reported() {
    let claim = |desired: &Desired| desired.workload(1)["spec"]["volumeClaimTemplates"][0].clone();
    let class = |name: &str| json!({"storage": {"storageClassName": name}});
    let common = |metadata: Value| json!({"commonMetadata": metadata});
    let labelled = common(json!({"labels": {"team": "im"}}));
    let unprotected = common(json!({"annotations": {"argocd.argoproj.io/sync-options": "Prune=true"}}));
    for (live, wanted, differs) in [
        (class("slow"), class("slow"), false),
        (class("slow"), class("fast"), true),
        (json!({}), class("fast"), true),
        (class("added-by-a-webhook"), json!({}), false),
        (json!({}), labelled.clone(), true),
        (labelled.clone(), labelled.clone(), false),
        (labelled, json!({}), true),
        (json!({}), unprotected, false),
    ] {
        let mut template = claim(&of(live));
        template["metadata"]["labels"]["added-by"] = "webhook".into();
        let mut desired = of(wanted.clone());
        let found = desired.keep_claim_template(&cluster(wanted.clone()), &typed(template.clone()));
        assert_eq!(found, differs, "{template} {wanted}");
        assert_eq!(claim(&desired), template);
    }
}

#[test]
fn service_fields_and_routes_follow_the_spec() {
    let fields = json!({
        "type": "LoadBalancer",
        "externalTrafficPolicy": "Local",
        "loadBalancerClass": "example.org/lb",
        "loadBalancerSourceRanges": ["10.0.0.0/8"],
        "ipFamilyPolicy": "PreferDualStack",
    });
    let mut service = fields.clone();
    service["nodePort"] = 30_080.into();
    let desired = of(json!({
        "listeners": [{"name": "client", "port": 443, "service": service}],
        "ingress": {"host": "chat.example.org", "ingressClassName": "traefik", "tlsSecretName": "tls"},
        "httpRoute": {"parentRefs": [{"name": "public", "sectionName": "https"}], "hostnames": ["chat.example.org"]},
    }));
    let service = json!(get::<Service>(&desired, "Service", "chat").spec);
    for (field, value) in fields.as_object().expect("fields") {
        assert_eq!(&service[field], value);
    }
    assert_eq!(service["ports"][0]["nodePort"], 30_080);
    let ingress = json!(get::<k8s_openapi::api::networking::v1::Ingress>(&desired, "Ingress", "chat").spec);
    let backend = &ingress["rules"][0]["http"]["paths"][0]["backend"]["service"];
    assert_eq!(backend["port"]["name"], service["ports"][0]["name"]);
    assert_eq!(ingress["ingressClassName"], "traefik");
    assert_eq!(
        ingress["tls"],
        json!([{"hosts": ["chat.example.org"], "secretName": "tls"}])
    );
    let route = get::<Value>(&desired, "HTTPRoute", "chat");
    assert_eq!(
        route["spec"]["rules"],
        json!([{"backendRefs": [{"name": "chat", "port": 443}]}])
    );
    assert_eq!(
        route["spec"]["parentRefs"],
        json!([{"name": "public", "sectionName": "https"}])
    );
}

#[test]
fn route_has_the_request_timeout() {
    let desired =
        of(json!({"httpRoute": {"parentRefs": [{"name": "public"}], "timeouts": {"request": "0s"}}}));
    let route = get::<Value>(&desired, "HTTPRoute", "chat");
    assert_eq!(route["spec"]["rules"][0]["timeouts"], json!({"request": "0s"}));
}

#[test]
fn pods_use_the_pull_secrets_and_the_provided_storage_key() {
    let pod = |spec| of(spec).workload(1)["spec"]["template"].clone();
    let revision = |pod: &Value| pod["metadata"]["labels"][labels::LABEL_REVISION].clone();
    let plain = pod(json!({}));
    let pulling = pod(json!({"imagePullSecrets": [{"name": "registry"}]}));
    assert_eq!(pulling["spec"]["imagePullSecrets"], json!([{"name": "registry"}]));
    let provided = pod(json!({"storageKeySecretRef": {"name": "vault", "key": "ring"}}));
    let volumes = provided["spec"]["volumes"].as_array().expect("volumes");
    let storage = volumes
        .iter()
        .find(|volume| volume["name"] == "storage")
        .expect("a volume");
    assert_eq!(storage["secret"]["secretName"], "vault");
    assert_eq!(
        storage["secret"]["items"],
        json!([{"key": "ring", "path": "storage.key"}])
    );
    assert!(revision(&pulling) != revision(&plain) && revision(&provided) != revision(&plain));
}
