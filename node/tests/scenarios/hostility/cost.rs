//! The cost of a request grows with its response, not with the stored content. `cost/operations.txt` lists
//! every operation, and "Cost of a request" in docs/reference/memory.md states the bounds.

#![allow(clippy::unwrap_used, clippy::panic, clippy::print_stdout, reason = "tests")]

mod cases;
mod fixture;
mod meter;

use crate::support::TestCluster;
use crate::support::people::PRIVATE;
use crate::support::receiver::Receiver;
use fixture::{Fixture, Scale};
use meter::{Cost, Meter};
use std::ops::Range;

const KIB: usize = 1 << 10;
const MIB: usize = KIB * KIB;
/// Sessions, the first of which runs an operation alone.
const SESSIONS: usize = 21;
/// The memory of any number of concurrent requests, in the largest messages, and per byte of their responses.
const MEMORY_MESSAGES: usize = 16;
const MEMORY_PER_RESPONSE_BYTE: usize = 6;
/// The bytes that may be read per byte of the response, on top of the operation's own allowance.
const READS_PER_RESPONSE_BYTE: usize = 2;
/// The allowance of a backlog, whose first round reads a message of ten conversations.
const BACKLOG_READS: usize = 12;

/// Prints each measurement, and collects those that exceed a bound.
struct Report {
    scale: Scale,
    violations: Vec<String>,
}

impl Report {
    /// `reads` is the allowance of all requests together, in messages.
    fn add(&mut self, what: &str, cost: Cost, response_bytes: usize, reads: usize) {
        let message_bytes = self.scale.message_bytes;
        // A process's allocator retains freed memory.
        let slack = if self.scale.is_full { 2 } else { 1 };
        let memory_max =
            slack * (MEMORY_MESSAGES * message_bytes + MEMORY_PER_RESPONSE_BYTE * response_bytes);
        let read_max = reads * message_bytes + READS_PER_RESPONSE_BYTE * response_bytes;
        println!(
            "{:>8} KiB peak {:>8} KiB read {:>8} KiB response {:>6} ms CPU  {what}",
            cost.peak_bytes / KIB,
            cost.read_bytes / KIB,
            response_bytes / KIB,
            cost.cpu_millis,
        );
        for (verb, bytes, max) in [
            ("held", cost.peak_bytes, memory_max),
            ("read", cost.read_bytes, read_max),
        ] {
            if bytes > max {
                let used = bytes / KIB;
                let max = max / KIB;
                self.violations
                    .push(format!("{what}: {verb} {used} KiB; the bound is {max} KiB"));
            }
        }
    }
}

async fn measure_every_operation(scale: Scale) {
    let mut fixture = Box::pin(Fixture::fill(scale)).await;
    let pid = scale.is_full.then(|| fixture.admin.cluster.pid(0));
    let mut report = Report {
        scale,
        violations: Vec::new(),
    };
    let meter = Meter::start(pid);
    let bytes = fixture.receive_backlog().await;
    report.add("offline messages", meter.stop(), bytes, BACKLOG_READS);
    for case in cases::all() {
        let rounds: [Range<usize>; 2] = [0..1, 1..SESSIONS];
        let count = if scale.is_full || case.is_repeated { 2 } else { 1 };
        for sessions in rounds.into_iter().take(count) {
            let meter = Meter::start(pid);
            let outcomes = Box::pin(fixture.run(&case, sessions)).await;
            let cost = meter.stop();
            let what = format!("{} × {}", outcomes.len(), case.name);
            let bytes: usize = outcomes.iter().map(|outcome| outcome.bytes).sum();
            report.add(&what, cost, bytes, outcomes.len() * case.reads);
            // Concurrent requests may conflict with each other or meet a limit.
            if let ([outcome], false) = (&outcomes[..], case.may_be_refused)
                && let Some(refusal) = &outcome.refusal
            {
                report.violations.push(format!("{what}: refused with {refusal}"));
            }
        }
    }
    assert!(report.violations.is_empty(), "{}", report.violations.join("\n"));
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn every_operation_costs_in_proportion_to_its_response() {
    let scale = Scale {
        // Just larger than a page.
        message_bytes: MIB + 64 * KIB,
        reactions: 2,
        is_full: false,
    };
    Box::pin(measure_every_operation(scale)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn full_every_operation_stays_within_its_bounds_at_the_default_limits() {
    let scale = Scale {
        message_bytes: 7_900_000,
        // The table adds the last one.
        reactions: tim_core::conversation::MAX_REACTIONS - 1,
        is_full: true,
    };
    Box::pin(measure_every_operation(scale)).await;
}

#[tim_macros::scenario]
async fn webhook_request_holds_at_most_a_page_of_content() {
    const MESSAGES: usize = 3;
    let receiver = Receiver::start().await;
    let text = "x".repeat(600 * KIB);
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let port = receiver.port;
    let secret = cluster.directory.path().join("webhook.secret");
    std::fs::write(&secret, "only the two of us know").unwrap();
    cluster.extra = format!(
        "[webhooks]\nurl = \"http://127.0.0.1:{port}/hook\"\nsecret_file = {secret:?}\ninclude_content = true\n"
    );
    cluster.run_all().await;
    let mut alice = cluster.person(0, "alice").await;
    alice.offline().await;
    let room = alice.new_room(PRIVATE, &[]).await;
    for _ in 0..MESSAGES {
        alice.send_text_in(&room, &text).await;
    }
    let sizes =
        |receiver: &Receiver| Vec::from_iter(receiver.requests("/hook").iter().map(|told| told.body.len()));
    let has_all = |receiver: &Receiver| sizes(receiver).iter().sum::<usize>() >= MESSAGES * text.len();
    receiver.until("all content", has_all).await;
    let sizes = sizes(&receiver);
    assert!(sizes.iter().all(|bytes| *bytes <= MIB), "{sizes:?}");
}
