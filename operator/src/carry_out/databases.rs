//! Creates, updates, labels and deletes managed databases, and writes their ledger.

use super::objects::{gone, namespaced, only, remove_if};
use super::workload;
use crate::context::Context;
use crate::failure::Failure;
use crate::observe::{ManagedDatabases, ObservedCluster};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret, Service};
use kube::ResourceExt as _;
use kube::api::{Api, DynamicObject, Patch, PatchParams, PostParams};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::fmt::Debug;
use tim_crds::{TimCluster, labels};
use tim_plan::action::ObjectId;
use tim_plan::managed::{self, Action, Ledger, objects, placeholders};
use tim_plan::trust;

pub(super) async fn action(
    context: &Context,
    seen: &ObservedCluster,
    action: &Action,
) -> Result<(), Failure> {
    let cluster = &seen.observed.cluster;
    let read = &seen.snapshot.managed;
    let name = match action {
        Action::WriteLedger(ledger) => return write_ledger(context, cluster, read, ledger).await,
        Action::UpdateCompanions(name) => {
            return super::companions::update(context, cluster, read, name).await;
        }
        Action::Create(name)
        | Action::Update(name)
        | Action::ReplaceWorkload(name)
        | Action::ReplaceClaim(name)
        | Action::GrowVolume(name)
        | Action::Label { name, .. }
        | Action::Delete(name) => name,
    };
    let database = Database {
        context,
        cluster,
        read,
        name,
        object: managed::object_name(cluster, name),
    };
    match read
        .inventory
        .ledger
        .get(name)
        .map(|entry| entry.template.is_some())
    {
        Some(true) => database.change_templated(action).await,
        Some(false) => database.change_evaluation(action).await,
        None => Ok(()),
    }
}

/// The write names the version that was read, so two operators cannot both act on their own ledger.
async fn write_ledger(
    context: &Context,
    cluster: &TimCluster,
    read: &ManagedDatabases,
    ledger: &Ledger,
) -> Result<(), Failure> {
    let api = namespaced::<Secret>(context, cluster);
    let name = objects::ledger_name(cluster);
    let mut secret = objects::ledger_secret(cluster, ledger);
    context.api_writes.add(1, &[]);
    let written = match &read.inventory.version {
        Some(version) => {
            secret["metadata"]["resourceVersion"] = version.as_str().into();
            api.patch(&name, &PatchParams::default(), &Patch::Merge(secret))
                .await
        }
        None => {
            api.create(&PostParams::default(), &serde_json::from_value(secret)?)
                .await
        }
    };
    written
        .map(drop)
        .map_err(Failure::api(format!("write Secret {name}")))
}

/// One database of the observed cluster.
struct Database<'a> {
    context: &'a Context,
    cluster: &'a TimCluster,
    read: &'a ManagedDatabases,
    name: &'a str,
    /// Name of its object.
    object: String,
}

