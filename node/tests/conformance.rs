//! The client protocol, statement by statement: bytes in, bytes out, in both encodings, on one node and on
//! three, over SQLite, PostgreSQL and MariaDB.
//!
//! ```text
//! cargo test --test conformance                                  # SQLite and Thrift
//! cargo test --test conformance -- --ignored --skip ::full_      # PostgreSQL, MariaDB, JSON and federation
//! cargo test --test conformance -- --include-ignored sqlite-3    # filter by name
//! ```
//!
//! Rules that need their own configuration are tested by scenarios: the ping timeout in `sessions.rs`,
//! disabled offline presence in `webhooks.rs`, the limits in `hostility`, and the admin APIs in
//! `administration`.
//!
//! A test's name consists of the deployment, the encoding, the topic and the statement. With three nodes,
//! sender and recipient use different ones. Each test creates its own accounts, so the tests share their
//! clusters.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "tests stop at the first surprise"
)]

#[allow(
    unreachable_pub,
    missing_docs,
    clippy::unwrap_used,
    reason = "part of the test"
)]
mod statements;
mod support;
mod work;

use libtest_mimic::{Arguments, Trial};
use statements::stage::{Deployment, ENCODINGS, Stage};
use std::process::ExitCode;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Statements that wait for a timer run in addition to these.
const TESTS_AT_ONCE: usize = 6;
static PERMITS: Semaphore = Semaphore::const_new(TESTS_AT_ONCE);

/// Every engine, both encodings and both cluster sizes at least once. The other combinations get the prefix
/// `full_`. Plain `cargo test` runs only the first.
const DEFAULT_MATRIX: [(&str, &str); 4] = [
    ("sqlite-3", "thrift"),
    ("federated-1", "json"),
    ("postgresql-3", "thrift"),
    ("mariadb-3", "json"),
];

fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    let waiting = statements::all()
        .iter()
        .filter(|statement| statement.waits)
        .count();
    arguments.test_threads.get_or_insert(TESTS_AT_ONCE + waiting);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    let runtime = Arc::new(runtime);
    let mut trials = vec![work::trial()];
    // Only its trials hold a deployment, so it stops, and its logs are checked, with the last of them.
    for deployment in Deployment::all().map(Arc::new) {
        for (encoding, encoding_name) in ENCODINGS {
            let is_default = DEFAULT_MATRIX.contains(&(deployment.title, encoding_name));
            let prefix = if is_default { "" } else { "full_" };
            let is_ignored = (deployment.title, encoding_name) != DEFAULT_MATRIX[0];
            for statement in statements::all() {
                let deployment = Arc::clone(&deployment);
                let runtime = Arc::clone(&runtime);
                let name = format!(
                    "{}::{prefix}{encoding_name} {} {}",
                    deployment.title, statement.topic, statement.says
                );
                let trial = Trial::test(name, move || {
                    runtime.block_on(async {
                        let stage = Stage::new(deployment.running().await, encoding);
                        let _permit = if statement.waits {
                            None
                        } else {
                            Some(PERMITS.acquire().await.unwrap())
                        };
                        (statement.check)(&stage).await;
                    });
                    Ok(())
                });
                trials.push(trial.with_ignored_flag(is_ignored));
            }
        }
    }
    libtest_mimic::run(&arguments, trials).exit_code()
}
