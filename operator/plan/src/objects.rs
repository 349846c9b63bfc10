//! Pure functions from the spec to a cluster's desired Kubernetes objects.
//!
//! Everything is written by server-side apply with one field manager, so the operator owns exactly the fields
//! listed here. Each object carries its hash in an annotation, and is not written again while that is
//! unchanged.

mod backup;
mod certificate;
mod config;
mod data_center;
mod databases;
mod federation;
mod listener_certificates;
mod meta;
pub(crate) mod overlay;
mod pod;
mod policy;
mod requests;
mod routes;
mod services;
mod stateful_set;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::{Value, json};
use tim_catalogue::Report;
use tim_crds::{TimCluster, labels};

use crate::{
    action::ObjectId,
    common_metadata,
    databases::Usage,
    federation::{Resolved, directory_ordinal, resolve},
    intent::{Intent, config_hashes, hash},
    last_working::Inputs,
    names,
    observed::{Dsn, Node},
    platform::Platform,
    short_forms,
};
pub(crate) use config::NODE_TOML;
pub(crate) use config::texts as config_texts;
pub(crate) use databases::state as dsn_state;
pub use databases::{DatabaseSecrets, SecretData};
pub(crate) use pod::SECRET_MODE;

/// Name of the node's container.
pub const CONTAINER: &str = "node";
/// Name of the init container that restores a backup.
pub const RESTORE_CONTAINER: &str = "restore";
/// Name of the volume with the pod's zone.
const ZONE_VOLUME: &str = "tim-zone";
/// Value of the component label on configuration Secrets.
pub const CONFIG_COMPONENT: &str = "config";

/// Paths inside the node's container.
pub mod paths {
    /// Directory of node.toml.
    pub const CONFIG: &str = "/etc/tim/config";
    /// Directory of the key ring.
    pub const CLUSTER: &str = "/etc/tim/cluster";
    /// Directory of the storage key.
    pub const STORAGE: &str = "/etc/tim/storage";
    /// Directory of the CA and node certificates.
    pub const TLS: &str = "/etc/tim/tls";
    /// Directory of externally issued certificates, with one subdirectory per listener.
    pub const CERTIFICATES: &str = "/etc/tim/certificates";
    /// The node's default directory for the first administrator's token.
    pub const ADMINISTRATOR: &str = "/etc/tim/administrator";
    /// Directory of the DSNs and the list of databases.
    pub const DATABASES: &str = "/etc/tim/databases";
    /// Directory of the additional configuration files: `0.toml`, `1.toml` and so on.
    pub const EXTRA: &str = "/etc/tim/extra";
    /// Directory of the file in which the kubelet publishes the pod's zone annotation.
    pub const ZONE: &str = "/etc/tim/zone";
    /// Directory of the link key.
    pub const LINK: &str = "/etc/tim/link";
    /// Directory of the federation key and settings.
    pub const FEDERATION: &str = "/etc/tim/federation";
    /// Directory of the last working copies and the revocations.
    pub const LAST_WORKING: &str = "/etc/tim/last-working";
    /// Directory of the settings and credentials of the bucket that a restore reads.
    pub const RESTORE: &str = "/etc/tim/restore";
    /// The node's volume.
    pub const DATA: &str = "/var/lib/tim";
    /// The node binary.
    pub const PROGRAM: &str = "/usr/bin/tim-node";
}

/// The inputs from which every object is built.
struct Source<'a> {
    cluster: &'a TimCluster,
    intent: &'a Intent,
    default_image: &'a str,
    /// Name of the Secret with the configuration.
    config_secret: &'a str,
}

/// The desired objects of a cluster. The Secrets among them hold the configuration and the DSNs.
#[derive(Clone)]
pub struct Desired {
    objects: BTreeMap<ObjectId, Value>,
    workload: Value,
    inputs: Inputs,
    problem: Option<Report>,
}

