//! A mailbox's keys, and the requests that use them on a connection without a login.

use serde::{Deserialize, Serialize};
use vodozemac::Ed25519SecretKey;

use crate::crypto;
use crate::encoding::{Bytes, Key, from_json, to_json_text};
use crate::host::Refusal;
use crate::{Error, Host, HostError};

const ID_LABEL: &[u8] = b"tim mailbox id v1\0";
const PROOF_LABEL: &[u8] = b"tim mailbox proof v1\0";
const URL_BYTES_MAX: usize = 200;
const POSITION_BYTES_MAX: usize = 1_024;
const REFUSAL_CHARS_MAX: usize = 500;

pub(crate) const WRONG_KEY: &str = "TIM-P134";
pub(crate) const NOT_FOUND: &str = "TIM-P135";
pub(crate) const DELETED: &str = "TIM-P136";
pub(crate) const INVITATION_USED: &str = "TIM-P138";
pub(crate) const INVITATION_EXPIRED: &str = "TIM-P139";
pub(crate) const TOKEN_INVALID: &str = "TIM-P140";
pub(crate) const QUOTA: &str = "TIM-P141";

/// A [`Host`] that also has connections without a login, one per cluster.
///
/// A contact chooses the URL of its cluster. Send no credentials there, follow no redirect, and bound every
/// wait and response.
pub trait MailboxHost: Host {
    /// Returns the public WebSocket URL of the cluster that the device is logged in to. New mailboxes are
    /// created there.
    fn url(&self) -> String;

    /// Connects to `url` unless already connected, and returns that connection's JSON response to
    /// `mailboxInfo`.
    fn mailbox_info(&self, url: &str) -> impl Future<Output = Result<String, HostError>>;

    /// Like [`Host::call`], on the connection to `url`.
    fn call_mailbox(&self, url: &str, request: String) -> impl Future<Output = Result<String, HostError>>;

    /// Like [`Self::call_mailbox`], for a `put`.
    ///
    /// To free the device, a host may fail before a slow response arrives. The retry has the same `key`, and
    /// should get that response instead of being sent. `key` is a hash of the plaintext, and must not leave
    /// the device.
    fn put(&self, url: &str, _key: &str, request: String) -> impl Future<Output = Result<String, HostError>> {
        self.call_mailbox(url, request)
    }
}

/// Whether `url` is a WebSocket URL without credentials, query, fragment or escapes, which every parser reads
/// alike.
pub(crate) fn is_valid_url(url: &str) -> bool {
    let rest = url.strip_prefix("wss://").or_else(|| url.strip_prefix("ws://"));
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:/[]".contains(&byte);
    url.len() <= URL_BYTES_MAX
        && rest.is_some_and(|rest| {
            rest.starts_with(|first: char| first.is_ascii_alphanumeric() || first == '[')
                && rest.bytes().all(is_allowed)
        })
}

/// A mailbox that this account reads.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Inbox {
    /// Orders the mailboxes of one contact.
    pub revision: u64,
    pub url: String,
    pub id: Key,
    pub secret: Key,
    /// The seed of the write key that has replaced an invitation's.
    pub writer: Option<Key>,
    pub created_ms: u64,
    pub deleted: bool,
    /// Creates the mailbox again after a rewind, while it is valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<Token>,
}

/// The permission to create one mailbox.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Token {
    pub period: i64,
    pub value: Bytes,
}

/// What a writer needs to use a mailbox.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Outbox {
    pub revision: u64,
    pub id: Key,
    pub url: String,
    /// The seed of the write key.
    pub writer: Key,
    pub seal: Key,
}

fn derive(secret: Key, purpose: &str) -> Key {
    Key(*crypto::derive(&secret.0, None, purpose))
}

fn public_key(seed: Key) -> Bytes {
    Bytes(
        Ed25519SecretKey::from_slice(&seed.0)
            .public_key()
            .as_bytes()
            .to_vec(),
    )
}

