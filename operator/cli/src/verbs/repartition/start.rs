//! Starts a split, move, merge or divide.

use super::Context;
use super::wait::Goal;
use crate::arguments::{
    CutoverChoice, DivideArguments, MergeArguments, MoveArguments, SplitArguments, StartOptions,
};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::{OutputFormat, write_document};
use crate::quantity::{bytes, count, long_duration};
use crate::question::confirm;
use crate::status::{Observation, RepartitionObservation};
use crate::target::{Destination, Estimate, Request, find_cluster};
use std::time::Duration;
use tim_catalogue::command_line;
use tim_catalogue::repartition::{AWAITING_STANDBYS, ONE_AT_A_TIME};
use tim_core::repartition::{ASSUMED_COPY_RATE, LATER_PHASES_PER_COPY};
use tim_plan::move_warnings;
use tim_plan::repartition::{Concurrency, Kind, Movement};
use tokio::time::Instant;

/// Without `--timeout`, how long running nodes may take to report the partition map.
const MAP_WAIT_MAX: Duration = Duration::from_secs(30);
const MAP_INTERVAL: Duration = Duration::from_millis(500);

/// Explains that the operator chooses the slots. Manual mode is no remedy with managed databases.
pub(super) fn refuse_manual_change(cluster: &str, has_managed_databases: bool) -> Failure {
    let (setting, remedy) = if has_managed_databases {
        let remedy = format!("change their number with tim scale {cluster} --databases N");
        ("spec.managedDatabases", remedy)
    } else {
        let remedy = "edit spec.partitioning.layout or the weights, or set spec.partitioning.mode to Manual";
        ("partitioning.mode: Declarative or Balanced", remedy.to_owned())
    };
    let observed = format!("{cluster} has {setting}, which would undo this change");
    Failure::new(&command_line::LAYOUT_IS_DECLARATIVE, observed)
        .remedy(remedy)
        .exit(Exit::Refused)
}
/// The space of a short message with its indexes.
const ASSUMED_ROW_BYTES: u64 = 500;

impl Context<'_> {
    pub(super) async fn split(&self, arguments: &SplitArguments) -> Outcome {
        let observed = self.observe(&arguments.cluster).await?;
        let destination = self.destination(&observed, arguments.to.as_deref());
        let request = Request::split(&observed, arguments.at, destination)?;
        self.start(&observed, &request, &arguments.options).await
    }

    pub(super) async fn move_range(&self, arguments: &MoveArguments) -> Outcome {
        let observed = self.observe(&arguments.cluster).await?;
        let destination = self.destination(&observed, arguments.to.as_deref());
        let request = Request::move_to(&observed, arguments.from, destination)?;
        self.start(&observed, &request, &arguments.options).await
    }

    pub(super) async fn merge(&self, arguments: &MergeArguments) -> Outcome {
        let observed = self.observe(&arguments.cluster).await?;
        let request = Request::merge(&observed, arguments.from)?;
        self.start(&observed, &request, &arguments.options).await
    }

    pub(super) async fn divide(&self, arguments: &DivideArguments) -> Outcome {
        let observed = self.observe(&arguments.cluster).await?;
        let request = Request::divide(&observed, arguments.at)?;
        let options = StartOptions {
            wait: arguments.wait,
            yes: arguments.yes,
            dry_run: arguments.dry_run,
            ..StartOptions::default()
        };
        self.start(&observed, &request, &options).await
    }

    async fn observe(&self, cluster: &str) -> Outcome<Observation> {
        let cluster = find_cluster(self.target, Some(cluster)).await?;
        self.terminal.message(self.target.describe(&cluster));
        let begun = Instant::now();
        let limit = self.timeout.unwrap_or(MAP_WAIT_MAX);
        let mut observed = self.target.observe(&cluster).await?;
        while observed.newest_map().is_none()
            && observed.nodes.iter().any(|node| node.present)
            && begun.elapsed() < limit
        {
            tokio::time::sleep(MAP_INTERVAL).await;
            observed = self.target.observe(&cluster).await?;
        }
        if observed.declarative {
            return Err(refuse_manual_change(
                &cluster,
                !observed.managed_databases.is_empty(),
            ));
        }
        Ok(observed)
    }

    fn destination(&self, observed: &Observation, named: Option<&str>) -> Destination {
        match named {
            Some(name) => Destination::Declared(name.to_owned()),
            None => (self.target.new_database(observed)).map_or(Destination::Missing, Destination::New),
        }
    }

    async fn start(&self, observed: &Observation, request: &Request, options: &StartOptions) -> Outcome {
        check_options(request, options)?;
        let cluster = &observed.cluster;
        let summary = summary(request);
        if !options.dry_run {
            self.target.check_changeable(cluster).await?;
        }
        let estimate = self.target.estimate(cluster, request, options).await;
        let details = details(observed, request, options, &estimate);
        if options.dry_run {
            let line = format!("{cluster}: {summary} (dry run: nothing was changed)");
            let lines = std::iter::once(line).chain(details).collect();
            return self.dry_run(cluster, request, options, lines).await;
        }
        self.terminal.message(format!("{summary}; messaging continues."));
        for line in details {
            self.terminal.message(line);
        }
        confirm(self.terminal, cluster, options.yes)?;
        let object = self.target.start(cluster, request, options).await?;
        let standbys_unknown = Some(has_unknown_standbys(observed, request, &estimate));
        self.conclude(
            object,
            summary,
            options.wait.then_some(Goal::Settled),
            standbys_unknown,
        )
        .await
    }

    async fn dry_run(
        &self,
        cluster: &str,
        request: &Request,
        options: &StartOptions,
        lines: Vec<String>,
    ) -> Outcome {
        if self.target.is_local() && !self.format.is_document() {
            lines.iter().for_each(|line| self.terminal.result(line));
            return Ok(Exit::Done);
        }
        // Only the manifest goes to standard output, so that it can be piped to a file or to kubectl.
        lines.iter().for_each(|line| self.terminal.message(line));
        let object = self.target.manifest(cluster, request, options).await?;
        let mut manifest = serde_json::to_value(object).map_err(|error| Failure::unexpected(&error))?;
        if let Some(fields) = manifest.as_object_mut() {
            fields.remove("status");
        }
        if self.format == OutputFormat::Json {
            write_document(self.terminal, self.format, &manifest)?;
        } else {
            let text = serde_yaml::to_string(&manifest).map_err(|error| Failure::unexpected(&error))?;
            self.terminal.data(&text);
        }
        Ok(Exit::Done)
    }
}

