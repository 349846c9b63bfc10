//! Reads and validates the user's manifests, and applies them to the object store like `kubectl apply`.

mod size;

use crate::changes::{FieldChange, between_clusters};
use crate::data_centers;
use crate::directory::LocalDirectory;
use crate::file::FileError;
use crate::objects::{Applied, ObjectError, ObjectStore, last_applied};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret as StoredSecret;
use kube::ResourceExt;
use std::path::PathBuf;
use std::time::SystemTime;
use tim_catalogue::{Report, command_line, configuration};
use tim_crds::cluster::{Database, PlanApproval};
use tim_crds::document::{self, Object, Origin, Problems, Secret, Skipped};
use tim_crds::{TimCluster, TimRepartition, TimRepartitionSpec};

/// On a TimCluster: the comma-separated databases that `tim split` has added. Applying a manifest that omits
/// them keeps them, as server-side apply keeps another manager's fields.
pub const ANNOTATION_SPLIT_DATABASES: &str = "local.timcluster.io/split-databases";
/// On a TimCluster: the files it was applied from, one per line.
pub const ANNOTATION_SOURCE: &str = "local.timcluster.io/source";

/// Why manifests cannot be applied. Nothing was changed, and retrying does not help until they are fixed.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// Validation errors, each with file and line.
    #[error(transparent)]
    Problems(#[from] Problems),
    /// An error that does not belong to one line.
    #[error("{0}")]
    Refused(Report),
    /// The objects could not be read or written.
    #[error(transparent)]
    Objects(#[from] ObjectError),
}

/// The manifest files of one or more clusters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// In the order in which they are read.
    pub files: Vec<PathBuf>,
    /// The cluster that [`Source::load`] returns.
    pub cluster: Option<String>,
    /// A replica count from the command line. It overrides the manifest until the manifest's own count
    /// changes.
    pub replicas: Option<ReplicasOverride>,
}

/// See [`Source::replicas`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicasOverride {
    /// The count from the command line.
    pub wanted: i32,
    /// The manifest's count when it was first read.
    pub file: Option<i32>,
}

/// The objects that the manifests define for one cluster.
#[derive(Debug, Clone)]
pub struct Loaded {
    pub cluster: TimCluster,
    /// The cluster's source location.
    pub origin: Origin,
    pub repartitions: Vec<(TimRepartition, Origin)>,
    /// The Secrets that it may reference.
    pub secrets: Vec<Secret>,
    /// Documents that only Kubernetes can use.
    pub skipped: Vec<Skipped>,
    /// Whether `replicas` was just given on the command line, and so overrides `tim scale`.
    pub forces_replicas: bool,
}

/// The result of applying the manifests.
#[derive(Debug)]
pub struct AppliedSource {
    pub cluster: Applied<TimCluster>,
    /// Databases that a split added and that were kept although the manifests omit them.
    pub kept_databases: Vec<String>,
    /// The fields in which `tim scale` still overrides the manifests.
    pub kept_size: Vec<FieldChange>,
    /// Documents that only Kubernetes can use.
    pub skipped: Vec<Skipped>,
}

impl Source {
    /// Reads and checks the files, and returns the cluster that [`Source::cluster`] names, or else the first
    /// one.
    ///
    /// # Errors
    /// See [`SourceError`].
    pub fn load(&self) -> Result<Loaded, SourceError> {
        let all = self.load_all()?;
        let names: Vec<String> = all.iter().map(|loaded| loaded.cluster.name_any()).collect();
        let wanted = self.cluster.as_deref();
        let found = all
            .into_iter()
            .find(|loaded| wanted.is_none_or(|name| name == loaded.cluster.name_any()));
        let Some(mut loaded) = found else {
            let files = self.file_names(", ");
            let name = wanted.unwrap_or_default();
            let observed = format!("{files}: no TimCluster named {name}. Known: {}", names.join(", "));
            return Err(refused(&command_line::NOT_ONE_CLUSTER, observed));
        };
        if let Some(replicas) = self.replicas
            && replicas
                .file
                .is_none_or(|file| file == loaded.cluster.spec.replicas)
        {
            loaded.cluster.spec.replicas = replicas.wanted;
        }
        Ok(loaded)
    }

