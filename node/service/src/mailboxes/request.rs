//! Validates the requests of a mailbox connection, and checks their signatures.

use super::errors::{invalid, refused};
use crate::error::Error;
use crate::policy::{MailboxOp, Route};
use aws_lc_rs::digest::{Context, SHA256};
use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use bytes::Bytes;
use std::collections::HashSet;
use tim_core::mailbox::{Key, MailboxId, Operation, Position, Refusal};
use tim_node_runtime::random;
use tim_wire::extension::TimRequest;
use tim_wire::extension::mailbox::{
    ENTRY_BYTES_MAX, ID_LABEL, INVITATION_SECONDS_MAX, TimMailboxRequest, proof_message,
};

/// The most verified signatures that a connection caches.
const VERIFIED_MAX: usize = 256;
/// The cost of a signature check and of a token check, in requests.
const SIGNATURE_COST: u32 = 3;
const TOKEN_COST: u32 = 8;

/// A well-formed request whose signature and token are still unchecked.
pub(super) struct Request {
    pub(super) id: MailboxId,
    pub(super) action: Action,
    key: Key,
    signature: [u8; 64],
}

pub(super) enum Action {
    Create {
        key: Key,
        invitation_seconds: Option<u64>,
        period: u32,
        token: [u8; 64],
    },
    Change(Operation),
    Fetch {
        position: Position,
        subscribe: Option<bool>,
    },
}

fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    let mut context = Context::new(&SHA256);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().try_into().unwrap_or_default()
}

fn fixed<const LENGTH: usize>(value: Option<&Bytes>, field: &str) -> Result<[u8; LENGTH], Error> {
    let bytes = value.and_then(|value| value[..].try_into().ok());
    bytes.ok_or_else(|| invalid(field, &format!("this op requires {LENGTH} bytes")))
}

fn position(fields: &TimMailboxRequest) -> Result<Position, Error> {
    let position = Position::decode(fields.position.as_deref().unwrap_or_default());
    position.ok_or_else(|| invalid("position", "must be the position of an entry"))
}

fn create(fields: &TimMailboxRequest) -> Result<Action, Error> {
    let seconds = fields.invitation_seconds;
    if seconds.is_some_and(|seconds| !(1..=INVITATION_SECONDS_MAX).contains(&seconds)) {
        return Err(invalid(
            "invitationSeconds",
            &format!("must be 1 to {INVITATION_SECONDS_MAX}"),
        ));
    }
    let period = fields
        .period
        .ok_or_else(|| invalid("period", "missing; this op requires it"))?;
    Ok(Action::Create {
        key: fixed(fields.write_key.as_ref(), "writeKey")?,
        invitation_seconds: seconds.map(i64::cast_unsigned),
        period: period.cast_unsigned(),
        token: fixed(fields.token.as_ref(), "token")?,
    })
}

fn put(fields: &TimMailboxRequest, key: Option<Key>) -> Result<Operation, Error> {
    let data = fields.data.as_deref().unwrap_or_default();
    if !(1..=ENTRY_BYTES_MAX).contains(&data.len()) {
        return Err(invalid("data", &format!("must be 1 to {ENTRY_BYTES_MAX} bytes")));
    }
    let new_key = fields.write_key.as_ref().map(|key| fixed(Some(key), "writeKey"));
    Ok(Operation::Put {
        key,
        new_key: new_key.transpose()?,
        // A slice would keep the whole frame in memory.
        data: Bytes::copy_from_slice(data),
    })
}

impl Request {
    /// Returns `None` for `mailboxInfo`, which has no fields.
    pub(super) fn parse(route: Route, request: &TimRequest) -> Result<Option<Self>, Error> {
        let op = match route {
            Route::MailboxInfo => return Ok(None),
            Route::Mailbox(op) => op,
            Route::Service | Route::DeleteAccount | Route::Stream(_) | Route::Watch | Route::Audience(_) => {
                let detail =
                    "request.op: not a mailbox operation; send it on another connection, after a login";
                return Err(Error::Invalid(detail.to_owned()));
            }
        };
        let empty = TimMailboxRequest::default();
        let fields = request.mailbox.as_ref().unwrap_or(&empty);
        let id = MailboxId(fixed(fields.id.as_ref(), "id")?);
        let key: Key = fixed(fields.key.as_ref(), "key")?;
        let signature = fixed(fields.signature.as_ref(), "signature")?;
        let is_reader = sha256(&[ID_LABEL, &key]) == id.0;
        let action = match op {
            MailboxOp::Put => Action::Change(put(fields, (!is_reader).then_some(key))?),
            _ if !is_reader => return Err(refused(Refusal::Denied)),
            MailboxOp::Create => create(fields)?,
            MailboxOp::Trim => Action::Change(Operation::Trim(position(fields)?)),
            MailboxOp::Delete => Action::Change(Operation::Delete),
            MailboxOp::Fetch => Action::Fetch {
                position: position(fields)?,
                subscribe: fields.subscribe,
            },
        };
        Ok(Some(Self {
            id,
            action,
            key,
            signature,
        }))
    }

    fn fingerprint(&self) -> u128 {
        let hash = sha256(&[&self.id.0, &self.key, &self.signature]);
        u128::from_be_bytes(std::array::from_fn(|index| hash[index]))
    }
}

/// A connection's nonce, and the signatures over it that are verified.
pub(super) struct Proofs {
    pub(super) nonce: [u8; 32],
    verified: HashSet<u128>,
}

impl Proofs {
    pub(super) fn new() -> Self {
        Self {
            nonce: random::bytes(),
            verified: HashSet::new(),
        }
    }

    /// Returns how many requests this one counts as.
    pub(super) fn cost(&self, request: &Request) -> u32 {
        let is_new = !self.verified.contains(&request.fingerprint());
        let has_token = matches!(request.action, Action::Create { .. });
        1 + u32::from(is_new) * SIGNATURE_COST + u32::from(has_token) * TOKEN_COST
    }

    pub(super) fn verify(&mut self, request: &Request) -> Result<(), Error> {
        let fingerprint = request.fingerprint();
        if self.verified.contains(&fingerprint) {
            return Ok(());
        }
        UnparsedPublicKey::new(&ED25519, &request.key)
            .verify(&proof_message(&self.nonce, &request.id.0), &request.signature)
            .map_err(|_| {
                invalid(
                    "signature",
                    "must cover this connection's nonce and the mailbox's ID",
                )
            })?;
        if self.verified.len() >= VERIFIED_MAX {
            self.verified.clear();
        }
        self.verified.insert(fingerprint);
        Ok(())
    }
}