/// A merge within one database has no copy and no cutover, so options for those would be ignored.
pub(super) fn check_options(request: &Request, options: &StartOptions) -> Outcome<()> {
    let given = [
        (options.rows_per_second > 0, "--rows-per-second"),
        (options.cutover == CutoverChoice::Manual, "--cutover"),
        (options.rollback_window.unwrap_or(0) > 0, "--rollback-window"),
    ];
    match given.iter().find(|(is_given, _)| *is_given) {
        Some((_, option)) if !request.movement.moves_data() => {
            let database = &request.movement.source;
            let observed =
                format!("{option} has no effect: both partitions are in {database}, so no data moves");
            Err(Failure::usage(observed).remedy(format!("omit {option}")))
        }
        _ => Ok(()),
    }
}

/// Returns a repartition that a new one would wait for.
fn ahead<'a>(observed: &'a Observation, movement: &Movement) -> Option<&'a RepartitionObservation> {
    let concurrency = Concurrency::new(observed.concurrent_moves);
    let earlier = observed.repartitions.iter().map(|other| &other.summary);
    let first = concurrency.first_awaited(Some(movement), earlier, &observed.ranges())?;
    observed
        .repartitions
        .iter()
        .find(|other| other.name == first.name)
}

fn summary(request: &Request) -> String {
    let Movement {
        source,
        target,
        from,
        until,
        ..
    } = &request.movement;
    let slots = format!("slots {from} … {} ({})", until - 1, count(request.slots()));
    let new = if request.new_database { "new database " } else { "" };
    match request.movement.kind {
        Kind::Split | Kind::Move => format!("{slots} move from {source} to {new}{target}"),
        Kind::Merge if request.movement.moves_data() => {
            format!("{slots} move from {source} to {target} and join the partition below")
        }
        Kind::Merge => format!("{slots} join the partition below in {target}"),
        Kind::Divide => format!("{slots} become a partition of their own in {target}"),
    }
}

