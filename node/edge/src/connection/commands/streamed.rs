//! `startMessage`, `appendMessage` and `finishMessage`. A stream belongs to its connection.

use crate::connection::{Connection, Continuation, Operation};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::collections::HashMap;
use std::task::{Context, Poll};
use tim_catalogue::protocol::STREAM_INTERRUPTED;
use tim_node_service::messenger::Chat;
use tim_node_service::streamed::{Start, Writer};
use tim_node_service::{Error, tim};
use tim_wire::extension::{COMMAND, TimRequest, TimResponse, op, response_frame};
use tim_wire::{ClientFrame, ErrorCode, WireStruct as _};

/// The request ID of a piece that needs a response only if it fails.
const UNACKNOWLEDGED: i64 = 0;

/// Answers the request.
pub(super) type Respond = Box<dyn FnOnce(&mut Connection, Result<TimResponse, Error>) + Send>;

/// The streams of one connection.
#[derive(Default)]
pub(crate) struct Writers {
    /// A stream that the server has ended stays, so that its next request gets the reason.
    open: HashMap<i64, Writer>,
    /// Later frames do not wait for these, so that a commit does not delay the connection's other streams.
    finishing: FuturesUnordered<Operation>,
}

impl Writers {
    /// Ready when a `finishMessage` can be answered.
    pub(crate) fn poll_finished(&mut self, context: &mut Context<'_>) -> Poll<Continuation> {
        match self.finishing.poll_next_unpin(context) {
            Poll::Ready(Some(respond)) => Poll::Ready(respond),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}

/// Handles a frame if it is a valid piece within its stream's rate. Any other frame must take the general path, with its rate
/// limits, telemetry and error responses.
pub(super) fn try_append(connection: &mut Connection, frame: &ClientFrame) -> bool {
    let Some(writers) = connection.writers.as_mut().filter(|_| frame.number == COMMAND) else {
        return false;
    };
    let request = TimRequest::decode_payload(&frame.payload, frame.encoding).ok();
    let Some(request) = request.filter(|request| request.op == op::APPEND_MESSAGE) else {
        return false;
    };
    let writer = request.message_id.and_then(|id| writers.open.get_mut(&id));
    let is_appended = writer.is_some_and(|writer| writer.take_turn() && append(writer, &request).is_ok());
    if is_appended && request.id != UNACKNOWLEDGED {
        let encoding = connection.encoding(frame.encoding);
        connection
            .out
            .push(response_frame(&success(request.id), encoding));
    }
    is_appended
}

/// Runs any of the three requests.
pub(super) fn begin(connection: &mut Connection, request: TimRequest, respond: Respond) {
    let message_id = match request.message_id {
        Some(0) | None => {
            return respond(
                connection,
                Err(invalid("messageId", "this op requires a non-zero ID")),
            );
        }
        Some(id) => id,
    };
    if request.op == op::START_MESSAGE {
        return start(connection, (message_id, request), respond);
    }
    let Some(writer) = connection
        .writers
        .as_ref()
        .and_then(|writers| writers.open.get(&message_id))
    else {
        let detail = "request.messageId: no such message is open on this connection; begin with startMessage";
        return respond(
            connection,
            Err(Error::refused(ErrorCode::NotExist, &STREAM_INTERRUPTED, detail)),
        );
    };
    let is_finish = request.op == op::FINISH_MESSAGE;
    let result = match is_finish {
        true => offset(&request).and_then(|length| writer.finish(length)),
        false => append(writer, &request),
    };
    match result {
        Ok(()) if is_finish => respond_when_stored(connection, (message_id, request.id), respond),
        Ok(()) if request.id == UNACKNOWLEDGED => {}
        result => respond(connection, result.map(|()| success(request.id))),
    }
}

fn start(connection: &mut Connection, (id, request): (i64, TimRequest), respond: Respond) {
    let runtime = &connection.edge.runtime;
    let earlier = connection
        .writers
        .as_ref()
        .and_then(|writers| writers.open.get(&id));
    let chat = match (&request.peer, &request.room) {
        _ if earlier.is_some_and(|writer| !writer.has_ended()) => {
            Err(invalid("messageId", "a message with this ID is open already"))
        }
        (Some(peer), None) => tim::account(&runtime.ids, Some(peer), "request.peer").map(Chat::Peer),
        (None, Some(room)) => {
            tim::room(&runtime.ids, Some(room), "request.room", Error::Invalid).map(Chat::Room)
        }
        _ => Err(invalid("peer", "this op requires exactly one of peer and room")),
    };
    let (response, extend) = (success(request.id), request.extend);
    let start = match chat {
        Ok(chat) => Start { chat, id, extend },
        Err(error) => return respond(connection, Err(error)),
    };
    let open_max = runtime.config.streamed_messages.streams_per_account_max as usize;
    connection.call(
        |service, principal| service.start_message(principal, start),
        move |connection, writer| {
            let result = writer.map(|writer| {
                let open = &mut connection.writers.get_or_insert_default().open;
                if open.len() >= open_max {
                    open.retain(|_, writer| !writer.has_ended());
                }
                open.insert(id, writer);
                response
            });
            respond(connection, result);
        },
    );
}

fn respond_when_stored(connection: &mut Connection, (message_id, request_id): (i64, i64), respond: Respond) {
    let writers = connection.writers.get_or_insert_default();
    let Some(mut writer) = writers.open.remove(&message_id) else {
        return;
    };
    let stored = async move {
        let result = writer.outcome().await.map(|mid| TimResponse {
            mid: Some(mid.0.cast_signed()),
            ..success(request_id)
        });
        let then: Continuation = Box::new(move |connection| {
            connection
                .writers
                .take_if(|writers| writers.open.is_empty() && writers.finishing.is_empty());
            respond(connection, result);
        });
        then
    };
    writers.finishing.push(stored.boxed());
}

fn append(writer: &Writer, request: &TimRequest) -> Result<(), Error> {
    let missing = |field| invalid(field, "missing; this op requires it");
    let offset = offset(request)?.ok_or_else(|| missing("offset"))?;
    writer.append(offset, request.text.as_deref().ok_or_else(|| missing("text"))?)
}

fn offset(request: &TimRequest) -> Result<Option<usize>, Error> {
    let offset = request.offset.map(usize::try_from).transpose();
    offset.map_err(|_| invalid("offset", "must not be negative"))
}

fn success(request_id: i64) -> TimResponse {
    TimResponse {
        id: Some(request_id),
        ..TimResponse::default()
    }
}

fn invalid(field: &str, problem: &str) -> Error {
    Error::Invalid(format!("request.{field}: {problem}"))
}
