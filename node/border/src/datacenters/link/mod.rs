//! The authenticated link between data centres, and this data centre's phase transitions.
//!
//! Every node dials every peer (`client`) and accepts calls from any of their nodes (`server`). The phase and
//! the members are stored in the databases (`record`), where every node polls them (`lifecycle`). The control
//! group's leader makes the changes that need a single actor (`leader`).

mod account_rule;
mod activation;
mod client;
mod gate;
mod handover;
mod handshake;
mod leader;
mod lifecycle;
mod metrics;
mod nodes;
mod record;
mod retirement;
mod server;
mod storage;
mod tls;

pub use crate::{caller, report, status};
pub use record::restored_record;
pub use storage::{check_unconfigured, watch_unconfigured};

use crate::Border;
use arc_swap::ArcSwap;
use record::Record;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_cluster::control::ControlStatus;
use tim_config::DataCenter;
use tim_core::id::DataCenterNumber;
use tim_node_runtime::datacenters::DataCenters;
use tls::Tls;
use tokio::sync::{Mutex, watch};

/// Longest time for TCP, TLS and HTTP/2 to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Ping interval of an idle connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// A connection is closed if a ping gets no response within this time.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);
const CALLS_PER_CONNECTION_MAX: u32 = 1_024;
/// HTTP/2 flow control. At a round trip of 400 ms a stream carries 20 MB/s.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;

/// The state that the link's tasks share.
#[derive(Debug)]
pub struct BorderLink {
    border: Border,
    control: watch::Receiver<Arc<ControlStatus>>,
    config: ArcSwap<DataCenter>,
    /// The error explains why the key file is unusable.
    tls: ArcSwap<Result<Tls, Report>>,
    /// The newest record that a database has held. Locked while the databases are read and written.
    record: Mutex<Option<Record>>,
    /// Whether the record has been read, so that the phase is known.
    loaded: watch::Sender<bool>,
    /// A peer that has refused this data centre as retired. Kept while that peer is unreachable.
    retired_by: parking_lot::Mutex<Option<(DataCenterNumber, Report)>>,
}

impl BorderLink {
    /// Keeps the node unready until [`Self::run`] finds that it may take clients.
    pub fn new(border: Border, control: watch::Receiver<Arc<ControlStatus>>) -> Arc<Self> {
        let config = border.runtime.config.data_center.clone();
        let link = Self {
            tls: ArcSwap::from_pointee(Tls::load(&config, None)),
            config: ArcSwap::from_pointee(config),
            record: Mutex::default(),
            loaded: watch::Sender::new(false),
            retired_by: parking_lot::Mutex::default(),
            border,
            control,
        };
        link.share_tickets();
        metrics::register(&link.border.data_centers);
        link.configure_store(&link.data_centers().topology());
        link.refuse_clients(waiting("reading the data centre's state from the databases"));
        Arc::new(link)
    }

    pub fn border(&self) -> &Border {
        &self.border
    }

    /// Applies a reloaded section. One that names another data centre, or none, takes effect only at the next
    /// start.
    pub fn configure(&self, config: &DataCenter) {
        let own = self.data_centers().own();
        if config
            .own()
            .is_some_and(|member| member.name == own.name && member.number == own.number.0)
        {
            self.config.store(Arc::new(config.clone()));
        }
    }

    /// Runs until the process ends, or until the databases turn out to belong to another data centre.
    #[crate::boxed]
    pub async fn run(self: Arc<Self>) {
        let _ = self.loaded.subscribe().wait_for(|loaded| *loaded).await;
        let connections = self
            .data_centers()
            .for_each_peer(|peer| self.stay_connected(peer));
        tokio::select! {
            () = Box::pin(connections) => {}
            () = self.lead() => {}
            report = self.follow() => tracing::error!(code = report.cause().code, "{report}"),
        }
    }

    fn data_centers(&self) -> &DataCenters {
        &self.border.data_centers
    }
}

fn waiting(observed: impl Into<String>) -> Report {
    Report::new(&causes::DATA_CENTER_NOT_ACTIVE, observed)
}

fn mismatch(observed: String) -> Report {
    Report::new(&causes::DATA_CENTER_MEMBER_MISMATCH, observed)
}
