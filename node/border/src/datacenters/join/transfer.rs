//! Both ends of the call that carries pages of rows.

use crate::MESSAGE_BYTES_MAX;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::id::Slot;
use tim_node_runtime::Runtime;
use tim_node_runtime::datacenters::Member;
use tim_proto::border::v1::repair_client::RepairClient;
use tim_proto::border::v1::{ReadSnapshotReply, ReadSnapshotRequest};
use tim_store::replication::snapshot::{Page, Position};
use tokio::time::Instant;
use tonic::Status;
use tonic::transport::Channel;

/// A reply takes no further page after this many bytes, or after [`REPLY_TIME`].
const REPLY_BYTES: usize = 4 << 20;
const REPLY_TIME: Duration = Duration::from_secs(1);

/// Limits a call, including its response body.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Makes one call to a peer's repair service.
pub(crate) async fn call<T, F>(
    runtime: &Runtime,
    peer: &Member,
    request: impl FnOnce(RepairClient<Channel>) -> F,
) -> Result<T, Report>
where
    F: Future<Output = Result<tonic::Response<T>, Status>>,
{
    let failed = |status: Status| crate::report(&peer.name, &status);
    let channel = runtime
        .data_centers
        .as_ref()
        .and_then(|all| all.channel(peer.number));
    let channel = channel.ok_or_else(|| failed(Status::unavailable("not connected")))?;
    let client = RepairClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let response = tokio::time::timeout(CALL_TIMEOUT, request(client)).await;
    let response = response.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response in time")));
    response.map(tonic::Response::into_inner).map_err(failed)
}

/// Returns the error for a reply that this version cannot use.
pub(crate) fn unsupported(peer: &Member, what: &str) -> Report {
    Report::new(
        &causes::UNSUPPORTED_VERSION,
        format!("data centre {} sent {what}", peer.name),
    )
    .with_remedy("run the same version in both data centres")
}

/// Fetches consecutive pages of one stage. Returns none if the copy has to resume from its checkpoint.
pub(crate) async fn fetch(
    runtime: &Runtime,
    source: &Member,
    position: &Position,
    until: Slot,
) -> Result<Vec<Page>, Report> {
    let request = ReadSnapshotRequest {
        position: position.encode().into(),
        until_slot: until.0,
    };
    let reply = call(runtime, source, |mut client| async move {
        client.read_snapshot(request).await
    })
    .await?;
    // The rows are encrypted again under this data centre's level, which must cover all of their fields.
    if reply.feature_level > u32::from(runtime.databases.store().features().level().0) {
        return Err(unsupported(source, "rows of a higher feature level"));
    }
    let pages: Option<Vec<Page>> = reply.pages.iter().map(|page| Page::decode(page)).collect();
    pages.ok_or_else(|| unsupported(source, "rows in an unknown format"))
}

/// Reads pages for a peer. It pauses after each for as long as the read took, which leaves the database to
/// the clients.
pub(crate) async fn serve(
    runtime: &Runtime,
    request: ReadSnapshotRequest,
) -> Result<ReadSnapshotReply, Status> {
    let until = Slot(request.until_slot);
    let position = Position::decode(&request.position).filter(|position| position.slot < until);
    let mut position = position.ok_or_else(|| Status::invalid_argument("invalid position"))?;
    let stage = position.stage;
    let started = Instant::now();
    let mut pages = Vec::new();
    let mut bytes = 0;
    loop {
        let read_at = Instant::now();
        let page = runtime.databases.read_snapshot(&position, until).await;
        let Some(page) = page.map_err(|report| crate::status(&report))? else {
            break;
        };
        let encoded = page.encode();
        bytes += encoded.len();
        // A page that does not fit is read again for the next reply.
        if bytes > REPLY_BYTES && !pages.is_empty() {
            break;
        }
        pages.push(encoded.into());
        position = page.next().clone();
        tokio::time::sleep(read_at.elapsed().min(REPLY_TIME)).await;
        if !position.is_before(stage, until) || bytes > REPLY_BYTES || started.elapsed() >= REPLY_TIME {
            break;
        }
    }
    Ok(ReadSnapshotReply {
        pages,
        feature_level: runtime.databases.store().features().level().0.into(),
    })
}
