//! Managed databases: the record of them, and their place in the spec.
//!
//! The operator never deletes a database that could hold the only copy of a row, and never replaces a missing
//! one with an empty one unless it is asked to. Both need a memory that outlives the TimCluster, its status
//! and each database: the [`Ledger`]. A change is written to it before any action relies on the change.
//!
//! A driver reads an [`Inventory`] and plans with [`Inventory::merge`]. The rest of the planner then sees
//! ordinary entries of `spec.databases` in Balanced mode. The decisions are in `cluster::managed`.

pub mod authority;
pub mod companions;
pub mod objects;
pub mod placeholders;
mod readiness;
pub mod recreation;
mod replacement;

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tim_catalogue::Report;
use tim_crds::{
    TimCluster, Time,
    cluster::{Database, DatabaseState, ManagedDatabaseStatus, ObjectKind, PartitioningMode, SecretKey},
};

use crate::{
    condition::whole_seconds,
    observed::{Dsn, PodStart, Volume, Warning},
    short_forms::class,
};
pub use readiness::{Readiness, SOAK};

/// The key of the DSN in a Secret, unless `dsnSecret` names another.
const DSN_KEY: &str = "dsn";

/// The durable record of a cluster's managed databases.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Ledger {
    /// The highest number that a database has had. None is reused, because a WAL archive may still have that
    /// name.
    pub highest: u32,
    /// The last `managedDatabases.count`, by which an edit is noticed.
    pub count: u32,
    /// How many databases should hold data: `count`, or more after growth.
    pub wanted: u32,
    /// Oldest first.
    pub databases: Vec<ManagedDatabaseStatus>,
    /// The identity of the latest restore that was given new databases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<String>,
    /// Until that is complete, the databases that were in use before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before_restore: Option<Vec<ManagedDatabaseStatus>>,
    /// The latest request for a [`recreation`] that has been fulfilled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recreated: Option<String>,
    /// The new evaluation databases that have failed to get their first volume, and so hold no data.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub without_volume: BTreeSet<String>,
}

/// What a driver has read about the managed databases. Empty without `spec.managedDatabases`.
#[derive(Debug, Clone, Default)]
pub struct Inventory {
    /// The ledger as it is stored.
    pub stored: Option<Ledger>,
    /// Its resource version.
    pub version: Option<String>,
    /// Why the stored ledger cannot be used. Nothing is changed meanwhile.
    pub problem: Option<Report>,
    /// The ledger in effect, which [`Self::adopt`] sets.
    pub ledger: Ledger,
    /// The objects with the cluster's ID or a database's name, except those that are being deleted.
    pub objects: Vec<Found>,
    /// The evaluation databases that count as missing because their volume claim is being deleted.
    pub terminating_claims: BTreeSet<String>,
    /// The kinds whose objects cannot be read, and why.
    pub unusable_kinds: BTreeMap<ObjectKind, Report>,
    /// The DSN of each database in the ledger, by name.
    pub dsns: BTreeMap<String, Dsn>,
    /// The databases whose [`companions`] differ from the spec, although their own object does not.
    pub outdated_companions: BTreeSet<String>,
    /// What is wrong with companions and CAs.
    pub faults: Vec<Report>,
}

/// The object of a database, or its file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Found {
    /// Name of the database.
    pub name: String,
    /// `None` for an evaluation database or a file.
    pub template: Option<ObjectKind>,
    /// Whether it lacks the label with the cluster's ID.
    pub is_foreign: bool,
    /// Whether it has the label of a retired database.
    pub is_retired: bool,
    /// Whether it was written from an earlier spec.
    pub is_outdated: bool,
    /// Whether an evaluation database has its volume, but has lost its StatefulSet, its Service, or a Secret
    /// of which the nodes have a copy.
    pub is_incomplete: bool,
    /// The size of its volume, if it is an evaluation database or of a class.
    pub volume: Option<String>,
    /// When the operator last changed it.
    pub updated: Option<Timestamp>,
    /// What the controller of a template's object reports.
    pub readiness: Readiness,
    /// The parts of an evaluation database.
    pub server: Option<Server>,
}

/// The volume claim and the pod of an evaluation database.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Server {
    pub claim: Option<Volume>,
    /// The class and size in its StatefulSet's claim template.
    pub claim_template: Option<(Option<String>, String)>,
    /// Its pod, while that is not ready.
    pub pod: Option<PodStart>,
    /// While its pod or its claim is missing, the latest warning of its StatefulSet.
    pub refusal: Option<Warning>,
}

/// What is known about a database's object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence<'a> {
    Ours(&'a Found),
    /// Another object has its name.
    Foreign,
    Missing,
    /// Its kind cannot be read.
    Unknown,
}

