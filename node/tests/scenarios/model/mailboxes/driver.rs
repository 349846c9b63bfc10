//! Turns actions into frames.

use super::action::{CONNECTIONS, Connection, Data, Key, MAILBOXES, Mailbox, Op, Proof, Token};
use crate::model::checker::POLL_INTERVAL;
use crate::support::Wait;
use crate::support::mailboxes::{Random, code, mailbox_id, with};
use crate::support::messenger::request;
use crate::support::raw::Raw;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use bytes::Bytes;
use futures::FutureExt as _;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_wire::Encoding;
use tim_wire::extension::mailbox::{TimMailbox, TimMailboxRequest, proof_message};
use tim_wire::extension::{TimRequest, TimResponse, op};
use tokio::time::{sleep, timeout};
use voprf::{EvaluationElement, Group as _, Ristretto255, VoprfClient};

/// How long an event may take, in virtual time. A subscription's first periodic check comes later.
const EVENT_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Driver {
    ports: [u16; 2],
    /// The open connections, each with its nonce.
    connections: BTreeMap<Connection, (Raw, Bytes)>,
    /// Each mailbox's latest token, with its period.
    tokens: BTreeMap<Mailbox, (Bytes, i32)>,
}

fn next(mailbox: Mailbox) -> Mailbox {
    (mailbox + 1) % MAILBOXES
}

