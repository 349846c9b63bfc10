//! The process that runs a local cluster. Like the operator, it observes, plans and executes.
//!
//! ```text
//!   manifests ─────────┐                                ┌─▶ keys, certificates, DSN files
//!   .tim/objects ──────┼─▶ Observed ─▶ plan() ─▶ Plan ──┼─▶ list of processes ─▶ runner ─▶ processes
//!   processes, nodes ──┘                                └─▶ drain, undrain, control group
//! ```
//!
//! It can be killed at any time: all state is in `.tim`, and the next supervisor resumes from there.

mod carry_out;
mod liveness;
mod observe;
mod problems;
mod progress;
mod recovery;
mod repartitions;
mod source;
mod stopping;

use crate::changes;
use crate::control::Controls;
use crate::databases::DatabaseLocation;
use crate::directory::{ClusterDirectory, LocalDirectory};
use crate::documents::{Source, SourceError};
use crate::event::Event;
use crate::exposure::Exposure;
use crate::file::FileError;
use crate::launch::{Launcher, program_identity};
use crate::lock::SupervisorLock;
use crate::objects::{ObjectError, ObjectStore};
use crate::poller::{PollTarget, Poller, Requests};
use crate::runner::Runner;
use crate::trust::{TrustFileError, TrustFiles};
use crate::view::NodeView;
use liveness::Liveness;
use problems::Problems;
use progress::Progress;
use recovery::Recoveries;
use source::SourceWatcher;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tim_catalogue::Report;
use tim_crds::cluster::RetainPolicy;
use tim_crds::{TimCluster, TimRepartition};
use tim_plan::intent::Intent;
use tim_plan::observed::Secrets;
use tokio::sync::{Notify, mpsc, watch};

/// Poll interval for processes and files.
const TICK: Duration = Duration::from_millis(50);
/// Planning interval while a change is in progress.
const PLAN_BUSY: Duration = Duration::from_millis(250);
/// Planning interval when idle.
const PLAN_CALM: Duration = Duration::from_secs(1);
/// How long the observed keys and certificates are cached.
const TRUST_LOOK: Duration = Duration::from_secs(30);

#[derive(Debug, Clone)]
pub struct Settings {
    pub directory: LocalDirectory,
    /// Name of the cluster. Its object must be in the store.
    pub cluster: String,
    /// The node binary.
    pub program: PathBuf,
    /// The value of `--port`, which applies to the first node.
    pub client_port: Option<u16>,
    pub exposure: Exposure,
    /// The manifests to watch.
    pub source: Option<Source>,
}

/// The requested shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Stop {
    /// None.
    #[default]
    Run,
    /// Graceful: nodes get SIGTERM.
    Cleanly,
    /// Immediate: nodes are killed. Acknowledged messages are durable.
    AtOnce,
}

/// The supervisor cannot continue. Its nodes keep running, and the next supervisor adopts them.
#[derive(Debug, thiserror::Error)]
pub enum SupervisorError {
    #[error(transparent)]
    Objects(#[from] ObjectError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Trust(#[from] TrustFileError),
    /// The user must change the manifest or the command line.
    #[error("{0}")]
    Refused(Report),
    /// The TimCluster has been deleted.
    #[error("the TimCluster object no longer exists")]
    Gone,
}

/// Runs one cluster.
pub struct Supervisor {
    settings: Settings,
    directory: ClusterDirectory,
    store: ObjectStore,
    trust: TrustFiles,
    controls: Option<Arc<Controls>>,
    poller: Option<Poller>,
    runner: Runner,
    source: Option<SourceWatcher>,
    events: mpsc::Sender<Event>,
    news: Arc<Notify>,
    cluster: TimCluster,
    places: Vec<DatabaseLocation>,
    secrets: Secrets,
    trust_looked: Option<Instant>,
    seen: Seen,
    progress: Progress,
    recoveries: Recoveries,
    problems: Problems,
    repartitions: repartitions::RepartitionTracker,
    plan_due: Instant,
    /// Liveness by process, and when it was last sampled.
    liveness: std::collections::BTreeMap<String, Liveness>,
    liveness_sampled: Instant,
    revision: String,
    /// The node binary's fingerprint at startup. A rebuild takes effect with the next supervisor.
    image: String,
    /// The UID of the instance last seen serving, by node.
    serving: std::collections::BTreeMap<String, String>,
    _lock: SupervisorLock,
}

/// Fingerprints of the objects as last read.
#[derive(Debug, Default, PartialEq, Eq)]
struct Seen {
    clusters: Vec<(PathBuf, std::time::SystemTime, u64)>,
    repartitions: Vec<(PathBuf, std::time::SystemTime, u64)>,
}

impl Supervisor {
    /// Loads the cluster's state and adopts its running nodes.
    ///
    /// # Errors
    /// See [`SupervisorError`]. No node was started.
    pub fn new(
        settings: Settings,
        lock: SupervisorLock,
        events: mpsc::Sender<Event>,
    ) -> Result<Self, SupervisorError> {
        let directory = settings.directory.cluster(&settings.cluster);
        let store = ObjectStore::new(settings.directory.objects());
        let cluster: TimCluster = store.get(&settings.cluster)?.ok_or(SupervisorError::Gone)?;
        let trust = TrustFiles::new(directory.clone(), cluster.cluster_id());
        let mut launcher = Launcher::new(
            directory.clone(),
            trust.clone(),
            settings.program.clone(),
            settings.client_port,
        );
        launcher.use_exposure(settings.exposure);
        let runner = Runner::adopt(&settings.cluster, directory.clone(), launcher)?;
        runner
            .check_declared_ports(&cluster)
            .map_err(SupervisorError::Refused)?;
        let now = Instant::now();
        let watch = |source| SourceWatcher::new(source, settings.exposure.is_public);
        Ok(Self {
            source: settings.source.clone().map(watch),
            image: program_identity(&settings.program) + &settings.exposure.image_suffix(),
            settings,
            directory,
            store,
            trust,
            controls: None,
            poller: None,
            runner,
            events,
            news: Arc::default(),
            cluster,
            places: Vec::new(),
            secrets: Secrets::default(),
            trust_looked: None,
            seen: Seen::default(),
            progress: Progress::new(now),
            recoveries: Recoveries::default(),
            problems: Problems::default(),
            repartitions: repartitions::RepartitionTracker::default(),
            plan_due: now,
            liveness: std::collections::BTreeMap::new(),
            liveness_sampled: now,
            revision: String::new(),
            serving: std::collections::BTreeMap::new(),
            _lock: lock,
        })
    }