/// The estimate and the effect of the options, one indented line each.
pub(super) fn details(
    observed: &Observation,
    request: &Request,
    options: &StartOptions,
    estimate: &Estimate,
) -> Vec<String> {
    let mut rows = Vec::new();
    if request.movement.moves_data() {
        let source = &request.movement.source;
        rows.push(("Estimate", size(observed, request, estimate)));
        rows.extend(needs(observed, request, options, estimate).into_iter().flatten());
        if options.rows_per_second > 0 {
            rows.push((
                "Throttle",
                format!("{} rows/s", count(options.rows_per_second.into())),
            ));
        }
        let cutover = match options.cutover {
            CutoverChoice::Automatic => "automatic, once the copy is verified",
            CutoverChoice::Manual => "manual, once the copy is verified and approved",
        };
        rows.push(("Cutover", cutover.to_owned()));
        let rollback = match options.rollback_window.unwrap_or(0) {
            0 => format!("none; the slots are deleted from {source} after the cutover"),
            seconds => format!(
                "possible for {} after the cutover; then the slots are deleted from {source}",
                long_duration(seconds.into())
            ),
        };
        rows.push(("Rollback", rollback));
        let risks = risks(observed, request, options);
        rows.extend(risks.into_iter().map(|risk| ("Warning", risk)));
    }
    if has_unknown_standbys(observed, request, estimate) {
        let Movement { source, target, .. } = &request.movement;
        let warning = format!(
            "the nodes cannot see how far the standbys of {target} are, so the cleanup of {source} waits for only 5 \
             minutes ({}); a failover to a standby that is further behind loses these slots",
            AWAITING_STANDBYS.code
        );
        rows.push(("Standbys", warning));
    }
    // The nodes estimate it as if it ran alone.
    let obstacle = estimate.obstacle.as_ref();
    if let Some(first) = ahead(observed, &request.movement) {
        rows.push(("Queued", format!("behind {} ({})", first.name, first.phase)));
    } else if let Some(cause) =
        obstacle.filter(|cause| cause.code != ONE_AT_A_TIME.code || observed.repartitions.is_empty())
    {
        rows.push((
            "Warning",
            format!("cannot start yet: {} {}", cause.code, cause.detail),
        ));
    }
    rows.iter()
        .flat_map(|(label, text)| super::screen::field(label, text))
        .collect()
}

/// Returns the warnings about the two databases.
fn risks(observed: &Observation, request: &Request, options: &StartOptions) -> Vec<String> {
    let Movement { source, target, .. } = &request.movement;
    let causes = || {
        let replies = observed.nodes.iter().filter_map(|node| node.reply.as_ref());
        let causes = replies.flat_map(|reply| &reply.causes);
        causes.map(|cause| (cause.code.as_str(), cause.detail.as_str()))
    };
    let mut risks = Vec::from_iter(move_warnings::unflushed(causes(), source, target));
    if options.rollback_window.unwrap_or(0) > 0 {
        let reverse = move_warnings::unflushed(causes(), target, source);
        risks.extend(reverse.map(|risk| format!("in a rollback: {risk}")));
    }
    // No node has seen a new database yet. It will be a file beside the cluster's other SQLite files.
    let is_new_neighbour = request.new_database && observed.kind_of(source) == "SQLite";
    let mut told = observed.told_of(target);
    if is_new_neighbour || told.any(|database| database.shares_disk_with.contains(source)) {
        risks.push(move_warnings::shared_disk(source, target));
    }
    risks
}

/// On Kubernetes there is no estimate, and the nodes' status tells instead.
fn has_unknown_standbys(observed: &Observation, request: &Request, estimate: &Estimate) -> bool {
    let mut told = observed.told_of(&request.movement.target);
    let is_unknown = match estimate.rows {
        Some(_) => estimate.standbys_unknown,
        None => told.any(|database| database.standbys_unknown),
    };
    is_unknown && request.movement.moves_data()
}

/// Returns the duration and the disk space. If only the rows or the bytes are known, the other follows from
/// it.
fn needs(
    observed: &Observation,
    request: &Request,
    options: &StartOptions,
    estimate: &Estimate,
) -> Option<[(&'static str, String); 2]> {
    let share = request.approximate_bytes(observed);
    let rows = estimate.rows.or(share.map(|share| share / ASSUMED_ROW_BYTES))?;
    let space = share.unwrap_or(rows.saturating_mul(ASSUMED_ROW_BYTES));
    let limit = u64::from(options.rows_per_second);
    let unlimited = estimate
        .seconds
        .filter(|_| limit == 0)
        .unwrap_or(rows / ASSUMED_COPY_RATE);
    let copy = rows.checked_div(limit).unwrap_or(0).max(unlimited);
    // Verification and cleanup have no rate limit.
    let total = long_duration((copy + LATER_PHASES_PER_COPY * unlimited).max(1));
    let target = &request.movement.target;
    Some([
        (
            "Duration",
            format!("about {total} with verification and cleanup; longer on a busy database"),
        ),
        (
            "Disk",
            format!("about {} in {target}, plus its write-ahead log", bytes(space)),
        ),
    ])
}

fn size(observed: &Observation, request: &Request, estimate: &Estimate) -> String {
    let share = request.approximate_bytes(observed).map(bytes);
    match (estimate.rows, share) {
        (Some(rows), _) => {
            let time = estimate
                .seconds
                .map(|seconds| format!(", about {} to copy", long_duration(seconds.max(1))));
            format!("{} rows{}", count(rows), time.unwrap_or_default())
        }
        (_, Some(share)) => format!(
            "about {share}, from the slots' share of {}",
            request.movement.source
        ),
        (_, None) => "not available".to_owned(),
    }
}
