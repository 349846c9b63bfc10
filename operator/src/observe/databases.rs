//! Reads the managed databases: their ledger, their objects and their DSNs.

mod servers;

use super::claims;
use super::companions::Companions;
use super::references::{data, secret};
use crate::context::Context;
use crate::failure::Failure;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Service};
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind, ListParams, ObjectMeta};
use kube::discovery::{Scope, pinned_kind};
use kube::{Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use tim_catalogue::{Report, kubernetes_databases::TEMPLATE_UNUSABLE};
use tim_crds::cluster::{DatabaseState, ObjectKind};
use tim_crds::{TimCluster, labels};
use tim_plan::managed::{self, Found, Inventory, Readiness, Server, objects};
use tim_plan::names;
use tim_plan::short_forms::class;

/// The managed databases of a cluster, with what is needed to change them.
#[derive(Clone, Default)]
pub(crate) struct ManagedDatabases {
    pub(crate) inventory: Inventory,
    /// The API resource of each kind that can be used.
    pub(crate) resources: BTreeMap<ObjectKind, ApiResource>,
    /// The UIDs of the objects from templates, by their kind and database.
    pub(crate) uids: BTreeMap<(ObjectKind, String), String>,
    pub(crate) companions: Companions,
    /// The parts of the evaluation databases, by database.
    pub(crate) evaluation: BTreeMap<String, Parts>,
    /// The passwords of the evaluation databases whose Secret is gone, from the nodes' copy of the DSN.
    pub(crate) lost_passwords: BTreeMap<String, String>,
}

/// The objects of an evaluation database that exist.
#[derive(Clone, Default)]
pub(crate) struct Parts {
    pub(crate) set: Option<StatefulSet>,
    pub(crate) claim: Option<PersistentVolumeClaim>,
    service: Option<Service>,
    /// UID of its pod, while that is pending.
    pub(crate) pending_pod: Option<String>,
    server: Server,
}

impl ManagedDatabases {
    #[tim_macros::boxed]
    pub(super) async fn read(context: &Context, cluster: &TimCluster) -> Result<Self, Failure> {
        let mut read = Self::default();
        if cluster.spec.managed_databases.is_none() {
            return Ok(read);
        }
        if let Some(stored) = secret(context, cluster, &objects::ledger_name(cluster)).await? {
            read.inventory.version = stored.resource_version();
            match objects::parse_ledger(cluster, &stored) {
                Ok(ledger) => read.inventory.stored = Some(ledger),
                Err(report) => read.inventory.problem = Some(report),
            }
        }
        if let Err(report) = class::check(cluster, &context.platform) {
            read.inventory.problem = Some(report);
        }
        for kind in read.inventory.kinds(cluster) {
            // The rest of the cluster is still managed while another operator's API is absent or down.
            if let Err(report) = read.read_kind(context, cluster, &kind).await {
                read.inventory.unusable_kinds.insert(kind, report);
            }
        }
        read.read_evaluation(context, cluster).await?;
        read.inventory.adopt(cluster, Timestamp::now());
        for database in read.inventory.ledger.databases.clone() {
            let reference = &database.dsn_secret_ref;
            let found = secret(context, cluster, &reference.name).await?;
            // A new server must not be started with the password in another application's Secret.
            let is_taken = found
                .iter()
                .any(|found| !objects::is_ours(cluster, &found.metadata));
            if is_taken && database.template.is_none() && !database.created {
                read.inventory.objects.insert(0, foreign(&database.name));
            }
            if found.is_none() && database.template.is_none() && database.weight.is_some() {
                read.recover_password(context, cluster, &database.name).await?;
            }
            let dsn = objects::dsn(found.map(data).as_ref(), &reference.key);
            read.inventory.dsns.insert(database.name, dsn);
        }
        read.read_class_volumes(context, cluster).await?;
        read.read_authorities(context, cluster).await?;
        read.read_companions(context, cluster).await;
        Ok(read)
    }

    async fn recover_password(
        &mut self,
        context: &Context,
        cluster: &TimCluster,
        database: &str,
    ) -> Result<(), Failure> {
        let copies = secret(context, cluster, &names::databases_secret(&cluster.name_any())).await?;
        let copies = copies.map(data).unwrap_or_default();
        let password = copies
            .get(database)
            .and_then(|dsn| objects::evaluation_password(dsn));
        let Some(password) = password else {
            return Ok(());
        };
        self.lost_passwords
            .insert(database.to_owned(), password.to_owned());
        let mut all = self.inventory.objects.iter_mut();
        if let Some(found) = all.find(|found| found.name == database && found.template.is_none()) {
            found.is_incomplete = true;
        }
        Ok(())
    }

    /// Returns whether a change of an object may go unnoticed, because its kind is not watched.
    pub(super) fn is_polled(&self) -> bool {
        let inventory = &self.inventory;
        !self.resources.is_empty()
            || !inventory.unusable_kinds.is_empty()
            || inventory.objects.iter().any(|found| found.is_foreign)
            || self
                .evaluation
                .values()
                .any(|parts| parts.is_waiting() || parts.is_expanding())
    }

    /// Returns whether the ready condition of a template's object is likely to change soon.
    pub(super) fn is_changing(&self) -> bool {
        self.inventory.objects.iter().any(|found| match found.readiness {
            Readiness::Unready(_) => !found.is_retired,
            Readiness::Unconfirmed => {
                let mut updates = found.updated.iter();
                updates.any(|time| Timestamp::now().duration_since(*time) < managed::SOAK)
            }
            Readiness::Unreported | Readiness::Ready => false,
        })
    }

    /// Returns the image of an evaluation database. It is fixed once the database serves, because another
    /// major version could not read the volume.
    pub(crate) fn image<'a>(&'a self, context: &'a Context, database: &str) -> &'a str {
        let entry = self
            .inventory
            .stored
            .as_ref()
            .and_then(|stored| stored.get(database));
        let is_new = entry.is_some_and(|entry| entry.state == DatabaseState::Provisioning);
        let set = self.evaluation.get(database).and_then(|parts| parts.set.as_ref());
        let pod = set.and_then(|set| set.spec.as_ref()?.template.spec.as_ref());
        let live = pod.and_then(|pod| pod.containers.first()?.image.as_deref());
        let overlaid = set.and_then(|set| set.annotations().get(labels::ANNOTATION_DEFAULT_IMAGE));
        let own = overlaid.map(String::as_str).or(live);
        own.filter(|_| !is_new).unwrap_or(&context.database_image)
    }

    async fn read_kind(
        &mut self,
        context: &Context,
        cluster: &TimCluster,
        kind: &ObjectKind,
    ) -> Result<(), Report> {
        let resource = discover(context, cluster, kind).await?;
        let namespace = cluster.namespace().unwrap_or_default();
        let api = Api::<DynamicObject>::namespaced_with(context.client.clone(), &namespace, &resource);
        let is_current = managed::is_same_kind(Some(kind), managed::template_kind(cluster));
        let found = self.live(&api, cluster, Some(kind)).await;
        for (database, object) in found.map_err(|error| unusable(kind, &tim_catalogue::chain(&error)))? {
            let wanted = objects::from_template(cluster, &database).filter(|_| is_current);
            let mut found = objects::found(cluster, &database, Some(kind), &object.metadata, wanted.as_ref());
            let spec = cluster.spec.managed_databases.as_ref().filter(|_| is_current);
            let named = spec.and_then(|spec| spec.ready_condition.as_deref());
            let generation = object.metadata.generation;
            found.readiness = Readiness::of(&object.data["status"], named, generation, found.updated);
            self.inventory.objects.push(found);
            if is_current {
                self.companions
                    .owners
                    .insert(database.clone(), object.metadata.clone());
            }
            self.uids
                .insert((kind.clone(), database), object.uid().unwrap_or_default());
        }
        self.resources.insert(kind.clone(), resource);
        Ok(())
    }

    async fn read_evaluation(&mut self, context: &Context, cluster: &TimCluster) -> Result<(), Failure> {
        let namespace = cluster.namespace().unwrap_or_default();
        let client = || context.client.clone();
        let sets = self
            .live(
                &Api::<StatefulSet>::namespaced(client(), &namespace),
                cluster,
                None,
            )
            .await;
        for (database, set) in sets.map_err(Failure::api("list the databases' StatefulSets"))? {
            self.evaluation.entry(database).or_default().set = Some(set);
        }
        let services = self
            .live(&Api::<Service>::namespaced(client(), &namespace), cluster, None)
            .await;
        for (database, service) in services.map_err(Failure::api("list the databases' Services"))? {
            self.evaluation.entry(database).or_default().service = Some(service);
        }
        let claims = Api::<PersistentVolumeClaim>::namespaced(client(), &namespace)
            .list(&with_cluster_id(cluster))
            .await
            .map_err(Failure::api("list the databases' volume claims"))?;
        for mut claim in claims {
            claim.metadata.managed_fields = None;
            let database = claim
                .labels()
                .get(labels::LABEL_DATABASE)
                .cloned()
                .unwrap_or_default();
            if claim.name_any() == objects::claim_name(cluster, &database) {
                self.evaluation.entry(database).or_default().claim = Some(claim);
            }
        }
        // The controller of a template may have copied its labels to objects of these kinds.
        let templated: BTreeSet<String> = self.uids.keys().map(|(_, database)| database.clone()).collect();
        let stored = self.inventory.stored.as_ref();
        self.evaluation.retain(
            |database, parts| match stored.and_then(|stored| stored.get(database)) {
                Some(entry) => entry.template.is_none(),
                None => {
                    !templated.contains(database)
                        && parts.set.iter().all(|set| set.owner_references().is_empty())
                }
            },
        );
        for (database, parts) in &mut self.evaluation {
            parts.read_server(context, cluster, database).await?;
        }
        for (database, parts) in &self.evaluation {
            let wanted = objects::evaluation_stateful_set(cluster, database, self.image(context, database));
            self.inventory
                .objects
                .extend(parts.found(cluster, database, &wanted));
            if parts.is_claim_terminating() {
                self.inventory.terminating_claims.insert(database.clone());
            }
        }
        Ok(())
    }

    /// Returns the objects of one type that have the cluster's ID, or the name of one of its databases of
    /// that kind. Those that are being deleted are left out.
    async fn live<K>(
        &self,
        api: &Api<K>,
        cluster: &TimCluster,
        kind: Option<&ObjectKind>,
    ) -> kube::Result<BTreeMap<String, K>>
    where
        K: Resource + Clone + Debug + DeserializeOwned,
    {
        let mut found = BTreeMap::new();
        for object in api.list(&with_cluster_id(cluster)).await? {
            if let Some(database) = objects::database_of(cluster, &object.name_any()) {
                found.insert(database.to_owned(), object);
            }
        }
        for entry in self.inventory.stored.iter().flat_map(|stored| &stored.databases) {
            if managed::is_same_kind(entry.template.as_ref(), kind)
                && !found.contains_key(&entry.name)
                && let Some(object) = api.get_opt(&managed::object_name(cluster, &entry.name)).await?
            {
                found.insert(entry.name.clone(), object);
            }
        }
        found.retain(|_, object| object.meta().deletion_timestamp.is_none());
        for object in found.values_mut() {
            object.meta_mut().managed_fields = None;
        }
        Ok(found)
    }
}

impl Parts {
    fn is_claim_terminating(&self) -> bool {
        let claim = self.claim.as_ref();
        claim.is_some_and(|claim| claim.metadata.deletion_timestamp.is_some() && claims::may_have_data(claim))
    }

    /// Describes the database as a whole. It exists while its volume does, or is about to.
    fn found(&self, cluster: &TimCluster, database: &str, wanted: &serde_json::Value) -> Option<Found> {
        let set = self.set.as_ref().map(|set| &set.metadata);
        let service = self.service.as_ref().map(|service| &service.metadata);
        let claim = self.claim.as_ref().map(|claim| &claim.metadata);
        let is_foreign = |part: &ObjectMeta| !objects::is_ours(cluster, part);
        if set.is_some_and(is_foreign) || service.is_some_and(is_foreign) {
            return Some(foreign(database));
        }
        if self.is_claim_terminating() {
            return None;
        }
        let volume = self.volume_size();
        Some(Found {
            volume: Some(volume.unwrap_or_else(|| objects::evaluation_volume(cluster))),
            server: Some(self.server.clone()),
            is_incomplete: set.is_none() || service.is_none(),
            ..objects::found(cluster, database, None, set.or(claim)?, Some(wanted))
        })
    }
}

fn foreign(database: &str) -> Found {
    Found {
        name: database.to_owned(),
        is_foreign: true,
        ..Found::default()
    }
}

fn with_cluster_id(cluster: &TimCluster) -> ListParams {
    let id = objects::cluster_label(cluster);
    ListParams::default().labels(&format!("{}={id}", labels::LABEL_CLUSTER_ID))
}

pub(super) fn unusable(kind: &ObjectKind, reason: &str) -> Report {
    let observed = format!(
        "managedDatabases.template: {} of {}: {reason}",
        kind.kind, kind.api_version
    );
    Report::new(&TEMPLATE_UNUSABLE, observed)
}

/// Returns the API resource of a kind, if it is installed, namespaced and allowed.
pub(super) async fn discover(
    context: &Context,
    cluster: &TimCluster,
    kind: &ObjectKind,
) -> Result<ApiResource, Report> {
    let (group, version) = kind
        .api_version
        .split_once('/')
        .unwrap_or(("", &kind.api_version));
    let found = pinned_kind(
        &context.client,
        &GroupVersionKind::gvk(group, version, &kind.kind),
    )
    .await;
    let (resource, capabilities) = match found {
        Ok(found) => found,
        Err(kube::Error::Api(status)) if status.code == 404 => {
            return Err(unusable(kind, "it is not installed"));
        }
        Err(kube::Error::Discovery(_)) => return Err(unusable(kind, "it is not installed")),
        Err(error) => return Err(unusable(kind, &tim_catalogue::chain(&error))),
    };
    if capabilities.scope != Scope::Namespaced {
        return Err(unusable(kind, "it is not namespaced"));
    }
    let plural = &resource.plural;
    let is_listed = context.database_resources.contains(&format!("{plural}.{group}"));
    if !is_listed && !class::grants(cluster, &context.platform, kind) {
        let reason = format!(
            "add {{group: {group}, resource: {plural}}} to the chart value managedDatabases.resources"
        );
        return Err(unusable(kind, &reason));
    }
    Ok(resource)
}