impl Database<'_> {
    #[tim_macros::boxed]
    async fn change_templated(&self, action: &Action) -> Result<(), Failure> {
        let entry = self.read.inventory.ledger.get(self.name);
        let wanted_kind = entry.and_then(|entry| entry.template.as_ref());
        let mut resources = self.read.resources.iter();
        let Some((kind, resource)) =
            resources.find(|(kind, _)| managed::is_same_kind(Some(kind), wanted_kind))
        else {
            return Ok(());
        };
        let namespace = self.cluster.namespace().unwrap_or_default();
        let api = Api::<DynamicObject>::namespaced_with(self.context.client.clone(), &namespace, resource);
        let uid = self.read.uids.get(&(kind.clone(), self.name.to_owned()));
        let mut wanted = objects::from_template(self.cluster, self.name);
        if let Some(wanted) = &mut wanted {
            match self.read.companions.owners.get(self.name) {
                Some(live) => placeholders::identify(wanted, placeholders::database_id(live)),
                None => placeholders::identify(wanted, &format!("{:016x}", rand::random::<u64>())),
            }
        }
        match (action, uid, wanted) {
            (Action::Create(_), None, Some(wanted)) => self.apply(&api, wanted, None).await,
            (Action::Update(_), Some(uid), Some(wanted)) => self.apply(&api, wanted, Some(uid)).await,
            (Action::Label { is_retired, .. }, Some(uid), _) => {
                self.patch(&api, &self.object, retired_label(uid, *is_retired))
                    .await
            }
            (Action::Delete(_), Some(uid), _) => self.delete(&api, &self.object, uid).await,
            _ => Ok(()),
        }
    }

    #[tim_macros::boxed]
    async fn change_evaluation(&self, action: &Action) -> Result<(), Failure> {
        let sets = namespaced::<StatefulSet>(self.context, self.cluster);
        let claims = namespaced::<PersistentVolumeClaim>(self.context, self.cluster);
        let claim_name = objects::claim_name(self.cluster, self.name);
        let parts = self.read.evaluation.get(self.name);
        let set = parts.and_then(|parts| parts.set.as_ref());
        let claim = parts.and_then(|parts| parts.claim.as_ref());
        match action {
            Action::Create(_) => {
                // A recreated database keeps its DSN, so the nodes need not wait for a new one.
                let password = match self.read.lost_passwords.get(self.name) {
                    None => {
                        let new = trust::new_database_password();
                        new.map_err(|error| Failure::Trust(error.to_string()))?
                    }
                    Some(password) => password.clone().into(),
                };
                self.create_secret(&password).await?;
                self.apply_evaluation(None).await
            }
            Action::Update(_) => {
                if let Some(password) = self.read.lost_passwords.get(self.name) {
                    self.create_secret(password).await?;
                }
                self.apply_evaluation(set).await
            }
            Action::ReplaceWorkload(_) => {
                if let Some(uid) = set.and_then(|set| set.uid()) {
                    self.delete(&sets, &self.object, &uid).await?;
                }
                self.apply_evaluation(None).await
            }
            Action::ReplaceClaim(_) => {
                if let Some(claim) = claim.filter(|claim| claim.metadata.deletion_timestamp.is_none()) {
                    let uid = claim.uid();
                    let version = claim.resource_version();
                    workload::delete_claim(self.context, self.cluster, &claim_name, uid, version).await?;
                }
                let pods = namespaced::<Pod>(self.context, self.cluster);
                let pod = objects::pod_name(self.cluster, self.name);
                match parts.and_then(|parts| parts.pending_pod.as_deref()) {
                    Some(uid) => self.delete(&pods, &pod, uid).await,
                    None => Ok(()),
                }
            }
            Action::GrowVolume(_) => {
                let pod = objects::pod_name(self.cluster, self.name);
                let size = objects::evaluation_volume(self.cluster);
                workload::grow_volume(self.context, self.cluster, &pod, &size).await
            }
            Action::Label { is_retired, .. } => {
                if let Some(uid) = claim.and_then(|claim| claim.uid()) {
                    self.patch(&claims, &claim_name, retired_label(&uid, *is_retired))
                        .await?;
                }
                match set.and_then(|set| set.uid()) {
                    Some(uid) => {
                        self.patch(&sets, &self.object, retired_label(&uid, *is_retired))
                            .await
                    }
                    None => Ok(()),
                }
            }
            // The claim goes last, so that an interrupted deletion is continued.
            Action::Delete(_) => {
                for kind in ["Service", "Secret"] {
                    let id = ObjectId::new(kind, &self.object);
                    remove_if(self.context, self.cluster, &id, |live| {
                        objects::is_ours(self.cluster, live)
                    })
                    .await?;
                }
                if let Some(uid) = set.and_then(|set| set.uid()) {
                    self.delete(&sets, &self.object, &uid).await?;
                }
                match claim.and_then(|claim| claim.uid()) {
                    Some(uid) => self.delete(&claims, &claim_name, &uid).await,
                    None => Ok(()),
                }
            }
            Action::WriteLedger(_) | Action::UpdateCompanions(_) => Ok(()),
        }
    }

    /// Keeps the Secret of an interrupted attempt.
    async fn create_secret(&self, password: &str) -> Result<(), Failure> {
        let secret = serde_json::from_value(objects::evaluation_secret(self.cluster, self.name, password))?;
        self.context.api_writes.add(1, &[]);
        match namespaced::<Secret>(self.context, self.cluster)
            .create(&PostParams::default(), &secret)
            .await
        {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(status)) if status.is_already_exists() => Ok(()),
            Err(error) => Err(Failure::api(format!("create Secret {}", self.object))(error)),
        }
    }

    async fn apply_evaluation(&self, live: Option<&StatefulSet>) -> Result<(), Failure> {
        let service = objects::evaluation_service(self.cluster, self.name);
        self.apply(&namespaced::<Service>(self.context, self.cluster), service, None)
            .await?;
        let image = self.read.image(self.context, self.name);
        let mut set = objects::evaluation_stateful_set(self.cluster, self.name, image);
        // The claim template is immutable.
        if let Some(spec) = live.and_then(|live| live.spec.as_ref()) {
            set["spec"]["volumeClaimTemplates"] = json!(spec.volume_claim_templates);
        }
        let uid = live.and_then(|live| live.uid());
        self.apply(
            &namespaced::<StatefulSet>(self.context, self.cluster),
            set,
            uid.as_ref(),
        )
        .await
    }

    /// With a UID, the request fails rather than create an empty database if that object is gone.
    async fn apply<K>(&self, api: &Api<K>, mut object: Value, uid: Option<&String>) -> Result<(), Failure>
    where
        K: Clone + Debug + DeserializeOwned,
    {
        let mut parameters = PatchParams::apply(labels::MANAGER).validation_strict();
        if let Some(uid) = uid {
            parameters = parameters.force();
            object["metadata"]["uid"] = uid.as_str().into();
            object["metadata"]["annotations"][labels::ANNOTATION_UPDATED] =
                Timestamp::now().to_string().into();
        }
        let operation = format!(
            "write {} {}",
            object["kind"].as_str().unwrap_or_default(),
            self.object
        );
        self.context.api_writes.add(1, &[]);
        let applied = api.patch(&self.object, &parameters, &Patch::Apply(object)).await;
        applied.map(drop).map_err(Failure::api(operation))
    }

    async fn patch<K>(&self, api: &Api<K>, name: &str, patch: Value) -> Result<(), Failure>
    where
        K: Clone + Debug + DeserializeOwned,
    {
        self.context.api_writes.add(1, &[]);
        let patched = api
            .patch(name, &PatchParams::default(), &Patch::Merge(patch))
            .await;
        patched.map(drop).map_err(Failure::api(format!("change {name}")))
    }

    async fn delete<K>(&self, api: &Api<K>, name: &str, uid: &str) -> Result<(), Failure>
    where
        K: Clone + Debug + DeserializeOwned,
    {
        self.context.api_writes.add(1, &[]);
        gone(
            api.delete(name, &only(Some(uid.to_owned()))).await,
            &format!("delete {name}"),
        )
    }
}

fn retired_label(uid: &str, is_retired: bool) -> Value {
    json!({"metadata": {"uid": uid, "labels": {labels::LABEL_RETIRED: is_retired.then_some("true")}}})
}