    /// Reads and checks the files, and returns all clusters in their order. There is at least one.
    ///
    /// # Errors
    /// See [`SourceError`].
    pub fn load_all(&self) -> Result<Vec<Loaded>, SourceError> {
        let mut clusters = Vec::new();
        let mut shared = Partial::default();
        for path in &self.files {
            let file = path.display().to_string();
            let text = tim_config::text::read(path).map_err(|error| unreadable(&file, &error))?;
            let documents = document::read(&file, &text)?;
            shared.skipped.extend(documents.skipped);
            for document in documents.objects {
                match document.object {
                    Object::Cluster(cluster) => clusters.push((*cluster, document.origin)),
                    Object::Repartition(repartition) => {
                        shared.repartitions.push((*repartition, document.origin))
                    }
                    Object::Secret(secret) => shared.add_secret(secret)?,
                }
            }
        }
        self.check_names(&clusters)?;
        let names: Vec<String> = clusters.iter().map(|(cluster, _)| cluster.name_any()).collect();
        let with_related = |(mut cluster, origin): (TimCluster, Origin)| {
            let removed = crate::kubernetes_fields::remove(&mut cluster, &origin).map_err(Problems::from)?;
            crate::inline::check(&cluster, &origin).map_err(Problems::from)?;
            crate::inline::check_secrets(&cluster, &shared.secrets).map_err(SourceError::Refused)?;
            let mut repartitions = shared.repartitions.clone();
            // Each supervisor applies only its own cluster's repartitions.
            repartitions.retain(|(repartition, _)| {
                let owner = &repartition.spec.cluster_ref.name;
                *owner == cluster.name_any() || !names.contains(owner)
            });
            Ok(Loaded {
                cluster,
                origin,
                repartitions,
                secrets: shared.secrets.clone(),
                skipped: shared.skipped.iter().cloned().chain(removed).collect(),
                forces_replicas: false,
            })
        };
        clusters.into_iter().map(with_related).collect()
    }

    fn file_names(&self, separator: &str) -> String {
        let names: Vec<String> = self.files.iter().map(|file| file.display().to_string()).collect();
        names.join(separator)
    }

    fn check_names(&self, clusters: &[(TimCluster, Origin)]) -> Result<(), SourceError> {
        let files = self.file_names(", ");
        if clusters.is_empty() {
            let report = Report::new(
                &command_line::NOT_ONE_CLUSTER,
                format!("{files}: no TimCluster found"),
            );
            let remedy =
                "specify a manifest with kind: TimCluster, or run tim up without a file to use an example";
            return Err(SourceError::Refused(report.with_remedy(remedy)));
        }
        let qualified = |cluster: &TimCluster| match cluster.namespace() {
            Some(namespace) => format!("{namespace}/{}", cluster.name_any()),
            None => cluster.name_any(),
        };
        for (index, (cluster, _)) in clusters.iter().enumerate() {
            let mut earlier = clusters[..index].iter().map(|(other, _)| other);
            if let Some(other) = earlier.find(|other| other.name_any() == cluster.name_any()) {
                let observed = format!(
                    "{files}: {} and {} have the same name, and local clusters have no namespaces",
                    qualified(other),
                    qualified(cluster)
                );
                return Err(refused(&command_line::NAMES_COLLIDE, observed));
            }
        }
        Ok(())
    }

    /// Returns a value that changes whenever one of the files does.
    pub fn fingerprint(&self) -> Vec<Option<(SystemTime, u64)>> {
        self.files
            .iter()
            .map(|file| {
                let metadata = std::fs::metadata(file).ok()?;
                Some((metadata.modified().ok()?, metadata.len()))
            })
            .collect()
    }
}

#[derive(Default)]
struct Partial {
    repartitions: Vec<(TimRepartition, Origin)>,
    secrets: Vec<Secret>,
    skipped: Vec<Skipped>,
}

