//! `tim bench`: benchmarks any server that implements the tim protocol, and checks that no message is lost,
//! duplicated or reordered.
//!
//! ```text
//!   accounts ──▶ load (direct, rooms, idle, ...) ──▶ measured + checker ──▶ report, exit code
//! ```
//!
//! Results count only if delivery was correct, so the checker decides the exit code.

mod accounts;
mod app;
mod arriving;
mod audience;
mod direct;
mod encrypted;
mod existing;
mod idle;
mod logins;
mod mailboxes;
mod measured;
mod pace;
mod pairs;
mod payload;
mod place;
mod private;
mod reconnect;
mod relay;
mod report;
mod room_lane;
mod room_setup;
mod rooms;
mod sending;
mod server_load;
mod sessions;
mod storm;
mod unauthenticated;

pub use report::BenchDocument;

use crate::arguments::{BenchArguments, BenchClients, BenchEncoding, BenchLoad, Global};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::write_document;
use crate::terminal::Terminal;
use accounts::{BenchAccounts, LoggedIn};
use app::AppOptions;
use existing::Existing;
use measured::Live;
use pace::Pace;
use place::{LocalNode, Place};
use report::{Figures, Setting};
use server_load::ServerLoad;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tim_catalogue::command_line;
use tim_client::{Address, Options, Server};
use tim_local::directory::ClusterDirectory;
use unauthenticated::UnauthenticatedConnections;

/// Interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// State shared by all workloads.
struct Bench<'a> {
    arguments: &'a BenchArguments,
    terminal: Terminal,
    /// The addresses of all nodes, and their TLS trust.
    everywhere: Server,
    addresses: Vec<Address>,
    accounts: BenchAccounts,
    live: Arc<Live>,
    /// Set if the target is a local cluster.
    folder: Option<ClusterDirectory>,
    /// The nodes of the local cluster.
    nodes: Vec<LocalNode>,
    /// Processes whose memory and CPU time are measured.
    pids: Vec<u32>,
}

/// Rejects flags that the workload would ignore.
fn validate(arguments: &BenchArguments) -> Outcome<()> {
    AppOptions::validate(arguments)?;
    if arguments.sync_lists && arguments.load != BenchLoad::Reconnect {
        let failure = Failure::usage("--sync-lists applies only to the reconnect workload");
        return Err(failure.remedy("run tim bench reconnect, or remove the flag"));
    }
    if (arguments.arrival.is_some() || arguments.churn.is_some()) && arguments.load != BenchLoad::Audience {
        let failure = Failure::usage("--arrival and --churn apply only to the audience workload");
        return Err(failure.remedy("run tim bench audience, or remove the flag"));
    }
    let uses_mailboxes = matches!(arguments.load, BenchLoad::Mailboxes | BenchLoad::Private);
    if uses_mailboxes && arguments.encoding != BenchEncoding::Thrift {
        let failure = Failure::usage("the mailboxes and private workloads support only Thrift");
        return Err(failure.remedy("remove --encoding"));
    }
    Ok(())
}