pub(crate) fn id_of(secret: Key) -> Key {
    crypto::sha256(&[ID_LABEL, &public_key(derive(secret, "mailbox read")).0].concat())
}

impl Inbox {
    /// Returns the seed of the write key that the mailbox was created with.
    pub(crate) fn first_writer(&self) -> Key {
        derive(self.secret, "mailbox write")
    }

    pub(crate) fn outbox(&self) -> Outbox {
        Outbox {
            revision: self.revision,
            id: self.id,
            url: self.url.clone(),
            writer: self.writer.unwrap_or_else(|| self.first_writer()),
            seal: derive(self.secret, "mailbox seal"),
        }
    }
}

/// An account's mailboxes on one cluster. Deleting them needs no login, so it works after the account has
/// been deleted.
pub struct Mailboxes {
    pub(crate) url: String,
    pub(crate) inboxes: Vec<Inbox>,
}

impl Mailboxes {
    /// Returns the cluster's URL.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the JSON requests that delete them, for the connection that has sent `info` as its response to
    /// `mailboxInfo`.
    pub fn deletions(&self, info: &str) -> Result<Vec<String>, Error> {
        let connection = Connection::new(&self.url, Ok(info.to_owned()))?;
        let request = |inbox| to_request("deleteMailbox", connection.as_reader(inbox));
        Ok(self.inboxes.iter().map(request).collect())
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Info {
    pub nonce: Key,
    pub period: i64,
    pub token_key: Key,
    pub bytes_max: u64,
    pub entries_max: u64,
}

#[derive(Deserialize)]
pub(crate) struct Page {
    pub id: Key,
    pub deleted: Option<bool>,
    pub entries: Vec<Entry>,
    pub more: bool,
    pub truncated: bool,
}

#[derive(Deserialize)]
pub(crate) struct Entry {
    pub position: Bytes,
    pub data: Bytes,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response {
    error: Option<Refusal>,
    mailbox: Option<Page>,
    mailbox_info: Option<Info>,
}

#[derive(Serialize)]
struct Request<'a> {
    op: &'a str,
    mailbox: Arguments,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Arguments {
    id: Bytes,
    key: Bytes,
    signature: Bytes,
    #[serde(skip_serializing_if = "Option::is_none")]
    write_key: Option<Bytes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<Bytes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    period: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    invitation_seconds: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<Bytes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<Bytes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subscribe: Option<bool>,
}

fn to_request(op: &str, mailbox: Arguments) -> String {
    to_json_text(&Request { op, mailbox })
}

/// A contact may run the cluster, so the text of a refusal is made safe to print.
fn parse(response: Result<String, HostError>) -> Result<Response, Error> {
    let text = response.map_err(Error::Host)?;
    let mut response: Response = from_json(text.as_bytes()).ok_or(Error::InvalidResponse)?;
    let Some(Refusal { code, info }) = response.error.take() else {
        return Ok(response);
    };
    let info = info.unwrap_or_default();
    let printable = info.chars().filter(|character| !character.is_control());
    Err(Error::Server {
        code: code.unwrap_or_default(),
        info: printable.take(REFUSAL_CHARS_MAX).collect(),
    })
}

/// One of the host's connections without a login.
pub(crate) struct Connection {
    url: String,
    pub info: Info,
}

impl Connection {
    pub(crate) async fn open(host: &impl MailboxHost, url: &str) -> Result<Self, Error> {
        if !is_valid_url(url) {
            return Err(Error::InvalidUrl);
        }
        Self::new(url, host.mailbox_info(url).await)
    }

    fn new(url: &str, info: Result<String, HostError>) -> Result<Self, Error> {
        Ok(Self {
            url: url.to_owned(),
            info: parse(info)?.mailbox_info.ok_or(Error::InvalidResponse)?,
        })
    }

    /// Reads `info` again, because a connection can outlast a token period.
    pub(crate) async fn update(&mut self, host: &impl MailboxHost) -> Result<(), Error> {
        let request = r#"{"op":"mailboxInfo"}"#.to_owned();
        let info = parse(host.call_mailbox(&self.url, request).await)?.mailbox_info;
        self.info = info.ok_or(Error::InvalidResponse)?;
        Ok(())
    }

    pub(crate) async fn create(
        &self,
        host: &impl MailboxHost,
        inbox: &Inbox,
        invitation_seconds: Option<u64>,
    ) -> Result<(), Error> {
        let arguments = Arguments {
            write_key: Some(public_key(inbox.outbox().writer)),
            token: inbox.token.as_ref().map(|token| token.value.clone()),
            period: inbox.token.as_ref().map(|token| token.period),
            invitation_seconds,
            ..self.as_reader(inbox)
        };
        self.call(host, "createMailbox", arguments).await.map(drop)
    }

    /// With `invitation`, the seed of an invitation's write key, replaces that key with the outbox's. For
    /// `key`, see [`MailboxHost::put`].
    pub(crate) async fn put(
        &self,
        host: &impl MailboxHost,
        outbox: &Outbox,
        key: Key,
        data: Vec<u8>,
        invitation: Option<Key>,
    ) -> Result<(), Error> {
        let arguments = Arguments {
            data: Some(Bytes(data)),
            write_key: invitation.map(|_| public_key(outbox.writer)),
            ..self.proof(outbox.id, invitation.unwrap_or(outbox.writer))
        };
        let key = key.to_base64();
        let request = to_request("put", arguments);
        parse(host.put(&self.url, &key, request).await).map(drop)
    }

    pub(crate) async fn fetch(
        &self,
        host: &impl MailboxHost,
        inbox: &Inbox,
        position: Option<Bytes>,
        subscribe: bool,
    ) -> Result<Page, Error> {
        let arguments = Arguments {
            position,
            subscribe: subscribe.then_some(true),
            ..self.as_reader(inbox)
        };
        let is_valid = |page: &Page| {
            let fits = |entry: &Entry| entry.position.0.len() <= POSITION_BYTES_MAX;
            page.entries.iter().all(fits) && !(page.more && page.entries.is_empty())
        };
        let page = self.call(host, "fetch", arguments).await?.mailbox;
        page.filter(is_valid).ok_or(Error::InvalidResponse)
    }

    pub(crate) async fn trim(
        &self,
        host: &impl MailboxHost,
        inbox: &Inbox,
        position: Bytes,
    ) -> Result<(), Error> {
        let arguments = Arguments {
            position: Some(position),
            ..self.as_reader(inbox)
        };
        self.call(host, "trim", arguments).await.map(drop)
    }

    pub(crate) async fn delete(&self, host: &impl MailboxHost, inbox: &Inbox) -> Result<(), Error> {
        match self.call(host, "deleteMailbox", self.as_reader(inbox)).await {
            Err(error) if error.has_cause(DELETED) || error.has_cause(NOT_FOUND) => Ok(()),
            result => result.map(drop),
        }
    }

    fn as_reader(&self, inbox: &Inbox) -> Arguments {
        self.proof(inbox.id, derive(inbox.secret, "mailbox read"))
    }

    fn proof(&self, id: Key, seed: Key) -> Arguments {
        let key = Ed25519SecretKey::from_slice(&seed.0);
        let signature = key.sign(&[PROOF_LABEL, &self.info.nonce.0, &id.0].concat());
        Arguments {
            id: Bytes(id.0.to_vec()),
            key: Bytes(key.public_key().as_bytes().to_vec()),
            signature: Bytes(signature.to_bytes().to_vec()),
            ..Arguments::default()
        }
    }

    async fn call(&self, host: &impl MailboxHost, op: &str, mailbox: Arguments) -> Result<Response, Error> {
        parse(host.call_mailbox(&self.url, to_request(op, mailbox)).await)
    }
}
