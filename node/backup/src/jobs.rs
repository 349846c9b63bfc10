//! Runs named backups and their deletions in the background, for the operator's control API.
//!
//! A complete backup is known from its manifest. Everything else is kept in memory, so after a restart it is
//! absent.

use crate::cluster::Cluster;
use crate::create::{Progress, create};
use crate::loss::check_whole;
use crate::place::Place;
use crate::verifications::{Verification, Verifications};
use futures::FutureExt as _;
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};
use tim_backup_format::Manifest;
use tim_blobs::Retries;
use tim_catalogue::{Report, command_line, storage};
use tim_store::Store;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

/// Maximum backups that are running, being deleted or recorded as failed.
const JOBS_MAX: usize = 64;

/// The state of a named backup.
#[derive(Debug)]
pub enum Status {
    /// It is not complete, and this node is not working on it.
    Absent,
    /// This node is writing it.
    Running(Arc<Progress>),
    /// It has a manifest.
    Complete(Box<Manifest>),
    /// This node's last attempt failed, or the place holds an unusable backup.
    Failed(Report),
    /// This node is deleting it.
    Deleting,
}

type Task = JoinHandle<Result<(), Report>>;

enum Job {
    Running(Task, Arc<Progress>),
    Deleting(Task),
    Failed(Report),
    DeletionFailed(Report),
}

type Table = BTreeMap<String, Job>;

/// One node's backups. Each call returns the backup's place and its status afterwards.
pub struct Jobs {
    cluster: Cluster,
    store: Store,
    config: RwLock<tim_config::Backup>,
    /// Locked for a whole call, so that calls do not interleave.
    table: Mutex<Table>,
    verifications: Mutex<Verifications>,
}

/// Replaces finished tasks by their failure, if any.
fn collect(table: &mut Table) {
    table.retain(|_, job| {
        let is_deletion = matches!(job, Job::Deleting(_));
        let (Job::Running(task, _) | Job::Deleting(task)) = job else {
            return true;
        };
        let report = match task.now_or_never() {
            None => return true,
            Some(Ok(Ok(()))) => return false,
            Some(Ok(Err(report))) => report,
            Some(Err(error)) => Report::new(&command_line::UNEXPECTED, error.to_string()),
        };
        *job = if is_deletion {
            Job::DeletionFailed(report)
        } else {
            Job::Failed(report)
        };
        true
    });
}

fn make_room(table: &mut Table) -> Result<(), Report> {
    if table.len() >= JOBS_MAX {
        table.retain(|_, job| matches!(job, Job::Running(..) | Job::Deleting(_)));
    }
    if table.len() < JOBS_MAX {
        Ok(())
    } else {
        Err(Report::new(
            &storage::BACKUP_BUSY,
            format!("{JOBS_MAX} backups are in progress"),
        ))
    }
}

impl Jobs {
    /// Creates an empty job table, without starting any task.
    #[must_use]
    pub fn new(cluster: Cluster, store: Store, config: tim_config::Backup) -> Self {
        Self {
            cluster,
            store,
            config: RwLock::new(config),
            table: Mutex::default(),
            verifications: Mutex::default(),
        }
    }

    /// Sets the place for later calls.
    pub fn configure(&self, config: &tim_config::Backup) {
        self.config
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .clone_from(config);
    }

    /// Opens the configured place, a backup in it by its name, or another place by its absolute path or URL.
    ///
    /// # Errors
    /// No place is configured, or `from` is malformed.
    pub fn locate(&self, from: Option<&str>) -> Result<Place, Report> {
        let config = self.config.read().unwrap_or_else(PoisonError::into_inner).clone();
        let located = match from {
            Some(place) if place.starts_with('/') || place.contains("://") => {
                config.at(place).map_err(|error| error.to_string())
            }
            _ if !config.is_enabled() => Err("the cluster has no place for backups".to_owned()),
            Some(name) => config
                .named(name)
                .ok_or_else(|| "the name of the backup is invalid".to_owned()),
            None => Ok(config),
        };
        Place::open(&located.map_err(|observed| Report::new(&storage::REFILL_NO_BACKUP, observed))?)
    }

