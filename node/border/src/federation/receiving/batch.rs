//! Joins the requests that have queued up on a stream, so that a peer that is over its quota causes few
//! commits.

use super::{Responses, malformed};
use futures::FutureExt as _;
use tim_federation::ClusterId;
use tim_peer::shipments::{Claim, SHIPMENTS_MAX};
use tim_proto::border::v1::ShipResponse;
use tim_proto::federation::v1::ShipRequest;
use tokio::sync::mpsc::OwnedPermit;
use tonic::{Status, Streaming};

/// A batch takes no further request once it has this many events, or uses this much memory.
const FULL_EVENTS: usize = 32;
const FULL_BYTES: usize = 256 << 10;
/// The memory that an event or a shipment takes beyond its encoded size.
const OVERHEAD_BYTES: usize = 2 << 10;

type Slot = OwnedPermit<Result<ShipResponse, Status>>;

#[derive(Default)]
pub(super) struct Batch {
    /// Each request's response slot, ID and number of shipments.
    pub(super) requests: Vec<(Slot, u64, usize)>,
    pub(super) shipments: Vec<Claim>,
    /// The charge against the peer's quota.
    pub(super) events: usize,
    /// The share of the memory budget.
    pub(super) bytes: usize,
}

impl Batch {
    fn add(&mut self, slot: Slot, id: u64, shipments: Vec<Claim>) {
        let events = shipments.iter().map(Claim::cost).sum::<usize>().max(1);
        let transfers = shipments.iter().flat_map(|shipment| &shipment.transfers);
        // An event is held as it was received, and as a submission.
        self.bytes += 2 * transfers.map(bytes::Bytes::len).sum::<usize>() + events * OVERHEAD_BYTES;
        self.events += events;
        self.requests.push((slot, id, shipments.len()));
        self.shipments.extend(shipments);
    }
}

/// Waits for one request, and adds those that have already arrived. Also returns whether the stream is still
/// open.
#[crate::boxed]
pub(super) async fn next_batch(
    peer: ClusterId,
    requests: &mut Streaming<ShipRequest>,
    responses: &Responses,
) -> (Batch, bool) {
    let mut batch = Batch::default();
    while batch.events < FULL_EVENTS && batch.bytes < FULL_BYTES {
        let next = async {
            Some((
                responses.clone().reserve_owned().await.ok()?,
                requests.message().await.transpose()?,
            ))
        };
        let next = if batch.requests.is_empty() {
            Some(next.await)
        } else {
            next.now_or_never()
        };
        let (slot, request) = match next {
            Some(Some(next)) => next,
            Some(None) => return (batch, false),
            None => break,
        };
        match request.and_then(decode) {
            Ok((id, shipments)) => batch.add(slot, id, shipments),
            Err(status) => {
                tracing::debug!(%peer, %status, "a stream of events broke");
                slot.send(Err(status));
                return (Batch::default(), false);
            }
        }
    }
    (batch, true)
}

fn decode(ShipRequest { id, shipments }: ShipRequest) -> Result<(u64, Vec<Claim>), Status> {
    let events: usize = shipments.iter().map(|shipment| shipment.transfers.len()).sum();
    if shipments.len().max(events) > SHIPMENTS_MAX {
        let reason = format!("expected at most {SHIPMENTS_MAX} shipments and events in a request");
        return Err(Status::invalid_argument(reason));
    }
    let shipments: Option<Vec<Claim>> = shipments.into_iter().map(Claim::of_shipment).collect();
    Ok((id, shipments.ok_or_else(malformed)?))
}
