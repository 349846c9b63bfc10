//! The model with the real desired objects: pods are created from the written template, and mount the written
//! Secrets.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::{ByteString, api::core::v1::Secret};
use serde_json::Value;
use tim_catalogue::{Report, kubernetes::REFUSED};
use tim_config::secrets::{REVOCATIONS_VARIABLE, copy_name};
use tim_crds::{TimClusterStatus, labels::LABEL_REVISION};
use tim_plan::{
    Action, Observed, SecretKind,
    condition::is_true,
    data_centers,
    databases::Usage,
    events, federation,
    intent::config_hashes,
    last_working::{self, Sources},
    names,
    objects::{self, DatabaseSecrets, Desired, SecretData, paths::LAST_WORKING},
    observed::{
        FailedAction, ListenerCertificate, Present, ReportedInput, ReportedState, UnboundClaim, Warning,
    },
    plan, provided_key, steps,
};

use crate::model::{BAD_IMAGE, Model, ModelNode, name, serves};

/// The content of mounted files, by their path in the node's container.
type Files = BTreeMap<String, Vec<u8>>;

pub(super) const ADMINISTRATORS: &str = "/files/administrators.toml";
const KEY_RING: &str = "/etc/tim/cluster/keyring.toml";
/// The files that give access.
const INBOUND: [&str; 3] = [ADMINISTRATORS, KEY_RING, "/etc/tim/link/link.key"];

fn copy_of(path: &str) -> String {
    format!("{LAST_WORKING}/{}", copy_name(path.as_ref()))
}

#[derive(Clone)]
pub(super) struct World {
    pub(super) model: Model,
    pub(super) secrets: BTreeMap<String, SecretData>,
    /// Who objects to anything but the first revision and its files, as in the table.
    pub(super) objector: String,
    /// The notes of the warning Events.
    pub(super) warnings: Vec<String>,
    /// The first revision and its files.
    pub(super) working: (String, Files),
    template: Value,
    /// The class in the claim template.
    class: Option<String>,
    /// The template of each pod, by UID.
    pods: BTreeMap<String, Value>,
    /// The spec's objects, with the generation and the Secrets that they were built from.
    built: Option<(String, Desired)>,
}

impl World {
    pub(super) fn new(spec: Value, secrets: BTreeMap<String, SecretData>) -> Self {
        let mut world = Self {
            model: Model::new(spec),
            secrets,
            objector: String::new(),
            warnings: Vec::new(),
            working: Default::default(),
            template: Value::Null,
            class: None,
            pods: BTreeMap::new(),
            built: None,
        };
        world.model.volumes = Some(BTreeMap::new());
        world.converge();
        world.working = (
            world.model.nodes[0].revision.clone(),
            world.files(&world.template).unwrap(),
        );
        let store = &world.secrets["chat-last-working"];
        for path in INBOUND {
            assert!(
                !store.contains_key(&copy_name(path.as_ref())),
                "{path} has a copy"
            );
        }
        world.working.1.retain(|path, _| {
            !path.starts_with(LAST_WORKING)
                && !path.ends_with("databases.toml")
                && !INBOUND.contains(&path.as_str())
        });
        world.warnings.clear();
        world
    }

    pub(super) fn status(&self) -> TimClusterStatus {
        self.model.cluster.status.clone().unwrap_or_default()
    }

    /// Returns whether a node serves with the first revision, and has each of its outbound files or their
    /// copy.
    pub(super) fn is_intact(&self, node: &ModelNode) -> bool {
        serves(node)
            && node.revision.starts_with(&self.working.0)
            && self
                .files(&self.pods[&node.uid])
                .is_some_and(|files| self.has_working(&files, "/"))
    }

    fn has_working(&self, files: &Files, prefix: &str) -> bool {
        let mut needed = self.working.1.iter().filter(|(path, _)| path.starts_with(prefix));
        needed.all(|(path, content)| [files.get(path), files.get(&copy_of(path))].contains(&Some(content)))
    }

    /// Returns a file of a pod; empty if it is missing. The kubelet updates each volume on its own.
    pub(super) fn read(&self, node: &ModelNode, volume: &str, path: &str) -> String {
        let mut template = self.pods[&node.uid].clone();
        template["spec"]["volumes"]
            .as_array_mut()
            .unwrap()
            .retain(|other| other["name"] == volume);
        let mut files = self
            .files(&template)
            .unwrap_or_else(|| panic!("{volume} keeps its old files"));
        String::from_utf8(files.remove(path).unwrap_or_default()).unwrap()
    }

