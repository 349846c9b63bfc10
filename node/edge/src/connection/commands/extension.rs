//! Command 98: the messenger's requests. Each gets exactly one response with its `id`, even if it fails.

use super::{audience, frame_id, pieces, streamed};
use crate::connection::{Connection, background};
use crate::edge::Edge;
use crate::refusal::Refusal;
use crate::session::frames;
use bytes::Bytes;
use std::sync::Arc;
use tim_node_runtime::session::Input;
use tim_node_service::accounts::Requester;
use tim_node_service::policy::{Ordering, Policy, Route};
use tim_node_service::{Error, messenger, tim};
use tim_store::Priority;
use tim_telemetry::slow::{self, Ended, Unanswered};
use tim_telemetry::{Kind, Span, attribute, names};
use tim_wire::extension::{TimRequest, TimResponse, op};
use tim_wire::{ClientFrame, Encoding, WireStruct};
use tokio::time::Instant;

/// The size at which a page ends, unless the session's frame limit is lower.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// A request that has not been answered yet.
pub(super) struct Call {
    /// `None` if not even the ID can be decoded.
    pub(super) id: Option<i64>,
    pub(super) policy: Policy,
    since: Instant,
    span: Span,
    unanswered: Unanswered,
}

/// Runs a request after the session's earlier messages have been stored.
pub(super) fn begin(connection: &mut Connection, frame: &ClientFrame) {
    let (call, request) = Call::decode(frame);
    let request = match request {
        Ok(request) => request,
        Err(error) => return call.respond_in_order(connection, Err(error.into())),
    };
    let Some(live) = &mut connection.live else { return };
    live.learn(&connection.edge, frame);
    if call.policy.route == Route::Watch {
        return watch(connection, call, &request);
    }
    if audience::takes(connection, call.policy, &request) {
        return audience::begin(connection, call, request, frame.payload.len());
    }
    let Some(live) = &mut connection.live else { return };
    let bytes_max = live.frame_bytes_max.min(PAGE_BYTES_MAX);
    // A watching app fetches these whenever it opens a room. Older apps show no history until they have them.
    let opens_room = || {
        let sessions = &connection.edge.runtime.sessions;
        request.room.is_some() && request.token.is_none() && sessions.is_watching(live.id)
    };
    let kind = match (call.policy.ordering, call.policy.name) {
        (Ordering::Immediate, _) => background::Kind::Immediate,
        (_, op::READ) => background::Kind::Read,
        (_, op::CONVERSATIONS) => background::Kind::Sync,
        (_, op::RECEIPTS) if opens_room() => background::Kind::Sync,
        _ => background::Kind::Interactive,
    };
    let frame_bytes = frame.payload.len();
    let is_typing = call.policy.name == op::TYPING;
    // `typing` waits for the earlier messages in the background, so that it holds up no later one.
    let settled = is_typing.then(|| live.pending.until_settled()).flatten();
    let start = move |connection: &mut Connection| {
        let Some(live) = &connection.live else { return };
        let ordering = call.policy.ordering;
        if ordering == Ordering::Exclusive {
            return connection
                .after_background(move |connection| run_exclusive(connection, call, request, bytes_max));
        }
        let service = Arc::clone(&connection.edge.service);
        let mut principal = live.principal();
        principal.typing = is_typing.then(|| connection.typing.begin());
        let work = async move {
            if let Some(settled) = settled {
                let _ = tokio::time::timeout(super::OUTCOMES_LIMIT, settled).await;
            }
            service.extension(&principal, request, bytes_max).await
        };
        let work = connection.edge.watch(call.policy.name, work);
        let work = Priority::Interactive.scope_for(&live.account, work);
        connection.in_background((frame_bytes, kind), work, |connection, result| {
            call.respond(connection, result.map_err(Refusal::from))
        });
    };
    if is_typing {
        start(connection);
    } else {
        super::after_outcomes(connection, start);
    }
}

/// Sets the session's filter before its next frame is read. A later `receipts` request therefore returns
/// every position whose event the old filter has dropped.
fn watch(connection: &mut Connection, call: Call, request: &TimRequest) {
    let Some(live) = &connection.live else { return };
    let runtime = &connection.edge.runtime;
    let parse = |room| tim::room(&runtime.ids, Some(room), "request.room", Error::Invalid);
    let result = request.room.as_deref().map(parse).transpose().map(|room| {
        runtime.sessions.watch(live.id, &live.account, room.as_ref());
        TimResponse {
            id: Some(request.id),
            ..TimResponse::default()
        }
    });
    call.respond_in_order(connection, result.map_err(Refusal::from));
}

