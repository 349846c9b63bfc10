//! The clusters in a local `.tim` directory.

use super::{ClusterKeys, Estimate, Request, Target, order_by_turn};
use crate::arguments::{Global, StartOptions};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::status::Observation;
use crate::status::observation::{
    DeclaredDatabase, NODE_ANSWER_MAX, RepartitionObservation, SECOND_ANSWER_MAX,
};
use async_trait::async_trait;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tim_catalogue::{command_line, node};
use tim_control::Call;
use tim_crds::cluster::{Database, SecretKey, StorageKeyStatus};
use tim_crds::labels::ANNOTATION_STORAGE_KEY;
use tim_crds::{TimCluster, TimRepartition};
use tim_local::control::Controls;
use tim_local::databases::Location;
use tim_local::directory::LocalDirectory;
use tim_local::documents::{add_split_database, remove_split_database, split_databases};
use tim_local::lock::SupervisorLock;
use tim_local::objects::{ObjectError, ObjectStore};
use tim_local::view::{self, ClusterView, NodeView};
use tim_plan::names::ONLY_DATABASE;
use tim_plan::observed::RepartitionSummary;
use tim_plan::repartition::Start;
use tim_proto::control::v1::{Cause, NodeState};
use tim_status::snapshot::Controller;

/// The clusters of one directory.
#[derive(Debug, Clone)]
pub struct LocalTarget {
    directory: LocalDirectory,
    shown: String,
}

/// Returns the directory that the options select, whether or not it contains `.tim`.
pub fn parent_directory(global: &Global) -> PathBuf {
    global.dir.clone().unwrap_or_else(|| PathBuf::from("."))
}

/// Formats a path relative to the current directory.
pub fn shown_path(path: &Path) -> String {
    let current = std::env::current_dir().unwrap_or_default();
    let shown = path.strip_prefix(&current).unwrap_or(path);
    let shown = shown.strip_prefix("./").unwrap_or(shown);
    shown.display().to_string()
}

impl LocalTarget {
    /// Opens `.tim` in the directory that the options select.
    ///
    /// # Errors
    /// It does not exist (`TIM-L101`).
    pub fn open(global: &Global) -> Outcome<Self> {
        let parent = parent_directory(global);
        let directory = LocalDirectory::of(&parent);
        if !directory.exists() {
            let shown = if global.dir.is_some() {
                parent.display().to_string()
            } else {
                "this directory".into()
            };
            let above = std::path::absolute(&parent).ok().and_then(|parent| {
                let found = parent
                    .ancestors()
                    .skip(1)
                    .find(|above| LocalDirectory::of(above).exists())?;
                Some(format!(" Found one in {}.", found.display()))
            });
            let observed = format!("{shown} does not contain .tim.{}", above.unwrap_or_default());
            return Err(Failure::new(&command_line::NOT_A_CLUSTER_DIRECTORY, observed).exit(Exit::Usage));
        }
        let shown = shown_path(directory.root());
        Ok(Self { directory, shown })
    }

    pub fn directory(&self) -> &LocalDirectory {
        &self.directory
    }

    /// The SQLite file of a database that has no Secret.
    pub fn database_file(&self, cluster: &str, database: &str) -> PathBuf {
        self.directory
            .cluster(cluster)
            .data()
            .join(format!("{database}.db"))
    }

    /// Returns the path of a database's SQLite file if that is missing.
    pub(crate) async fn missing_file(&self, cluster: &str, database: &str) -> Outcome<Option<PathBuf>> {
        let seen = self.view(cluster).await?;
        Ok(seen.places.iter().find_map(|place| match &place.location {
            Location::File(path) if place.name == database && !path.exists() => Some(path.clone()),
            _ => None,
        }))
    }

    /// Removes a database that a command added from the spec.
    ///
    /// # Errors
    /// The object cannot be read or written.
    pub fn remove_database(&self, cluster: &str, database: &str) -> Outcome<()> {
        self.edit(cluster, |object| remove_split_database(object, database))
    }

