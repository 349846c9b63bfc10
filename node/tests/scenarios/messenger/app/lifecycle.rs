//! Runs the scenarios of `node/clients/lifecycle` on both app layers. `common.txt` there describes their
//! language.
//!
//! `TIM_TEST_LIFECYCLE` selects the scenarios whose file or name contains it.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "tests stop at the first failure"
)]
#![allow(clippy::print_stderr, reason = "each failed scenario is reported")]

mod runner;
mod rust_app;
mod script;
mod typescript_app;

use std::path::Path;

use futures::StreamExt as _;
use tim_test_support::push::PushReceiver;

use self::runner::{Layer, Runner};
use self::script::Script;
use crate::support::TestCluster;
use crate::support::administered::Administered;

/// Relative to the crate, where Cargo runs its tests.
const DIRECTORY: &str = "clients/lifecycle";
/// Scenarios mostly wait, so several share the node.
const CONCURRENT_SCENARIOS: usize = 6;

async fn run(layer: Layer) {
    let directory = Path::new(DIRECTORY).canonicalize().unwrap();
    let cluster = TestCluster::prepare(1, &["d0"]).with_attachments("");
    let push = PushReceiver::start().await.unwrap();
    let secret = cluster.directory.path().join("issuer-secret");
    std::fs::write(&secret, runner::ISSUER_SECRET).unwrap();
    let config = std::fs::read_to_string(directory.join("node.toml")).unwrap();
    let config = config.replace("$secret_file", secret.to_str().unwrap()) + &push.config();
    let node = Box::pin(Administered::start_on(cluster, &config)).await;

    let script = Script::read(&directory);
    let filter = std::env::var("TIM_TEST_LIFECYCLE").unwrap_or_default();
    let scenarios = script.scenarios().filter(|it| it.to_string().contains(&filter));
    let runs = scenarios.enumerate().map(|(index, scenario)| {
        let mut runner = Runner::new(&script, &node, &layer);
        runner.set("run", index.to_string());
        runner.set("push", push.endpoint(&index.to_string()));
        async move {
            let outcome = runner.run(&scenario.steps).await;
            if let Err(failure) = &outcome {
                eprintln!("FAILED {scenario}\n  {failure}");
            }
            outcome.is_ok()
        }
    });
    let runs = futures::stream::iter(runs).buffer_unordered(CONCURRENT_SCENARIOS);
    let passed: Vec<bool> = runs.collect().await;
    assert!(!passed.is_empty(), "no scenario matches {filter:?}");
    let failures = passed.iter().filter(|has_passed| !**has_passed).count();
    assert!(failures == 0, "{failures} of {} scenarios failed", passed.len());
}

#[tim_macros::scenario]
async fn rust_layer_passes_every_scenario() {
    Box::pin(run(Layer::Rust)).await;
}

#[tokio::test]
#[ignore = "needs Node and its package ws; run by e2e/test-all.sh processes"]
async fn typescript_layer_passes_every_scenario() {
    let output = tempfile::TempDir::new().unwrap();
    let program = typescript_app::bundle(Path::new(DIRECTORY), output.path());
    Box::pin(run(Layer::TypeScript(program))).await;
}