    pub(super) fn revocations(&self, node: &ModelNode) -> String {
        self.access_file(node, "")
    }

    /// Returns the node's file of revocations, or the one beside it with this suffix.
    pub(super) fn access_file(&self, node: &ModelNode, suffix: &str) -> String {
        let variables = self.pods[&node.uid]["spec"]["containers"][0]["env"]
            .as_array()
            .unwrap();
        let file = variables
            .iter()
            .find(|variable| variable["name"] == REVOCATIONS_VARIABLE)
            .unwrap();
        self.read(
            node,
            "tim-last-working",
            &format!("{}{suffix}", file["value"].as_str().unwrap()),
        )
    }

    fn fails(&self, template: &Value) -> bool {
        let revision = template["metadata"]["labels"][LABEL_REVISION]
            .as_str()
            .unwrap_or_default();
        self.files(template).is_none_or(|files| {
            !revision.starts_with(&self.working.0) && self.objector == "kubelet"
                || files[KEY_RING] == b"wrong"
                || self.objector.starts_with("node storage")
                    && !self.has_working(&files, "/etc/tim/databases")
        })
    }

    /// Runs until the operator has nothing to do and no node is starting or stopping.
    pub(super) fn rest(&mut self) {
        for _ in 0..100 {
            let nodes = &self.model.nodes;
            let is_calm = nodes.len() >= 2
                && nodes
                    .iter()
                    .all(|node| serves(node) || node.image == BAD_IMAGE && !node.terminating);
            if !self.tick() && is_calm {
                return;
            }
        }
        panic!("never rests: {:#?}\n{}", self.status(), self.model.log.join("\n"));
    }

    pub(super) fn converge(&mut self) {
        // A pod that has waited for a correction starts by itself.
        self.tick();
        self.rest();
        let status = self.status();
        assert!(
            is_true(&status.conditions, "Ready") && is_true(&status.conditions, "Reconciled"),
            "{status:#?}\n{}",
            self.model.log.join("\n")
        );
    }

    /// Reconciles once and lets a second pass. Returns whether the operator has acted.
    pub(super) fn tick(&mut self) -> bool {
        let (mut observed, desired) = self.observe();
        let mut planned = plan(&observed);
        if let Some(kind) = self.objector.strip_prefix("api ") {
            let refused = planned
                .actions
                .into_iter()
                .filter(|action| matches!(action, Action::ApplyObject(id) if id.kind == kind));
            let report = Some(Report::new(&REFUSED, "invalid"));
            observed.kubernetes.failed = refused
                .map(|action| FailedAction {
                    action,
                    report: report.clone(),
                    attempts: 3,
                })
                .collect();
            planned = plan(&observed);
        }
        let mut has_acted = false;
        for (index, action) in planned.actions.iter().enumerate() {
            if !steps::is_stuck(&observed, &planned.actions, index) {
                self.carry_out(action, &desired);
                has_acted = true;
            }
        }
        let events = events::of_cluster(&self.status(), &planned.status).into_iter();
        self.warnings
            .extend(events.filter(|event| event.is_warning).map(|event| event.note));
        self.model.cluster.status = Some(planned.status);
        self.live();
        has_acted
    }

    fn carry_out(&mut self, action: &Action, desired: &Desired) {
        self.model.log.push(format!("{} {action:?}", self.model.now));
        match action {
            Action::ApplyObject(id) => {
                let hash = desired.hashes().remove(id);
                self.model.objects.insert(
                    id.clone(),
                    Present {
                        hash,
                        owned: true,
                        drifted: false,
                    },
                );
                self.secrets
                    .extend(desired.secret_data(&id.name).map(|data| (id.name.clone(), data)));
            }
            Action::RemoveObject(id) => {
                self.secrets.remove(&id.name);
                self.model.carry_out(action);
            }
            Action::DeleteVolume { node, .. } => {
                let volume = self.model.volumes.as_mut().unwrap().get_mut(node).unwrap();
                assert!(volume.capacity.is_none(), "{node} loses its data");
                volume.deleting = true;
            }
            Action::ApplyWorkload { resource_version, .. } => {
                self.model.secrets.present.insert(SecretKind::Storage);
                self.model.carry_out(action);
                self.model.workload.as_mut().unwrap().hash = Some(desired.workload_hash());
                self.template = desired.template().clone();
                if resource_version.is_none() {
                    self.class = self.model.cluster.spec.storage.storage_class_name.clone();
                }
            }
            _ => self.model.carry_out(action),
        }
    }