    /// Returns the cluster that is backed up.
    #[must_use]
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the current section `[backup]`.
    pub fn configuration(&self) -> tim_config::Backup {
        self.config.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The operator waits for a call and repeats it, so only the tasks that a call starts retry persistently.
    fn place(&self, name: &str, retries: Retries) -> Result<Place, Report> {
        let config = self.config.read().unwrap_or_else(PoisonError::into_inner).clone();
        let observed = match config.named(name) {
            Some(named) => return Place::with_retries(&named, retries),
            None if config.is_enabled() => "the name of the backup is invalid",
            None => "this node has neither backup.directory nor backup.s3.bucket",
        };
        Err(Report::new(&storage::BACKUP_REQUEST_INVALID, observed))
    }

    /// Returns the status according to the manifest, if there is one.
    async fn stored(&self, place: &Place) -> Result<Option<Status>, Report> {
        Ok(match place.manifest().await {
            Ok(None) => None,
            Ok(Some(file)) if file.manifest.cluster == self.cluster.id => {
                Some(Status::Complete(Box::new(file.manifest)))
            }
            Ok(Some(file)) => Some(Status::Failed(
                place.in_use(&format!("a backup of cluster {}", file.manifest.cluster)),
            )),
            Err(report) if *report.cause() == storage::BACKUP_STORE => return Err(report),
            Err(report) => Some(Status::Failed(report)),
        })
    }

    /// Returns the status of a backup.
    ///
    /// # Errors
    /// The request is invalid, or the place cannot be read.
    #[crate::boxed]
    pub async fn status(&self, name: &str) -> Result<(Place, Status), Report> {
        let place = self.place(name, Retries::Brief)?;
        let mut table = self.table.lock().await;
        collect(&mut table);
        let status = match table.get(name) {
            Some(Job::Running(_, progress)) => Status::Running(Arc::clone(progress)),
            Some(Job::Deleting(_)) => Status::Deleting,
            Some(Job::Failed(report)) => match self.stored(&place).await {
                Ok(Some(status)) => status,
                _ => Status::Failed(report.clone()),
            },
            Some(Job::DeletionFailed(_)) | None => self.stored(&place).await?.unwrap_or(Status::Absent),
        };
        Ok((place, status))
    }

    /// Starts to verify a complete backup, unless that has happened under this `id`, and returns the state.
    ///
    /// # Errors
    /// The request is invalid.
    #[crate::boxed]
    pub async fn verify(&self, name: &str, id: &str) -> Result<Verification, Report> {
        let place = self.place(name, Retries::Persistent)?;
        let key = (name.to_owned(), id.to_owned());
        Ok(self.verifications.lock().await.poll(key, place, &self.store))
    }

    /// Starts a backup, unless it is running or has a manifest. See [`Cluster::recovery_key`].
    ///
    /// # Errors
    /// The request is invalid, the place cannot be read, or the node is busy.
    #[crate::boxed]
    pub async fn start(&self, name: &str, recovery_key: &str) -> Result<(Place, Status), Report> {
        let place = self.place(name, Retries::Brief)?;
        let mut table = self.table.lock().await;
        collect(&mut table);
        if let Some(Job::Running(_, progress)) = table.get(name) {
            return Ok((place, Status::Running(Arc::clone(progress))));
        }
        if let Some(status) = self.stored(&place).await? {
            return Ok((place, status));
        }
        for (other, job) in table.iter() {
            let observed = match job {
                Job::Running(..) => format!("backup {other} is running"),
                Job::Deleting(_) if other == name => format!("backup {other} is being deleted"),
                _ => continue,
            };
            return Err(Report::new(&storage::BACKUP_BUSY, observed));
        }
        make_room(&mut table)?;
        let progress = Arc::<Progress>::default();
        let task = tokio::spawn(run(
            Cluster {
                recovery_key: recovery_key.to_owned(),
                ..self.cluster.clone()
            },
            self.store.clone(),
            self.place(name, Retries::Persistent)?,
            Arc::clone(&progress),
        ));
        table.insert(name.to_owned(), Job::Running(task, Arc::clone(&progress)));
        Ok((place, Status::Running(progress)))
    }

    /// Stops a backup. An incremental one keeps its checkpoint for the next backup. Any other is
    /// [deleted](Self::delete), because a backup with another name cannot use its files.
    ///
    /// # Errors
    /// As for a deletion.
    #[crate::boxed]
    pub async fn abort(&self, name: &str) -> Result<(Place, Status), Report> {
        if !self.place(name, Retries::Brief)?.is_incremental {
            return self.delete(name).await;
        }
        let mut table = self.table.lock().await;
        if matches!(table.get(name), Some(Job::Running(..)))
            && let Some(Job::Running(task, _)) = table.remove(name)
        {
            task.abort();
            let _ = task.await;
        }
        drop(table);
        self.status(name).await
    }

    /// Stops a backup, deletes its manifest, and starts to delete the segments that no other backup needs.
    ///
    /// # Errors
    /// The request is invalid, the place fails, or the backup is another cluster's.
    #[crate::boxed]
    pub async fn delete(&self, name: &str) -> Result<(Place, Status), Report> {
        let place = self.place(name, Retries::Brief)?;
        let mut table = self.table.lock().await;
        collect(&mut table);
        if let Some(Job::Deleting(_)) = table.get(name) {
            return Ok((place, Status::Deleting));
        }
        self.verifications.lock().await.stop(name);
        match table.remove(name) {
            Some(Job::Running(task, _)) => {
                task.abort();
                let _ = task.await;
            }
            Some(Job::DeletionFailed(report)) => return Err(report),
            _ => {}
        }
        match self.stored(&place).await? {
            Some(Status::Failed(report)) if *report.cause() == storage::BACKUP_PLACE_IN_USE => {
                return Err(report);
            }
            Some(_) => place.delete_manifest().await?,
            None if place.attempts().await?.is_empty() && place.checkpoints().await?.is_empty() => {
                return Ok((place, Status::Absent));
            }
            None => {}
        }
        make_room(&mut table)?;
        let deleted = self.place(name, Retries::Persistent)?;
        let task = tokio::spawn(async move { deleted.delete_remains().await });
        table.insert(name.to_owned(), Job::Deleting(task));
        Ok((place, Status::Deleting))
    }
}

async fn run(cluster: Cluster, store: Store, place: Place, progress: Arc<Progress>) -> Result<(), Report> {
    tracing::info!(%place, "backup started");
    let result = create(&cluster, &store, &place, &progress).await;
    match &result {
        Ok(manifest) => tracing::info!(
            %place,
            rows = manifest.rows,
            attachments = manifest.attachments,
            attachments_missing = manifest.attachments_missing,
            bytes = manifest.bytes,
            written_bytes = manifest.written_bytes,
            damaged_objects = manifest.reuse.map(|reuse| reuse.damaged_objects),
            write_pause_ms = manifest.write_pause_ms,
            "backup complete"
        ),
        Err(report) => tracing::warn!(code = report.cause().code, "backup failed: {report}"),
    }
    if let Err(report) = check_whole(&place, &result?) {
        tracing::warn!(code = report.cause().code, "{report}");
    }
    Ok(())
}
