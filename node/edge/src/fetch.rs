//! Command 98 on `/tim2`: one read without a session.

use crate::edge::Edge;
use crate::fetch_limit::FetchPermit;
use crate::refusal::Refusal;
use crate::session::frames::{self, Form};
use bytes::Bytes;
use std::net::IpAddr;
use tim_node_service::{Error, messenger};
use tim_store::Priority;
use tim_wire::extension::{COMMAND, TimFetch};
use tim_wire::{ClientFrame, Encoding, WireStruct};
use tokio::time::Instant;

/// A response that counts against the node's limit until it has been written.
struct Held {
    frame: Bytes,
    _permit: FetchPermit,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.frame
    }
}

/// Returns the frame of the response, which may hold an error.
#[crate::boxed]
pub(crate) async fn respond(edge: &Edge, frame: &ClientFrame, from: IpAddr) -> Bytes {
    let since = Instant::now();
    let encoding = frame.encoding;
    let decoded = TimFetch::decode_payload(&frame.payload, encoding).map(Box::new);
    let id = decoded.as_ref().ok().map(|fetch| fetch.request.id);
    let op = messenger::policy(decoded.as_ref().map_or("", |fetch| fetch.request.op.as_str())).name;
    let mut result = match decoded {
        Ok(fetch) => run(edge, fetch, encoding, from).await,
        Err(error) => Err(Error::Invalid(format!("cannot decode the request: {error}")).into()),
    };
    let metrics = &edge.runtime.metrics;
    metrics
        .requests
        .count(result.as_mut().is_err_and(Refusal::take_server_error));
    let error_type = result.as_ref().err().map(|refusal| refusal.error_type);
    metrics.request_answered(op, since, error_type, None);
    result.unwrap_or_else(|refusal| refusal.advised(&edge.runtime.config).response(id, encoding))
}

#[crate::boxed]
async fn run(edge: &Edge, fetch: Box<TimFetch>, encoding: Encoding, from: IpAddr) -> Result<Bytes, Refusal> {
    if edge.throttle.is_off(COMMAND) {
        edge.runtime.metrics.limit_reached("sessions.commands_off");
        return Err(Refusal::switched_off(COMMAND));
    }
    let principal = Priority::Interactive
        .scope(edge.watch("fetchLogin", edge.service.admit_fetch(&fetch, from)))
        .await?;
    let tenant = edge.runtime.config.tenants.enabled.then(|| principal.tenant());
    let permit = edge
        .fetches
        .admit(&principal.account, tenant)
        .ok_or_else(|| Refusal::overloaded("this node is serving too many fetches; retry later"))?;
    let form = Form {
        encoding,
        frame_bytes_max: TimFetch::RESPONSE_BYTES_MAX,
        field_bytes_max: usize::MAX,
    };
    let kind = messenger::policy(&fetch.request.op).name;
    let response = edge
        .service
        .extension(&principal, fetch.request, form.frame_bytes_max);
    let response = Priority::Interactive
        .scope_for(&principal.account, edge.watch(kind, response))
        .await?;
    Ok(Bytes::from_owner(Held {
        frame: frames::response(response, form)?,
        _permit: permit,
    }))
}
