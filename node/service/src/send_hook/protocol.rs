//! The JSON of the send hook's requests and responses. `docs/how-to/send-hook.md` describes it.

use base64::Engine as _;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tim_core::id::{AccountId, Mid, RoomId};
use tim_wire::{Encoding, TimMessage, WireStruct as _};

const REASON_BYTES_MAX: usize = 256;

/// The kind of entry that carries the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Message,
    Edit,
    Reaction,
    /// The text of a friend request, a change of membership or a presence, or a room's details.
    Notice,
}

/// One element of a request.
#[derive(Debug)]
pub(crate) struct Item {
    pub(crate) kind: Kind,
    pub(crate) by_administrator: bool,
    pub(crate) from: AccountId,
    pub(crate) to: Option<AccountId>,
    pub(crate) room: Option<RoomId>,
    pub(crate) client_id: Option<i64>,
    pub(crate) target: Option<Mid>,
    /// The content is the start of a streamed message.
    pub(crate) is_partial: bool,
    pub(crate) content: TimMessage,
}

/// An [`Item`] without its content, which has its own encoder.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Head<'a> {
    kind: Kind,
    by_administrator: bool,
    from: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    room: Option<&'a str>,
    /// A string, because JavaScript rounds numbers of this size.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mid: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partial: Option<bool>,
}

/// A request that is being written.
pub(super) struct RequestBody(Vec<u8>);

impl RequestBody {
    pub(super) fn new(cluster: &str) -> Self {
        let cluster = serde_json::Value::from(cluster);
        Self(format!(r#"{{"cluster":{cluster},"messages":["#).into_bytes())
    }

    pub(super) fn push(&mut self, item: &Item) {
        let head = Head {
            kind: item.kind,
            by_administrator: item.by_administrator,
            from: item.from.as_str(),
            to: item.to.as_ref().map(AccountId::as_str),
            room: item.room.as_ref().map(RoomId::as_str),
            id: item.client_id.map(|id| id.to_string()),
            mid: item.target.map(|mid| mid.0),
            partial: item.is_partial.then_some(true),
        };
        // Writing plain data to memory cannot fail.
        drop(serde_json::to_writer(&mut self.0, &head));
        self.0.pop_if(|last| *last == b'}');
        self.0.extend_from_slice(br#","content":"#);
        self.0
            .extend_from_slice(&item.content.encode_payload(Encoding::Json));
        self.0.extend_from_slice(b"},");
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.len()
    }

    pub(super) fn finish(mut self) -> Bytes {
        self.0.pop_if(|last| *last == b',');
        self.0.extend_from_slice(b"]}");
        self.0.into()
    }
}

/// The endpoint's decision on one item.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(tag = "action", rename_all = "lowercase")]
pub enum Verdict {
    Allow,
    Refuse { reason: Option<Reason> },
    Replace { content: Replacement },
}

/// One line of bounded length, for the sender.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(from = "String")]
pub struct Reason(pub String);

impl From<String> for Reason {
    fn from(text: String) -> Self {
        Self(text[..text.floor_char_boundary(REASON_BYTES_MAX)].replace(char::is_control, " "))
    }
}

/// The new content, in the form of an edit.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(try_from = "Content")]
pub struct Replacement(pub Box<TimMessage>);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Content {
    data_string: Option<String>,
    data_binary: Option<String>,
    extend: Option<BTreeMap<String, String>>,
}

impl TryFrom<Content> for Replacement {
    type Error = &'static str;

    fn try_from(content: Content) -> Result<Self, Self::Error> {
        // A misspelt member must not empty the message.
        if content.data_string.is_none() && content.data_binary.is_none() {
            return Err("no dataString or dataBinary");
        }
        let decode = |text| base64::engine::general_purpose::STANDARD.decode(text);
        let data = content.data_binary.map(decode).transpose();
        Ok(Self(Box::new(TimMessage {
            data_string: content.data_string,
            data_binary: data.map_err(|_| "not base64")?.map(Bytes::from),
            extend: content.extend,
            ..TimMessage::default()
        })))
    }
}

/// Decodes the response to a request with `count` items. The error quotes nothing, because the response may
/// hold users' text.
pub fn verdicts(response: &[u8], count: usize) -> Result<Vec<Verdict>, String> {
    #[derive(Deserialize)]
    struct Response {
        results: Vec<Verdict>,
    }
    match serde_json::from_slice(response) {
        Ok(Response { results }) if results.len() == count => Ok(results),
        Ok(_) => Err("the response must have exactly one result per message".to_owned()),
        Err(_) => Err(
            "the response must be JSON with \"results\", each with the action allow, refuse, or replace with a content"
                .to_owned(),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn text_stays_text_in_a_request() {
        let text = "\"}],\"messages\":[\\\0\n\u{2028}你好},";
        let item = Item {
            kind: Kind::Edit,
            by_administrator: false,
            from: AccountId::new("alice").unwrap(),
            to: AccountId::new("bob").ok(),
            room: None,
            client_id: Some(i64::MAX),
            target: Some(Mid(3)),
            is_partial: false,
            content: TimMessage {
                data_string: Some(text.to_owned()),
                ..TimMessage::default()
            },
        };
        let expected = json!({"kind": "edit", "byAdministrator": false, "from": "alice", "to": "bob",
            "id": "9223372036854775807", "mid": 3, "content": {"msType": 0, "odType": 0, "dataString": text}});
        for count in 0..3 {
            let mut body = RequestBody::new("a\"b");
            (0..count).for_each(|_| body.push(&item));
            let body: Value = serde_json::from_slice(&body.finish()).unwrap();
            assert_eq!(
                body,
                json!({"cluster": "a\"b", "messages": vec![&expected; count]})
            );
        }
    }

    fn decoded(result: &Value) -> Result<Verdict, String> {
        let response = json!({"results": [result]}).to_string();
        verdicts(response.as_bytes(), 1).map(|mut verdicts| verdicts.remove(0))
    }

    #[test]
    fn invalid_responses_are_failures_and_are_not_quoted() {
        for result in [
            json!("private"),
            json!({}),
            json!({"action": "private"}),
            json!({"action": "replace"}),
            json!({"action": "replace", "content": {"text": "private"}}),
            json!({"action": "replace", "content": {"dataBinary": "private!"}}),
            json!({"action": "replace", "content": {"dataString": "", "extend": "private"}}),
        ] {
            assert!(!decoded(&result).unwrap_err().contains("private"), "{result}");
        }
        let one = br#"{"results": [{"action": "allow", "note": 1}]}"#;
        assert_eq!(verdicts(one, 1), Ok(vec![Verdict::Allow]));
        assert!(verdicts(one, 2).is_err() && verdicts(one, 0).is_err() && verdicts(b"", 1).is_err());
    }

    #[test]
    fn reason_is_one_bounded_line() {
        let refusal = json!({"action": "refuse", "reason": format!("a\n{}", "好".repeat(100))});
        let reason = Some(Reason(format!("a {}", "好".repeat(84))));
        assert_eq!(decoded(&refusal), Ok(Verdict::Refuse { reason }));
    }
}
