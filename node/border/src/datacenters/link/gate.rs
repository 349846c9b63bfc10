//! Answers heartbeats, and lets other calls through only on a connection whose heartbeat has passed.

use super::handshake::{self, Verified};
use super::{BorderLink, status, waiting};
use futures::future::{Either, Ready, ready};
use parking_lot::Mutex;
use std::sync::Arc;
use std::task::{Context, Poll};
use tim_catalogue::node::UNSUPPORTED_VERSION;
use tim_core::border::registration::Message as _;
use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::Support;
use tim_core::id::DataCenterNumber;
use tim_node_runtime::clock;
use tim_node_runtime::datacenters::{self, DataCenters, Phase, Topology};
use tim_proto::border::v1::link_server::Link;
use tim_proto::border::v1::{HeartbeatReply, HeartbeatRequest, StandingReply, StandingRequest};
use tonic::body::Body;
use tonic::codegen::http;
use tonic::{Request, Response, Status};
use tower::Service;

const HEARTBEAT_PATH: &str = "/tim.border.v1.Link/Heartbeat";

/// The outcome of a connection's last heartbeat. Every request carries it as an extension.
#[derive(Debug, Clone, Default)]
pub(super) struct Session(Arc<Mutex<Option<Verified>>>);

#[tim_macros::boxed_impl]
impl Link for BorderLink {
    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatReply>, Status> {
        let (Some(session), Some(caller)) =
            (request.extensions().get::<Session>(), &request.get_ref().caller)
        else {
            return Err(Status::invalid_argument("the caller is missing"));
        };
        // Until then the phase would read as inactive, and an empty caller might found a second deployment.
        if !*self.loaded.borrow() {
            return Err(status(&waiting("it is waiting for its databases")));
        }
        // The caller reconnects through the load balancer. A first heartbeat passes, in case the address has
        // no other node.
        if session.0.lock().is_some() && self.border.runtime.sheds_replication() {
            return Err(Status::unavailable(
                "the node at this address is cut off from a database",
            ));
        }
        let topology = self.data_centers().topology();
        let own = handshake::introduce(&topology, self.border.runtime.databases.store());
        let verified = handshake::verify(&topology, &own, caller);
        *session.0.lock() = verified.as_ref().ok().copied();
        let number = verified.map_err(|report| status(&report))?.number;
        let hold = self.border.runtime.config.upgrade.hold_feature_level;
        Ok(Response::new(HeartbeatReply {
            server: Some(own),
            unix_ms: clock::wall_ms(),
            feature_level: Support::reported(FeatureLevel::SUPPORTED, hold).limit().into(),
            serves_join: topology.phase == Phase::Active && topology.joinable.contains(&number),
        }))
    }

    async fn standing(&self, _request: Request<StandingRequest>) -> Result<Response<StandingReply>, Status> {
        let standing = self.own_standing().await.map_err(|report| status(&report))?;
        Ok(Response::new(StandingReply {
            standing: standing.encode().into(),
        }))
    }
}

/// Returns the caller's number if it may call the replication services now.
fn admit(topology: &Topology, caller: Option<Verified>) -> Result<DataCenterNumber, Status> {
    if !topology.phase.replicates() {
        return Err(status(&waiting("it does not replicate yet")));
    }
    let is_peer = |caller: &Verified| {
        caller.deployment == topology.deployment && topology.peer(caller.number).is_some()
    };
    let number = caller.filter(is_peer).map(|caller| caller.number);
    number.ok_or_else(|| Status::permission_denied("the caller is not a member of this deployment"))
}

/// Refuses a caller that is too old. Only its reply to this node's own heartbeat shows its level.
fn check_version(link: &datacenters::Link) -> Result<(), Status> {
    match link {
        datacenters::Link::Down(report) if *report.cause() == UNSUPPORTED_VERSION => Err(status(report)),
        _ => Ok(()),
    }
}

/// Wraps all services of the border listener.
#[derive(Debug, Clone)]
pub(super) struct Gate<S> {
    pub(super) inner: S,
    pub(super) data_centers: Arc<DataCenters>,
}

impl<S: Service<http::Request<Body>, Response = http::Response<Body>>> Service<http::Request<Body>>
    for Gate<S>
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if request.uri().path() != HEARTBEAT_PATH {
            let caller = request
                .extensions()
                .get::<Session>()
                .and_then(|session| *session.0.lock());
            let admitted = admit(&self.data_centers.topology(), caller).and_then(|number| {
                check_version(&self.data_centers.link(number))?;
                Ok(number)
            });
            match admitted {
                Ok(number) => request.extensions_mut().insert(number),
                Err(status) => return Either::Right(ready(Ok(status.into_http()))),
            };
        }
        Either::Left(self.inner.call(request))
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::tests::{config, record};
    use super::*;

    #[test]
    fn calls_need_a_live_peer_of_the_same_deployment() {
        let config = config(&[("east", 1, false), ("west", 2, false), ("north", 3, true)]);
        let mut topology = record(&config).topology(&config).unwrap();
        let caller = |number, deployment| {
            let number = DataCenterNumber(number);
            let phase = Phase::Joining;
            Some(Verified {
                number,
                deployment,
                phase,
            })
        };
        let west = caller(2, topology.deployment);
        assert_eq!(admit(&topology, west).unwrap(), DataCenterNumber(2));
        for refused in [
            None,
            caller(2, None),
            caller(2, Some([8; 16])),
            caller(3, topology.deployment),
        ] {
            assert!(admit(&topology, refused).is_err(), "{refused:?}");
        }
        topology.phase = Phase::Joining;
        assert!(admit(&topology, west).is_err());
    }
}