/// Runs a benchmark and prints its report.
///
/// # Errors
/// No server responds, the server refuses the accounts, or a message was lost, duplicated or reordered (exit
/// 1).
pub async fn run(terminal: &Terminal, global: &Global, arguments: &BenchArguments) -> Outcome {
    validate(arguments)?;
    tim_environment::open_files::raise_limit();
    let arguments = &with_rate(arguments);
    let place = Place::find(global, arguments).await?;
    terminal.message(format!("{} · {}", place.shown, describe(arguments)));
    // Only `cargo tim` enables this feature.
    if cfg!(feature = "test-features") {
        terminal.message(
            "`cargo tim` is not optimised. For benchmarks, run `up` and `bench` with `cargo tim-release`.",
        );
    }
    let bench = Bench::of(arguments, terminal, place)?;
    let server = ServerLoad::new(bench.pids.clone());
    let progress = tokio::spawn(say_progress(terminal.clone(), Arc::clone(&bench.live)));
    let strangers =
        UnauthenticatedConnections::come(arguments.strangers, &bench.addresses, &bench.live).await;
    let measured = match arguments.load {
        BenchLoad::Direct => direct::run(&bench, &server).await,
        BenchLoad::Relay => relay::run(&bench, &server).await,
        BenchLoad::Rooms => rooms::run(&bench, &server).await,
        BenchLoad::Audience => audience::run(&bench, &server).await,
        BenchLoad::Idle => idle::run(&bench, &server).await,
        BenchLoad::Reconnect => reconnect::run(&bench, &server).await,
        BenchLoad::Logins => logins::run(&bench, &server).await,
        BenchLoad::Storm => storm::run(&bench, &server).await,
        BenchLoad::Encrypted => encrypted::run(&bench, &server).await,
        BenchLoad::Mailboxes => mailboxes::run(&bench, &server).await,
        BenchLoad::Private => private::run(&bench, &server).await,
        BenchLoad::App => app::run(&bench, &server).await,
    };
    progress.abort();
    let figures = Figures {
        strangers: strangers.n_open(),
        ..measured?
    };
    let setting = Setting::of(arguments, &bench.addresses);
    finish(terminal, global, setting, figures)
}

/// Applies the default rate of the workloads that always send at a fixed rate.
fn with_rate(arguments: &BenchArguments) -> BenchArguments {
    let mut arguments = arguments.clone();
    arguments.rate = arguments.rate.or(match arguments.load {
        BenchLoad::Storm => Some(storm::MESSAGES_PER_SECOND),
        BenchLoad::App => Some(app::MESSAGES_PER_SECOND),
        BenchLoad::Audience if arguments.churn.is_none() => Some(audience::MESSAGES_PER_SECOND),
        _ => None,
    });
    arguments
}

fn finish(terminal: &Terminal, global: &Global, setting: Setting, figures: Figures) -> Outcome {
    let violations = figures.checks.violations();
    let document = BenchDocument::new(setting, figures);
    if global.output.is_document() {
        write_document(terminal, global.output, &document)?;
    } else {
        document.lines().iter().for_each(|line| terminal.result(line));
    }
    if violations.is_empty() {
        return Ok(Exit::Done);
    }
    Err(Failure::new(&command_line::CHECK_FAILED, violations.join(", ")))
}

fn describe(arguments: &BenchArguments) -> String {
    let pace = arguments.rate.map_or_else(
        || format!("unthrottled, {} in flight per sender", arguments.window),
        |rate| format!("{rate} per second"),
    );
    let seconds = arguments.duration.as_secs_f64();
    match arguments.load {
        BenchLoad::Direct => format!("direct: {} pairs, {pace}, {seconds} s", arguments.pairs),
        BenchLoad::Relay => format!("relay: {} pairs, {pace}, {seconds} s", arguments.pairs),
        BenchLoad::Mailboxes => format!("mailboxes: {} pairs, {pace}, {seconds} s", arguments.pairs),
        BenchLoad::Private => format!("private: one message at a time, {seconds} s"),
        BenchLoad::Rooms => {
            let rooms = arguments.rooms;
            let members = arguments.members;
            let absent = arguments.absent;
            let silent = arguments.silent;
            format!(
                "rooms: {rooms} with {members} members online ({silent} silent), {absent} offline; \
                 {pace}, {seconds} s"
            )
        }
        BenchLoad::Audience => {
            let work = arguments
                .churn
                .map_or(pace, |rate| format!("{rate} replaced per second"));
            format!("audience: {} guests, {work}, {seconds} s", arguments.sessions)
        }
        BenchLoad::Idle => format!("idle: {} sessions, {seconds} s", arguments.sessions),
        BenchLoad::Reconnect => format!(
            "reconnect: failover of {} sessions from one node",
            arguments.sessions
        ),
        BenchLoad::Logins => format!("logins: {} accounts, {pace}, {seconds} s", arguments.sessions),
        BenchLoad::Encrypted => format!(
            "encrypted: {} messages, then a room of {} members",
            arguments.messages, arguments.members
        ),
        BenchLoad::App => {
            let clients = report::name(&AppOptions::of(arguments).clients);
            format!(
                "app: {} {clients} clients, {pace}, {seconds} s",
                arguments.sessions
            )
        }
        BenchLoad::Storm => {
            let pairs = arguments.pairs;
            format!("storm: {pairs} pairs, {pace}, {seconds} s baseline, then {seconds} s with sign-ups")
        }
    }
}