    /// Runs until `stop` requests a shutdown, then stops the nodes.
    ///
    /// # Errors
    /// See [`SupervisorError`]. The nodes keep running.
    pub async fn run(mut self, mut stop: watch::Receiver<Stop>) -> Result<(), SupervisorError> {
        self.say_adopted();
        while *stop.borrow_and_update() == Stop::Run {
            self.tick().await?;
            tokio::select! {
                changed = stop.changed() => if changed.is_err() { break },
                () = self.news.notified() => self.plan_due = self.plan_due.min(Instant::now() + TICK),
                () = tokio::time::sleep(TICK) => {}
            }
        }
        self.stop_all(stop).await;
        Ok(())
    }

    async fn tick(&mut self) -> Result<(), SupervisorError> {
        let now = Instant::now();
        self.apply_changed_files();
        if self.read_changed_objects()? {
            self.plan_due = now;
        }
        // The revision is unknown before the first plan. Starting with a guess would cost a restart of every
        // node.
        if !self.revision.is_empty() && self.run_processes() {
            self.plan_due = now;
        }
        self.check_liveness(now);
        if now >= self.plan_due {
            let busy = Box::pin(self.plan_and_carry_out()).await?;
            self.plan_due = Instant::now() + if busy { PLAN_BUSY } else { PLAN_CALM };
        }
        self.follow_nodes();
        Ok(())
    }

    fn say(&self, event: Event) {
        // Drop the event if the queue is full, so that a slow reader never delays supervision.
        let _ = self.events.try_send(event);
    }

    fn say_adopted(&self) {
        let nodes: Vec<String> = self
            .runner
            .nodes()
            .filter(|node| node.life().is_some())
            .map(|node| node.name.clone())
            .collect();
        if !nodes.is_empty() {
            self.say(Event::Adopted { nodes });
        }
    }

    /// Reloads the objects if any of their files has changed.
    fn read_changed_objects(&mut self) -> Result<bool, SupervisorError> {
        let seen = Seen {
            clusters: self.store.fingerprint::<TimCluster>(),
            repartitions: self.store.fingerprint::<TimRepartition>(),
        };
        if seen == self.seen {
            return Ok(false);
        }
        self.seen = seen;
        let before = std::mem::replace(
            &mut self.cluster,
            self.store
                .get(&self.settings.cluster)?
                .ok_or(SupervisorError::Gone)?,
        );
        let changes = changes::between_clusters(&before, &self.cluster);
        let by_file = self.source.as_mut().is_some_and(SourceWatcher::take_applied);
        if !changes.is_empty() && !by_file && self.progress.is_ready() {
            self.say(Event::Changed {
                file: None,
                changes,
                reverted: Vec::new(),
            });
        }
        Ok(true)
    }

    fn apply_changed_files(&mut self) {
        let Some(source) = &mut self.source else {
            return;
        };
        match source.look(&self.settings.directory) {
            None | Some(Ok(None)) => {}
            Some(Ok(Some(event))) => self.say(event),
            Some(Err(error)) => self.say(Event::Refused {
                message: refusal(&error),
            }),
        }
    }