impl Partial {
    fn add_secret(&mut self, secret: Secret) -> Result<(), SourceError> {
        if self.secrets.iter().any(|other| other.name == secret.name) {
            let observed = format!("Secret {} is defined twice", secret.name);
            return Err(refused(&command_line::NAMES_COLLIDE, observed));
        }
        self.secrets.push(secret);
        Ok(())
    }
}

impl Loaded {
    /// Validates the cluster as an update of the stored one, as an API server would.
    ///
    /// # Errors
    /// An immutable field was changed.
    pub fn check_against(&self, store: &ObjectStore) -> Result<(), SourceError> {
        let name = self.cluster.name_any();
        if let Some(present) = store.get::<TimCluster>(&name)? {
            self.origin.check_change(&present, &self.cluster)?;
        }
        for (repartition, origin) in &self.repartitions {
            if let Some(present) = store.get::<TimRepartition>(&repartition.name_any())? {
                let mut wanted = repartition.clone();
                keep_commanded_settings(&present, &mut wanted);
                origin.check_change(&present, &wanted)?;
            }
        }
        Ok(())
    }

    /// Returns the Secret of `spec.dataCenter`, if the files define it.
    pub fn data_center_secret(&self) -> Option<StoredSecret> {
        let name = &self.cluster.spec.data_center.as_ref()?.secret_ref.name;
        self.secrets
            .iter()
            .find(|secret| secret.name == *name)
            .map(stored)
    }

    /// Checks the Secret of `spec.dataCenter` against the cluster's storage key. A missing Secret is
    /// generated later.
    ///
    /// # Errors
    /// The Secret is malformed or has another storage key.
    pub fn check_keys(&self, directory: &LocalDirectory) -> Result<(), SourceError> {
        let secret = match self.data_center_secret() {
            Some(secret) => Some(secret),
            None => data_centers::stored_secret(directory, &self.cluster)?,
        };
        if secret.is_some() {
            data_centers::check(directory, &self.cluster, secret.as_ref())?.map_err(SourceError::Refused)?;
        }
        Ok(())
    }

    /// Returns the changes that applying would make, or `None` if the cluster would be created.
    ///
    /// # Errors
    /// As [`Loaded::check_against`].
    pub fn preview(&self, store: &ObjectStore) -> Result<Option<Vec<FieldChange>>, SourceError> {
        self.check_against(store)?;
        let present = store.get::<TimCluster>(&self.cluster.name_any())?;
        Ok(present.map(|present| {
            let mut wanted = self.cluster.clone();
            size::keep(&present, &mut wanted, self.forces_replicas);
            keep_split_databases(&present, &mut wanted);
            keep_approval(&present, &mut wanted);
            between_clusters(&present, &wanted)
        }))
    }

    /// Applies the manifests to the store.
    ///
    /// # Errors
    /// See [`SourceError`]. Nothing was changed unless a write failed partway, in which case applying again
    /// completes it.
    pub fn apply(self, store: &ObjectStore, source: &Source) -> Result<AppliedSource, SourceError> {
        self.check_against(store)?;
        for secret in &self.secrets {
            store.apply(&stored(secret), |_, _| {})?;
        }
        let mut document = self.cluster;
        let files = source.file_names("\n");
        document.annotations_mut().insert(ANNOTATION_SOURCE.into(), files);
        let mut kept_databases = Vec::new();
        let mut kept_size = Vec::new();
        let cluster = store.apply(&document, |present: &TimCluster, wanted: &mut TimCluster| {
            kept_size = size::keep(present, wanted, self.forces_replicas);
            kept_databases = keep_split_databases(present, wanted);
            keep_approval(present, wanted);
        })?;
        for (repartition, _) in &self.repartitions {
            store.apply(repartition, keep_commanded_settings)?;
        }
        Ok(AppliedSource {
            cluster,
            kept_databases,
            kept_size,
            skipped: self.skipped,
        })
    }
}

/// Returns the names of the databases that `tim split` has added.
pub fn split_databases(cluster: &TimCluster) -> Vec<String> {
    let names = cluster.annotations().get(ANNOTATION_SPLIT_DATABASES);
    names.map_or_else(Vec::new, |names| names.split(',').map(str::to_owned).collect())
}