fn key_pair(mailbox: Mailbox, key: Key) -> Ed25519KeyPair {
    let seed = match key {
        Key::Owner => mailbox,
        Key::Neighbour => next(mailbox),
        _ => 100 + key as u8,
    };
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn public(mailbox: Mailbox, key: Key) -> Bytes {
    Bytes::copy_from_slice(key_pair(mailbox, key).public_key().as_ref())
}

fn id(mailbox: Mailbox) -> Bytes {
    mailbox_id(&public(mailbox, Key::Owner))
}

fn encode(Data(number, size): Data) -> Bytes {
    Bytes::from(number.to_be_bytes().repeat(size.div_ceil(2))).slice(..size)
}

/// Returns `None` for bytes that no action puts.
pub(super) fn decode(bytes: &Bytes) -> Option<Data> {
    let data = Data(u16::from_be_bytes(*bytes.first_chunk()?), bytes.len());
    (encode(data) == bytes).then_some(data)
}

/// Repeats a request while it fails transiently.
pub(super) async fn call(raw: &mut Raw, request: TimRequest) -> TimResponse {
    let mut wait = Wait::start();
    loop {
        let response = raw.try_call(request.clone()).await;
        if !matches!(code(&response), 5103 | 5104) || !wait.continues() {
            return response;
        }
        sleep(2 * POLL_INTERVAL).await;
    }
}

impl Driver {
    pub(super) async fn connect(ports: [u16; 2]) -> Self {
        let mut driver = Self {
            ports,
            connections: BTreeMap::new(),
            tokens: BTreeMap::new(),
        };
        for connection in 0..CONNECTIONS {
            driver.reconnect(connection).await;
        }
        driver
    }

    pub(super) async fn reconnect(&mut self, connection: Connection) {
        self.connections.remove(&connection);
        let mut raw = Raw::connect(self.ports[connection % 2]).await;
        raw.encoding = [Encoding::Json, Encoding::Thrift][connection / 2];
        let info = raw.call(request(op::MAILBOX_INFO)).await.mailbox_info.unwrap();
        self.connections.insert(connection, (raw, info.nonce));
    }

    pub(super) fn raw(&mut self, connection: Connection) -> &mut Raw {
        &mut self.connections.get_mut(&connection).unwrap().0
    }

    /// Requests tokens, and keeps the last. It must verify under the key that a connection without a login
    /// gets.
    pub(super) async fn get_tokens(
        &mut self,
        account: &mut Raw,
        mailbox: Mailbox,
        count: u32,
    ) -> TimResponse {
        let blind = VoprfClient::<Ristretto255>::blind(&id(mailbox), &mut Random).unwrap();
        let fields = TimMailboxRequest {
            blinded: Some(vec![
                Bytes::copy_from_slice(&blind.message.serialize());
                count as usize
            ]),
            ..TimMailboxRequest::default()
        };
        let response = call(account, with(op::MAILBOX_TOKENS, fields)).await;
        if let Some(tokens) = &response.mailbox_tokens {
            let info = self
                .raw(0)
                .call(request(op::MAILBOX_INFO))
                .await
                .mailbox_info
                .unwrap();
            let evaluated = tokens
                .evaluated
                .iter()
                .map(|one| EvaluationElement::deserialize(one).unwrap());
            let inputs = vec![id(mailbox); count as usize];
            let states = vec![blind.state; count as usize];
            let evaluated = Vec::from_iter(evaluated);
            let proof = voprf::Proof::deserialize(&tokens.proof).unwrap();
            let key = Ristretto255::deserialize_elem(&info.token_key).unwrap();
            let outputs =
                VoprfClient::<Ristretto255>::batch_finalize(&inputs, &states, &evaluated, &proof, key);
            let token = Bytes::copy_from_slice(&outputs.unwrap().last().unwrap().unwrap());
            self.tokens.insert(mailbox, (token, tokens.period));
        }
        response
    }

    /// Returns a signed request. `position` stands in for that of `action`.
    pub(super) fn request(
        &self,
        (connection, mailbox): (Connection, Mailbox),
        (key, proof): (Key, Proof),
        action: Op,
        position: Option<Bytes>,
    ) -> TimRequest {
        let nonce = &self.connections[&if proof == Proof::Replayed {
            connection ^ 2
        } else {
            connection
        }]
            .1;
        let signed = id(if proof == Proof::Misdirected {
            next(mailbox)
        } else {
            mailbox
        });
        let signer = if proof == Proof::Forged {
            key_pair(u8::MAX, Key::Owner)
        } else {
            key_pair(mailbox, key)
        };
        let mut fields = TimMailboxRequest {
            id: Some(id(mailbox)),
            key: Some(public(mailbox, key)),
            signature: Some(Bytes::copy_from_slice(
                signer.sign(&proof_message(nonce, &signed)).as_ref(),
            )),
            position,
            ..TimMailboxRequest::default()
        };
        let name = match action {
            Op::Create(token, writer, seconds) => {
                let issued = self.tokens.get(&if token == Token::Foreign {
                    next(mailbox)
                } else {
                    mailbox
                });
                let (bytes, period) = issued.cloned().unwrap_or((vec![0; 64].into(), 0));
                fields.token = Some(bytes);
                fields.period = Some(period + i32::from(token == Token::Misdated));
                fields.write_key = Some(public(mailbox, writer));
                fields.invitation_seconds = seconds;
                op::CREATE_MAILBOX
            }
            Op::Put(data, new_key) => {
                fields.data = Some(encode(data));
                fields.write_key = new_key.map(|key| public(mailbox, key));
                op::PUT
            }
            Op::Fetch(_, subscribe) => {
                fields.subscribe = subscribe;
                op::FETCH
            }
            Op::Trim(_) => op::TRIM,
            Op::Delete => op::DELETE_MAILBOX,
        };
        with(name, fields)
    }

    /// Returns the owner's puts.
    pub(super) fn puts(&self, at: (Connection, Mailbox), entries: &[Data]) -> Vec<TimRequest> {
        let first = self.request(at, (Key::Owner, Proof::Valid), Op::Put(entries[0], None), None);
        let put = |data: &Data| {
            let mut request = first.clone();
            request.mailbox.as_mut().unwrap().data = Some(encode(*data));
            request
        };
        entries.iter().map(put).collect()
    }

    /// Sends all puts, and then returns the codes of the first `awaited`.
    pub(super) async fn pipeline(
        &mut self,
        at: (Connection, Mailbox),
        entries: &[Data],
        awaited: usize,
    ) -> Vec<i32> {
        let mut ids = Vec::new();
        let mut codes = BTreeMap::new();
        for request in self.puts(at, entries) {
            ids.push(self.raw(at.0).send_request(request).await);
        }
        while !ids[..awaited].iter().all(|id| codes.contains_key(id)) {
            let response = self
                .raw(at.0)
                .response_where(|response| response.event.is_none())
                .await;
            codes.insert(response.id.unwrap(), code(&response));
        }
        ids[..awaited].iter().map(|id| codes[id]).collect()
    }

    pub(super) async fn event(&mut self, (connection, mailbox): (Connection, Mailbox)) -> Option<TimMailbox> {
        let id = id(mailbox);
        let fits =
            |response: &TimResponse| response.event.is_some() && response.mailbox.as_ref().unwrap().id == id;
        timeout(EVENT_TIMEOUT, self.raw(connection).response_where(fits))
            .await
            .ok()?
            .mailbox
    }

    /// Returns a frame that has arrived on any connection.
    pub(super) fn unread(&mut self) -> Option<(Connection, TimResponse)> {
        let mut connections = self.connections.iter_mut();
        connections.find_map(|(connection, (raw, _))| {
            Some((*connection, raw.response_where(|_| true).now_or_never()?))
        })
    }
}
