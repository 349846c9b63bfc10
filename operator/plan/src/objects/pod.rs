//! A node's pod: one unprivileged container, with Secret volumes that refresh while it runs.

use k8s_openapi::api::core::v1::PodTemplateSpec;
use serde_json::{Value, json};
use tim_catalogue::{Report, configuration};
use tim_crds::{
    cluster::{ListenerName, PEER_PORT},
    labels,
};

use super::{
    CONTAINER, Source, ZONE_VOLUME, config, data_center, federation, listener_certificates,
    meta::{all_labels, selector_labels, set_unless_empty},
    overlay, paths, requests,
};
use crate::{
    action::SecretKind,
    common_metadata,
    databases::LIST_FILE,
    names, provided_key,
    secret_files::{SecretFiles, secret_files},
    trust,
};

/// File with the pod's zone.
const ZONE_FILE: &str = "zone";
/// Group of the volume and of mounted files.
const FS_GROUP: u32 = 65532;
/// Mode of files with secrets: owner and group may read.
pub(crate) const SECRET_MODE: u32 = 0o440;

/// Returns the pod template with the user's overlay, which may be invalid.
pub(super) fn with_overlay(source: &Source<'_>) -> Value {
    let mut own = json!({
        "metadata": {
            "labels": pod_labels(source),
            "annotations": {labels::ANNOTATION_DEFAULT_CONTAINER: CONTAINER},
        },
        "spec": {
            "serviceAccountName": names::node_objects(&source.intent.name),
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": source.cluster.spec.pod.termination_grace_period_seconds,
            "securityContext": security_context(source),
            "topologySpreadConstraints": spread(source),
            "containers": [container(source)],
            "volumes": volumes(source),
        },
    });
    set_unless_empty(
        &mut own["spec"],
        "imagePullSecrets",
        json!(source.cluster.spec.image_pull_secrets),
    );
    let above = Value::Object(source.cluster.spec.pod.overlay.clone());
    overlay::merged(own, &above)
}

/// Completes the result of [`with_overlay`].
///
/// # Errors
/// It is not a valid pod template (`TIM-C102`).
pub(super) fn template(source: &Source<'_>) -> Result<Value, Report> {
    let mut merged = with_overlay(source);
    if let Err(error) = serde_json::from_value::<PodTemplateSpec>(merged.clone()) {
        let report = Report::new(
            &configuration::INVALID_VALUE,
            format!("spec.pod.overlay: {error}"),
        );
        return Err(report.with_remedy("write the overlay as a partial pod template with metadata and spec"));
    }
    requests::add_defaults(&mut merged["spec"], CONTAINER);
    super::backup::add_to_pod(source, &mut merged["spec"]);
    // These labels select the nodes and identify their revision, so the overlay cannot change them.
    for (label, value) in pod_labels(source) {
        merged["metadata"]["labels"][label] = value.into();
    }
    common_metadata::add(&common_metadata::of_pods(source.cluster), &mut merged["metadata"]);
    Ok(merged)
}

fn security_context(source: &Source<'_>) -> Value {
    /// Binding a lower port requires root, unless the pod's sysctl allows it.
    const PRIVILEGED_BELOW: u16 = 1_024;
    let mut context = json!({
        "runAsNonRoot": true,
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": {"type": "RuntimeDefault"},
    });
    if !source.cluster.spec.pod.platform_assigns_ids {
        context["fsGroup"] = FS_GROUP.into();
    }
    let mut listeners = ListenerName::ALL
        .map(|name| source.cluster.spec.listener(name))
        .into_iter();
    if listeners.any(|listener| listener.port < PRIVILEGED_BELOW) {
        // Allows port 443. The sysctl affects only the pod, and the "restricted" Pod Security Standard
        // permits it.
        context["sysctls"] = json!([{"name": "net.ipv4.ip_unprivileged_port_start", "value": "0"}]);
    }
    context
}