    /// Lets Kubernetes act without the operator.
    pub(super) fn live(&mut self) {
        let revision = self.template["metadata"]["labels"][LABEL_REVISION]
            .as_str()
            .unwrap_or_default();
        let is_new = !revision.starts_with(&self.working.0);
        let fails = self.fails(&self.template);
        let waiting = self.model.nodes.iter().filter(|node| node.image == BAD_IMAGE);
        let startable: Vec<String> = waiting
            .map(|node| node.uid.clone())
            .filter(|uid| !self.fails(&self.pods[uid]))
            .collect();
        self.model.template = (
            revision.to_owned(),
            if fails { BAD_IMAGE } else { "tim:1" }.to_owned(),
        );
        let claimed: Vec<String> = self
            .model
            .volumes
            .iter()
            .flat_map(BTreeMap::keys)
            .cloned()
            .collect();
        self.model.live();
        if is_new && self.objector == "quota" {
            self.model.nodes.retain(|node| self.pods.contains_key(&node.uid));
        }
        for node in &mut self.model.nodes {
            self.pods
                .entry(node.uid.clone())
                .or_insert_with(|| self.template.clone());
            node.sessions = node.sessions.min(1);
            let volume = self
                .model
                .volumes
                .as_mut()
                .unwrap()
                .get_mut(&name(node.ordinal))
                .unwrap();
            if self.class.as_deref() != Some("standard") && !claimed.contains(&name(node.ordinal)) {
                let warning = Some("no such class".to_owned());
                volume.capacity = None;
                volume.unbound = Some(UnboundClaim {
                    class: self.class.clone(),
                    predates_workload: true,
                    warning,
                });
            }
            if volume.unbound.is_some() {
                node.image = BAD_IMAGE.into();
            } else if startable.contains(&node.uid) {
                node.image = "tim:1".into();
            }
        }
    }

    fn has_other_secret(&self, files: &Files) -> bool {
        self.working
            .1
            .iter()
            .any(|(path, content)| !path.ends_with(".toml") && files.get(path) != Some(content))
    }

    /// Returns the files that the kubelet provides, or `None` if a mandatory one is missing.
    fn files(&self, template: &Value) -> Option<Files> {
        let mut files = Files::new();
        for volume in template["spec"]["volumes"]
            .as_array()?
            .iter()
            .filter(|volume| volume["name"] != "tls")
        {
            let mut mounts = template["spec"]["containers"][0]["volumeMounts"]
                .as_array()?
                .iter();
            let directory = mounts.find(|mount| mount["name"] == volume["name"])?["mountPath"].as_str()?;
            let projected = volume["projected"]["sources"].as_array().into_iter().flatten();
            for source in projected
                .chain([volume])
                .filter_map(|source| source.get("secret"))
            {
                let data = self
                    .secrets
                    .get(source["secretName"].as_str().or(source["name"].as_str())?);
                let items: Vec<(&str, &str)> = match source["items"].as_array() {
                    Some(items) => items
                        .iter()
                        .filter_map(|item| item["key"].as_str().zip(item["path"].as_str()))
                        .collect(),
                    None if data.is_none() && source["optional"] == true => Vec::new(),
                    None => data?.keys().map(|key| (key.as_str(), key.as_str())).collect(),
                };
                for (key, path) in items {
                    match data.and_then(|data| data.get(key)) {
                        Some(content) => drop(files.insert(format!("{directory}/{path}"), content.clone())),
                        None if source["optional"] == true => {}
                        None => return None,
                    }
                }
            }
        }
        Some(files)
    }

