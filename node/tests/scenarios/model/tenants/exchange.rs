//! Sends requests as JSON text, and makes their responses comparable.

use crate::model::checker::POLL_INTERVAL;
use crate::support::messenger::messenger_auth;
use crate::support::raw::Raw;
use bytes::Bytes;
use futures::FutureExt as _;
use serde_json::Value;
use std::fmt;
use tim_wire::extension::{COMMAND, op};
use tim_wire::frame::{BigData, FLAG, client_frame};
use tim_wire::{Command, Encoding, IdScheme, ServerFrame, TimAuth};

/// A domain without accounts.
pub(crate) const NOWHERE: &str = "nowhere";
/// Higher than the IDs that [`Raw::send_request`] assigns.
const REQUEST_ID: i64 = 1 << 40;
/// Stands for the end of a connection among its frames.
const CLOSED: u16 = 0;
/// The fields that differ between two equal requests.
const VOLATILE: [&str; 9] = [
    "id",
    "mid",
    "number",
    "timestamp",
    "token",
    "path",
    "serverTime",
    "expiresAt",
    "expiresUnixMillis",
];
/// What precedes such a number within a string. An export's records are one string, so their quotes are
/// escaped.
const VOLATILE_NUMBERS: [&str; 2] = ["(frame ", r#"\"exportedAt\":"#];

/// Returns a well-formed account or room ID that has never existed, and that differs for each `id`.
pub(crate) fn missing_id(id: &str) -> String {
    IdScheme::default().account_id(id, NOWHERE)
}

/// Changes one character of a link, or of an ID in hex or base 58.
pub(crate) fn missing_token(token: &str) -> String {
    let (start, end) = token.split_at(token.len() - 2);
    let other = if end.starts_with('2') { '3' } else { '2' };
    format!("{start}{other}{}", &end[1..])
}

/// Replaces the first text of each pair with the second.
pub(crate) fn replaced(text: &str, pairs: &[(String, String)]) -> String {
    let replace = |text: String, (from, to): &(String, String)| text.replace(from.as_str(), to);
    pairs.iter().fold(text.to_owned(), replace)
}

pub(crate) fn text_of(payload: &[u8]) -> String {
    String::from_utf8_lossy(payload).into_owned()
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

/// Frames with their commands, or an HTTP body with its status.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Frames(pub(crate) Vec<(u16, String)>);

impl Frames {
    pub(crate) fn is_success(&self) -> bool {
        self.0.iter().all(|(code, text)| {
            let body = json(text);
            (1..300).contains(code) && body["ok"].as_bool() != Some(false) && body["error"].is_null()
        })
    }

    pub(crate) fn is_forbidden(&self) -> bool {
        self.0.iter().any(|(code, _)| *code == 403)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.0.iter().any(|(code, _)| *code == CLOSED)
    }

    pub(crate) fn closed() -> Self {
        Self(vec![(CLOSED, "closed".to_owned())])
    }

    /// Returns the value at a JSON pointer.
    pub(crate) fn field(&self, pointer: &str) -> Option<Value> {
        let mut bodies = self.0.iter().map(|(_, text)| json(text));
        bodies.find_map(|body| body.pointer(pointer).cloned())
    }

    /// Replaces IDs, and removes the volatile fields, the order of lists, the frame number in an error and
    /// the time of an export.
    pub(crate) fn comparable(&self, ids: &[(String, String)]) -> Self {
        let comparable = |text: &str| {
            let mut text = replaced(text, ids);
            for label in VOLATILE_NUMBERS {
                if let Some((start, end)) = text.split_once(label) {
                    let end = end.trim_start_matches(|c: char| c.is_ascii_digit());
                    text = format!("{start}{label}N{end}");
                }
            }
            let mut body = json(&text);
            mask(&mut body);
            if body.is_null() { text } else { body.to_string() }
        };
        let frames = self.0.iter().map(|(code, text)| (*code, comparable(text)));
        Self(frames.collect())
    }
}

impl fmt::Display for Frames {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let frames = Vec::from_iter(self.0.iter().map(|(code, text)| format!("{code} {text}")));
        write!(formatter, "[{}]", frames.join(", "))
    }
}

fn mask(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (key, field) in fields {
                if VOLATILE.contains(&key.as_str()) {
                    *field = Value::Null;
                }
                mask(field);
            }
        }
        Value::Array(items) => {
            items.iter_mut().for_each(mask);
            items.sort_by_cached_key(Value::to_string);
        }
        _ => {}
    }
}