/// A change of the managed databases. Each names a database of [`Inventory::ledger`].
#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    /// Store the ledger, unless it has changed since [`Inventory::version`].
    WriteLedger(Ledger),
    /// Create a database that has never existed, or whose [`recreation`] is requested.
    Create(String),
    /// Apply the spec to the observed object. Fails if that is gone.
    Update(String),
    /// Create the StatefulSet of an evaluation database again, because its claim template is immutable.
    ReplaceWorkload(String),
    /// Delete the observed claim of an evaluation database, which never had a volume, and its pending pod.
    ReplaceClaim(String),
    /// Request the spec's size for the volume of an evaluation database.
    GrowVolume(String),
    /// Write and delete its [`companions`].
    UpdateCompanions(String),
    /// Add or remove the label of a retired database.
    Label { name: String, is_retired: bool },
    /// Delete the observed object, and with it the data.
    Delete(String),
}

impl Inventory {
    /// Returns the kinds whose objects the driver must read, once it has read the stored ledger.
    pub fn kinds(&self, cluster: &TimCluster) -> Vec<ObjectKind> {
        let known = self.known(cluster).databases;
        let mut kinds: Vec<ObjectKind> = template_kind(cluster).cloned().into_iter().collect();
        for kind in known.into_iter().filter_map(|database| database.template) {
            if !kinds.iter().any(|other| is_same_kind(Some(other), Some(&kind))) {
                kinds.push(kind);
            }
        }
        kinds
    }

    /// Returns the stored ledger. If that is lost, the status has a copy of its entries.
    fn known(&self, cluster: &TimCluster) -> Ledger {
        if let Some(stored) = &self.stored {
            return stored.clone();
        }
        let mut ledger = Ledger::default();
        for database in cluster.status.iter().flat_map(|status| &status.databases) {
            ledger.add_existing(ManagedDatabaseStatus {
                message: String::new(),
                ready: None,
                volume_size: None,
                ..database.clone()
            });
        }
        ledger
    }

    /// Sets the ledger in effect: the stored one, and the objects with the cluster's ID that it lacks, as
    /// after a namespace restore. A new `spec.restore` sets them all aside.
    pub fn adopt(&mut self, cluster: &TimCluster, now: Timestamp) {
        let mut ledger = self.known(cluster);
        for found in self.objects.iter().filter(|found| !found.is_foreign) {
            if ledger.get(&found.name).is_some() || number(&found.name).is_none() {
                continue;
            }
            let mut database = new_entry(cluster, found.name.clone(), found.template.clone(), now);
            database.created = true;
            if found.is_retired {
                database.state = DatabaseState::Retired;
            } else if ledger.has_begun_restore(cluster) {
                database.state = DatabaseState::Replaced;
            } else {
                // It may hold slots, so the nodes need it from the start.
                database.weight = Some(1);
            }
            ledger.add_existing(database);
        }
        ledger.follow_restore(cluster, now);
        // An entry of `spec.databases` takes over the managed database of its name.
        ledger
            .databases
            .retain(|database| !is_declared(cluster, &database.name));
        ledger.databases.sort_by_key(|database| number(&database.name));
        self.ledger = ledger;
    }

    /// Returns the cluster with its effective spec.
    pub fn merge<'a>(&self, cluster: &'a TimCluster) -> Cow<'a, TimCluster> {
        merge(cluster, &self.ledger.databases, &self.objects)
    }

    pub fn presence(&self, database: &ManagedDatabaseStatus) -> Presence<'_> {
        let kind = database.template.as_ref();
        if self.kind_problem(kind).is_some() {
            return Presence::Unknown;
        }
        let mut objects = self.objects.iter();
        match objects.find(|found| found.name == database.name && is_same_kind(found.template.as_ref(), kind))
        {
            Some(found) if found.is_foreign => Presence::Foreign,
            Some(found) => Presence::Ours(found),
            None => Presence::Missing,
        }
    }

    /// Returns why the objects of a kind cannot be read.
    pub fn kind_problem(&self, kind: Option<&ObjectKind>) -> Option<&Report> {
        let mut unusable = self.unusable_kinds.iter();
        let (_, report) = unusable.find(|(other, _)| is_same_kind(Some(other), kind))?;
        Some(report)
    }
}

impl Ledger {
    pub fn get(&self, name: &str) -> Option<&ManagedDatabaseStatus> {
        self.databases.iter().find(|database| database.name == name)
    }

    fn add_existing(&mut self, database: ManagedDatabaseStatus) {
        self.highest = self.highest.max(number(&database.name).unwrap_or(0));
        self.wanted += u32::from(is_active(&database));
        self.databases.push(database);
    }
}

/// Returns the cluster with its effective spec, for readers that have no [`Inventory`].
pub fn effective(cluster: &TimCluster) -> Cow<'_, TimCluster> {
    let status = cluster.status.as_ref();
    merge(cluster, status.map_or(&[], |status| &status.databases), &[])
}