    /// Changes the stored TimCluster.
    ///
    /// # Errors
    /// It does not exist or cannot be written.
    pub fn edit(&self, cluster: &str, change: impl FnOnce(&mut TimCluster)) -> Outcome<()> {
        let edited = self.store().edit::<TimCluster, ObjectError>(cluster, |object| {
            change(object);
            Ok(())
        });
        edited.map(drop).map_err(|error| objects_failure(&error))
    }

    /// Queries the nodes, and once more if a running one is silent although no peer has marked it as failed.
    async fn view(&self, cluster: &str) -> Outcome<ClusterView> {
        let mut seen = view::observe(&self.directory, cluster, NODE_ANSWER_MAX).await;
        if seen.as_ref().is_ok_and(|seen| has_slow_node(&seen.nodes)) {
            seen = view::observe(&self.directory, cluster, SECOND_ANSWER_MAX).await;
        }
        seen.map_err(|error| objects_failure(&error))
    }

    /// Returns a control API client, and the name and address of a serving node.
    async fn serving_node(&self, cluster: &str) -> Outcome<(Controls, String, SocketAddr)> {
        let seen = self.view(cluster).await?;
        let serving = seen.nodes.iter().find_map(|one| {
            let serves = one.reply.as_ref()?.state() == NodeState::Serving;
            serves.then_some((one.name.clone(), one.record.as_ref()?.peer_address()))
        });
        let (name, address) =
            serving.ok_or_else(|| Failure::new(&node::NODE_UNREACHABLE, "no node is serving"))?;
        let controls = Controls::load(&self.directory.cluster(cluster).tls(), &seen.cluster.cluster_id());
        let controls = controls.map_err(|error| Failure::unexpected(&error))?;
        Ok((controls, name, address))
    }

    /// Sends a request to a serving node, and returns the cause if it refuses.
    async fn request(&self, cluster: &str, call: Call, limit: Duration) -> Outcome<Option<Cause>> {
        let (controls, name, address) = self.serving_node(cluster).await?;
        match controls.send_within(limit, &name, address, call).await {
            Ok(response) => Ok(response.refusal),
            Err(error) => Err(Failure::new(&node::NODE_UNREACHABLE, error.to_string())),
        }
    }

    fn store(&self) -> ObjectStore {
        ObjectStore::new(self.directory.objects())
    }
}

fn has_slow_node(nodes: &[NodeView]) -> bool {
    let mut silent = nodes.iter().filter(|node| node.running && node.reply.is_none());
    silent.any(|silent| {
        let mut views = nodes.iter().filter_map(|node| node.reply.as_ref()?.view.as_ref());
        views.all(|view| view.members.iter().any(|member| member.name == silent.name))
    })
}

/// Converts an error of the object store.
pub(super) fn objects_failure(error: &ObjectError) -> Failure {
    match error {
        ObjectError::Missing { kind, name } => Failure::new(
            &command_line::UNKNOWN_CLUSTER,
            format!("{kind} {name} does not exist"),
        )
        .exit(Exit::Usage),
        other => Failure::unexpected(other),
    }
}

#[async_trait]
impl Target for LocalTarget {
    fn describe(&self, cluster: &str) -> String {
        format!("local cluster {cluster} in {}/", self.shown)
    }

    async fn clusters(&self) -> Outcome<Vec<String>> {
        view::cluster_names(&self.directory).map_err(|error| objects_failure(&error))
    }

    async fn observe(&self, cluster: &str) -> Outcome<Observation> {
        let seen = self.view(cluster).await?;
        Ok(observation(&seen, self.describe(cluster)))
    }

    async fn object(&self, cluster: &str) -> Outcome<TimCluster> {
        let missing = ObjectError::Missing {
            kind: "TimCluster".into(),
            name: cluster.into(),
        };
        let found = self
            .store()
            .get::<TimCluster>(cluster)
            .and_then(|found| found.ok_or(missing));
        found.map_err(|error| objects_failure(&error))
    }