    /// Does what the Kubernetes driver does.
    pub(super) fn observe(&mut self) -> (Observed, Desired) {
        let mut observed = self.model.observed();
        let cluster = &self.model.cluster;
        let secret = |name: &str| self.secrets.get(name).cloned();
        let texts = cluster.spec.config.secret_refs.iter().map(|reference| {
            let text = secret(&reference.name)
                .and_then(|mut data| String::from_utf8(data.remove(&reference.key)?).ok());
            (format!("{}/{}", reference.name, reference.key), text)
        });
        let texts: BTreeMap<_, _> = texts.collect();
        let inputs = format!("{:?} {texts:?}", cluster.metadata.generation);
        self.built.take_if(|built| built.0 != inputs);
        let mut desired = self
            .built
            .get_or_insert_with(|| (inputs, objects::desired(cluster, "tim:1", &texts)))
            .1
            .clone();
        let databases = cluster.spec.databases.iter();
        let databases = DatabaseSecrets {
            has_held_data: false,
            referenced: databases
                .filter_map(|database| Some((database.name.clone(), secret(&database.dsn_secret_ref.name)?)))
                .collect(),
            current: secret(&names::databases_secret("chat")).unwrap_or_default(),
        };
        observed.databases = desired.add_databases(
            &Usage {
                cluster,
                nodes: &observed.nodes,
                repartitions: &[],
            },
            &databases,
        );
        observed.federation = desired.add_federation(cluster, &BTreeMap::new(), &[]);
        observed.config_secrets = config_hashes(&texts);
        observed.config_problem = desired.problem().cloned();
        observed.desired = desired.hashes();
        observed.desired_workload = desired.workload_hash();
        if let Some(workload) = &mut observed.workload {
            workload.claim_template_differs = self.class != cluster.spec.storage.storage_class_name;
        }
        let revision = self.template["metadata"]["labels"][LABEL_REVISION].as_str();
        observed.kubernetes.template_revision = revision.map(str::to_owned);
        self.observe_keys(&mut observed);
        self.observe_objections(&mut observed);
        let current = secret(&names::last_working_secret("chat")).unwrap_or_default();
        last_working::apply(
            &mut observed,
            &mut desired,
            &Sources {
                current,
                mounted: self.secrets.clone(),
            },
        );
        (observed, desired)
    }

    fn observe_keys(&self, observed: &mut Observed) {
        let cluster = &self.model.cluster;
        let keys = &mut observed.secrets;
        let typed = |name: &str| {
            let data = self
                .secrets
                .get(name)?
                .clone()
                .into_iter()
                .map(|(key, value)| (key, ByteString(value)));
            Some(Secret {
                data: Some(data.collect()),
                ..Secret::default()
            })
        };
        for kind in [SecretKind::Storage, SecretKind::Federation] {
            if !self.secrets.contains_key(&names::secret("chat", kind)) {
                keys.present.remove(&kind);
            }
        }
        keys.federation_id = self
            .secrets
            .get("chat-federation")
            .and_then(|data| federation::cluster_id(data.values().next()?));
        if let Some(reference) = &cluster.spec.storage_key_secret_ref {
            keys.provided_key_problem = provided_key::read(reference, typed(&reference.name).as_ref()).err();
        }
        let shared = cluster
            .spec
            .data_center
            .as_ref()
            .and_then(|spec| typed(&spec.secret_ref.name));
        keys.data_center_problem = data_centers::check_secret(cluster, shared.as_ref(), None).err();
        for (listener, secret) in cluster.spec.certificate_secrets() {
            let state = self.secrets.get(secret).map(|data| {
                let validity = (data["tls.crt"] == b"right").then_some((0, Timestamp::MAX.as_second()));
                ListenerCertificate::judged(validity.ok_or("not PEM"))
            });
            observed
                .listener_certificates
                .extend(state.map(|state| (listener, state)));
        }
    }

    fn observe_objections(&self, observed: &mut Observed) {
        if self.objector == "quota" {
            observed.kubernetes.refusal = Some(Warning {
                at: observed.now,
                message: "exceeded quota".into(),
            });
        }
        for report in observed.nodes.iter_mut().flat_map(|node| &mut node.report) {
            if self.objector == "spare" && report.state == ReportedState::Serving {
                report.inputs.push(ReportedInput {
                    setting: "storage.databases.spare".into(),
                    ..Default::default()
                });
            }
        }
        let Some(setting) = self.objector.strip_prefix("node ") else {
            return;
        };
        for node in &mut observed.nodes {
            let previous_in_use = self
                .files(&self.pods[&node.uid])
                .is_some_and(|files| self.has_other_secret(&files));
            if let Some(report) = &mut node.report
                && (previous_in_use || !node.revision.starts_with(&self.working.0))
            {
                let cause = ("TIM-C102".to_owned(), "access denied".to_owned());
                report.causes.push(cause.clone());
                report.inputs.push(ReportedInput {
                    setting: setting.into(),
                    cause,
                    previous_in_use,
                });
            }
        }
    }
}
