//! One node sums a pool for all others.

use super::{Ceiling, PAUSE_MIN};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::duty::Duty;
use tim_node_runtime::peers::caller;
use tim_node_runtime::{Runtime, clock};
use tim_proto::peer::v1::{SumPoolReply, SumPoolRequest, ceilings_server};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::{Request, Response, Status};

/// The pause between two sums is at least this multiple of the time that the last one took.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_mins(5);
/// How long a sum serves the nodes that need no fresh one.
const REUSE_FOR: Duration = Duration::from_secs(5);

/// The latest sum that this node has computed.
#[derive(Debug)]
pub(super) struct Sum {
    bytes: Result<u64, Report>,
    begun: Instant,
    /// The end of the pause after it.
    next: Instant,
}

impl Ceiling {
    /// Returns the pool's size, from its owner if that responds, and its greatest age. A `fresh` sum begins
    /// after this call.
    #[crate::boxed]
    pub(super) async fn sum(&self, runtime: &Runtime, fresh: bool) -> Result<(u64, Duration), Report> {
        let pool = self.names().0.to_owned();
        let view = runtime.view.load_full();
        if let Some(owner) = Duty::CeilingSum(&pool).owner(&view)
            && *owner != runtime.name
        {
            let call = async {
                let link = runtime.peers.links().link(owner).await.ok()?;
                link.ceilings()
                    .sum_pool(SumPoolRequest { pool, fresh })
                    .await
                    .ok()
            };
            if let Ok(Some(reply)) = timeout(2 * PAUSE_MAX, Box::pin(call)).await {
                return Ok((
                    reply.get_ref().bytes,
                    if fresh { Duration::ZERO } else { REUSE_FOR },
                ));
            }
        }
        Ok((self.sum_here(runtime, true).await?, Duration::ZERO))
    }

    async fn sum_here(&self, runtime: &Runtime, fresh: bool) -> Result<u64, Report> {
        let arrived = clock::ordered_now();
        let mut latest = self.sum.lock().await;
        if let Some(sum) = &*latest {
            if sum.begun > arrived || (!fresh && sum.bytes.is_ok() && sum.begun + REUSE_FOR > arrived) {
                return sum.bytes.clone();
            }
            sleep_until(sum.next).await;
        }
        let begun = clock::ordered_now();
        let bytes = runtime.databases.measure_pool(self.pool).await;
        let next = Instant::now() + (begun.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        *latest = Some(Sum {
            bytes: bytes.clone(),
            begun,
            next,
        });
        bytes
    }
}

/// Serves the requests of other nodes.
#[derive(Debug)]
pub struct SumService {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) ceilings: Vec<Arc<Ceiling>>,
}

#[tim_macros::boxed_impl]
impl ceilings_server::Ceilings for SumService {
    async fn sum_pool(&self, request: Request<SumPoolRequest>) -> Result<Response<SumPoolReply>, Status> {
        caller(&request)?;
        let SumPoolRequest { pool, fresh } = request.into_inner();
        let ceiling = self.ceilings.iter().find(|ceiling| ceiling.names().0 == pool);
        let ceiling = ceiling.ok_or_else(|| Status::invalid_argument("unknown pool"))?;
        let bytes = ceiling.sum_here(&self.runtime, fresh).await;
        let bytes = bytes.map_err(|_| Status::unavailable("a database has failed"))?;
        Ok(Response::new(SumPoolReply { bytes }))
    }
}
