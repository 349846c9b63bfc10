//! Sends every request to a node with data of one size, and measures its cost.

use super::fixture::{self, Size};
use super::meter::Meter;
use super::relay::Relay;
use super::subject::{DOMAIN, Subject, section};
use super::{Sample, page, paging};
use crate::model::tenants::exchange::{self, Frames};
use crate::model::tenants::table::{Line, Values};
use crate::support::TestCluster;
use crate::support::messenger::{messenger_auth, request};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tim_test_support::database::{Kind, Server};
use tim_test_support::push::PushReceiver;
use tim_wire::extension::op;
use tim_wire::{Command, TimAuth};

/// Autovacuum and checkpoints follow real time, and would change the buffers and the log of random requests.
const SERVER_OPTIONS: [&str; 3] = [
    "--shared_preload_libraries=pg_stat_statements",
    "--autovacuum=off",
    "--checkpoint_timeout=1d",
];
/// The jobs that index messages begin ten minutes after a node's start. The status lists a job only once it
/// has run for ten seconds.
const FIRST_JOBS_SECONDS: u64 = 630;
/// The imported messages mention nobody. The one-time scan would take several round trips for each
/// conversation, and find nothing to add.
const SKIP_MENTION_SCAN: &str = "INSERT INTO tim_online_migration (name, runner, lease_until_ms, done) \
    VALUES ('j0001_index_mentions', 0, 0, 1) ON CONFLICT (name) DO UPDATE SET done = 1";
const JUMP_SECONDS: u64 = 5;
const JOB_POLL_INTERVAL: Duration = Duration::from_millis(500);
const JOB_POLLS_MAX: usize = 240;
/// Covers the work that a login or a logout defers.
const PAUSE_SECONDS: usize = 15;
const PAGES_MAX: usize = 5_000;
/// The most rounds of deliveries that follow the pages of one request.
const WINDOWS_MAX: usize = 1_000;
/// A node caches a position only if it is confirmed when a login reads it.
const WARMING_LOGINS: usize = 3;
/// Ends the name of the row for a request with all its pages.
pub(super) const ALL_PAGES: &str = ", all pages";

#[derive(Clone, Copy)]
pub(super) struct Plan<'a> {
    pub(super) usual: Size,
    /// Whether the large account and room are deleted.
    pub(super) is_full: bool,
    /// The names of the scans.
    pub(super) scans: &'a [&'a str],
    /// The keys of `growth.txt` that are not measured.
    pub(super) skipped: &'a [&'a str],
}

impl Plan<'_> {
    /// `suffix` is empty for the line itself, or [`ALL_PAGES`].
    fn skips(self, line: &Line, suffix: &str) -> bool {
        let name = format!("{}{suffix}", page::name(line));
        let request = format!("{} {}{suffix}", line.actor, line.request);
        self.skipped.iter().any(|key| *key == name || *key == request)
    }
}

/// Returns the samples at the usual size and at `factor` times that, in the same order.
pub(super) async fn measure(plan: Plan<'_>, factor: usize) -> (Vec<Sample>, Vec<Sample>) {
    let mut server = Server::start(Kind::Postgres).unwrap();
    server.restart_with(&SERVER_OPTIONS).unwrap();
    server.sql("CREATE EXTENSION pg_stat_statements").unwrap();
    let server = Arc::new(server);
    let relay = Relay::start(&server, Kind::Postgres, server.port());
    let push = Box::pin(PushReceiver::start()).await.unwrap();
    let usual = Box::pin(measure_at(plan, plan.usual, &server, &relay, &push)).await;
    let large = Box::pin(measure_at(plan, plan.usual.times(factor), &server, &relay, &push)).await;
    (usual, large)
}

async fn measure_at(
    plan: Plan<'_>,
    size: Size,
    server: &Server,
    relay: &Relay,
    push: &PushReceiver,
) -> Vec<Sample> {
    let database = server.create_database().unwrap();
    let cluster = TestCluster::prepare(1, &["d0"]).with_attachments("");
    let mut subject = Box::pin(Subject::start(cluster, relay, &relay.dsn(&database), push)).await;
    Box::pin(fixture::fill(&mut subject, size)).await;
    // Some jobs, such as that of the search filters, run at a start and then only hourly.
    Box::pin(subject.cluster.restart(0)).await;
    server.sql_in(&database, SKIP_MENTION_SCAN).unwrap();
    server.sql_in(&database, "VACUUM ANALYZE").unwrap();
    let mut meter = Box::pin(Meter::start(relay)).await;
    Box::pin(await_jobs(&subject)).await;
    // The jobs have filled further tables.
    server.sql_in(&database, "VACUUM ANALYZE").unwrap();
    meter.learn_idle().await;
    subject.meter = Some(meter);

    Box::pin(logins(&mut subject)).await;
    Box::pin(subject.registration()).await;
    Box::pin(subject.warm_up()).await;
    // The first message makes a room's home load its members.
    subject.app.run(section("sends"), &Values::new()).await;
    pause(&mut subject).await;
    // Earlier probes add conversations, and the next reader of the list would pay for loading it again.
    let mut early = super::probes();
    let reads_list = |line: &Line| line.request == "GET:/accounts/$me/blocked-accounts";
    let position = early.iter().position(reads_list).unwrap();
    let late = early.split_off(position);
    let first = Vec::from_iter(["sends", "large", "requests"].into_iter().flat_map(section));
    for lines in [first, early, late] {
        subject.app.run(section("warm"), &Values::new()).await;
        pause(&mut subject).await;
        for line in lines {
            Box::pin(send(&mut subject, plan, &line)).await;
        }
    }
    for line in section("last") {
        Box::pin(send(&mut subject, plan, &line)).await;
    }
    pause(&mut subject).await;
    Box::pin(subject.mailboxes()).await;
    if plan.is_full {
        for line in section("deletions") {
            Box::pin(send(&mut subject, plan, &line)).await;
        }
        Box::pin(subject.tenants()).await;
    }
    subject.cluster.kill(0);
    subject.samples
}