/// The login of a named device with the extension. The default tenant's has no domain.
pub(crate) fn auth(name: &str, domain: &str) -> TimAuth {
    TimAuth {
        domain: (!domain.is_empty()).then(|| domain.to_owned()),
        ..messenger_auth(name, Some("phone"))
    }
}

/// Returns a client that speaks JSON and has fetched its offline messages, and its connection ID.
pub(crate) async fn log_in(port: u16, auth: &TimAuth) -> (Raw, String) {
    let mut client = Box::pin(Raw::connect(port)).await;
    client.encoding = Encoding::Json;
    let ack = Box::pin(client.accepted(Command::Auth, auth)).await;
    Box::pin(client.offline()).await;
    (client, ack.n2.unwrap_or_default())
}

/// Returns a request of command 98.
pub(crate) fn operation(name: &str, body: &str) -> Value {
    let mut request: Value = serde_json::from_str(body).unwrap();
    request["id"] = Value::from(REQUEST_ID);
    request["op"] = Value::from(name);
    request
}

pub(crate) fn extension_frame(payload: &Value) -> Bytes {
    let mut frame = vec![COMMAND | FLAG];
    frame.extend_from_slice(payload.to_string().as_bytes());
    Bytes::from(frame)
}

/// The body of a big-data frame is `TARGET|DATA`.
fn command_frame(command: Command, body: &str) -> Bytes {
    if !command.is_big_data() {
        return client_frame(command, Encoding::Json, body.as_bytes());
    }
    let (node, data) = body.split_once('|').unwrap();
    let frame = BigData {
        command,
        node: node.to_owned(),
        data: Bytes::copy_from_slice(data.as_bytes()),
    };
    frame.client_frame()
}

/// Sends a command by its number, or an operation by its name. Returns the response, and the deliveries that
/// came with it.
pub(crate) async fn send(client: &mut Raw, target: &str, body: &str) -> (Frames, Frames) {
    let command = target.parse::<u8>().ok().and_then(Command::from_number);
    // A command may have no response. The node answers `iceServers` once the command has taken effect,
    // without a query.
    let request = match command {
        Some(command) => {
            client.send(command_frame(command, body)).await;
            operation(op::ICE_SERVERS, "{}")
        }
        None => operation(target, body),
    };
    client.send(extension_frame(&request)).await;
    let mut frames = Vec::new();
    let last = loop {
        match client.next().await {
            Some(frame) if !is_awaited(&frame) => frames.push(Some(frame)),
            last => break last,
        }
    };
    if command.is_some() && last.is_some() {
        // A refusal by another node may follow. Virtual time passes only once the nodes are idle.
        tokio::time::sleep(POLL_INTERVAL).await;
        frames.extend(arrived(client));
    } else {
        frames.push(last);
    }
    let Frames(frames) = confirm(client, frames).await;
    let (response, deliveries) = frames.into_iter().partition(is_response);
    (Frames(response), Frames(deliveries))
}

/// Returns the frames that have arrived.
pub(crate) async fn receive(client: &mut Raw) -> Frames {
    let frames = arrived(client);
    confirm(client, frames).await
}

fn is_awaited(frame: &ServerFrame) -> bool {
    frame.number == COMMAND && json(&text_of(&frame.payload))["id"].as_i64() == Some(REQUEST_ID)
}

fn is_response((code, text): &(u16, String)) -> bool {
    let responses = [Command::Ack, Command::PullMessages, Command::Nodes];
    *code == CLOSED
        || responses
            .map(|command| u16::from(command.number()))
            .contains(code)
        || (*code == u16::from(COMMAND) && json(text)["event"].is_null())
}

/// `None` is the end of the connection.
fn arrived(client: &mut Raw) -> Vec<Option<ServerFrame>> {
    let mut frames = Vec::new();
    while let Some(frame) = tokio::task::unconstrained(client.next()).now_or_never() {
        let is_closed = frame.is_none();
        frames.push(frame);
        if is_closed {
            break;
        }
    }
    frames
}

async fn confirm(client: &mut Raw, frames: Vec<Option<ServerFrame>>) -> Frames {
    let is_open = frames.iter().all(Option::is_some);
    let mut texts = Vec::new();
    for frame in frames.into_iter().flatten() {
        if let Some(sync_id) = frame.sync_id.filter(|_| is_open) {
            client.confirm(sync_id).await;
        }
        texts.push((u16::from(frame.number), text_of(&frame.payload)));
    }
    if !is_open {
        texts.extend(Frames::closed().0);
    }
    Frames(texts)
}
