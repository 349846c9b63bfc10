//! A streamed message, whose text is the body of one request.

use super::OrProblem;
use super::body::{Integer, Params};
use super::idempotency::{Effect, IdempotencyKey, Replay, key_reused};
use super::send::References;
use crate::access::{AccountRef, Actor, Admin, Caller, Concerned, RoomRef};
use crate::problem::Problem;
use axum::Json;
use axum::body::{Body, BodyDataStream, Bytes};
use futures::StreamExt as _;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::protocol::MESSAGE_ID_IN_USE;
use tim_core::id::Mid;
use tim_node_runtime::random;
use tim_node_service::messenger::Chat;
use tim_node_service::streamed::{Start, Writer};
use tokio::sync::Semaphore;
use utoipa::{IntoParams, ToSchema};

/// How long, how much and for how many requests at once a body is still read after an error.
const LINGER: Duration = Duration::from_secs(60);
const LINGER_BYTES_MAX: usize = 1 << 20;
/// After a reader's stop, the connection closes soon, because a simple client would otherwise go on producing
/// text.
const LINGER_AFTER_STOP: Duration = Duration::from_millis(200);
static LINGERING: Semaphore = Semaphore::const_new(256);

/// The conversation and the message's fields.
#[derive(Debug, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
pub(super) struct StreamTarget {
    /// The recipient's account ID. Exactly one of `peer` and `room` is required.
    peer: Option<AccountRef>,
    /// Room ID.
    room: Option<RoomRef>,
    /// The message's `id`, a non-zero 64-bit integer. A repeat with the same ID and text is stored once.
    /// Default: an ID that derives from `Idempotency-Key`, or else a random one.
    id: Option<String>,
    /// The message's `extend`, as a JSON object of strings.
    extend: Option<String>,
    /// The `number` of the message that this one replies to.
    #[param(value_type = Option<u64>)]
    #[schema(value_type = Option<u64>)]
    reply_to: Option<Integer<u64>>,
    /// IDs of the mentioned accounts separated by commas, or `*` for all members of a room.
    mentions: Option<String>,
    /// ID of a completed upload for the same conversation.
    attachment: Option<String>,
    /// Stores the text without its leading white space. A writer that has no text yet can then send spaces,
    /// which show the message as growing and restart the idle timeout.
    trim_start: Option<bool>,
}

/// The stored message.
#[derive(Serialize, ToSchema)]
pub(super) struct StreamedMessage {
    /// `message.number` as a decimal string.
    number: String,
    /// The message's `id`.
    id: String,
    message: StoredStream,
}

/// Where a streamed message is stored, as in the response to a posted one.
#[derive(Serialize, ToSchema)]
pub(super) struct StoredStream {
    /// Sequence number within the conversation.
    number: i64,
}

impl StreamTarget {
    async fn start(self, caller: &Caller<Admin>) -> Result<Start, Problem> {
        let chat = match (self.peer, self.room) {
            (Some(peer), None) => Chat::Peer(caller.account("peer", &peer).await?),
            (None, Some(room)) => Chat::Room(caller.room("room", &room).await?),
            _ => return Err(Problem::field("peer", "exactly one of peer and room is required")),
        };
        let id = match self.id.map(|id| id.parse::<i64>()) {
            None => random::message_key().wire_id(),
            Some(Ok(id)) if id != 0 => id,
            Some(_) => return Err(Problem::field("id", "must be a non-zero 64-bit integer")),
        };
        let extend = self
            .extend
            .map(|json| serde_json::from_str::<BTreeMap<String, String>>(&json));
        let extend = extend.transpose();
        let extend = extend
            .map_err(|error| Problem::field("extend", &format!("not a JSON object of strings: {error}")))?;
        let mentions = self.mentions.unwrap_or_default();
        let references = References {
            reply_to: self.reply_to,
            mentions: mentions.split_terminator(',').map(str::to_owned).collect(),
            attachment: self.attachment,
        };
        let extend = references.added_to(extend.unwrap_or_default())?;
        Ok(Start {
            chat,
            id,
            extend,
            trim_start: self.trim_start.unwrap_or(false),
        })
    }
}

/// A request body that is read to its end even after an error. Simple clients read the response only after
/// they have sent everything, and would otherwise see a broken connection instead of the error.
struct Upload(Option<BodyDataStream>, Duration);

