//! A node on a thread and a runtime of its own, on virtual time.

use super::virtual_time;
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use tim_config::secrets::{COPIES_VARIABLE, REVOCATIONS_VARIABLE};
use tim_environment::transport::Transport;
use tim_node::{ConfigSource, Environment, Node, SystemLimits};
use tokio::sync::mpsc;

/// What stands in for a signal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Drain,
    Pause,
    Resume,
}

pub(super) struct InProcess {
    /// Closing it crashes the node.
    orders: mpsc::UnboundedSender<Order>,
    /// Returns whether the node ended without an error.
    thread: JoinHandle<bool>,
}

impl InProcess {
    /// Returns once the node's ports are bound, or its start has failed.
    pub(super) fn start(
        config: PathBuf,
        log: File,
        clock: Arc<dyn tim_environment::clock::Clock>,
        transport: Arc<dyn Transport>,
        system: SystemLimits,
    ) -> Self {
        let (orders, received) = mpsc::unbounded_channel();
        let (starting, started) = std::sync::mpsc::channel::<()>();
        let thread = std::thread::spawn(move || {
            let run = || -> anyhow::Result<()> {
                let beside = |name| config.with_file_name(name).display().to_string();
                let variables = [
                    (COPIES_VARIABLE.to_owned(), beside("copies")),
                    (REVOCATIONS_VARIABLE.to_owned(), beside("revoked")),
                ];
                let source = ConfigSource {
                    files: vec![config],
                    environment: variables.into(),
                };
                let config = tim_config::load(&source.files, &source.environment);
                let config = config.map_err(|error| error.report().clone())?;
                let settings = tim_node::telemetry_settings(&config);
                let (telemetry, _logging) = tim_telemetry::start_on_thread(&settings, log.try_clone()?)?;
                let environment = Environment {
                    clock: Some(clock),
                    transport: Some(transport),
                    metrics: Arc::new(telemetry.scrape()),
                    source,
                    system,
                };
                let mut runtime = tokio::runtime::Builder::new_current_thread();
                let runtime = runtime.enable_all().start_paused(true).build()?;
                runtime.block_on(async {
                    virtual_time::follow();
                    let mut node = Node::start(config, environment).await?;
                    drop(starting);
                    let outcome = obey(&mut node, received).await;
                    if std::env::var_os("TIM_TEST_TELEMETRY").is_some() {
                        // Gauges are emitted only when they are collected.
                        telemetry.prometheus_text();
                    }
                    outcome
                })
            };
            run()
                .inspect_err(|error| drop(writeln!(&log, "{error:#}")))
                .is_ok()
        });
        let _ = started.recv();
        Self { orders, thread }
    }

    pub(super) fn order(&self, order: Order) {
        // A node that is paused within a transaction would lock the others out of a shared SQLite file.
        virtual_time::block_until_idle();
        self.orders.send(order).unwrap();
        if order == Order::Pause {
            virtual_time::block_until_idle();
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.thread.is_finished()
    }

    /// Drops all of the node's tasks if it still runs, and waits until its files are closed. Returns whether
    /// it ended well.
    pub(super) fn end(self) -> bool {
        drop(self.orders);
        let ended_well = self.thread.join().unwrap_or(false);
        virtual_time::block_until_idle();
        ended_well
    }
}

async fn obey(node: &mut Node, mut orders: mpsc::UnboundedReceiver<Order>) -> anyhow::Result<()> {
    loop {
        let order = tokio::select! {
            outcome = node.ended() => return outcome,
            order = orders.recv() => order,
        };
        match order {
            Some(Order::Drain) => node.drain(),
            Some(Order::Pause) => virtual_time::block_in_place(|| {
                futures::executor::block_on(tokio::task::unconstrained(orders.recv()));
            }),
            Some(Order::Resume) => {}
            None => return Ok(()),
        }
    }
}
