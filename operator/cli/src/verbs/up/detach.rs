//! `tim up --detach`: reruns the command in the background, and follows its output until the cluster is
//! ready.

use super::Start;
use super::event_printer::READY;
use crate::arguments::Global;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::process::Child;
use std::time::Duration;
use tim_catalogue::{Cause, command_line, kubernetes_databases, storage};
use tim_local::file::{create_folder, remove_file};
use tim_local::process::start_detached;

/// Time limit for the start without `--timeout`.
pub(super) const START_MAX: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn run(start: &Start<'_>, global: &Global) -> Outcome {
    start.confirm_fresh()?;
    let mut background = Background::start(start, global, start.arguments.fresh)?;
    let limit = global.timeout.unwrap_or(START_MAX);
    let deadline = tokio::time::Instant::now() + limit;
    loop {
        let ended = background.ended();
        for line in background.new_lines() {
            start.terminal.message(&line);
            if line.starts_with(READY) {
                start.show_block().await?;
                return Ok(Exit::Done);
            }
        }
        if let Some(failure) = background.lacks_database(&start.cluster) {
            return Err(failure);
        }
        match ended {
            Some(Ok(Exit::Done)) => return Err(background.failure("was stopped")),
            Some(outcome) => return outcome,
            None if tokio::time::Instant::now() >= deadline => return Err(not_ready(&start.cluster, limit)),
            None => tokio::time::sleep(INTERVAL).await,
        }
    }
}

pub(super) fn not_ready(cluster: &str, limit: Duration) -> Failure {
    let seconds = limit.as_secs();
    let observed = format!("{cluster} is not ready after {seconds} s; startup continues in the background");
    Failure::new(&command_line::NOT_STARTED, observed).exit(Exit::TimedOut)
}

/// A supervisor process that writes its output to a file.
pub(super) struct Background {
    child: Child,
    log: PathBuf,
    /// Bytes of the log that have been returned.
    offset: u64,
    /// The cause with which it has reported a missing or lost database.
    loss: Option<&'static Cause>,
}

impl Background {
    /// With `fresh`, the supervisor deletes the data without asking.
    pub(super) fn start(start: &Start<'_>, global: &Global, fresh: bool) -> Outcome<Self> {
        // Outside the cluster's directory, which --fresh removes.
        let log = start.directory.root().join(format!("{}.up.log", start.cluster));
        create_folder(start.directory.root()).map_err(|error| Failure::unexpected(&error))?;
        // Start with an empty log. No other supervisor is writing to it.
        remove_file(&log).map_err(|error| Failure::unexpected(&error))?;
        let own = std::env::current_exe().map_err(|error| Failure::unexpected(&error))?;
        let child = start_detached(&own, &arguments(start, global, fresh), &log);
        Ok(Self {
            child: child.map_err(|error| Failure::unexpected(&error))?,
            log,
            offset: 0,
            loss: None,
        })
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the outcome if the process has exited. Call it before [`Self::new_lines`], so that no output
    /// is missed.
    pub(super) fn ended(&mut self) -> Option<Outcome> {
        let status = self.child.try_wait().ok()??;
        let known = Exit::ALL
            .into_iter()
            .find(|exit| Some(exit.code().into()) == status.code());
        Some(known.ok_or_else(|| self.failure(&format!("exited with {status}"))))
    }

    /// Returns a failure if the cluster cannot become ready without an administrator.
    pub(super) fn lacks_database(&self, cluster: &str) -> Option<Failure> {
        let observed = format!("{cluster} lacks a database, and keeps running in the background without it");
        let remedy = format!("bring the database back, or run tim refill {cluster} DATABASE --from BACKUPS");
        Some(
            Failure::new(self.loss?, observed)
                .remedy(remedy)
                .exit(Exit::Unhealthy),
        )
    }

    fn failure(&self, what: &str) -> Failure {
        let observed = format!("the supervisor {what}; see {}", self.log.display());
        Failure::new(&command_line::SUPERVISOR_FAILED, observed)
    }

    /// Returns the complete lines written since the last call.
    pub(super) fn new_lines(&mut self) -> Vec<String> {
        let mut text = String::new();
        let read = std::fs::File::open(&self.log).and_then(|mut file| {
            file.seek(SeekFrom::Start(self.offset))?;
            file.read_to_string(&mut text)
        });
        if read.is_err() {
            return Vec::new();
        }
        let whole = text.rfind('\n').map_or(0, |end| end + 1);
        self.offset += u64::try_from(whole).unwrap_or(0);
        self.loss = self
            .loss
            .or_else(|| text[..whole].lines().find_map(reported_loss));
        text[..whole].lines().map(str::to_owned).collect()
    }
}

/// A line that reports a problem begins with the time and the code.
fn reported_loss(line: &str) -> Option<&'static Cause> {
    let (time, text) = line.split_once("  ")?;
    let cause = tim_catalogue::find(text.split(' ').next()?)?;
    let losses = [
        kubernetes_databases::DATABASE_MISSING.code,
        storage::DATABASE_EMPTY.code,
    ];
    (time.contains(':') && losses.contains(&cause.code)).then_some(cause)
}

fn arguments(start: &Start<'_>, global: &Global, fresh: bool) -> Vec<String> {
    let mut arguments = vec![
        "up".to_owned(),
        "--background".to_owned(),
        "--color=never".to_owned(),
        format!("--cluster={}", start.cluster),
    ];
    if let Some(directory) = &global.dir {
        arguments.extend(["--dir".to_owned(), directory.display().to_string()]);
    }
    if fresh {
        arguments.extend(["--fresh".to_owned(), "--yes".to_owned()]);
    }
    if start.arguments.public {
        arguments.push("--public".to_owned());
    }
    arguments.extend(
        start
            .arguments
            .listen
            .map(|address| format!("--listen={address}")),
    );
    arguments.extend(
        start
            .arguments
            .admin_listen
            .map(|address| format!("--admin-listen={address}")),
    );
    if let Some(port) = start.port {
        arguments.extend(["--port".to_owned(), port.to_string()]);
    }
    if let Some(replicas) = start.arguments.replicas {
        arguments.extend(["--replicas".to_owned(), replicas.to_string()]);
    }
    arguments.extend(start.source.files.iter().map(|file| file.display().to_string()));
    arguments
}
