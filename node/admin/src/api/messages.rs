//! System messages, and messages on behalf of a connection.

use super::OrProblem;
use super::body::{Body, Path};
use super::idempotency::{Effect, IdempotencyKey, KeyUse, Replayable, key_reused};
use super::identifiers::AccountIdentifier;
use crate::access::{AccountRef, Admin, Caller, Concerned, Operate};
use crate::operations::{self, TARGETS_MAX};
use crate::problem::Problem;
use axum::Json;
use axum::body::Bytes;
use axum::http::StatusCode;
use base64::Engine as _;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::id::AccountId;
use tim_node_service::{Service, tim};
use tim_wire::TimMessage;
use utoipa::ToSchema;

/// A system message.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SystemMessage {
    /// Recipient account IDs, 1 to 1000. Duplicates are ignored.
    accounts: Vec<AccountRef>,
    /// Message text.
    text: Option<String>,
    /// Binary payload, base64-encoded.
    data: Option<String>,
    /// Operation type: 1 (default), or an application-defined value from 31 to 127.
    operation: Option<i8>,
    /// Application-defined payload type.
    data_type: Option<i16>,
    /// Application-defined display type.
    show: Option<i16>,
    /// Application-defined key-value pairs.
    extend: Option<BTreeMap<String, String>>,
    /// Non-zero idempotency key. Retrying with the same ID does not duplicate the message for any recipient.
    id: Option<i64>,
}

/// Result of sending a system message.
#[derive(Serialize, ToSchema)]
pub(super) struct ToldAccounts {
    /// Number of accounts that received the message or will receive it when they connect.
    told: usize,
    /// Failed recipients and their errors. Retry with the same `id`.
    untold: Vec<Untold>,
}

/// A recipient that the message could not be sent to.
#[derive(Serialize, ToSchema)]
pub(super) struct Untold {
    /// Account ID.
    account: AccountIdentifier,
    /// Error code. Run `tim explain CODE` for details.
    code: String,
    /// Error message.
    detail: String,
}

/// A message to send on behalf of a connection.
#[derive(Deserialize, ToSchema)]
pub(super) struct Frame {
    /// The base64-encoded client frame, including its command byte (90, 92 or 93, plus 128 for JSON).
    frame: String,
}

pub(super) fn bytes(field: &str, base64: &str) -> Result<Vec<u8>, Problem> {
    let decoded = base64::engine::general_purpose::STANDARD.decode(base64);
    decoded.map_err(|error| Problem::field(field, &format!("not base64: {error}")))
}

impl SystemMessage {
    pub fn message(self) -> Result<tim_node_service::Body, Problem> {
        let data = self.data.map(|data| bytes("data", &data)).transpose()?;
        if self.text.is_none() && data.is_none() {
            return Err(Problem::field("text", "text or data is required"));
        }
        let operation = tim::system_operation(self.operation.unwrap_or_default());
        let message = TimMessage {
            od_type: operation.map_err(|observed| Problem::field("operation", &observed))?,
            id: self.id,
            data_string: self.text,
            data_binary: data.map(Bytes::from),
            udtype: self.data_type,
            udshow: self.show,
            extend: self.extend,
            ..TimMessage::default()
        };
        Ok(tim::system_message(message)?)
    }
}

impl Untold {
    fn new(account: AccountIdentifier, problem: &Problem) -> Self {
        let (code, detail) = problem.told();
        Self {
            account,
            code: code.to_owned(),
            detail: detail.to_owned(),
        }
    }
}

/// Sends a system message to accounts.
///
/// Devices receive it immediately, or when they next connect. It does not appear in message history.
#[utoipa::path(post, path = "/api/v1/system-messages", tag = "messages",
    operation_id = "sendSystemMessage", request_body = SystemMessage, params(IdempotencyKey),
    responses((status = 200, description = "The number of successful recipients, and any failures.", body = ToldAccounts), OrProblem))]
pub(super) async fn tell(
    caller: Caller<Operate>,
    Replayable(replay, mut given): Replayable<SystemMessage>,
) -> Result<Json<ToldAccounts>, Problem> {
    let replay = replay.unless(given.id.is_some());
    given.id = given.id.or(replay.message_id());
    let accounts = std::mem::take(&mut given.accounts);
    if !(1..=TARGETS_MAX).contains(&accounts.len()) {
        let observed = format!("{} accounts; valid: 1 to {TARGETS_MAX}", accounts.len());
        return Err(Problem::field("accounts", &observed));
    }
    let mut message = given.message()?;
    let recipients = caller.recipients("accounts", &accounts).await?;
    let count = recipients.visible.len();
    let mut concerned = Concerned::from(&recipients.visible[..]);
    for account in &recipients.missing {
        concerned = concerned.account(account);
    }
    let service = Arc::clone(&caller.service);
    let visible = recipients.visible;
    let work = replay.derive(&caller.service, move |used| async move {
        let mut is_repeat = false;
        if let Some(used) = used {
            message.set_client_id(used.message_id());
            is_repeat = was_sent(&service, &visible, &message, used).await?;
        }
        let failed = operations::tell(service, visible, message).await?;
        Ok((failed, Effect::verbatim(is_repeat)))
    });
    let failed = caller.change("send_system_message", concerned, work).await?;
    let told = count - failed.len();
    let mut untold = Vec::new();
    for (account, problem) in failed {
        untold.push(Untold::new(AccountIdentifier::from(&account), &problem));
    }
    for account in recipients.missing {
        untold.push(Untold::new(account.into(), &Problem::no_such_account()));
    }
    Ok(Json(ToldAccounts { told, untold }))
}

/// Returns whether the key's message has been sent before, and fails if that had other content. The first
/// recipient who has got it decides. For a key that seems new, only one is checked.
#[crate::boxed]
async fn was_sent(
    service: &Service,
    recipients: &[AccountId],
    message: &tim_node_service::Body,
    used: KeyUse,
) -> Result<bool, Problem> {
    let checked = if used.earlier.is_some() { TARGETS_MAX } else { 1 };
    for to in recipients.iter().take(checked) {
        match service.send_path.equals_system_message(to, message).await {
            Ok(Some(true)) => return Ok(true),
            Ok(Some(false)) => return Err(key_reused("its content")),
            // A recipient whose database is down is reported when the message is sent.
            Ok(None) | Err(_) => {}
        }
    }
    Ok(false)
}

/// Sends a message on behalf of a connection.
///
/// The account's permissions and rate limits apply as if its client had sent the message. Responses go to the
/// connection.
#[utoipa::path(post, path = "/api/v1/connections/{connection}/messages", tag = "messages",
    operation_id = "sendAsConnection", params(("connection" = String, Path, description = "Connection ID (`n2` in the login response).")),
    request_body = Frame,
    responses((status = 202, description = "The connection accepted the message. Its client receives the result."), OrProblem))]
pub(super) async fn send_as(
    caller: Caller<Admin>,
    Path(connection): Path<String>,
    Body(given): Body<Frame>,
) -> Result<StatusCode, Problem> {
    let session = operations::connection("connection", &connection)?;
    let frame = operations::message_frame("frame", bytes("frame", &given.frame)?.into())?;
    let work = operations::send_as(Arc::clone(&caller.service), session, frame);
    let concerned = Concerned::default().connection(session);
    caller.change("send_as_connection", concerned, work).await?;
    Ok(StatusCode::ACCEPTED)
}
