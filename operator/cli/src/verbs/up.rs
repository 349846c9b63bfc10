//! `tim up`: runs local clusters, in the foreground or detached.
//!
//! Progress goes to standard error. The summary that ends with "Try next", and the events after it, go to
//! standard output.

mod block;
mod detach;
mod event_printer;
pub(super) mod files;
pub(super) mod program;
mod several;

use crate::admission::Administered;
use crate::arguments::{Global, UpArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::question::confirm;
use crate::target::{parent_directory, shown_path};
use crate::terminal::Terminal;
use event_printer::EventPrinter;
use kube::ResourceExt as _;
use std::path::PathBuf;
use std::time::Instant;
use tim_catalogue::command_line;
use tim_crds::cluster::ListenerName;
use tim_local::directory::{LocalDirectory, RESERVED_NAMES};
use tim_local::documents::{Loaded, ReplicasOverride, Source, SourceError};
use tim_local::event::EVENTS_MAX;
use tim_local::exposure::{self, Exposure};
use tim_local::file::{FileError, Readers, create_folder, write_if_changed};
use tim_local::lock::{Holder, LockError, SupervisorLock};
use tim_local::objects::ObjectStore;
use tim_local::process::ProcessId;
use tim_local::supervisor::{Settings, Stop, Supervisor, SupervisorError};
use tim_local::view;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};

/// Whether the user was prompted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Asked {
    Yes,
    No,
}

/// The inputs for starting one cluster.
struct Start<'a> {
    terminal: &'a Terminal,
    global: &'a Global,
    arguments: &'a UpArguments,
    directory: LocalDirectory,
    source: Source,
    cluster: String,
    /// `--port`, if it applies to this cluster.
    port: Option<u16>,
    program: PathBuf,
    /// The command with which the user runs `tim`.
    command: &'static str,
}

/// Starts the clusters.
///
/// # Errors
/// The manifests are invalid, a port or the cluster is in use, or the nodes cannot be started.
pub async fn run(terminal: &Terminal, global: &Global, arguments: &UpArguments) -> Outcome {
    let mut began = Instant::now();
    let parent = parent_directory(global);
    let directory = LocalDirectory::of(&parent);
    let files = files::choose(terminal, &directory, &arguments.files, arguments.dry_run)?;
    let clusters = load(&files, arguments)?;
    for (_, loaded) in clusters.iter().filter(|_| !arguments.fresh) {
        super::backup::check_restore_finished(&directory, &loaded.cluster.name_any())?;
    }
    if arguments.dry_run {
        for (_, loaded) in &clusters {
            would_do(terminal, &directory, loaded, arguments)?;
        }
        return Ok(Exit::Done);
    }
    if arguments.fresh {
        super::backup::abandon_restores(&directory)?;
    }
    let command = if crate::invocation::runs_through_cargo() {
        "cargo tim"
    } else {
        "tim"
    };
    let building = Instant::now();
    let program = program::find(terminal, arguments.background)?;
    // Exclude the build from the startup time. Cargo reports it separately.
    began += building.elapsed();
    let start = |(index, (source, loaded)): (usize, (Source, Loaded))| {
        let start = Start {
            terminal,
            global,
            arguments,
            directory: directory.clone(),
            source,
            cluster: loaded.cluster.name_any(),
            port: arguments.port.filter(|_| index == 0),
            program: program.clone(),
            command,
        };
        (start, loaded)
    };
    let starts: Vec<_> = clusters.into_iter().enumerate().map(start).collect();
    let names: Vec<String> = starts.iter().map(|(start, _)| start.cluster.clone()).collect();
    let printer = EventPrinter::new(terminal.clone(), began);
    let (start, loaded) = match <[_; 1]>::try_from(starts) {
        Ok([only]) => only,
        Err(starts) => {
            printer.headline(&files, &names);
            return several::run(starts, global).await;
        }
    };
    if let Some(holder) = start.holder()? {
        return Err(start.already_running(Some(&holder)));
    }
    if !arguments.background {
        printer.headline(&files, &names);
        if arguments.detach {
            return detach::run(&start, global).await;
        }
    }
    Box::pin(start.foreground(loaded, printer)).await
}

