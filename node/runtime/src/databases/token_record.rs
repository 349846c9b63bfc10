//! The encrypted part of a login token's row: its owner, its security stamp and the session that holds it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tim_core::device::origin::OwnerLogin;
use tim_core::id::{NodeName, SessionId};
use tim_store::SecurityStamp;
use tim_wire::{Encoding, Tid, TimAuth, WireStruct};

/// Stored as the owner in Thrift followed by the state in JSON. Older nodes write only the owner and ignore
/// what follows it.
#[derive(Debug, PartialEq)]
pub struct TokenRecord {
    pub owner: Tid,
    pub state: TokenState,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TokenState {
    /// The account's stamp when the token was issued; `None` if an older node issued it.
    pub stamp: Option<SecurityStamp>,
    /// `None` before the first login and after a logout.
    pub holder: Option<Holder>,
    /// Set in an address's token if a session of its owner has requested it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<OwnerLogin>,
}

/// The session that last logged in with a token.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Holder {
    pub node: NodeName,
    pub session: SessionId,
    pub device: DeviceDigest,
    /// When this session logged in, in Unix milliseconds.
    pub since_ms: i64,
    /// When the token was first used, in Unix milliseconds.
    pub first_used_ms: i64,
}

/// A digest of the login fields that describe a device. Client libraries repeat them unchanged when they
/// reconnect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceDigest([u8; 32]);

/// Returns the device ID in a login request.
pub fn named_device(auth: &TimAuth) -> Option<&str> {
    let extend = auth.extend.as_ref()?;
    extend.get(tim_wire::extension::login::DEVICE).map(String::as_str)
}

impl DeviceDigest {
    pub fn of(auth: &TimAuth) -> Self {
        let mut digest = Sha256::new_with_prefix(auth.termtyp.unwrap_or(0).to_be_bytes());
        for field in [&auth.name, &auth.domain, &auth.resource] {
            let text = field.as_deref().unwrap_or_default();
            digest.update((text.len() as u64).to_be_bytes());
            digest.update(text);
        }
        if let Some(device) = named_device(auth) {
            digest.update(device);
        }
        Self(digest.finalize().into())
    }
}

impl TokenRecord {
    pub fn new(owner: Tid, stamp: SecurityStamp) -> Self {
        let state = TokenState {
            stamp: Some(stamp),
            holder: None,
            origin: None,
        };
        Self { owner, state }
    }

    /// Returns the session that holds the token.
    pub fn session(&self) -> Option<SessionId> {
        self.state.holder.as_ref().map(|holder| holder.session)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.owner.encode_payload(Encoding::Thrift).to_vec();
        // Cannot fail: the state has no maps and a vector accepts every write.
        let _ = serde_json::to_writer(&mut bytes, &self.state);
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        // A Thrift struct ends with a zero byte, and JSON contains none.
        let (owner, state) = bytes.split_at(bytes.iter().rposition(|byte| *byte == 0)? + 1);
        Some(Self {
            owner: Tid::decode_payload(&Bytes::copy_from_slice(owner), Encoding::Thrift).ok()?,
            state: match state {
                [] => TokenState::default(),
                json => serde_json::from_slice(json).ok()?,
            },
        })
    }
}