/// Adds the managed databases that nodes must open to `spec.databases`, and selects Balanced mode.
fn merge<'a>(
    cluster: &'a TimCluster,
    databases: &[ManagedDatabaseStatus],
    found: &[Found],
) -> Cow<'a, TimCluster> {
    let Some(managed) = &cluster.spec.managed_databases else {
        return Cow::Borrowed(cluster);
    };
    let mut merged = cluster.clone();
    merged.spec.partitioning.mode = PartitioningMode::Balanced;
    for database in databases {
        if database.weight.is_some() && !is_declared(cluster, &database.name) {
            let mut same_name = found.iter().filter(|found| found.name == database.name);
            let volume = same_name.find_map(|found| found.volume.as_deref());
            let capacity = match volume.or(database.volume_size.as_deref()) {
                Some(volume) if database.template.is_some() => class::capacity_within(managed, volume),
                Some(volume) => objects::evaluation_capacity(cluster, volume),
                None => managed.capacity.clone(),
            };
            merged.spec.databases.push(Database {
                name: database.name.clone(),
                dsn_secret_ref: database.dsn_secret_ref.clone(),
                weight: database.weight,
                capacity,
                ..Database::default()
            });
        }
    }
    Cow::Owned(merged)
}

fn is_declared(cluster: &TimCluster, name: &str) -> bool {
    cluster
        .spec
        .databases
        .iter()
        .any(|database| database.name == name)
}

/// Returns whether a database counts towards [`Ledger::wanted`].
pub(crate) fn is_active(database: &ManagedDatabaseStatus) -> bool {
    matches!(
        database.state,
        DatabaseState::Provisioning | DatabaseState::Serving
    )
}

/// Returns whether the cluster has stopped using a database.
pub(crate) fn is_unused(database: &ManagedDatabaseStatus) -> bool {
    matches!(database.state, DatabaseState::Retired | DatabaseState::Replaced)
}

/// Returns the name of the database with this number.
pub fn name(number: u32) -> String {
    format!("db-{number}")
}

/// Returns the number in the name of a managed database.
pub fn number(name: &str) -> Option<u32> {
    let number = name.strip_prefix("db-")?.parse().ok()?;
    (self::name(number) == name).then_some(number)
}

/// Returns the name of a database's object.
pub fn object_name(cluster: &TimCluster, database: &str) -> String {
    format!(
        "{}-{database}",
        cluster.metadata.name.as_deref().unwrap_or_default()
    )
}

/// Returns the kind that new databases have.
pub fn template_kind(cluster: &TimCluster) -> Option<&ObjectKind> {
    let template = cluster.spec.managed_databases.as_ref()?.template.as_ref()?;
    Some(&template.kind)
}

/// Returns whether two kinds differ at most in their version, and so have the same objects.
pub fn is_same_kind(left: Option<&ObjectKind>, right: Option<&ObjectKind>) -> bool {
    fn identity(kind: &ObjectKind) -> (&str, &str) {
        (kind.api_version.split('/').next().unwrap_or_default(), &kind.kind)
    }
    left.map(identity) == right.map(identity)
}

pub(crate) fn new_entry(
    cluster: &TimCluster,
    name: String,
    template: Option<ObjectKind>,
    now: Timestamp,
) -> ManagedDatabaseStatus {
    ManagedDatabaseStatus {
        dsn_secret_ref: dsn_secret(cluster, &name, template.is_some()),
        name,
        state: DatabaseState::Provisioning,
        since: Time(whole_seconds(now)),
        message: String::new(),
        template,
        created: false,
        weight: None,
        ready: None,
        volume_size: None,
    }
}

pub(crate) fn dsn_secret(cluster: &TimCluster, database: &str, has_template: bool) -> SecretKey {
    let managed = cluster.spec.managed_databases.as_ref().filter(|_| has_template);
    let name = object_name(cluster, database);
    match managed.and_then(|managed| managed.dsn_secret.as_ref()) {
        Some(secret) => SecretKey {
            name: name + &secret.suffix,
            key: secret.key.clone(),
        },
        None => SecretKey {
            name,
            key: DSN_KEY.to_owned(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn capacity_of_an_evaluation_database_never_exceeds_its_volume() {
        for (stated, volume, expected) in [
            (None, Some("2Gi"), Some("896Mi")),
            (Some("70Gi"), Some("2Gi"), Some("896Mi")),
            (Some("1G"), Some("2163Mi"), Some("1G")),
            (Some("70Gi"), None, Some("70Gi")),
            (None, None, None),
        ] {
            let spec = json!({"managedDatabases": {"count": 1, "capacity": stated}});
            let cluster = TimCluster::new("chat", serde_json::from_value(spec).unwrap());
            let mut inventory = Inventory::default();
            inventory.objects.push(Found {
                name: name(1),
                volume: volume.map(str::to_owned),
                ..Found::default()
            });
            inventory.adopt(&cluster, Timestamp::UNIX_EPOCH);
            let merged = inventory.merge(&cluster);
            assert_eq!(merged.spec.databases[0].capacity.as_deref(), expected);
        }
    }
}
