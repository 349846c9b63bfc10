//! The `iceServers` operation: the STUN and TURN servers for a call, with a short-lived credential.
//!
//! The rest of a call's signalling is messages between clients; see `docs/protocols/calls.md`.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::policy::{Exclusive, NoBots, NoContent, NoFetch, NoSuchRoom};
use crate::principal::Principal;
use crate::service::Service;
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use tim_catalogue::{Report, node as causes};
use tim_node_runtime::clock;
use tim_wire::extension::{TimIce, TimIceServer, TimResponse, op};

const PSEUDONYM_BYTES: usize = 12;

pub(super) struct Request;

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] =
        &[declare(op::ICE_SERVERS, Exclusive, NoBots, NoFetch, NoSuchRoom, NoContent).decode(|_| Ok(Self))];

    async fn run(self, service: &Service, principal: &Principal, _: usize) -> Reply {
        let config = &service.runtime.config.calls;
        let now_ms = clock::wall_ms();
        let expiry = now_ms / 1_000 + i64::from(config.turn_credential_seconds);
        let mut servers = Vec::new();
        if !config.stun_urls.is_empty() {
            servers.push(TimIceServer {
                urls: config.stun_urls.clone(),
                ..TimIceServer::default()
            });
        }
        if let Some(secret) = &service.turn_secret {
            secret.reload();
            match secret.adopt_untried() {
                Ok(secret) => {
                    let username = username(&secret, principal.account.as_str(), expiry);
                    let credential = password(&secret, &username);
                    servers.push(TimIceServer {
                        urls: config.turn_urls.clone(),
                        username: Some(username),
                        credential: Some(credential),
                    });
                }
                // Direct calls still work.
                Err(cause) => {
                    let report = Report::new(&causes::TURN_SECRET_UNREADABLE, cause);
                    service.turn_failures.warn(&report);
                }
            }
        }
        let policy = if config.relay_only { "relay" } else { "all" };
        Ok(TimResponse {
            ice: Some(TimIce {
                servers,
                transport_policy: policy.to_owned(),
                server_time_ms: now_ms,
            }),
            expires_at: Some(expiry * 1_000_000_000),
            ..TimResponse::default()
        })
    }
}

/// coturn applies its quota per user to the part after the colon, and logs it. So that part is stable, but
/// not the ID.
fn username(secret: &[u8], account: &str, expiry_seconds: i64) -> String {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), account.as_bytes());
    let pseudonym = BASE64_URL_SAFE_NO_PAD.encode(&tag.as_ref()[..PSEUDONYM_BYTES]);
    format!("{expiry_seconds}:{pseudonym}")
}

/// The scheme of coturn's `use-auth-secret`, which prescribes SHA-1.
fn password(secret: &[u8], username: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret);
    BASE64_STANDARD.encode(hmac::sign(&key, username.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are from `printf TEXT | openssl dgst -sha256 -hmac secret
    /// -binary`, and the same with `-sha1`.
    #[test]
    fn turn_credential_matches_openssl_hmac() {
        let name = username(b"secret", "alice", 1_700_000_000);
        assert_eq!(name, "1700000000:Q2DGe8gQJRFARFeN");
        assert_eq!(password(b"secret", &name), "6ns+fwhXP2Ni13koADQ2Em66NpY=");
    }
}