/// Builds the desired objects. `default_image` is as for [`Intent::new`]. `config_secrets` has the content of
/// each of `config.secretRefs` by `NAME/KEY`, or `None` if it is missing.
pub fn desired(
    cluster: &TimCluster,
    default_image: &str,
    config_secrets: &BTreeMap<String, Option<String>>,
) -> Desired {
    let intent = Intent::new(cluster, default_image, &config_hashes(config_secrets));
    let files = config::files(cluster, config_secrets);
    let config_secret = names::config_secret(&intent.name, &hash(&files.as_ref().ok()));
    let source = Source {
        cluster,
        intent: &intent,
        default_image,
        config_secret: &config_secret,
    };
    let mut problem = None;
    let mut made = vec![
        policy::service_account(&source),
        policy::disruption_budget(&source),
        services::nodes(&source),
        services::client(&source),
        services::admin(&source),
    ];
    let texts = match &files {
        Ok(Some(files)) => config::texts(files),
        _ => config::unchecked_texts(cluster, config_secrets),
    };
    match files {
        Ok(files) => made.extend(files.map(|files| config::secret(&source, &files))),
        Err(report) => problem = Some(report),
    }
    made.extend(services::border(&source));
    made.extend(services::directory(&source));
    made.extend(policy::network_policy(&source));
    made.extend(routes::ingress(&source));
    made.extend(routes::http_route(&source));
    let (template, inputs) = match pod::template(&source) {
        Ok(mut template) => {
            let inputs = Inputs::of(&template, &texts);
            inputs.add_to_template(&mut template, &intent.name);
            (template, inputs)
        }
        Err(report) => {
            problem.get_or_insert(report);
            (Value::Null, Inputs::of(&pod::with_overlay(&source), &texts))
        }
    };
    Desired {
        objects: made
            .into_iter()
            .map(|object| (id_of(&object), sealed(cluster, object)))
            .collect(),
        workload: sealed(cluster, stateful_set::stateful_set(&source, &template)),
        inputs,
        problem,
    }
}

impl Desired {
    /// Adds the Secret with the nodes' databases, and returns the value for [`crate::Observed::databases`].
    pub fn add_databases(&mut self, usage: &Usage<'_>, secrets: &DatabaseSecrets) -> BTreeMap<String, Dsn> {
        let (secret, states) = databases::secret(usage, secrets);
        self.objects.insert(id_of(&secret), sealed(usage.cluster, secret));
        states
    }

    /// Adds the Secret with the federation settings, and returns the value for
    /// [`crate::Observed::federation`]. `load_balancers` has the IP address or host name of each Service's
    /// load balancer, by the Service's name. `neighbours` are as for [`resolve`].
    pub fn add_federation(
        &mut self,
        cluster: &TimCluster,
        load_balancers: &BTreeMap<String, String>,
        neighbours: &[TimCluster],
    ) -> Resolved {
        let defaults = federation::default_addresses(cluster, load_balancers);
        let resolved = resolve(cluster, defaults, neighbours).unwrap_or_default();
        if let Some(settings) = &resolved.settings {
            let secret = federation::settings_secret(cluster, settings);
            self.objects.insert(id_of(&secret), sealed(cluster, secret));
        }
        resolved
    }

    /// Adds the objects that the short forms of an expanded cluster need.
    pub fn add_short_forms(&mut self, cluster: &TimCluster, platform: &Platform) {
        if let Some(issuer) = &platform.issuer
            && let Some(object) = certificate::certificate(cluster, issuer)
        {
            self.objects.insert(id_of(&object), sealed(cluster, object));
        }
        if let Some(id) = short_forms::id_to_record(cluster) {
            let name = names::object_storage_secret(cluster.metadata.name.as_deref().unwrap_or_default());
            let data = SecretData::from([(short_forms::ID_KEY.to_owned(), id.into_bytes())]);
            self.add_secret(cluster, &name, &data, true);
        }
    }

