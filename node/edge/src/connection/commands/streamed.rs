//! `startMessage`, `appendMessage`, `finishMessage` and `abortMessage`. A stream belongs to its connection.

use crate::connection::{Connection, Continuation, Operation};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::collections::HashMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use tim_catalogue::protocol::STREAM_INTERRUPTED;
use tim_node_service::policy::{Route, StreamStep};
use tim_node_service::streamed::{Writer, input};
use tim_node_service::{Error, messenger};
use tim_wire::extension::{COMMAND, TimEvent, TimRequest, TimResponse, response_frame};
use tim_wire::{ClientFrame, ErrorCode, WireStruct as _};
use tokio::sync::oneshot;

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
    /// Each open stream also has one that waits for a reader's stop.
    finishing: FuturesUnordered<Operation>,
}

impl Writers {
    /// Returns whether a stream is open or being stored.
    pub(crate) fn is_writing(&self) -> bool {
        !self.finishing.is_empty() || self.open.values().any(|writer| !writer.has_ended())
    }

    /// Ready when a `finishMessage` can be answered, or a stream has ended.
    pub(crate) fn poll_finished(&mut self, context: &mut Context<'_>) -> Poll<Continuation> {
        match self.finishing.poll_next_unpin(context) {
            Poll::Ready(Some(respond)) => Poll::Ready(respond),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}

/// Handles a frame if it is a valid piece within its stream's rate. Any other frame must take the general
/// path, with its rate limits, telemetry and error responses.
pub(super) fn try_append(connection: &mut Connection, frame: &ClientFrame) -> bool {
    let Some(writers) = connection.writers.as_mut().filter(|_| frame.number == COMMAND) else {
        return false;
    };
    let request = TimRequest::decode_payload(&frame.payload, frame.encoding).ok();
    let is_piece =
        |request: &TimRequest| messenger::policy(&request.op).route == Route::Stream(StreamStep::Append);
    let Some(request) = request.filter(is_piece) else {
        return false;
    };
    let writer = request.message_id.and_then(|id| writers.open.get_mut(&id));
    let is_appended = writer.is_some_and(|writer| writer.take_turn() && append(writer, &request).is_ok());
    if is_appended && request.id != UNACKNOWLEDGED {
        let encoding = connection.encoding(frame.encoding);
        let response = response_frame(&success(request.id), encoding);
        connection.respond_in_order(|connection| connection.out.push(response));
    }
    is_appended
}

/// Runs any of the four requests.
pub(super) fn begin(connection: &mut Connection, step: StreamStep, request: TimRequest, respond: Respond) {
    let id = match input::message_id(&request) {
        Ok(id) => id,
        Err(error) => return respond(connection, Err(error)),
    };
    let writers = connection.writers.as_ref();
    let result = match (step, writers.and_then(|writers| writers.open.get(&id))) {
        (StreamStep::Start, Some(earlier)) if !earlier.has_ended() => {
            let detail = "request.messageId: a message with this ID is open already";
            Err(Error::Invalid(detail.to_owned()))
        }
        (StreamStep::Start, _) => return start(connection, (id, request), respond),
        (StreamStep::Append, Some(writer)) => append(writer, &request),
        (StreamStep::Finish, Some(writer)) => {
            input::offset(&request).and_then(|length| writer.finish(length))
        }
        (StreamStep::Abort, Some(writer)) => {
            writer.abort();
            Ok(())
        }
        (StreamStep::Append | StreamStep::Finish | StreamStep::Abort, None) => {
            let detail =
                "request.messageId: no such message is open on this connection; begin with startMessage";
            Err(Error::refused(ErrorCode::NotExist, &STREAM_INTERRUPTED, detail))
        }
    };
    match result {
        Ok(()) if step != StreamStep::Append => {
            respond_when_stored(connection, step, (id, request.id), respond)
        }
        Ok(()) if request.id == UNACKNOWLEDGED => {}
        result => respond(connection, result.map(|()| success(request.id))),
    }
}

fn start(connection: &mut Connection, (id, request): (i64, TimRequest), respond: Respond) {
    let runtime = &connection.edge.runtime;
    let response = success(request.id);
    let start = match input::start(&runtime.ids, id, request) {
        Ok(start) => start,
        Err(error) => return respond(connection, Err(error)),
    };
    let open_max = runtime.config.streamed_messages.streams_per_account_max as usize;
    connection.call(
        "startMessage",
        |service, principal| Arc::clone(&service.streams).start_message(principal, start),
        move |connection, writer| {
            let result = writer.map(|mut writer| {
                let writers = connection.writers.get_or_insert_default();
                if let Some(event) = writer.take_stop_event() {
                    writers.finishing.push(report_stop(event).boxed());
                }
                let open = &mut writers.open;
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

/// The event follows from the connection's own request, so it needs no opt-in.
async fn report_stop(event: oneshot::Receiver<TimEvent>) -> Continuation {
    let event = event.await.ok();
    Box::new(move |connection: &mut Connection| {
        if let (Some(event), Some(live)) = (event, &connection.live) {
            let response = TimResponse {
                event: Some(event),
                ..TimResponse::default()
            };
            let frame = response_frame(&response, live.encoding);
            connection.out.push(frame);
        }
    })
}

fn respond_when_stored(
    connection: &mut Connection,
    step: StreamStep,
    (message_id, request_id): (i64, i64),
    respond: Respond,
) {
    let writers = connection.writers.get_or_insert_default();
    let Some(mut writer) = writers.open.remove(&message_id) else {
        return;
    };
    let stored = async move {
        let stored = match writer.outcome().await {
            // However it has ended, the stream is over.
            Err(_) if step == StreamStep::Abort => Ok(None),
            outcome => outcome.map(Some),
        };
        let result = stored.map(|mid| TimResponse {
            mid: mid.map(|mid| mid.0.cast_signed()),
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
    let (offset, text) = input::piece(request)?;
    writer.append(offset, text)
}

fn success(request_id: i64) -> TimResponse {
    TimResponse {
        id: Some(request_id),
        ..TimResponse::default()
    }
}
