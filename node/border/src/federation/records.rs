//! Serves host records and cluster records.

use super::{Federation, caller};
use std::sync::Arc;
use tim_core::id::Mid;
use tim_federation::{Address, MAX_RECORD_BYTES};
use tim_node_network::{ANNOUNCED_MAX, Error, Hosts};
use tim_proto::federation::v1::records_server::{Records, RecordsServer};
use tim_proto::federation::v1::{
    AnnounceReply, AnnounceRequest, DialBackReply, DialBackRequest, HelloReply, HelloRequest, LookupReply,
    LookupRequest, PartnershipReply, PartnershipRequest,
};
use tonic::{Request, Response, Status};

#[derive(Debug)]
pub(super) struct Server(Federation);

pub(super) fn service(federation: &Federation) -> RecordsServer<Server> {
    let server = RecordsServer::from_arc(Arc::new(Server(federation.clone())));
    server.max_decoding_message_size(2 * ANNOUNCED_MAX * MAX_RECORD_BYTES)
}

#[tim_macros::boxed_impl]
impl Records for Server {
    async fn hello(&self, request: Request<HelloRequest>) -> Result<Response<HelloReply>, Status> {
        let network = &self.0.network;
        let caller = caller(&request)?;
        // Any cluster can call, so its clock counts only if this node's has been reset.
        let clock = &self.0.runtime.databases.event_clock;
        if clock.now_ns() < Mid::FIRST_EVENT.timestamp_ns() {
            clock.observe(request.get_ref().unix_ms);
        }
        match network.greet(caller, &request.into_inner().cluster_record).await {
            // The link still serves the other databases' conversations.
            Err(Error::Storage(report)) => {
                tracing::debug!(%caller, %report, "cannot store a cluster's record")
            }
            result => result?,
        }
        let cluster_record = network.own_record_bytes();
        Ok(Response::new(HelloReply {
            cluster_record,
            unix_ms: tim_node_runtime::clock::wall_ms(),
        }))
    }

    async fn lookup(&self, request: Request<LookupRequest>) -> Result<Response<LookupReply>, Status> {
        let network = &self.0.network;
        let caller = caller(&request)?;
        let address = request.into_inner().address[..].try_into().map(Address);
        let address = address.map_err(|_| Status::invalid_argument("an address has 32 bytes"))?;
        let host = self
            .0
            .runtime
            .databases
            .host(&address)
            .await
            .map_err(Error::Storage)?;
        // Any other record would show a third cluster whom the local users know.
        let host = host.filter(|host| host.hosting.is_some() || host.record.hosts.contains(&caller));
        let mut reply = LookupReply::default();
        if let Some(host) = host {
            for cluster in &host.record.hosts {
                let record = network.stored_cluster(*cluster).await?;
                reply
                    .cluster_records
                    .extend(record.map(|record| record.bytes().clone()));
            }
            reply.host_record = host.record.bytes().clone();
        }
        Ok(Response::new(reply))
    }

    async fn announce(&self, request: Request<AnnounceRequest>) -> Result<Response<AnnounceReply>, Status> {
        let network = &self.0.network;
        let caller = caller(&request)?;
        let offered = request.into_inner().host_records;
        if offered.len() > ANNOUNCED_MAX {
            return Err(Status::invalid_argument(format!(
                "at most {ANNOUNCED_MAX} records per call"
            )));
        }
        let mut records: Vec<Hosts> = Vec::new();
        for bytes in offered {
            network.charge(caller, usize::from(!records.is_empty()), 0).await;
            records.push(network.verify(&bytes).map_err(Error::Record)?);
        }
        let addresses: Vec<Address> = records.iter().map(|record| record.address).collect();
        let known = self
            .0
            .runtime
            .databases
            .hosts(&addresses)
            .await
            .map_err(Error::Storage)?;
        for (record, known) in records.iter().zip(known) {
            // Addresses cost nothing, so unknown ones would fill the database.
            if known.is_some_and(|known| record.supersedes(Some(&known.record))) {
                network.learn(record).await?;
            }
        }
        Ok(Response::new(AnnounceReply {}))
    }

    async fn dial_back(&self, request: Request<DialBackRequest>) -> Result<Response<DialBackReply>, Status> {
        let outcome = self
            .0
            .network
            .dial_back(caller(&request)?, &request.get_ref().border)
            .await;
        let outcome = outcome.ok_or_else(|| Status::unavailable("too many clusters are being dialled"))?;
        Ok(Response::new(DialBackReply {
            outcome: outcome.into(),
        }))
    }

    async fn partnership(
        &self,
        request: Request<PartnershipRequest>,
    ) -> Result<Response<PartnershipReply>, Status> {
        let network = &self.0.network;
        let offer = network.offer_to(caller(&request)?, request.get_ref().has_changed);
        Ok(Response::new(offer.await?))
    }
}