    /// Starts and stops processes to match the workload. Returns whether anything changed.
    fn run_processes(&mut self) -> bool {
        let replicas = self.wanted_processes();
        let grace = Duration::from_secs(u64::try_from(self.cluster.spec.drain.timeout_seconds).unwrap_or(0));
        let happened = self.runner.tick(&self.cluster, replicas, &self.revision, grace);
        for event in &happened {
            if let Event::Ended { node, how } = event {
                self.recoveries.ended(node, how, Instant::now());
            }
        }
        let any = !happened.is_empty();
        self.delete_volumes_of_stopped(&happened);
        for event in happened {
            self.say(event);
        }
        let asked: Vec<PollTarget> = self.asked();
        let requests = self.requests();
        if let Some(poller) = &mut self.poller {
            poller.set_requests(requests);
            poller.watch(&asked);
        }
        any
    }

    /// Applies `storage.retain.whenScaled` to nodes that were scaled in.
    fn delete_volumes_of_stopped(&mut self, happened: &[Event]) {
        if self.cluster.spec.storage.retain.when_scaled != RetainPolicy::Delete {
            return;
        }
        for event in happened {
            let Event::Stopped { node, again: false } = event else {
                continue;
            };
            if let Err(error) = self.runner.delete_volume(node) {
                tracing::warn!(node, %error, "failed to delete the volume of a removed node");
            }
        }
    }

    fn requests(&self) -> Requests {
        let cluster = tim_plan::managed::effective(&self.cluster);
        let mut nodes = Vec::new();
        for node in self.runner.nodes() {
            let view = NodeView {
                name: node.name.clone(),
                wanted: i64::from(node.ordinal) < i64::from(cluster.spec.replicas),
                record: Some(node.record.clone()),
                running: node.life().is_some(),
                reply: None,
            };
            if view.wanted || view.running {
                nodes.push(view.observation());
            }
        }
        Requests {
            status: tim_plan::snapshot::of(&cluster, nodes).to_request(),
            balance: tim_plan::control_api::balance_request(&cluster),
        }
    }

    fn asked(&self) -> Vec<PollTarget> {
        let living = self.runner.nodes().filter_map(|node| Some((node, node.life()?)));
        living
            .map(|(node, life)| PollTarget {
                node: node.name.clone(),
                uid: life.uid(),
                address: node.record.peer_address(),
            })
            .collect()
    }

    /// Observes, plans and executes. Returns whether a change is in progress.
    async fn plan_and_carry_out(&mut self) -> Result<bool, SupervisorError> {
        self.look_at_trust()?;
        let mut observed = self.observe()?;
        self.revision = Intent::of(&observed).revision;
        let plan = tim_plan::plan(&observed);
        let mut busy = !plan.actions.is_empty();
        for action in &plan.actions {
            if let Err(error) = self.carry_out(action).await {
                tracing::warn!(?action, %error, "action failed; retrying in the next reconciliation");
                break;
            }
        }
        if self
            .store
            .write_status::<TimCluster>(&self.settings.cluster, &plan.status)?
        {
            self.cluster.status = Some(plan.status.clone());
        }
        self.tell_problems(plan.problems);
        // A repartition must see the rolling update that this plan has just begun.
        observed.cluster.status = Some(plan.status);
        busy |= self.drive_repartitions(&observed).await?;
        Ok(busy || !self.progress.is_ready() || plan.requeue < Duration::from_secs(5))
    }

    fn look_at_trust(&mut self) -> Result<(), SupervisorError> {
        if self
            .trust_looked
            .is_none_or(|looked| looked.elapsed() >= TRUST_LOOK)
        {
            self.secrets = self.trust.observe()?;
            self.trust_looked = Some(Instant::now());
        }
        if self.controls.is_none() && self.secrets.operator_certificate.is_some() {
            self.load_controls();
        }
        Ok(())
    }

    fn load_controls(&mut self) {
        match Controls::load(&self.directory.tls(), &self.cluster.cluster_id()) {
            Ok(controls) => {
                let controls = Arc::new(controls);
                self.poller = Some(Poller::new(controls.clone(), self.news.clone()));
                self.controls = Some(controls);
            }
            Err(error) => tracing::error!(
                code = tim_catalogue::node::CERTIFICATE_UNREADABLE.code,
                %error,
                "the supervisor's certificate cannot be used"
            ),
        }
    }

    fn tell_problems(&mut self, problems: Vec<Report>) {
        for event in self.problems.follow(problems, Instant::now()) {
            if let Event::Problem(report) = &event {
                tracing::warn!(code = report.cause().code, "{report}");
            }
            self.say(event);
        }
    }
}

fn refusal(error: &SourceError) -> String {
    error.to_string()
}