    async fn approve_plan(&self, cluster: &str, plan: &str) -> Outcome<()> {
        self.edit(cluster, |object| {
            object
                .spec
                .partitioning
                .balance
                .get_or_insert_default()
                .approved_plan = Some(plan.to_owned());
        })
    }

    async fn keys(&self, cluster: &str) -> Outcome<ClusterKeys> {
        let read = || {
            let object: TimCluster = self.store().get(cluster)?.ok_or_else(|| ObjectError::Missing {
                kind: "TimCluster".into(),
                name: cluster.into(),
            })?;
            Ok(ClusterKeys {
                storage_key: tim_local::file::read_optional(&self.directory.cluster(cluster).storage_key())?,
                shared: tim_local::data_centers::stored_secret(&self.directory, &object)?,
                cluster: object,
            })
        };
        read().map_err(|error| objects_failure(&error))
    }

    async fn storage_key(&self, cluster: &str) -> Outcome<Option<StorageKeyStatus>> {
        let object = self.store().get::<TimCluster>(cluster);
        let object = object.map_err(|error| objects_failure(&error))?;
        Ok(object.and_then(|object| object.status?.storage_key))
    }

    async fn request_storage_key(&self, cluster: &str, generation: Option<u32>) -> Outcome<()> {
        let edited = self.store().edit::<TimCluster, ObjectError>(cluster, |object| {
            let annotations = object.metadata.annotations.get_or_insert_default();
            match generation {
                Some(generation) => annotations.insert(ANNOTATION_STORAGE_KEY.into(), generation.to_string()),
                None => annotations.remove(ANNOTATION_STORAGE_KEY),
            };
            Ok(())
        });
        edited.map(drop).map_err(|error| objects_failure(&error))
    }

    async fn cluster_key(&self, cluster: &str) -> Outcome<Option<Vec<u8>>> {
        let read = tim_local::file::read_optional(&self.directory.cluster(cluster).federation_key());
        read.map_err(|error| Failure::unexpected(&error))
    }

    async fn replace_cluster_key(&self, cluster: &str, old: &[u8], new: &[u8]) -> Outcome<bool> {
        if self.cluster_key(cluster).await?.as_deref() != Some(old) {
            return Ok(false);
        }
        let path = self.directory.cluster(cluster).federation_key();
        let written = tim_local::file::write_atomically(&path, new, tim_local::file::Readers::Owner);
        written
            .map(|()| true)
            .map_err(|error| Failure::unexpected(&error))
    }

    async fn check_changeable(&self, cluster: &str) -> Outcome<()> {
        let lock = self.directory.cluster(cluster).lock();
        match SupervisorLock::holder(&lock) {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err(Failure::new(
                &command_line::SUPERVISOR_GONE,
                format!(
                    "tim up is not running for {cluster}, and would reapply the manifest at its next start"
                ),
            )),
            Err(error) => Err(Failure::unexpected(&error)),
        }
    }

    async fn scale(&self, cluster: &str, replicas: i32) -> Outcome<()> {
        let edited = self.store().edit::<TimCluster, ObjectError>(cluster, |object| {
            object.spec.replicas = replicas;
            Ok(())
        });
        edited.map(drop).map_err(|error| objects_failure(&error))
    }

    async fn scale_databases(&self, cluster: &str, count: u32) -> Outcome<()> {
        self.edit(cluster, |object| {
            if let Some(managed) = &mut object.spec.managed_databases {
                managed.count = count;
            }
        })
    }

    fn is_local(&self) -> bool {
        true
    }

    fn new_database(&self, observed: &Observation) -> Option<String> {
        let declared = observed.database_names();
        // The file of a removed database is kept, and must not be mistaken for a new one.
        let is_free = |name: &String| {
            !declared.contains(&name.as_str()) && !self.database_file(&observed.cluster, name).exists()
        };
        (0..).map(|number| format!("d{number}")).find(is_free)
    }

