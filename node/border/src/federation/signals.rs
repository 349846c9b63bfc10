//! Receives typing and presence from the clusters that host their senders.

use super::{Federation, caller};
use std::time::Duration;
use tim_federation::Address;
use tim_peer::shipments::{SIGNALS_MAX, Signal};
use tim_proto::federation::v1::signals_server::{Signals, SignalsServer};
use tim_proto::federation::v1::{SendSignalsRequest, SendSignalsResponse};
use tonic::{Request, Response, Status};

/// Enough for [`SIGNALS_MAX`] signals.
const REQUEST_BYTES_MAX: usize = 64 << 10;
/// The time allowed for finding the sessions of one signal's recipients.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Handler(Federation);

pub(super) fn service(federation: &Federation) -> SignalsServer<Handler> {
    SignalsServer::new(Handler(federation.clone())).max_decoding_message_size(REQUEST_BYTES_MAX)
}

#[tim_macros::boxed_impl]
impl Signals for Handler {
    async fn send_signals(
        &self,
        request: Request<SendSignalsRequest>,
    ) -> Result<Response<SendSignalsResponse>, Status> {
        let peer = caller(&request)?;
        let federation = &self.0;
        let signals = request.into_inner().signals;
        if signals.len() > SIGNALS_MAX {
            let reason = format!("expected at most {SIGNALS_MAX} signals in a request");
            return Err(Status::invalid_argument(reason));
        }
        federation
            .network
            .charge(peer, signals.len().saturating_sub(1), 0)
            .await;
        let signals: Vec<Signal> = signals.iter().filter_map(Signal::decode).collect();
        let senders: Vec<Address> = signals.iter().map(|signal| signal.sender).collect();
        let hosts = federation.runtime.databases.hosts(&senders).await;
        let hosts = hosts.map_err(|_| Status::unavailable("a database is unavailable"))?;
        for (signal, host) in signals.into_iter().zip(hosts) {
            let Some(host) = host.filter(|host| host.record.hosts.contains(&peer)) else {
                tracing::debug!(%peer, "a signal is ignored, because the peer does not host its sender");
                continue;
            };
            let shown = tokio::time::timeout(TIMEOUT, federation.service.receive_signal(signal)).await;
            if matches!(shown, Ok(Ok(()))) {
                federation.online.observe(signal, &host.record.hosts);
            } else {
                tracing::debug!(%peer, "a signal is ignored, because its sender may not write or a lookup failed");
            }
        }
        Ok(Response::new(SendSignalsResponse {}))
    }
}
