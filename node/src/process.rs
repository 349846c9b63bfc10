//! Runs a node as a process: the Tokio runtime, global telemetry and signals.

use crate::capacity::SystemLimits;
use crate::derived::telemetry_settings;
use crate::reload::ConfigSource;
use crate::start::{Environment, Node};
use anyhow::Context;
use std::sync::Arc;
use std::time::Duration;
use tim_config::NodeConfig;
use tokio::signal::unix::{SignalKind, signal};

/// How long telemetry may take to send what is queued.
const TELEMETRY_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a node until it fails or a signal ends it.
///
/// # Errors
/// Those of [`Node::start`] and [`Node::ended`].
pub(crate) fn run(config: NodeConfig, source: ConfigSource) -> anyhow::Result<()> {
    let system = SystemLimits::claim();
    // The exporters need it before the node starts. Fails only if a provider is installed already.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("tim-node")
        .build()
        .context("start the runtime")?;
    let outcome = runtime.block_on(async {
        let telemetry = tim_telemetry::start(&telemetry_settings(&config)).context("set up telemetry")?;
        tokio::spawn(crate::saturation::probe_scheduler());
        let environment = Environment {
            clock: None,
            transport: None,
            metrics: Arc::new(telemetry.scrape()),
            source,
            system,
        };
        let outcome = Box::pin(run_until_signal(config, environment)).await;
        telemetry.shutdown(TELEMETRY_TIMEOUT).await;
        outcome
    });
    // Threads that still compute a password hash are not waited for.
    runtime.shutdown_timeout(Duration::from_millis(200));
    outcome
}

async fn run_until_signal(config: NodeConfig, environment: Environment) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    let mut node = Node::start(config, environment).await?;
    loop {
        tokio::select! {
            outcome = node.ended() => return outcome,
            _ = terminate.recv() => node.drain(),
            _ = interrupt.recv() => node.drain(),
        }
    }
}