/// Adds a split's database to the spec, and records that the manifest does not own it.
pub fn add_split_database(cluster: &mut TimCluster, database: Database) {
    let mut names = split_databases(cluster);
    names.push(database.name.clone());
    cluster.spec.databases.push(database);
    cluster
        .annotations_mut()
        .insert(ANNOTATION_SPLIT_DATABASES.into(), names.join(","));
}

/// Removes a database that [`add_split_database`] added.
pub fn remove_split_database(cluster: &mut TimCluster, name: &str) {
    let mut names = split_databases(cluster);
    names.retain(|other| other != name);
    cluster.spec.databases.retain(|database| database.name != name);
    let annotations = cluster.annotations_mut();
    if names.is_empty() {
        annotations.remove(ANNOTATION_SPLIT_DATABASES);
    } else {
        annotations.insert(ANNOTATION_SPLIT_DATABASES.into(), names.join(","));
    }
}

/// Keeps the settings that `tim repartition` has changed, unless the manifest has changed them since its last
/// apply.
fn keep_commanded_settings(present: &TimRepartition, wanted: &mut TimRepartition) {
    fn keep<T: PartialEq + Copy>(wanted: &mut T, applied: T, present: T) {
        if *wanted == applied {
            *wanted = present;
        }
    }
    let applied =
        last_applied(present).and_then(|spec| serde_json::from_value::<TimRepartitionSpec>(spec).ok());
    let Some(applied) = applied else {
        return;
    };
    let present = &present.spec;
    let wanted = &mut wanted.spec;
    keep(&mut wanted.cancel, applied.cancel, present.cancel);
    keep(&mut wanted.paused, applied.paused, present.paused);
    keep(&mut wanted.throttle, applied.throttle, present.throttle);
    keep(&mut wanted.rollback, applied.rollback, present.rollback);
    keep(
        &mut wanted.cutover.approved,
        applied.cutover.approved,
        present.cutover.approved,
    );
}

/// Keeps an approval from `tim layout --approve`, unless the manifest has changed that field since its last
/// apply.
fn keep_approval(present: &TimCluster, wanted: &mut TimCluster) {
    let applied = last_applied(present).unwrap_or_default();
    let applied = applied["partitioning"]["balance"]["approvedPlan"].as_str();
    if let Some(present) = &present.spec.partitioning.balance
        && let Some(wanted) = &mut wanted.spec.partitioning.balance
        && wanted.approval == PlanApproval::Manual
        && wanted.approved_plan.as_deref() == applied
    {
        wanted.approved_plan.clone_from(&present.approved_plan);
    }
}

fn keep_split_databases(present: &TimCluster, wanted: &mut TimCluster) -> Vec<String> {
    let mut kept = Vec::new();
    for name in split_databases(present) {
        let is_named = wanted.spec.databases.iter().any(|database| database.name == name);
        let known = present
            .spec
            .databases
            .iter()
            .find(|database| database.name == name);
        if let (false, Some(database)) = (is_named, known) {
            add_split_database(wanted, database.clone());
            kept.push(name);
        }
    }
    kept
}

fn stored(secret: &Secret) -> StoredSecret {
    let mut stored = StoredSecret::default();
    stored.metadata.name = Some(secret.name.clone());
    stored.metadata.namespace.clone_from(&secret.namespace);
    stored.data = Some(
        secret
            .data
            .iter()
            .map(|(key, value)| (key.clone(), ByteString(value.clone())))
            .collect(),
    );
    stored
}

fn unreadable(file: &str, error: &std::io::Error) -> SourceError {
    let report = Report::new(&configuration::UNREADABLE_FILE, format!("{file}: {error}"));
    SourceError::Refused(report.with_remedy(tim_config::text::remedy(error)))
}

fn refused(cause: &'static tim_catalogue::Cause, observed: String) -> SourceError {
    SourceError::Refused(Report::new(cause, observed))
}

impl From<FileError> for SourceError {
    fn from(error: FileError) -> Self {
        Self::Objects(error.into())
    }
}

#[cfg(test)]
mod tests;
