//! Volumes and settings for externally issued listener certificates.

use serde_json::{Value, json};
use tim_crds::cluster::ListenerName;

use super::{Source, paths, pod::SECRET_MODE};
use crate::trust::{LISTENER_CERTIFICATE_FILE, LISTENER_KEY_FILE};

fn volume(listener: ListenerName) -> String {
    format!("{}-certificate", listener.as_str())
}

fn folder(listener: ListenerName) -> String {
    format!("{}/{}", paths::CERTIFICATES, listener.as_str())
}

pub(super) fn environment(source: &Source<'_>) -> Vec<Value> {
    let variables = |(listener, _): (ListenerName, &str)| {
        let section = listener.as_str().to_uppercase();
        let folder = folder(listener);
        [
            ("TLS", "true".to_owned()),
            (
                "CERTIFICATE_FILE",
                format!("{folder}/{LISTENER_CERTIFICATE_FILE}"),
            ),
            ("KEY_FILE", format!("{folder}/{LISTENER_KEY_FILE}")),
        ]
        .map(|(key, value)| json!({"name": format!("TIM_LISTENERS__{section}__{key}"), "value": value}))
    };
    let secrets = source.cluster.spec.certificate_secrets();
    secrets.flat_map(variables).collect()
}

pub(super) fn mounts(source: &Source<'_>) -> Vec<Value> {
    let secrets = source.cluster.spec.certificate_secrets();
    secrets
        .map(|(listener, _)| json!({"name": volume(listener), "mountPath": folder(listener), "readOnly": true}))
        .collect()
}

/// Each Secret is mounted whole, because the kubelet does not refresh a `subPath` mount.
pub(super) fn volumes(source: &Source<'_>) -> Vec<Value> {
    let secrets = source.cluster.spec.certificate_secrets();
    secrets
        .map(|(listener, name)| {
            json!({"name": volume(listener), "secret": {"secretName": name, "defaultMode": SECRET_MODE}})
        })
        .collect()
}
