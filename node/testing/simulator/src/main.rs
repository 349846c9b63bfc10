//! Runs the simulator over many seeds.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use anyhow::{Context, bail};
use clap::Parser;
use tim_simulator::checker::Violation;
use tim_simulator::{Mutation, Options, Part, Report, datacenters, overload, registration, run, streaming};

/// Simulates nodes, clients and databases in virtual time and checks the invariants. Each seed covers chat
/// with repartitions, a live stream, presence on busy nodes, and replication and registration in several data
/// centres.
#[derive(Debug, Parser)]
#[command(name = "tim-simulator", version)]
struct Arguments {
    /// How many seeds to run.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Virtual minutes per seed; the last two have no faults.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(3..=600))]
    minutes: u64,
    /// Plant a bug, and stop at the first seed that finds it.
    #[arg(long, value_parser = parse_mutation)]
    mutation: Option<Mutation>,
    /// Run only this seed and print every event.
    #[arg(long)]
    trace: Option<u64>,
    /// How many seeds to run in parallel.
    #[arg(long, default_value_t = 2)]
    threads: u64,
    /// Simulate only the data centres.
    #[arg(long, conflicts_with = "mutation")]
    datacenters: bool,
    /// Print the simulated latencies between data centres next to their targets, and exit.
    #[arg(long, exclusive = true)]
    targets: bool,
}

impl Arguments {
    /// Returns the only part to simulate, if not all.
    fn only(&self) -> Option<Part> {
        let planted = self.mutation.map(Mutation::part);
        planted.or(self.datacenters.then_some(Part::DataCenters))
    }
}

fn parse_mutation(name: &str) -> Result<Mutation, String> {
    if !cfg!(debug_assertions) {
        return Err("planted bugs need debug assertions; run `cargo sim`".to_owned());
    }
    Mutation::from_name(name).ok_or_else(|| {
        let names: Vec<&str> = Mutation::ALL.into_iter().map(Mutation::name).collect();
        format!("known are {}", names.join(", "))
    })
}

/// The reports of one seed. With a planted bug, only the part that contains it runs.
#[derive(Debug)]
struct Outcome {
    seed: u64,
    chat: Option<Report>,
    streams: Option<streaming::Report>,
    replication: Option<datacenters::Report>,
    registration: Option<registration::Report>,
    overload: Option<overload::Report>,
}

impl Outcome {
    fn of(options: &Options, only: Option<Part>) -> Self {
        let runs = |part| only.is_none_or(|only| only == part);
        Self {
            seed: options.seed,
            chat: runs(Part::Chat).then(|| run(options)),
            streams: runs(Part::Streaming).then(|| streaming::run(options)),
            replication: runs(Part::DataCenters).then(|| datacenters::run(options)),
            registration: (runs(Part::Registration)
                || (runs(Part::DataCenters) && options.mutation.is_none()))
            .then(|| registration::run(options)),
            overload: runs(Part::Overload).then(|| overload::run(options, overload::Scenario::SMALL)),
        }
    }

    fn violations(&self) -> impl Iterator<Item = &Violation> {
        let chat = self.chat.iter().flat_map(|chat| &chat.violations);
        let streams = self.streams.iter().flat_map(|streams| &streams.violations);
        let replication = self.replication.iter().flat_map(|report| &report.violations);
        let registration = self.registration.iter().flat_map(|report| &report.violations);
        let overload = self.overload.iter().flat_map(|report| &report.violations);
        chat.chain(streams)
            .chain(replication)
            .chain(registration)
            .chain(overload)
    }

    fn is_good(&self) -> bool {
        self.violations().next().is_none()
    }
}

/// Totals over all seeds.
#[derive(Debug, Default)]
struct Sum {
    runs: u64,
    events: u64,
    stored: u64,
    delivered: u64,
    faults: u64,
    repartitions: u64,
    written: u64,
    pushed: u64,
    heard: u64,
    replication: BTreeMap<&'static str, u64>,
    broken: BTreeMap<u64, Outcome>,
}

impl Sum {
    fn add(&mut self, outcome: Outcome) {
        self.runs += 1;
        if let Some(chat) = &outcome.chat {
            self.events += chat.events;
            self.stored += chat.stored;
            self.delivered += chat.delivered;
            self.faults += chat.faults;
            let ended = chat.repartitions;
            self.written += ended.writes;
            self.repartitions += ended.splits
                + ended.moves
                + ended.merges
                + ended.divides
                + ended.rollbacks
                + ended.cancellations;
        }
        if let Some(streams) = &outcome.streams {
            self.events += streams.events;
            self.faults += streams.faults;
            self.pushed += streams.pushed;
            self.heard += streams.heard;
        }
        if let Some(replication) = &outcome.replication {
            self.events += replication.events;
            for (name, count) in replication.coverage.counts() {
                *self.replication.entry(name).or_default() += count;
            }
        }
        self.events += outcome.registration.as_ref().map_or(0, |report| report.events);
        if !outcome.is_good() {
            self.broken.insert(outcome.seed, outcome);
        }
    }
}

fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    if arguments.targets {
        return Ok(show_targets());
    }
    let only = arguments.only();
    let options = |seed, trace| Options {
        seed,
        minutes: arguments.minutes,
        mutation: arguments.mutation,
        trace,
    };
    if let Some(seed) = arguments.trace {
        let outcome = Outcome::of(&options(seed, true), only);
        show(&outcome);
        return Ok(code(outcome.is_good()));
    }
    let end = arguments
        .from
        .checked_add(arguments.seeds)
        .context("more seeds than there are numbers")?;
    if arguments.threads == 0 {
        bail!("no seed can run on 0 threads");
    }
    let next = AtomicU64::new(arguments.from);
    let sum = Mutex::new(Sum::default());
    let started = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..arguments.threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end {
                        break;
                    }
                    let outcome = Outcome::of(&options(seed, false), only);
                    let mut sum = sum.lock().unwrap_or_else(PoisonError::into_inner);
                    sum.add(outcome);
                    progress(&sum, arguments.seeds, started);
                    if arguments.mutation.is_some() && !sum.broken.is_empty() {
                        next.store(end, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    let sum = sum.into_inner().unwrap_or_else(PoisonError::into_inner);
    Ok(summary(&arguments, &sum, started))
}

#[allow(clippy::print_stderr, reason = "progress is for the person who waits")]
fn progress(sum: &Sum, seeds: u64, started: Instant) {
    if sum.runs.is_multiple_of(10) || sum.runs == seeds {
        let broken = sum.broken.len();
        eprintln!(
            "{}/{seeds} seeds, {broken} broken, {:.0} s",
            sum.runs,
            started.elapsed().as_secs_f64()
        );
    }
}

#[allow(clippy::print_stdout, reason = "the result is the output")]
fn summary(arguments: &Arguments, sum: &Sum, started: Instant) -> ExitCode {
    for outcome in sum.broken.values().take(5) {
        show(outcome);
    }
    if arguments.only() == Some(Part::DataCenters) {
        let seconds = started.elapsed().as_secs_f64();
        println!("{} seeds in {seconds:.1} s: {} events", sum.runs, sum.events);
    } else {
        println!(
            "{} seeds of {} virtual minutes in {:.1} s: {} events, {} faults, {} entries stored, {} handed to clients, \
         {} repartitions under {} writes, {} frames pushed and {} heard",
            sum.runs,
            arguments.minutes,
            started.elapsed().as_secs_f64(),
            sum.events,
            sum.faults,
            sum.stored,
            sum.delivered,
            sum.repartitions,
            sum.written,
            sum.pushed,
            sum.heard
        );
    }
    if !sum.replication.is_empty() {
        let counts = sum
            .replication
            .iter()
            .map(|(name, count)| format!("{count} {name}"));
        println!("data centres: {}", counts.collect::<Vec<_>>().join(", "));
    }
    match (arguments.mutation, sum.broken.keys().next()) {
        (None, None) => println!("no violation"),
        (None, Some(first)) => println!("{} seeds with violations, the first is {first}", sum.broken.len()),
        (Some(mutation), Some(first)) => println!("{} found by seed {first}", mutation.name()),
        (Some(mutation), None) => println!("{} was NOT found", mutation.name()),
    }
    code(sum.broken.is_empty() != arguments.mutation.is_some())
}

#[allow(clippy::print_stdout, reason = "the result is the output")]
fn show(outcome: &Outcome) {
    let seed = outcome.seed;
    if let Some(chat) = &outcome.chat {
        println!(
            "seed {seed}: {} events, trace {:016x}, {} stored, {} handed on",
            chat.events, chat.trace_hash, chat.stored, chat.delivered
        );
    }
    if let Some(report) = &outcome.registration {
        println!(
            "seed {seed}: {} events, trace {:016x}, {} accounts created by vote, {} handovers",
            report.events, report.trace_hash, report.created_by_vote, report.handovers
        );
    }
    if let Some(streams) = &outcome.streams {
        println!(
            "seed {seed}: {} events, trace {:016x}, {} frames pushed, {} heard, {} faults",
            streams.events, streams.trace_hash, streams.pushed, streams.heard, streams.faults
        );
    }
    if let Some(replication) = &outcome.replication {
        println!(
            "seed {seed}: {} events, trace {:016x}, {} created and {} merged in data centres",
            replication.events,
            replication.trace_hash,
            replication.coverage.created,
            replication.coverage.merged
        );
    }
    for violation in outcome.violations() {
        println!(
            "  {} at {:.3} s: {}",
            violation.invariant,
            violation.at as f64 / 1e6,
            violation.what
        );
    }
}

#[allow(clippy::print_stdout, reason = "the result is the output")]
fn show_targets() -> ExitCode {
    let measurements = datacenters::targets::measure();
    print!("{measurements}");
    code(
        measurements
            .latencies
            .iter()
            .all(datacenters::targets::Latency::is_met),
    )
}

fn code(good: bool) -> ExitCode {
    if good {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
