//! Runs [`tim_core::engine`], one task per shard.
//!
//! On one node, a message passes from its lane through its home to the receiving session within one task.
//! Transactions and peer calls run elsewhere and post their results back.

mod delays;
mod lookups;
mod merging;
mod spans;
mod worker;

use crate::databases::Databases;
use crate::engine::{Engine, Inputs};
use crate::metrics::Metrics;
use crate::peers::Peers;
use crate::redis_presence::RedisPresence;
use crate::session::SessionTable;
use crate::streams::Streams;
use crate::{clock, random};
use std::sync::Arc;
use tim_core::cursor_sets::CursorSets;
use tim_core::engine::{Config, Shard};
use tim_core::id::NodeName;
use tim_core::map::PartitionMap;
use tim_core::presence::{Departure, DeviceLimits, Registration};
use tim_core::view::View;
use tokio::task::JoinSet;

/// The engine's dependencies.
#[derive(Debug)]
pub struct Parts {
    pub name: NodeName,
    pub view: Arc<View>,
    pub map: Arc<PartitionMap>,
    pub sessions: Arc<SessionTable>,
    pub databases: Arc<Databases>,
    pub peers: Arc<Peers>,
    /// Passes the commits of rooms to their audiences.
    pub streams: Streams,
    /// Is notified when accounts go offline or return.
    pub departures: Arc<dyn Departures>,
    pub metrics: Arc<Metrics>,
    pub limits: tim_config::Limits,
    pub devices: DeviceLimits,
    /// The device classes that share a cursor.
    pub cursor_sets: CursorSets,
    pub need_map: Arc<tokio::sync::Notify>,
    /// `None` with the embedded presence store.
    pub redis: Option<RedisPresence>,
}

/// Receives the presence changes that the presence shards detect.
pub trait Departures: std::fmt::Debug + Send + Sync {
    /// The accounts have had no session for a while.
    fn gone(&self, departures: Vec<Departure>);
    /// Accounts that were reported offline have sessions.
    fn back(&self, sessions: Vec<Registration>);
    /// This node has imported sessions of other data centres.
    fn imported(&self, sessions: &[Registration]);
}

/// Runs until the process ends or a shard panics.
#[crate::boxed]
pub async fn run(engine: Engine, parts: Parts, Inputs(queues): Inputs) {
    let count = queues.len();
    let now = clock::now();
    let seed = random::number();
    let shards = Shard::all(
        count,
        &config(&parts),
        &parts.name,
        (&parts.view, &parts.map),
        parts.databases.pacer.handle(),
        now,
        seed,
    );
    tracing::info!(shards = count, "engine started");
    let parts = Arc::new(parts);
    let mut tasks = JoinSet::new();
    for (shard, queue) in shards.into_iter().zip(queues) {
        tasks.spawn(worker::run(engine.clone(), parts.clone(), shard, queue));
    }
    if let Some(Err(error)) = tasks.join_next().await
        && let Ok(panic) = error.try_into_panic()
    {
        std::panic::resume_unwind(panic);
    }
}

fn config(parts: &Parts) -> Config {
    let limits = &parts.limits;
    let mut config = Config::default();
    config.lanes.max_pending_per_session = limits.submissions_per_session_max as usize;
    config.home.max_batch = limits.batch_messages_max as usize;
    config.home.tick.max_ms = limits.batch_interval_millis_max.into();
    config.home.max_queue = limits.home_queue_max as usize;
    config.home.max_conversations = limits.home_conversations_max as usize;
    config.home.max_room_members_held = limits.home_room_members_max as usize;
    config.home.room_members_max = limits.room_members_max;
    config.home.encrypted_members_max = limits.encrypted_room_members_max;
    config.home.cursor_sets = parts.cursor_sets;
    config.delivery.cursor_sets = parts.cursor_sets;
    config.presence.devices = Some(parts.devices);
    config.external_presence = parts.redis.is_some();
    config
}