impl Upload {
    async fn next(&mut self) -> Option<Result<Bytes, axum::Error>> {
        let chunk = self.0.as_mut()?.next().await;
        self.0.take_if(|_| !matches!(chunk, Some(Ok(_))));
        chunk
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let (Some(mut body), Ok(permit), Ok(runtime)) = (
            self.0.take(),
            LINGERING.try_acquire(),
            tokio::runtime::Handle::try_current(),
        ) else {
            return;
        };
        runtime.spawn(tokio::time::timeout(self.1, async move {
            let mut bytes = 0;
            while bytes < LINGER_BYTES_MAX
                && let Some(Ok(chunk)) = body.next().await
            {
                bytes += chunk.len();
            }
            drop(permit);
        }));
    }
}

/// Streams a message as an account.
///
/// Send the text as a chunked body. Online devices show each chunk as it arrives, and the end of the body
/// stores the message. If the request breaks off or reaches a limit of `[streamed_messages]`, the text so far
/// is stored and marked as incomplete. If a reader stops the message, the same holds, and the response is
/// sent at once: 409 with `TIM-P180`.
#[utoipa::path(post, path = "/api/v1/accounts/{account}/streamed-messages", tag = "messages",
    operation_id = "streamMessage",
    params(("account" = AccountRef, Path, description = "Account ID of the author."), StreamTarget, IdempotencyKey),
    request_body(content = String, content_type = "text/plain", description = "The text in UTF-8."),
    responses((status = 200, description = "The complete message was stored.", body = StreamedMessage), OrProblem))]
pub(super) async fn write(
    actor: Result<Actor, Problem>,
    target: Result<Params<StreamTarget>, Problem>,
    replay: Result<Replay, Problem>,
    body: Body,
) -> Result<Json<StreamedMessage>, Problem> {
    let upload = Upload(Some(body.into_data_stream()), LINGER);
    let Actor {
        caller, principal, ..
    } = actor?;
    let Params(target) = target?;
    let service = Arc::clone(&caller.service);
    let replay = replay?.unless(target.id.is_some());
    let mut start = target.start(&caller).await?;
    let concerned = Concerned::from(&principal.account).chat(&start.chat);
    let work = replay.derive(&caller.service, move |used| async move {
        if let Some(used) = &used {
            start.id = used.message_id();
        }
        let id = start.id.to_string();
        let writer = Arc::clone(&service.streams)
            .start_message(principal, start)
            .await?;
        let effect = Effect::verbatim(writer.is_repeat());
        match copy(upload, writer).await {
            Ok(mid) => Ok(((mid, id), effect)),
            Err(problem) if used.is_some() && *problem.report.cause() == MESSAGE_ID_IN_USE => {
                Err(key_reused("its text or extend"))
            }
            Err(problem) => Err(problem),
        }
    });
    let (mid, id) = caller.change("stream_message", concerned, work).await?;
    let number = mid.0.cast_signed();
    Ok(Json(StreamedMessage {
        number: number.to_string(),
        id,
        message: StoredStream { number },
    }))
}

/// An early return drops the writer, which leaves an incomplete message.
async fn copy(mut upload: Upload, mut writer: Writer) -> Result<Mid, Problem> {
    let mut offset = 0;
    let mut undecoded = Vec::new();
    loop {
        let chunk = tokio::select! {
            outcome = writer.outcome() => return ended(&mut upload, &writer, outcome),
            chunk = upload.next() => chunk,
        };
        let Some(chunk) = chunk else { break };
        undecoded.extend_from_slice(&chunk.map_err(|_| Problem::field("body", "the request broke off"))?);
        let (text, is_valid) = decode(&undecoded);
        if writer.append(offset, text).is_err() {
            let outcome = writer.outcome().await;
            return ended(&mut upload, &writer, outcome);
        }
        if !is_valid {
            break;
        }
        let bytes = text.len();
        offset += bytes;
        undecoded.drain(..bytes);
    }
    if !undecoded.is_empty() {
        return Err(Problem::field(
            "body",
            "is not UTF-8; any text before the invalid byte is kept as incomplete",
        ));
    }
    // If the stream has just ended for another reason, the outcome names it.
    drop(writer.finish(None));
    Ok(writer.outcome().await?)
}

/// Handles the end of a stream whose body is still open.
fn ended(
    upload: &mut Upload,
    writer: &Writer,
    outcome: Result<Mid, tim_node_service::Error>,
) -> Result<Mid, Problem> {
    if writer.is_stopped() {
        upload.1 = LINGER_AFTER_STOP;
    }
    Ok(outcome?)
}

/// Returns the valid start of `bytes`, and whether the rest can be the start of a character.
fn decode(bytes: &[u8]) -> (&str, bool) {
    let text = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let error = std::str::from_utf8(&bytes[text.len()..]).err();
    (text, error.is_none_or(|error| error.error_len().is_none()))
}