fn pod_labels(source: &Source<'_>) -> std::collections::BTreeMap<&'static str, String> {
    let mut all = all_labels(source.cluster);
    all.insert(labels::LABEL_REVISION, source.intent.revision.clone());
    all
}

/// Returns soft topology spread constraints, so that pods are still scheduled if they cannot be spread.
fn spread(source: &Source<'_>) -> Value {
    ["topology.kubernetes.io/zone", "kubernetes.io/hostname"]
        .into_iter()
        .map(|key| {
            json!({
                "maxSkew": 1,
                "topologyKey": key,
                "whenUnsatisfiable": "ScheduleAnyway",
                "labelSelector": {"matchLabels": selector_labels(source)},
            })
        })
        .collect()
}

fn container(source: &Source<'_>) -> Value {
    let spec = &source.cluster.spec;
    let mut container = json!({
        "name": CONTAINER,
        "image": source.intent.image,
        "imagePullPolicy": "IfNotPresent",
        "args": command_line(source, &["run"]),
        "env": environment(source),
        // Lets the operator report the error with which the node exits.
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "ports": [
            {"name": "client", "containerPort": spec.listener(ListenerName::Client).port, "protocol": "TCP"},
            {"name": "admin", "containerPort": spec.listener(ListenerName::Admin).port, "protocol": "TCP"},
            {"name": "peer", "containerPort": PEER_PORT, "protocol": "TCP"},
            {"name": "gossip", "containerPort": PEER_PORT, "protocol": "UDP"},
        ],
        // A slow start, such as waiting for a database, affects only readiness and must not restart the
        // container.
        "startupProbe": probe(source, "/healthz", 1, 60),
        // Restart a process that has not responded for 10 s, so that its clients reconnect to other nodes.
        "livenessProbe": probe(source, "/healthz", 2, 5),
        "readinessProbe": probe(source, "/readyz", 1, 2),
        // Evictions get the same drain as the operator's own disruptions.
        "lifecycle": {"preStop": {"exec": {"command": drain_command(source)}}},
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": {"drop": ["ALL"]},
        },
        "volumeMounts": mounts(source),
    });
    if let Some(ports) = container["ports"].as_array_mut() {
        let open = ListenerName::BETWEEN_CLUSTERS.into_iter();
        ports.extend(open.filter(|name| spec.has_listener(*name)).map(
            |name| json!({"name": name.as_str(), "containerPort": spec.listener(name).port, "protocol": "TCP"}),
        ));
    }
    if !spec.pod.resources.is_empty() {
        container["resources"] = json!(spec.pod.resources);
    }
    container
}

/// Returns the preStop command. A CRD rule ensures that the pod's grace period exceeds the drain timeout.
fn drain_command(source: &Source<'_>) -> Vec<String> {
    let limit = source.cluster.spec.drain.timeout_seconds.to_string();
    let mut command = vec![paths::PROGRAM.to_owned()];
    command.extend(command_line(source, &["drain", "--wait", "--timeout", &limit]));
    command
}

/// `tim-node WORD... --config FILE...`.
fn command_line(source: &Source<'_>, words: &[&str]) -> Vec<String> {
    let own = format!("{}/{}", paths::CONFIG, config::NODE_TOML);
    let databases = format!("{}/{LIST_FILE}", paths::DATABASES);
    let extra = (0..source.cluster.spec.config.secret_refs.len())
        .map(|index| format!("{}/{}", paths::EXTRA, config::extra_file(index)));
    let files = [own, databases]
        .into_iter()
        .chain(federation::settings_file(source))
        .chain(extra);
    let words = words.iter().map(|word| (*word).to_owned());
    words
        .chain(files.flat_map(|file| ["--config".to_owned(), file]))
        .collect()
}

/// Returns the variables that identify the node. It advertises its IP address, because cached DNS records
/// would delay peers.
fn environment(source: &Source<'_>) -> Value {
    let field =
        |name: &str, path: &str| json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}});
    let mut variables = vec![
        field("POD_NAME", "metadata.name"),
        field("POD_NAMESPACE", "metadata.namespace"),
        field("POD_UID", "metadata.uid"),
        field("K8S_NODE_NAME", "spec.nodeName"),
        field("TIM_NODE__NAME", "metadata.name"),
        field("TIM_LISTENERS__ADVERTISE_HOST", "status.podIP"),
        field(tim_config::pod::IPS_VARIABLE, "status.podIPs"),
        json!({"name": tim_config::pod::ZONE_FILE_VARIABLE, "value": format!("{}/{ZONE_FILE}", paths::ZONE)}),
        json!({
            "name": "OTEL_RESOURCE_ATTRIBUTES",
            "value": "k8s.namespace.name=$(POD_NAMESPACE),k8s.pod.name=$(POD_NAME),k8s.pod.uid=$(POD_UID),k8s.node.name=$(K8S_NODE_NAME)",
        }),
    ];
    variables.extend(listener_certificates::environment(source));
    variables.into()
}

