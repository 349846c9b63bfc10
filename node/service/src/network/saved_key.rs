//! Logs a new device in with an address's recovery key, and tells a device that its home was replaced.

use super::Addresses;
use super::status::describe_cluster;
use crate::accounts::Requester;
use crate::error::Error;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tim_catalogue::protocol::{ADDRESS_MOVING, HOME_REPLACED, NOT_JOINED};
use tim_federation::{Address, JoinProof};
use tim_node_network::Network;
use tim_node_runtime::clock;
use tim_node_runtime::databases::token_record::named_device;
use tim_store::HostingState;
use tim_wire::{ErrorCode, TimAuth};

/// How long a challenge can be answered, in milliseconds. It allows for the clocks of different nodes.
const CHALLENGE_LIFETIME_MS: u64 = 120_000;

/// Returns the text that takes the account's place in the proof. No account ID has a line break.
fn statement(time_ms: i64, device: &str) -> String {
    format!("key login\n{time_ms}\n{device}")
}

/// Returns the address whose key has signed a recent challenge for this cluster and device.
fn verify(network: &Network, answer: &str, device: &str) -> Option<Address> {
    let mut fields = answer.splitn(3, ' ');
    let address: Address = fields.next()?.parse().ok()?;
    let time_ms: i64 = fields.next()?.parse().ok()?;
    let proof = STANDARD.decode(fields.next()?).ok()?;
    let statement = statement(time_ms, device);
    let is_valid = clock::wall_ms().abs_diff(time_ms) <= CHALLENGE_LIFETIME_MS
        && JoinProof::verify(network.scheme(), &proof, &address, network.id(), &statement).is_ok();
    is_valid.then_some(address)
}

impl Addresses {
    /// Returns a challenge for an empty `answer`, and otherwise a credential for the named device of `auth`.
    /// It creates no account and no address, so it needs no invitation.
    #[crate::boxed]
    pub async fn log_in_with_key(
        &self,
        auth: &TimAuth,
        answer: &str,
        requester: Requester,
    ) -> Result<String, Error> {
        let network = self.require_network()?;
        if answer.is_empty() {
            let id = network.id();
            let cluster = json!({"id": id.to_string(), "key": STANDARD.encode(id.0)});
            return Ok(
                json!({"name": network.name(), "cluster": cluster, "time": clock::wall_ms()}).to_string(),
            );
        }
        let detail = "extend[\"tim.device\"]: missing; a login with a recovery key names its device";
        let device = named_device(auth).ok_or_else(|| Error::Invalid(detail.to_owned()))?;
        self.accounts.check_key_attempts(requester)?;
        let Some(address) = verify(network, answer, device) else {
            self.accounts.count_failed_key(requester);
            let detail = "extend[\"tim.keyLogin\"]: not a proof for this cluster and device, or older than \
                          two minutes; request a new challenge";
            return Err(Error::Invalid(detail.to_owned()));
        };
        let Some(host) = self.current_host(&address).await? else {
            self.accounts.count_failed_key(requester);
            let detail = "this cluster does not host the key's address; use one of its hosts";
            return Err(Error::refused(ErrorCode::PermissionDenied, &NOT_JOINED, detail));
        };
        // The device would create new keys. A guest gets its keys first, and its copy may be the last one.
        let is_copying = self.hosting_state(&host) == Some(HostingState::Copying);
        if is_copying && host.guest().is_none() && host.record.hosts.len() > 1 {
            let detail = "this cluster is still copying the address; retry later, or use its other host";
            return Err(Error::Unavailable(&ADDRESS_MOVING, detail.to_owned()));
        }
        let credential = self.accounts.issue_key_credential(&host, auth).await?;
        tracing::info!("a recovery key has added a device");
        Ok(credential)
    }

    /// Replaces the refusal of a guest's credential with an error that names its home, if that is no longer
    /// the first one. The host record is public.
    #[crate::boxed]
    pub async fn explain_refused_login(&self, auth: &TimAuth, error: Error) -> Error {
        let (Some(network), Error::WrongToken) = (&self.network, &error) else {
            return error;
        };
        let Some(address) = self.accounts.address_in_credential(auth) else {
            return error;
        };
        let host = self.current_host(&address).await.ok().flatten();
        let home = host.and_then(|host| {
            let sponsor = host.guest()?.sponsor;
            self.other_host(&host).filter(|home| *home != sponsor)
        });
        let Some(home) = home else {
            return error;
        };
        let home = describe_cluster(network, home).await;
        let name = home.client_url.unwrap_or(home.id);
        let detail = format!("the address's home has changed; log in with the recovery key, or at {name}");
        Error::refused(ErrorCode::Token, &HOME_REPLACED, detail)
    }
}