/// Prints what a start would do. The manifests must have been validated.
fn would_do(
    terminal: &Terminal,
    directory: &LocalDirectory,
    loaded: &Loaded,
    arguments: &UpArguments,
) -> Outcome {
    let name = loaded.cluster.metadata.name.clone().unwrap_or_default();
    terminal.message(format!(
        "local cluster {name} in {}/",
        shown_path(directory.root())
    ));
    if !arguments.fresh {
        loaded.check_keys(directory).map_err(source_failure)?;
    }
    let changes = loaded
        .preview(&ObjectStore::new(directory.objects()))
        .map_err(source_failure)?;
    let mut lines = match changes {
        None => vec![format!(
            "would be created with replicas {}",
            loaded.cluster.spec.replicas
        )],
        Some(changes) if changes.is_empty() => vec!["already matches the manifests".to_owned()],
        Some(changes) => changes.iter().map(ToString::to_string).collect(),
    };
    if arguments.fresh && directory.cluster(&name).root().exists() {
        lines.push("all data, keys and logs would be deleted".into());
    }
    for line in lines {
        terminal.result(format!("{name}: {line} (dry run: nothing was changed)"));
    }
    Ok(Exit::Done)
}

/// Returns the clusters to start, each with the source that its supervisor watches.
fn load(files: &[PathBuf], arguments: &UpArguments) -> Outcome<Vec<(Source, Loaded)>> {
    let source = Source {
        files: files.to_vec(),
        cluster: arguments.cluster.clone(),
        replicas: None,
    };
    let all = match source.cluster {
        Some(_) => source.load().map(|loaded| vec![loaded]),
        None => source.load_all(),
    };
    let with_source = |mut loaded: Loaded| {
        let name = loaded.cluster.name_any();
        if RESERVED_NAMES.contains(&name.as_str()) {
            let observed = format!("the cluster name \"{name}\" is reserved in .tim; choose another name");
            return Err(Failure::new(&command_line::NAMES_COLLIDE, observed));
        }
        if arguments.public {
            exposure::check(&loaded.cluster).map_err(Failure::from_report)?;
        }
        loaded.forces_replicas = arguments.replicas.is_some();
        let replicas = arguments.replicas.map(|wanted| ReplicasOverride {
            wanted,
            file: Some(std::mem::replace(&mut loaded.cluster.spec.replicas, wanted)),
        });
        let source = Source {
            files: files.to_vec(),
            cluster: Some(name),
            replicas,
        };
        Ok((source, loaded))
    };
    all.map_err(source_failure)?
        .into_iter()
        .map(with_source)
        .collect()
}

/// Converts manifest errors to a failure with one line each.
pub(super) fn source_failure(error: SourceError) -> Failure {
    match error {
        SourceError::Refused(report) => Failure::from_report(report),
        SourceError::Objects(error) => Failure::unexpected(&error),
        SourceError::Problems(problems) => {
            let mut found = problems.0.into_iter();
            let Some(first) = found.next() else {
                return Failure::usage("the manifests are invalid");
            };
            found.fold(Failure::from_report(first.report()), |failure, problem| {
                failure.detail(problem.to_string())
            })
        }
    }
}