    /// Adds a Secret that the cluster owns.
    pub(crate) fn add_secret(
        &mut self,
        cluster: &TimCluster,
        name: &str,
        data: &SecretData,
        is_retained: bool,
    ) {
        let data: Value = data
            .iter()
            .map(|(key, value)| (key.as_str(), STANDARD.encode(value)))
            .collect();
        let mut metadata = meta::cluster_metadata(cluster, name);
        if let Some(fields) = metadata.as_object_mut().filter(|_| is_retained) {
            let protection = crate::ownership::missing_prune_protection(&Default::default());
            fields.remove("ownerReferences");
            fields.insert("annotations".to_owned(), protection.into_iter().collect());
        }
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data});
        self.objects.insert(id_of(&secret), sealed(cluster, secret));
    }

    /// Returns the content of a desired Secret.
    pub fn secret_data(&self, name: &str) -> Option<SecretData> {
        let data = self.get(&ObjectId::new("Secret", name))?["data"].as_object()?;
        data.iter()
            .map(|(key, value)| Some((key.clone(), STANDARD.decode(value.as_str()?).ok()?)))
            .collect()
    }

    /// Returns the pod template, or null if it cannot be built.
    pub fn template(&self) -> &Value {
        &self.workload["spec"]["template"]
    }

    pub(crate) fn inputs(&self) -> &Inputs {
        &self.inputs
    }

    /// Replaces the pod template, and with it the workload's hash.
    pub(crate) fn set_template(&mut self, template: Value) {
        if *self.template() != template {
            let hash = hash(&(self.workload_hash(), &template));
            self.workload["metadata"]["annotations"][labels::ANNOTATION_DESIRED] = hash.into();
            self.workload["spec"]["template"] = template;
        }
    }

    /// Points the directory's Service at the node that runs the directory.
    pub fn follow_directory(&mut self, cluster: &TimCluster, nodes: &[Node]) {
        let name = cluster.metadata.name.as_deref().unwrap_or_default();
        let id = ObjectId::new("Service", names::directory_service(name));
        let ordinal = directory_ordinal(nodes);
        // It already selects the first node, and its hash must not change for a healthy cluster.
        if let Some(service) = self.objects.get_mut(&id).filter(|_| ordinal != 0) {
            services::select_pod(service, names::node(name, ordinal));
            *service = sealed(cluster, service.take());
        }
    }

    /// Returns why an object cannot be built from the spec, for [`crate::Observed::config_problem`].
    pub fn problem(&self) -> Option<&Report> {
        self.problem.as_ref()
    }

    /// Returns the IDs of all objects except the workload.
    pub fn ids(&self) -> impl Iterator<Item = &ObjectId> {
        self.objects.keys()
    }

    /// Returns one object, ready to apply.
    pub fn get(&self, id: &ObjectId) -> Option<&Value> {
        self.objects.get(id)
    }

    /// Returns the hash of each object, for [`crate::Observed::desired`].
    pub fn hashes(&self) -> BTreeMap<ObjectId, String> {
        self.objects
            .iter()
            .map(|(id, object)| (id.clone(), hash_of(object)))
            .collect()
    }

    /// Returns the hash of the workload, for [`crate::Observed::desired_workload`].
    pub fn workload_hash(&self) -> String {
        hash_of(&self.workload)
    }

    /// Uses the claim template of the existing StatefulSet, which is immutable. The hash is unchanged.
    /// Returns whether its class or metadata differ from the spec, for
    /// [`crate::observed::Workload::claim_template_differs`].
    pub fn keep_claim_template(&mut self, cluster: &TimCluster, live: &PersistentVolumeClaim) -> bool {
        let Some(claim) = self.workload.pointer_mut("/spec/volumeClaimTemplates/0") else {
            return false;
        };
        claim["metadata"] = json!(live.metadata);
        claim["spec"] = json!(live.spec);
        // Ignore fields added by an admission webhook, or the StatefulSet would be recreated forever.
        let class = live
            .spec
            .as_ref()
            .and_then(|spec| spec.storage_class_name.as_ref());
        cluster
            .spec
            .storage
            .storage_class_name
            .as_ref()
            .is_some_and(|wanted| Some(wanted) != class)
            || common_metadata::patch(&common_metadata::of_retained(cluster), &live.metadata).is_some()
    }

    /// Returns the StatefulSet with that many replicas, ready to apply.
    pub fn workload(&self, replicas: u32) -> Value {
        let mut workload = self.workload.clone();
        if let Some(spec) = workload.get_mut("spec").and_then(Value::as_object_mut) {
            spec.insert("replicas".into(), replicas.into());
        }
        workload
    }
}

fn id_of(object: &Value) -> ObjectId {
    let text = |pointer: &str| {
        object
            .pointer(pointer)
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned()
    };
    ObjectId {
        kind: text("/kind"),
        name: text("/metadata/name"),
    }
}

/// Adds the common metadata to an object, and puts its hash into its annotation.
fn sealed(cluster: &TimCluster, mut object: Value) -> Value {
    if let Some(metadata) = object.get_mut("metadata") {
        common_metadata::add(&cluster.spec.common_metadata, metadata);
    }
    let hash = hash(&object);
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        let annotations = metadata
            .entry("annotations")
            .or_insert_with(|| Value::Object(serde_json::Map::new()));
        if let Some(annotations) = annotations.as_object_mut() {
            annotations.insert(labels::ANNOTATION_DESIRED.into(), hash.into());
        }
    }
    object
}

fn hash_of(object: &Value) -> String {
    let annotations = object.pointer("/metadata/annotations");
    let hash = annotations.and_then(|annotations| annotations.get(labels::ANNOTATION_DESIRED));
    hash.and_then(Value::as_str).unwrap_or_default().to_owned()
}