    async fn estimate(&self, cluster: &str, request: &Request, options: &StartOptions) -> Estimate {
        let Ok((controls, node, address)) = self.serving_node(cluster).await else {
            return Estimate::default();
        };
        let spec = request.object(cluster, &[], options).spec;
        let Some(mut start) = Start::new("estimate".into(), &spec) else {
            return Estimate::default();
        };
        if request.new_database {
            // Without a target, the nodes skip its checks.
            start.request.target = None;
        }
        let reply = controls.send(&node, address, Call::EstimateRepartition(start));
        reply.await.map_or_else(
            |_| Estimate::default(),
            |reply| Estimate {
                rows: reply.repartition.as_ref().map(|estimate| estimate.n_rows_total),
                standbys_unknown: reply
                    .repartition
                    .as_ref()
                    .is_some_and(|estimate| estimate.standbys_unknown),
                seconds: reply.repartition.and_then(|estimate| estimate.eta_seconds),
                obstacle: reply.refusal,
            },
        )
    }

    async fn manifest(
        &self,
        cluster: &str,
        request: &Request,
        options: &StartOptions,
    ) -> Outcome<TimRepartition> {
        let store = self.store();
        let failed = |error: ObjectError| objects_failure(&error);
        let taken = store.names::<TimRepartition>().map_err(failed)?;
        let mut object = request.object(cluster, &taken, options);
        let owner = store.get::<TimCluster>(cluster).map_err(failed)?;
        object.metadata.namespace = owner.and_then(|owner| owner.metadata.namespace);
        Ok(object)
    }

    async fn start(
        &self,
        cluster: &str,
        request: &Request,
        options: &StartOptions,
    ) -> Outcome<TimRepartition> {
        let store = self.store();
        let failed = |error: ObjectError| objects_failure(&error);
        if request.new_database {
            let database = |name: &str| Database {
                name: name.to_owned(),
                dsn_secret_ref: SecretKey {
                    name: format!("{cluster}-{name}"),
                    key: "dsn".into(),
                },
                ..Default::default()
            };
            store
                .edit::<TimCluster, ObjectError>(cluster, |object| {
                    // The first entry would otherwise replace the implicit database.
                    if object.spec.databases.is_empty() {
                        add_split_database(object, database(ONLY_DATABASE));
                    }
                    add_split_database(object, database(&request.movement.target));
                    Ok(())
                })
                .map_err(failed)?;
        }
        let object = self.manifest(cluster, request, options).await?;
        store.add(object).map_err(failed)
    }

    async fn repartitions(&self, cluster: &str) -> Outcome<Vec<TimRepartition>> {
        let mut all: Vec<TimRepartition> = self.store().list().map_err(|error| objects_failure(&error))?;
        all.retain(|repartition| repartition.spec.cluster_ref.name == cluster);
        Ok(all)
    }

    async fn patch_repartition(&self, name: &str, patch: &serde_json::Value) -> Outcome<TimRepartition> {
        let patched = self.store().patch(name, patch);
        patched.map_err(|error| objects_failure(&error))
    }

    async fn delete_repartition(&self, name: &str) -> Outcome<()> {
        let deleted = self.store().delete::<TimRepartition>(name);
        deleted.map_err(|error| objects_failure(&error))
    }

    async fn repartition(&self, name: &str) -> Outcome<TimRepartition> {
        let found = self
            .store()
            .get::<TimRepartition>(name)
            .map_err(|error| objects_failure(&error))?;
        found.ok_or_else(|| {
            Failure::new(
                &command_line::UNKNOWN_CLUSTER,
                format!("TimRepartition {name} does not exist"),
            )
        })
    }