fn run_exclusive(connection: &mut Connection, call: Call, request: TimRequest, bytes_max: usize) {
    match call.policy.route {
        Route::Watch => watch(connection, call, &request),
        Route::Audience(_) => audience::begin(connection, call, request, 0),
        Route::DeleteAccount => delete_account(connection, call, request),
        Route::Stream(step) => {
            let respond: streamed::Respond =
                Box::new(|connection, result| call.respond(connection, result.map_err(Refusal::from)));
            streamed::begin(connection, step, request, respond);
        }
        Route::Service | Route::MailboxInfo | Route::Mailbox(_) => connection.call(
            call.policy.name,
            |service, principal| async move { service.extension(&principal, request, bytes_max).await },
            |connection, result| call.respond(connection, result.map_err(Refusal::from)),
        ),
    }
}

/// Responds before the account's sessions are closed, because this session is one of them.
fn delete_account(connection: &mut Connection, call: Call, request: TimRequest) {
    let requester = Requester::client(connection.address);
    connection.call(
        call.policy.name,
        |service, principal| async move {
            let response = service.delete_account(&principal, requester, &request).await?;
            Ok((response, principal.account))
        },
        |connection, result| match result {
            Err(error) => call.respond(connection, Err(error.into())),
            Ok((response, account)) => {
                call.respond(connection, Ok(response));
                let accounts = Arc::clone(&connection.edge.service.accounts);
                tokio::spawn(async move { accounts.endings.notify_deleted(&account).await });
            }
        },
    );
}

/// Answers a request that is disabled or rate-limited.
pub(super) fn refuse(connection: &mut Connection, frame: &ClientFrame, refusal: Refusal) {
    Call::decode(frame).0.respond_in_order(connection, Err(refusal));
}

impl Call {
    pub(super) fn decode(frame: &ClientFrame) -> (Self, Result<TimRequest, Error>) {
        let request = TimRequest::decode_payload(&frame.payload, frame.encoding)
            .map_err(|error| Error::Invalid(format!("request: cannot decode the payload: {error}")));
        let policy = messenger::policy(request.as_ref().map_or("", |request| &request.op));
        let mut span = Span::root(&names::FRAME_REQUEST, Kind::Server);
        if span.is_recording() {
            span.set(attribute(&names::REQUEST_OP, policy.name));
        }
        let since = Instant::now();
        let call = Self {
            id: request
                .as_ref()
                .map_or_else(|_| frame_id::of(frame), |request| Some(request.id)),
            policy,
            since,
            span,
            unanswered: Unanswered::new(&names::FRAME_REQUEST, policy.name, since),
        };
        (call, request)
    }

    pub(super) fn respond_in_order(self, connection: &mut Connection, result: Result<TimResponse, Refusal>) {
        connection.respond_in_order(|connection| self.respond(connection, result));
    }

    pub(super) fn respond(self, connection: &mut Connection, result: Result<TimResponse, Refusal>) {
        let now = connection.now().moment;
        let Some(form) = connection.form() else { return };
        let may_wait = result.is_ok() && matches!(self.policy.name, op::TYPING | op::READ);
        let frame = result.and_then(|response| frames::response(response, form));
        let frame = self.finish(&connection.edge, frame, form.encoding);
        let Some(live) = &connection.live else {
            return connection.out.push(frame);
        };
        if may_wait && !connection.out.is_behind() {
            let runtime = &connection.edge.runtime;
            connection.out.push_deferred(frame, now, || {
                runtime.databases.pacer.is_busy()
                    && runtime.sessions.post_deferred(live.id, Input::Flush).is_ok()
            });
        } else {
            pieces::send(connection, [frame].into(), Box::new(|_| {}));
        }
    }

    /// Records the outcome in telemetry, and returns the frame of the response.
    pub(super) fn finish(
        mut self,
        edge: &Edge,
        mut frame: Result<Bytes, Refusal>,
        encoding: Encoding,
    ) -> Bytes {
        let is_server_error = frame.as_mut().is_err_and(Refusal::take_server_error);
        edge.runtime.metrics.requests.count(is_server_error);
        let error_type = frame.as_ref().err().map(|refusal| refusal.error_type);
        if let Some(error_type) = error_type {
            self.span.fail(error_type);
        }
        let ended = Ended {
            server_error: error_type.filter(|_| is_server_error),
            ..Ended::new(&names::FRAME_REQUEST, self.policy.name, self.since)
        };
        self.unanswered.answered();
        slow::observe(&ended, &mut self.span);
        edge.runtime
            .metrics
            .request_answered(self.policy.name, self.since, error_type, self.span.context());
        frame.unwrap_or_else(|refusal| refusal.advised(&edge.runtime.config).response(self.id, encoding))
    }
}