impl<'a> Bench<'a> {
    fn of(arguments: &'a BenchArguments, terminal: &Terminal, place: Place) -> Outcome<Self> {
        let addresses = place.server.addresses.clone();
        let key = place.key.clone();
        let existing = Existing::read(arguments)?;
        let open = |key: &str| BenchAccounts::open(&place.accounts_file, key, arguments.login_wait, existing);
        let accounts = if arguments.load == BenchLoad::App {
            open(&format!("{key} {}", AppOptions::of(arguments).accounts_key()))?
                .opted_in(arguments.clients != Some(BenchClients::Bare))
        } else if arguments.sync_lists {
            open(&key)?.opted_in(false)
        } else {
            open(&key)?
        };
        Ok(Self {
            arguments,
            terminal: terminal.clone(),
            accounts: accounts
                .with_encoding(arguments.encoding)
                .admitted_by(arguments.invitation_code.clone(), place.administered),
            addresses,
            everywhere: place.server,
            live: Arc::default(),
            folder: place.folder,
            nodes: place.nodes,
            pids: place.pids,
        })
    }

    /// Returns the addresses rotated for client `number`, so that clients spread evenly over the nodes, and
    /// after a failure over the remaining ones.
    fn server(&self, number: usize) -> Server {
        let mut server = self.everywhere.clone();
        let nodes = server.addresses.len().max(1);
        server.addresses.rotate_left(number % nodes);
        if let Some((_, others)) = server.addresses.split_first_mut() {
            let turn = (number / nodes) % others.len().max(1);
            others.rotate_left(turn);
        }
        server
    }

    /// Sets the options that all clients share.
    fn adjust(&self, options: &mut Options) {
        options.limits.send_timeout = self.arguments.answer_timeout;
    }

    /// Registers `count` accounts, unless an earlier run did.
    async fn ensure_accounts(&self, count: usize) -> Outcome<()> {
        let registered = || Live::raise(&self.live.accounts);
        self.accounts
            .ensure(count, &|number| self.server(number), registered)
            .await
    }

    /// Logs one account in, to set up a workload.
    async fn log_in(&self, number: usize) -> Outcome<LoggedIn> {
        let adjust = |options: &mut Options| {
            self.adjust(options);
            options.limits.events_max = 16_384;
        };
        self.accounts
            .log_in_when_free(number, self.server(number), &adjust)
            .await
    }

    /// Returns `--sessions`.
    fn n_sessions(&self) -> usize {
        usize::try_from(self.arguments.sessions).unwrap_or(usize::MAX)
    }

    /// Returns a sender's in-flight limit. It is high enough that only the pace limits sending.
    fn in_flight_max(&self) -> usize {
        const WITH_A_RATE: usize = 100_000;
        let window = usize::try_from(self.arguments.window).unwrap_or(usize::MAX);
        self.arguments.rate.map_or(window.max(1), |_| WITH_A_RATE)
    }

    /// Returns `--payload`.
    fn payload_bytes(&self) -> usize {
        usize::try_from(self.arguments.payload).unwrap_or(usize::MAX)
    }

    /// Returns the pace of one of `senders` senders, which share the requested rate.
    fn pace(&self, sender: usize, senders: usize, start: Instant) -> Pace {
        let rate = self.arguments.rate;
        let window = self.arguments.window;
        Pace::new(rate, window, sender, senders, start)
    }
}

async fn say_progress(terminal: Terminal, live: Arc<Live>) {
    let mut last = live.numbers();
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        let now = live.numbers();
        if let Some(line) = now.line(&last, PROGRESS_INTERVAL) {
            terminal.message(line);
        }
        last = now;
    }
}