    async fn acknowledge_rewind(&self, cluster: &str, epoch: u64) -> Outcome<()> {
        let edited = self.store().edit::<TimCluster, ObjectError>(cluster, |object| {
            object.spec.acknowledged_rewind = Some(epoch.cast_signed());
            Ok(())
        });
        edited.map(drop).map_err(|error| objects_failure(&error))
    }

    async fn announce_switchover(
        &self,
        cluster: &str,
        database: &str,
        seconds: u32,
        limit: Duration,
    ) -> Outcome<Option<Cause>> {
        let database = database.to_owned();
        self.request(cluster, Call::AnnounceSwitchover { database, seconds }, limit)
            .await
    }

    async fn take_over(&self, cluster: &str, limit: Duration) -> Outcome<Option<Cause>> {
        self.request(cluster, Call::TakeOver, limit).await
    }

    async fn rebalance(&self, cluster: &str, limit: Duration) -> Outcome<Option<Cause>> {
        self.request(cluster, Call::Rebalance, limit).await
    }

    async fn recover(&self, cluster: &str, force: bool, limit: Duration) -> Outcome<Option<Cause>> {
        self.request(cluster, Call::Recover { force }, limit).await
    }
}

fn observation(seen: &ClusterView, target: String) -> Observation {
    let cluster = &seen.cluster;
    let status = cluster.status.clone().unwrap_or_default();
    let added = split_databases(cluster);
    let nodes = seen.nodes.iter().map(NodeView::observation).collect();
    let mut snapshot = tim_plan::snapshot::of(cluster, nodes);
    if seen.supervisor.is_none() {
        snapshot.controller = Controller::Absent;
    }
    Observation {
        snapshot,
        cluster_id: cluster.cluster_id(),
        target,
        declarative: !cluster.spec.partitioning.mode.is_manual(),
        concurrent_moves: cluster.spec.partitioning.concurrent_moves,
        databases: seen
            .places
            .iter()
            .map(|place| DeclaredDatabase {
                name: place.name.clone(),
                kind: place.kind().into(),
                added_by_command: added.contains(&place.name),
            })
            .collect(),
        repartitions: repartition_observations(&seen.repartitions),
        managed_databases: crate::status::managed::rows(&status),
        image: None,
    }
}

/// Returns the unfinished repartitions, the active one first.
pub(super) fn repartition_observations(repartitions: &[TimRepartition]) -> Vec<RepartitionObservation> {
    let mut ordered = repartitions.to_vec();
    order_by_turn(&mut ordered);
    let observation = |object: TimRepartition| {
        let summary = RepartitionSummary::of(&object)?;
        let status = object.status.unwrap_or_default();
        let progress = status.progress.as_ref();
        Some(RepartitionObservation {
            name: summary.name.clone(),
            phase: status.phase.as_str().into(),
            percent: progress.map_or(-1, |progress| progress.percent),
            eta_seconds: progress.and_then(|progress| u64::try_from(progress.eta_seconds?).ok()),
            summary,
            reason: status.phase_reason,
        })
    };
    ordered.into_iter().filter_map(observation).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::healthy;
    use crate::target::Destination;

    #[tokio::test]
    async fn split_of_the_implicit_database_keeps_it_beside_a_new_one() {
        let folder = tempfile::tempdir().unwrap();
        let target = LocalTarget {
            directory: LocalDirectory::of(folder.path()),
            shown: String::new(),
        };
        let spec = serde_json::from_str(r#"{"replicas": 1}"#).unwrap();
        target.store().add(TimCluster::new("chat", spec)).unwrap();
        let name = target
            .new_database(&target.observe("chat").await.unwrap())
            .unwrap();
        let request = Request::split(&healthy(), 600_000, Destination::New(name)).unwrap();
        target
            .start("chat", &request, &StartOptions::default())
            .await
            .unwrap();
        let observed = target.observe("chat").await.unwrap();
        assert_eq!(observed.database_names(), [ONLY_DATABASE, "d0"]);
        assert!(
            observed
                .databases
                .iter()
                .all(|database| database.added_by_command)
        );
    }
}
