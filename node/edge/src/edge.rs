//! The state that all client connections share.

use crate::branding::Branding;
use crate::fetch_limit::FetchLimit;
use crate::payloads::Payloads;
use crate::pool::Pool;
use crate::small_readers::SmallReaders;
use crate::wheel::Wheel;
use parking_lot::Mutex;
use std::sync::Arc;
use tim_catalogue::Report;
use tim_config::NodeConfig;
use tim_core::schedule::LoginLimit;
use tim_core::session;
use tim_node_runtime::Runtime;
use tim_node_runtime::listener::Admission;
use tim_node_service::presence_notifier::PresenceNotifier;
use tim_node_service::{Service, Throttle};
use tokio::sync::Semaphore;

/// `read` requests of closed connections that may be unfinished at once.
const DETACHED_READS_MAX: usize = 4_096;

/// The client port's limits, timers and handles.
#[derive(Debug)]
pub struct Edge {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) service: Arc<Service>,
    pub(crate) presence_notifier: Arc<PresenceNotifier>,
    /// Counts connections against their limits.
    pub admission: Arc<Admission>,
    pub(crate) session_config: Arc<session::Config>,
    pub(crate) wheel: Arc<Wheel>,
    /// Incomplete frames from clients.
    pub(crate) inbound: Arc<Pool>,
    /// Frames that clients have not read yet.
    pub(crate) outbound: Arc<Pool>,
    pub(crate) payloads: Payloads,
    pub(crate) throttle: Arc<Throttle>,
    pub(crate) small_readers: SmallReaders,
    pub(crate) fetches: FetchLimit,
    pub(crate) detached_reads: Arc<Semaphore>,
    /// A permit for each guest. They leave a tenth of the connections to accounts.
    pub(crate) guests: Arc<Semaphore>,
    pub(crate) logins: Mutex<LoginLimit>,
    pub(crate) branding: Branding,
}

impl Edge {
    /// Creates the state from the runtime's configuration.
    ///
    /// # Errors
    /// The chat page's logo is unreadable or invalid.
    pub fn new(service: Arc<Service>, presence_notifier: Arc<PresenceNotifier>) -> Result<Self, Report> {
        let runtime = Arc::clone(&service.runtime);
        let config = &runtime.config;
        let limits = &runtime.config.limits;
        let connections = limits.connections_max as usize;
        Ok(Self {
            admission: Arc::new(Admission::new(runtime.descriptors.client)),
            session_config: Arc::new(session_config(config)),
            wheel: Arc::default(),
            inbound: Pool::new(limits.inbound_bytes_per_node_max as usize),
            outbound: Pool::new(limits.outbound_bytes_per_node_max as usize),
            payloads: Payloads::default(),
            throttle: Arc::clone(&service.throttle),
            small_readers: SmallReaders::default(),
            fetches: FetchLimit::default(),
            detached_reads: Arc::new(Semaphore::new(DETACHED_READS_MAX)),
            guests: Arc::new(Semaphore::new(connections - connections / 10)),
            logins: Mutex::default(),
            branding: Branding::load(&config.chat_page)?,
            runtime,
            service,
            presence_notifier,
        })
    }
}

/// Returns the settings of the delivery state machine.
fn session_config(config: &NodeConfig) -> session::Config {
    let sessions = &config.sessions;
    // This many messages may get their outcome before the session has loaded its cursors.
    let max_owed_echoes = config.limits.submissions_per_session_max as usize;
    session::Config {
        max_owed_echoes,
        max_unconfirmed: sessions.unconfirmed_max as usize,
        max_unconfirmed_bytes: config.limits.outbound_bytes_max as usize / 2,
        offline_batch: sessions.offline_batch_messages as usize,
        confirm_timeout_ms: sessions.confirm_timeout_millis,
        max_sends: sessions.confirm_attempts,
        offline_wait_ms: sessions.offline_grace_millis,
        check_ms: sessions.undelivered_check_seconds * 1_000,
        ..session::Config::default()
    }
}