fn probe(source: &Source<'_>, path: &str, period_seconds: u32, failures: u32) -> Value {
    /// Timeout of one probe.
    const TIMEOUT_SECONDS: u32 = 2;
    let tls = source.cluster.spec.listener(ListenerName::Admin).tls;
    json!({
        "httpGet": {"path": path, "port": "admin", "scheme": if tls { "HTTPS" } else { "HTTP" }},
        "periodSeconds": period_seconds,
        "timeoutSeconds": TIMEOUT_SECONDS,
        "failureThreshold": failures,
    })
}

fn mounts(source: &Source<'_>) -> Value {
    let mut mounts = vec![
        ("config", paths::CONFIG, true),
        ("cluster", paths::CLUSTER, true),
        ("storage", paths::STORAGE, true),
        ("tls", paths::TLS, true),
        ("administrator", paths::ADMINISTRATOR, true),
        ("databases", paths::DATABASES, true),
        (ZONE_VOLUME, paths::ZONE, true),
        ("data", paths::DATA, false),
        ("tmp", "/tmp", false),
    ];
    if !source.cluster.spec.config.secret_refs.is_empty() {
        mounts.push(("extra", paths::EXTRA, true));
    }
    let mount = |(name, path, read_only)| {
        let mut mount = json!({"name": name, "mountPath": path});
        // The API server omits `false`, which would then look like drift.
        if read_only {
            mount["readOnly"] = true.into();
        }
        mount
    };
    let certificates = listener_certificates::mounts(source);
    let mounts = mounts.into_iter().map(mount).chain(certificates);
    let secrets = secret_files(&source.cluster.spec);
    let optional = secrets
        .iter()
        .map(SecretFiles::pod_mount)
        .chain(data_center::mount(source))
        .chain(federation::mount(source));
    mounts.chain(optional).collect()
}

fn volumes(source: &Source<'_>) -> Value {
    let name = &source.intent.name;
    let secret = |kind| names::secret(name, kind);
    let only = |volume: &str, kind, file: &str| {
        json!({
            "name": volume,
            "secret": {"secretName": secret(kind), "defaultMode": SECRET_MODE, "items": [{"key": file, "path": file}]},
        })
    };
    let configuration = |volume: &str, files: Vec<String>| {
        let items: Value = files
            .iter()
            .map(|file| json!({"key": file, "path": file}))
            .collect();
        json!({
            "name": volume,
            "secret": {"secretName": source.config_secret, "defaultMode": SECRET_MODE, "items": items},
        })
    };
    let zone = format!("metadata.annotations['{}']", labels::ANNOTATION_ZONE);
    let storage_key = provided_key::location(source.cluster);
    let mut volumes = vec![
        configuration("config", vec![config::NODE_TOML.to_owned()]),
        json!({"name": ZONE_VOLUME, "downwardAPI": {"items": [{"path": ZONE_FILE, "fieldRef": {"fieldPath": zone}}]}}),
        only("cluster", SecretKind::Cluster, trust::KEY_RING_FILE),
        json!({"name": "storage", "secret": {
            "secretName": storage_key.name,
            "defaultMode": SECRET_MODE,
            "items": [{"key": storage_key.key, "path": trust::STORAGE_KEY_FILE}],
        }}),
        // Mounted whole, because the kubelet does not refresh a `subPath` mount.
        json!({"name": "tls", "secret": {"secretName": secret(SecretKind::NodeTls), "defaultMode": SECRET_MODE}}),
        // Optional: only the admin API needs it, so a node can start while the Secret is being recreated.
        json!({"name": "administrator", "secret": {
            "secretName": secret(SecretKind::Administrator),
            "defaultMode": SECRET_MODE,
            "items": [{"key": trust::ADMINISTRATOR_TOKEN_FILE, "path": trust::ADMINISTRATOR_TOKEN_FILE}],
            "optional": true,
        }}),
        // Without `items`, so that the kubelet adds and removes the files of databases.
        json!({"name": "databases", "projected": {
            "defaultMode": SECRET_MODE,
            "sources": [{"secret": {"name": names::databases_secret(name)}}],
        }}),
        json!({"name": "tmp", "emptyDir": {}}),
    ];
    let references = &source.cluster.spec.config.secret_refs;
    if !references.is_empty() {
        volumes.push(configuration(
            "extra",
            (0..references.len()).map(config::extra_file).collect(),
        ));
    }
    volumes.extend(listener_certificates::volumes(source));
    volumes.extend(
        secret_files(&source.cluster.spec)
            .iter()
            .map(SecretFiles::pod_volume),
    );
    volumes.extend(data_center::volume(source));
    volumes.extend(federation::volume(source));
    volumes.into()
}