impl Start<'_> {
    fn exposure(&self) -> Exposure {
        Exposure {
            is_public: self.arguments.public,
            client: self.arguments.listen,
            admin: self.arguments.admin_listen,
        }
    }

    fn lock_path(&self) -> PathBuf {
        self.directory.cluster(&self.cluster).lock()
    }

    /// Returns the supervisor that runs the cluster, if any.
    fn holder(&self) -> Outcome<Option<Holder>> {
        SupervisorLock::holder(&self.lock_path()).map_err(|error| Failure::unexpected(&error))
    }

    fn already_running(&self, holder: Option<&Holder>) -> Failure {
        let who = holder.map_or_else(String::new, |holder| {
            format!(" (tim up, process {})", holder.process.pid)
        });
        let observed = format!("{} is already running{who}", self.cluster);
        let remedy = format!(
            "{0} status {1}, or stop it with {0} down {1}; manifest edits are applied automatically",
            self.command, self.cluster
        );
        Failure::new(&command_line::ALREADY_RUNNING, observed)
            .remedy(remedy)
            .exit(Exit::Refused)
    }

    fn take_lock(&self) -> Outcome<SupervisorLock> {
        let process = ProcessId::own().unwrap_or(ProcessId {
            pid: std::process::id(),
            start_ticks: 0,
        });
        let holder = Holder {
            process,
            detached: self.arguments.background,
        };
        SupervisorLock::take(&self.lock_path(), &holder).map_err(|error| match error {
            LockError::Held { holder } => self.already_running(holder.as_ref()),
            LockError::File(error) => Failure::unexpected(&error),
        })
    }

    /// Prompts before `--fresh` deletes existing data.
    fn confirm_fresh(&self) -> Outcome<Asked> {
        let folder = self.directory.cluster(&self.cluster);
        // The command that started a background process has already prompted.
        let is_confirmed = self.arguments.background && self.arguments.yes;
        if !self.arguments.fresh || is_confirmed || !folder.root().exists() {
            return Ok(Asked::No);
        }
        let data = shown_path(folder.root());
        self.terminal
            .message(format!("--fresh deletes all data, keys and logs in {data}."));
        confirm(self.terminal, &self.cluster, self.arguments.yes)?;
        Ok(if self.arguments.yes { Asked::No } else { Asked::Yes })
    }

    /// Stops leftover nodes and deletes the data. The caller holds the lock.
    async fn discard(&self) -> Outcome<()> {
        let folder = self.directory.cluster(&self.cluster);
        let stopped = view::stop_unsupervised(&folder, std::time::Duration::from_secs(5)).await;
        stopped.map_err(|error| Failure::unexpected(&error))?;
        view::discard(&self.directory, &self.cluster).map_err(|error| Failure::unexpected(&error))
    }

    async fn foreground(self, loaded: Loaded, mut printer: EventPrinter) -> Outcome {
        let lock = self.take_lock()?;
        if self.confirm_fresh()? == Asked::Yes {
            printer.begin();
        }
        if self.arguments.fresh {
            self.discard().await?;
        }
        loaded.check_keys(&self.directory).map_err(source_failure)?;
        self.keep_out_of_version_control()?;
        self.log_to_file()?;
        printer.kept_data(&self.directory.cluster(&self.cluster));
        let store = ObjectStore::new(self.directory.objects());
        let applied = loaded.apply(&store, &self.source).map_err(source_failure)?;
        printer.applied(&applied, &store, &self.directory);
        let settings = Settings {
            directory: self.directory.clone(),
            cluster: self.cluster.clone(),
            program: self.program.clone(),
            client_port: self.port,
            exposure: self.exposure(),
            source: Some(self.source.clone()),
        };
        let (events, mut told) = mpsc::channel(EVENTS_MAX);
        let supervisor = Supervisor::new(settings, lock, events).map_err(supervisor_failure)?;
        let (stop, stopping) = watch::channel(Stop::Run);
        let stopper = tokio::spawn(stop_on_signals(stop));
        let supervised = tokio::spawn(supervisor.run(stopping));
        while let Some(event) = told.recv().await {
            let ready = matches!(event, tim_local::event::Event::Ready { .. });
            printer.tell(event);
            // A background process leaves the summary to the command that started it.
            if ready && !self.arguments.background {
                self.show_block().await?;
            }
        }
        stopper.abort();
        match supervised.await {
            Ok(Ok(())) => Ok(printer.exit()),
            Ok(Err(error)) => Err(supervisor_failure(error)),
            Err(error) => Err(Failure::unexpected(&error)),
        }
    }

    /// Sends the supervisor's log to a file beside the nodes' logs, to keep the terminal for user-facing
    /// events.
    fn log_to_file(&self) -> Outcome<()> {
        let path = self.directory.cluster(&self.cluster).supervisor_log();
        let failed = |error: FileError| Failure::unexpected(&error);
        if let Some(folder) = path.parent() {
            create_folder(folder).map_err(failed)?;
        }
        let file = std::fs::OpenOptions::new().create(true).append(true).open(&path);
        let file = file.map_err(FileError::at(&path)).map_err(failed)?;
        let subscriber = tracing_subscriber::fmt()
            .with_writer(std::sync::Mutex::new(file))
            .with_ansi(false);
        // Fails if a subscriber is already installed, which then stays in use.
        subscriber.try_init().ok();
        Ok(())
    }

    /// Writes `.tim/.gitignore`, so that keys and messages are not committed.
    fn keep_out_of_version_control(&self) -> Outcome<()> {
        let path = self.directory.root().join(".gitignore");
        write_if_changed(&path, b"*\n", Readers::Everyone)
            .map(drop)
            .map_err(|error| Failure::unexpected(&error))
    }

    async fn show_block(&self) -> Outcome<()> {
        let seen = view::observe(
            &self.directory,
            &self.cluster,
            crate::status::observation::NODE_ANSWER_MAX,
        )
        .await;
        let seen = seen.map_err(|error| Failure::unexpected(&error))?;
        block::lines(&seen, &self.block_context())
            .iter()
            .for_each(|line| self.terminal.result(line));
        let open = self.exposure().open_listeners(&seen.cluster);
        if !open.is_empty() {
            let describe = |name: ListenerName| {
                if ListenerName::BETWEEN_CLUSTERS.contains(&name) || seen.cluster.spec.listener(name).tls {
                    name.as_str().to_owned()
                } else {
                    format!("{} (unencrypted)", name.as_str())
                }
            };
            let names: Vec<String> = open.into_iter().map(describe).collect();
            self.terminal
                .result(format!("Listeners open to other machines: {}.", names.join(", ")));
        }
        self.show_invitation(&seen).await;
        Ok(())
    }

    /// Prints a link with a code, unless clients on this machine register without one.
    async fn show_invitation(&self, seen: &view::ClusterView) {
        if let Some(page) = block::chat_page_url(seen)
            && !self.exposure().admits_local_clients(&seen.cluster)
        {
            // The cluster is local, whatever these would select.
            let global = Global {
                context: None,
                namespace: None,
                is_plugin: false,
                ..self.global.clone()
            };
            let administered = Administered::new(&global, &seen.cluster.name_any());
            for line in administered.invitation(&page).await {
                self.terminal.result(line);
            }
        }
    }

    fn block_context(&self) -> block::Context {
        let file = self.source.files.last();
        block::Context {
            command: self.command,
            folder: shown_path(self.directory.cluster(&self.cluster).root()),
            file: file.map(|file| shown_path(file)).unwrap_or_default(),
            detached: self.arguments.detach && !self.arguments.background,
        }
    }
}

fn supervisor_failure(error: SupervisorError) -> Failure {
    match error {
        SupervisorError::Refused(report) => Failure::from_report(report),
        other => Failure::unexpected(&other),
    }
}

/// Requests a graceful stop on the first signal, and an immediate one on the second. It listens from the call
/// on.
fn stop_on_signals(stop: watch::Sender<Stop>) -> impl Future<Output = ()> {
    let kinds = [
        SignalKind::interrupt(),
        SignalKind::terminate(),
        SignalKind::hangup(),
    ];
    let signals = kinds.map(signal);
    async move {
        let [Ok(mut interrupt), Ok(mut terminate), Ok(mut hangup)] = signals else {
            return;
        };
        for how in [Stop::Cleanly, Stop::AtOnce] {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
                _ = hangup.recv() => {}
            }
            if stop.send(how).is_err() {
                return;
            }
        }
    }
}
