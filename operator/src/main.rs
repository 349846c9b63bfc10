//! Entry point of `tim-operator`: wires settings, telemetry, API server, lease and the controllers.

mod carry_out;
mod check;
mod context;
mod controllers;
mod describe;
mod drift;
mod events;
mod failure;
mod gauges;
mod health;
mod kinds;
mod leadership;
mod log;
mod node_links;
mod observe;
mod operations;
mod readiness;
mod secrets;
mod settings;

use anyhow::Context as _;
use clap::Parser as _;
use context::Context;
use leadership::Leadership;
use settings::{Command, Settings};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::command_line::UNEXPECTED;

/// Time limit for flushing telemetry at exit.
const TELEMETRY_SHUTDOWN: Duration = Duration::from_secs(3);

// The allocator keeps freed memory for each thread, so every further worker would retain the buffers of a
// whole scrape.
#[tokio::main(worker_threads = 1)]
async fn main() -> ExitCode {
    let settings = Settings::parse();
    if let Some(Command::Check { url }) = &settings.command {
        return check::run(url).await;
    }
    match run(settings).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(
                code = UNEXPECTED.code,
                error = format!("{error:#}"),
                "the operator is exiting"
            );
            ExitCode::FAILURE
        }
    }
}

async fn run(settings: Settings) -> anyhow::Result<()> {
    rustls::crypto::aws_lc_rs::default_provider()
        .install_default()
        .ok();
    let telemetry = tim_telemetry::start(&settings.telemetry()).context("start telemetry")?;
    let health = Arc::new(health::Health::default());
    let mut probes = tokio::spawn(health::serve(
        settings.listen,
        Arc::clone(&health),
        telemetry.scrape(),
    ));

    let outcome = tokio::select! {
        outcome = act(&settings, &health) => outcome,
        outcome = &mut probes => outcome.context("run the probe server")?,
    };
    telemetry.shutdown(TELEMETRY_SHUTDOWN).await;
    outcome
}

/// Waits for the API server, the CRDs and the lease, then runs the controllers until shutdown or loss of the
/// lease.
async fn act(settings: &Settings, health: &health::Health) -> anyhow::Result<()> {
    let connection = tim_kube::Connection::infer()
        .await
        .context("find the API server")?;
    let client = connection.client().context("create the API client")?;
    let stop = controllers::stop_token()?;
    let leadership = tokio::select! {
        asked = async {
            readiness::wait_for_resources(&client).await;
            health.set_ready(true);
            let mut leadership = Leadership::ask(client.clone(), settings).await?;
            leadership.acquired().await?;
            anyhow::Ok(leadership)
        } => asked?,
        () = stop.cancelled() => return Ok(()),
    };
    let context = Arc::new(Context::new(client, settings));
    let finished = controllers::run(context, settings, stop);
    tokio::select! {
        () = leadership.lost() => anyhow::bail!("lost the leader lease; exiting to restart"),
        () = finished => {}
    }
    leadership.give_back().await;
    Ok(())
}
