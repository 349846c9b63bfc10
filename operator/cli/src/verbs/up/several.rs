//! `tim up` with several clusters. Each gets its own supervisor process, so that `tim down NAME` stops only
//! that one.

use super::event_printer::READY;
use super::{Start, block, detach, source_failure, stop_on_signals};
use crate::arguments::Global;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::status::observation::NODE_ANSWER_MAX;
use nix::sys::signal::Signal;
use std::time::Duration;
use tim_catalogue::command_line;
use tim_local::documents::Loaded;
use tim_local::objects::ObjectStore;
use tim_local::process::ProcessId;
use tim_local::supervisor::Stop;
use tim_local::view::ClusterView;
use tim_local::{data_centers, reservations, view};
use tokio::sync::watch;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_millis(100);
/// Longest wait for ready federated clusters to connect to each other.
const CONNECT_MAX: Duration = Duration::from_secs(15);

/// A supervisor that this command started.
struct Member {
    name: String,
    background: detach::Background,
    is_ready: bool,
}

/// Starts the clusters that are stopped. `clusters` is in the order of the manifests.
pub(super) async fn run(clusters: Vec<(Start<'_>, Loaded)>, global: &Global) -> Outcome {
    let names: Vec<String> = clusters.iter().map(|(start, _)| start.cluster.clone()).collect();
    let stopped = stopped(clusters)?;
    let Some((start, _)) = stopped.first() else {
        let observed = format!("{} are already running", names.join(", "));
        let remedy =
            "tim status NAME, or stop them with tim down --all; manifest edits are applied automatically";
        return Err(Failure::new(&command_line::ALREADY_RUNNING, observed)
            .remedy(remedy)
            .exit(Exit::Refused));
    };
    prepare(&stopped).await?;
    let (stop, stopping) = watch::channel(Stop::Run);
    if !start.arguments.detach {
        tokio::spawn(stop_on_signals(stop));
    }
    let mut group = Group {
        start,
        names: &names,
        members: Vec::new(),
    };
    for (start, _) in &stopped {
        match detach::Background::start(start, global, false) {
            Ok(background) => group.members.push(Member {
                name: start.cluster.clone(),
                background,
                is_ready: false,
            }),
            Err(failure) => {
                group.terminate();
                return Err(failure);
            }
        }
    }
    group
        .follow(stopping, global.timeout.unwrap_or(detach::START_MAX))
        .await
}

fn stopped(clusters: Vec<(Start<'_>, Loaded)>) -> Outcome<Vec<(Start<'_>, Loaded)>> {
    let mut stopped = Vec::new();
    for (start, loaded) in clusters {
        match start.holder()? {
            None => stopped.push((start, loaded)),
            // Deleting only the stopped data centres' data would be a surprise.
            Some(holder) if start.arguments.fresh => {
                let remedy = "tim down --all first, or delete one cluster's data with --fresh --cluster NAME";
                return Err(start.already_running(Some(&holder)).remedy(remedy));
            }
            Some(_) => start
                .terminal
                .message(format!("{} is already running", start.cluster)),
        }
    }
    Ok(stopped)
}

/// Runs the steps that must happen in order, or for all clusters, before any supervisor starts.
async fn prepare(clusters: &[(Start<'_>, Loaded)]) -> Outcome<()> {
    for (start, _) in clusters {
        start.confirm_fresh()?;
    }
    for (start, _) in clusters {
        start.keep_out_of_version_control()?;
        if start.arguments.fresh {
            let _lock = start.take_lock()?;
            start.discard().await?;
        }
    }
    // The lowest number goes first, because the Secret takes over its storage key.
    let mut by_number: Vec<_> = clusters.iter().collect();
    by_number.sort_by_key(|(_, loaded)| Some(loaded.cluster.spec.data_center.as_ref()?.own()?.number));
    for (start, loaded) in by_number {
        let store = ObjectStore::new(start.directory.objects());
        loaded.check_against(&store).map_err(source_failure)?;
        if loaded.data_center_secret().is_none() {
            let supplied = data_centers::supply_secret(&start.directory, &loaded.cluster);
            supplied.map_err(|error| Failure::unexpected(&error))?;
        }
        loaded.check_keys(&start.directory).map_err(source_failure)?;
    }
    for (start, loaded) in clusters {
        let reserved = reservations::reserve(&start.directory, &loaded.cluster, start.port);
        reserved.map_err(|error| Failure::unexpected(&error))?;
    }
    Ok(())
}

struct Group<'a> {
    /// Any of the clusters, for the terminal and the options.
    start: &'a Start<'a>,
    /// All clusters of the manifests, including those that were already running.
    names: &'a [String],
    /// The supervisors that have not exited.
    members: Vec<Member>,
}

impl Group<'_> {
    /// Prints the supervisors' output until all have exited or, with `--detach`, until all are ready.
    async fn follow(&mut self, mut stopping: watch::Receiver<Stop>, limit: Duration) -> Outcome {
        let deadline = Instant::now() + limit;
        let mut outcome = Ok(Exit::Done);
        let mut is_starting = true;
        let mut connect_deadline = None;
        while !self.members.is_empty() {
            for (name, was_ready, ended) in self.poll() {
                if matches!(ended, Ok(Exit::Done)) || !matches!(outcome, Ok(Exit::Done)) {
                    continue;
                }
                outcome = ended;
                if !was_ready && is_starting {
                    self.start
                        .terminal
                        .message(format!("{name} did not start; stopping the others"));
                    self.terminate();
                    is_starting = false;
                }
            }
            let lacks_database = self
                .members
                .iter()
                .find_map(|member| member.background.lacks_database(&member.name));
            if let Some(failure) = lacks_database.filter(|_| is_starting && self.start.arguments.detach) {
                return Err(failure);
            }
            let waiting = self.members.iter().find(|member| !member.is_ready);
            match waiting.filter(|_| is_starting) {
                Some(member) if self.start.arguments.detach && Instant::now() >= deadline => {
                    return Err(detach::not_ready(&member.name, limit));
                }
                None if is_starting && !self.members.is_empty() => {
                    let deadline = *connect_deadline.get_or_insert_with(|| Instant::now() + CONNECT_MAX);
                    is_starting = !self.show_summary(Instant::now() >= deadline).await?;
                    if !is_starting && self.start.arguments.detach {
                        break;
                    }
                }
                _ => {}
            }
            tokio::select! {
                // A supervisor stops gracefully on the first signal and immediately on the second.
                Ok(()) = stopping.changed() => {
                    is_starting = false;
                    self.terminate();
                }
                () = tokio::time::sleep(INTERVAL) => {}
            }
        }
        outcome
    }

    /// Prints new output. Removes the supervisors that have exited, and returns name, readiness and outcome
    /// of each.
    fn poll(&mut self) -> Vec<(String, bool, Outcome)> {
        let terminal = self.start.terminal;
        let width = self.names.iter().map(String::len).max().unwrap_or(0);
        let mut exited = Vec::new();
        self.members.retain_mut(|member| {
            let ended = member.background.ended();
            for line in member.background.new_lines() {
                let prefixed = format!("{:width$}  {}", member.name, line.trim_start());
                if member.is_ready {
                    terminal.result(prefixed);
                } else {
                    terminal.message(prefixed);
                }
                member.is_ready |= line.starts_with(READY);
            }
            let is_running = ended.is_none();
            exited.extend(ended.map(|ended| (member.name.clone(), member.is_ready, ended)));
            is_running
        });
        exited
    }

    fn terminate(&self) {
        let processes = self
            .members
            .iter()
            .filter_map(|member| ProcessId::of(member.background.pid()));
        for process in processes {
            process.signal(Signal::SIGTERM);
        }
    }

    /// Prints the summary once the federated clusters are connected, or the wait is overdue. Returns whether
    /// it did.
    async fn show_summary(&self, is_overdue: bool) -> Outcome<bool> {
        let mut seen = Vec::new();
        for name in self.names {
            let cluster = view::observe(&self.start.directory, name, NODE_ANSWER_MAX).await;
            seen.push(cluster.map_err(|error| Failure::unexpected(&error))?);
        }
        for (name, peer) in seen.iter().filter_map(|cluster| unconnected(cluster, self.names)) {
            if !is_overdue {
                return Ok(false);
            }
            let message = format!("{name} has no {peer} yet; see tim status --cluster {name} --verbose");
            self.start.terminal.message(message);
        }
        let started: Vec<&str> = self.members.iter().map(|member| member.name.as_str()).collect();
        for line in block::summary(&seen, &started, &self.start.block_context()) {
            self.start.terminal.result(line);
        }
        for cluster in &seen {
            self.start.show_invitation(cluster).await;
        }
        Ok(true)
    }
}

/// Returns the cluster's name and what it lacks, if it names another of `names` as a bootstrap peer or a
/// partner and has none.
fn unconnected<'a>(seen: &'a ClusterView, names: &[String]) -> Option<(&'a str, &'static str)> {
    let own = seen.cluster.metadata.name.as_deref()?;
    let spec = seen.cluster.spec.federation.as_ref()?;
    let is_started = |other: &str| other != own && names.iter().any(|name| name == other);
    let expects_peer = spec.bootstrap_clusters().any(is_started);
    let expects_partner = spec
        .partners
        .iter()
        .filter_map(|partner| partner.cluster.as_deref())
        .any(is_started);
    let reply = seen.nodes.first()?.reply.as_ref();
    let has_peer = reply.is_some_and(|reply| reply.federation.iter().any(|status| status.peers > 0));
    // A user who joins before then gets no standby.
    let mut partners = reply
        .iter()
        .flat_map(|reply| &reply.federation)
        .flat_map(|status| &status.partners);
    let has_partner = partners.any(|partner| ["active", "full"].contains(&partner.state.as_str()));
    if expects_peer && !has_peer {
        return Some((own, "directory peer"));
    }
    (expects_partner && !has_partner).then_some((own, "partner"))
}