/// Lets every periodic task run once, and the jobs index the imported data.
async fn await_jobs(subject: &Subject<'_>) {
    for _ in 0..FIRST_JOBS_SECONDS / JUMP_SECONDS {
        subject.relay.jump(JUMP_SECONDS).await;
    }
    // The deleted account of the probes stays pending.
    let is_running = |job: &Value| job["name"] != "account deletion";
    for _ in 0..JOB_POLLS_MAX {
        tokio::time::sleep(JOB_POLL_INTERVAL).await;
        let status = subject.cluster.status(0).await;
        if !status["jobs"].as_array().into_iter().flatten().any(is_running) {
            return;
        }
    }
    eprintln!(
        "jobs are still running: {}",
        subject.cluster.status(0).await["jobs"]
    );
}

/// Keeps the preceding work out of the next sample.
async fn pause(subject: &mut Subject<'_>) {
    subject.app.take_deliveries().await;
    for _ in 0..PAUSE_SECONDS {
        subject.relay.settle().await;
    }
    subject.cost().await;
}

/// Logs the large account in, with nothing new for it.
async fn logins(subject: &mut Subject<'_>) {
    let port = subject.port();
    let phone = exchange::auth("me", DOMAIN);
    let tablet = TimAuth {
        domain: Some(DOMAIN.to_owned()),
        ..messenger_auth("me", Some("tablet"))
    };
    for _ in 0..WARMING_LOGINS {
        let (mut client, _) = Box::pin(exchange::log_in(port, &phone)).await;
        client.call(request(op::CONVERSATIONS)).await;
        client.close().await;
        pause(subject).await;
    }
    for (device, auth) in [("known", phone), ("new", tablet)] {
        let sync = Box::pin(async {
            let (mut client, _) = Box::pin(exchange::log_in(port, &auth)).await;
            client.call(request(op::CONVERSATIONS)).await;
            client
        });
        let name = format!(
            "{} and the first sync, {device} device",
            page::command(Command::Auth)
        );
        subject.measure(name, sync).await.close().await;
        pause(subject).await;
    }
}

/// Measures a line, and separately its later pages.
async fn send(subject: &mut Subject<'_>, plan: Plan<'_>, line: &Line) {
    if plan.skips(line, "") {
        return;
    }
    let first = subject.line(line, page::name(line)).await;
    let (sample, earlier) = subject.samples.split_last().unwrap();
    let is_repeat = earlier.iter().any(|other| other.request == sample.request);
    // Each of these pages would repeat the whole token, so requests.txt pages the list with short ones.
    let has_whole_tokens = line.request.ends_with("conversations {}");
    // A request without a session has the same later pages as one with a session.
    if !plan.skips(line, ALL_PAGES) && !is_repeat && !has_whole_tokens && line.actor != "fetch" {
        Box::pin(follow(subject, line, first)).await;
    }
}

async fn follow(subject: &mut Subject<'_>, line: &Line, mut response: Frames) {
    let mut pages = 1;
    let mut failure = None;
    while let Some(request) = paging::next(line, &subject.app.values, &response) {
        pages += 1;
        response = subject.app.send(line.actor, &request, &Values::new()).await;
        subject.relay.take();
        if !response.is_success() || pages == PAGES_MAX {
            failure = Some(format!("stopped at page {pages}: {:.600}", response.to_string()));
            break;
        }
    }
    if pages == 1 {
        return;
    }
    subject.app.capture(line, &response);
    let mut rest = subject.cost().await;
    // A session gets further deliveries only as it confirms earlier ones. The revokes of an erasure would
    // otherwise be charged to the next requests.
    let mut windows = 0;
    while !subject.app.take_deliveries().await.0.is_empty() {
        windows += 1;
        assert!(windows < WINDOWS_MAX, "deliveries never end: {}", line.request);
        rest.add(&subject.cost().await);
    }
    let sample = subject.samples.last_mut().unwrap();
    sample.rest = Some(rest);
    sample.failure = sample.failure.take().or(failure);
}
