//! The boundary to the outside: the [`Host`], and the parts of command 98 that pass through it.

use serde::{Deserialize, Serialize};

use crate::encoding::{Bytes, Key, from_json, to_json_text};
use crate::network::Network;
use crate::{Chat, Error};

/// A network or storage failure.
pub type HostError = Box<dyn std::error::Error + Send + Sync>;

/// The I/O of a [`Device`](crate::Device). The device's futures are `Send` if the host's are.
pub trait Host {
    /// Sends a command 98 request and returns its response, both in the wire's JSON encoding. The host adds
    /// the `id`.
    ///
    /// A refusal is a response: `{"error": {"code": …, "info": …}}`. The host must bound the wait.
    fn call(&self, request: String) -> impl Future<Output = Result<String, HostError>>;

    /// Replaces the saved [`State`](crate::State), atomically and durably. It holds secret keys.
    fn save(&self, state: Vec<u8>) -> impl Future<Output = Result<(), HostError>>;

    /// Returns the Unix time in milliseconds.
    fn now_ms(&self) -> u64;
}

#[derive(Serialize)]
#[serde(tag = "op", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(crate) enum Request<'a> {
    Keys {
        /// Selects displaced keys.
        #[serde(skip_serializing_if = "Option::is_none")]
        token: Option<&'a str>,
    },
    PutKeys {
        record: Bytes,
        vault: Bytes,
        #[serde(skip_serializing_if = "Option::is_none")]
        token: Option<&'a str>,
        rekey: bool,
        #[serde(skip_serializing_if = "<[String]>::is_empty")]
        merged: &'a [String],
    },
    Records {
        accounts: &'a [String],
    },
    Encrypt {
        #[serde(flatten)]
        chat: &'a Chat,
    },
    ConversationKeys {
        #[serde(flatten)]
        chat: &'a Chat,
    },
    PutMemberList {
        room: &'a str,
        epoch: &'a str,
        version: u64,
        member_list: Bytes,
    },
    PutGrants {
        #[serde(flatten)]
        chat: &'a Chat,
        epoch: &'a str,
        session: &'a str,
        header: &'a Bytes,
        boxes: &'a [KeyBox],
    },
    Grants {
        #[serde(flatten)]
        chat: &'a Chat,
        sessions: &'a [SessionName],
    },
    Devices,
    RemoveDevice {
        device: &'a str,
    },
    Network,
    FindAddress {
        peer: &'a str,
    },
    JoinNetwork {
        record: &'a Bytes,
        proof: &'a Bytes,
        accounts: &'a [String],
        rooms: &'a [String],
        #[serde(skip_serializing_if = "Option::is_none")]
        with_standby: Option<bool>,
        #[serde(skip_serializing_if = "Option::is_none")]
        settings: Option<&'a str>,
    },
    LeaveNetwork {
        record: &'a Bytes,
    },
    AddressToken,
    MailboxTokens {
        mailbox: Blinded,
    },
}

#[derive(Serialize)]
pub(crate) struct Blinded {
    pub blinded: Vec<Bytes>,
}

#[derive(Serialize)]
pub(crate) struct KeyBox {
    pub account: String,
    pub data: Bytes,
}

#[derive(Serialize, PartialEq)]
pub(crate) struct SessionName {
    pub sender: String,
    pub session: String,
}

/// Hosts may write an absent field as `null`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Response {
    error: Option<Refusal>,
    pub more: Option<bool>,
    pub token: Option<String>,
    pub records: Option<Vec<SignedRecord>>,
    pub vault: Option<Bytes>,
    pub displaced: Option<Vec<String>>,
    pub epoch: Option<String>,
    pub members: Option<Vec<String>>,
    pub member_list: Option<Bytes>,
    pub founder: Option<String>,
    pub grants: Option<Vec<Grant>>,
    pub network: Option<Network>,
    pub unavailable: Option<Vec<String>>,
    pub mailbox_tokens: Option<Tokens>,
    pub devices: Option<Vec<Login>>,
}

/// A device that is logged in.
#[derive(Deserialize)]
pub(crate) struct Login {
    pub id: String,
}

#[derive(Deserialize)]
pub(crate) struct Refusal {
    pub code: Option<i32>,
    pub info: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct Tokens {
    pub period: i64,
    pub key: Key,
    pub evaluated: Vec<Bytes>,
    pub proof: Bytes,
}

#[derive(Deserialize)]
pub(crate) struct SignedRecord {
    pub account: String,
    /// Empty if the server could not fetch it.
    pub record: Bytes,
}

#[derive(Deserialize)]
pub(crate) struct Grant {
    pub sender: String,
    pub session: String,
    pub header: Bytes,
    pub data: Bytes,
}

pub(crate) async fn call<H: Host>(host: &H, request: &Request<'_>) -> Result<Response, Error> {
    let text = host.call(to_json_text(request)).await.map_err(Error::Host)?;
    let mut response: Response = from_json(text.as_bytes()).ok_or(Error::InvalidResponse)?;
    match response.error.take() {
        Some(Refusal { code, info }) => Err(Error::Server {
            code: code.unwrap_or_default(),
            info: info.unwrap_or_default(),
        }),
        None => Ok(response),
    }
}
