//! Logs a new device in as an address with nothing but its recovery key, at either of its hosts.
//!
//! ```no_run
//! use tim_client::encryption::{DeviceStore, Encryption};
//! use tim_client::messenger::MessengerOptions;
//! use tim_client::recovery::{SavedKey, log_in_with_key};
//! use tim_client::{Credentials, Options};
//!
//! # async fn run(text: &str) -> anyhow::Result<()> {
//! let saved: SavedKey = text.parse()?;
//! let options = Options::new(saved.hosts[0].parse()?, Credentials::password("", "", ""));
//! let store = DeviceStore::open("address.keys".as_ref())?;
//! let credential = log_in_with_key(&options, &saved.key, store.device_id()).await?;
//! let messenger = MessengerOptions::default().credential(credential);
//! let (encryption, _events) = Encryption::connect(options, messenger, store).await?;
//! encryption.device().await.set_up_address(&saved.key, "laptop").await?;
//! # Ok(())
//! # }
//! ```

use std::fmt;
use std::str::FromStr;
use std::sync::OnceLock;

use serde_json::{Value, json};
use tim_e2ee::network::{self, HostChoice, Join, JoinMode, Network, StandbyChoice};
use tim_e2ee::{Error, Host, HostError, RecoveryKey};
use tim_wire::extension::login::{DEVICE, KEY_LOGIN};
use tim_wire::{Command, TimAuth};

use crate::{AccountError, Address, Options, account};

/// A recovery key with the WebSocket URLs of its address's hosts. Its text is one line, separated by spaces.
/// A plain recovery key is one without hosts.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct SavedKey {
    /// The key.
    pub key: RecoveryKey,
    /// The hosts when it was saved.
    pub hosts: Vec<String>,
}

impl SavedKey {
    /// Adds the URLs that the hosts in `network` advertise, the responding cluster's first.
    #[must_use]
    pub fn new(key: RecoveryKey, network: &Network) -> Self {
        let mut hosts = Vec::from_iter(&network.hosts);
        hosts.sort_by_key(|host| host.id != network.cluster.id);
        let urls = hosts.into_iter().filter_map(|host| host.client_url.clone());
        Self {
            key,
            hosts: urls.filter(|url| is_url(url)).collect(),
        }
    }
}

fn is_url(word: &str) -> bool {
    (word.starts_with("ws://") || word.starts_with("wss://")) && word.chars().all(|c| c.is_ascii_graphic())
}

impl FromStr for SavedKey {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let (hosts, key): (Vec<&str>, Vec<&str>) = text.split_whitespace().partition(|word| is_url(word));
        Ok(Self {
            key: key.concat().parse()?,
            hosts: hosts.into_iter().map(str::to_owned).collect(),
        })
    }
}

impl fmt::Display for SavedKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.key)?;
        self.hosts.iter().try_for_each(|url| write!(formatter, " {url}"))
    }
}

/// Adds a device to the key's address, and returns its [credential](crate::messenger::MessengerOptions). Only
/// this server accepts that. It needs no account there, and does not send the credentials of `options`.
///
/// # Errors
/// [`AccountError::Refused`] with `TIM-P125` if the server does not host the address, and with `TIM-P213` if
/// its home does not allow the login.
#[tim_macros::boxed]
pub async fn log_in_with_key(
    options: &Options,
    key: &RecoveryKey,
    device: &str,
) -> Result<String, AccountError> {
    let (challenge, address) = exchange(options, device, String::new()).await?;
    let answer = answer(&challenge, key, device)
        .await
        .ok_or(AccountError::NotTim {
            address,
            reason: "the response has no challenge".to_owned(),
        })?;
    Ok(exchange(options, device, answer).await?.0)
}

async fn exchange(
    options: &Options,
    device: &str,
    answer: String,
) -> Result<(String, Address), AccountError> {
    let auth = TimAuth {
        resource: Some(options.resource.clone()),
        termtyp: Some(options.termtyp),
        extend: Some(
            [
                (DEVICE.to_owned(), device.to_owned()),
                (KEY_LOGIN.to_owned(), answer),
            ]
            .into(),
        ),
        ..TimAuth::default()
    };
    let (ack, address) = account::request(&options.server, Command::Token, &auth, options.encoding).await?;
    Ok((ack.n.unwrap_or_default(), address))
}

/// The proof is that of a join, for the challenge and the device in place of an account.
async fn answer(challenge: &str, key: &RecoveryKey, device: &str) -> Option<String> {
    let challenge: Value = serde_json::from_str(challenge).ok()?;
    let time_ms = challenge["time"].as_i64()?;
    let signer = ProofSigner {
        response: json!({"network": {"name": challenge["name"], "cluster": challenge["cluster"]}})
            .to_string(),
        proof: OnceLock::new(),
    };
    let join = Join {
        mode: JoinMode::New,
        ..Join::default()
    };
    let alone = HostChoice::default().standby(StandbyChoice::None);
    let statement = format!("key login\n{time_ms}\n{device}");
    network::join_with(&signer, &statement, key, join, alone)
        .await
        .ok()?;
    Some(format!("{} {time_ms} {}", key.address(), signer.proof.get()?))
}

/// Stands in for the cluster during a join, and keeps the proof. The host record is never sent.
struct ProofSigner {
    response: String,
    proof: OnceLock<String>,
}

impl Host for ProofSigner {
    async fn call(&self, request: String) -> Result<String, HostError> {
        if let Some(proof) = serde_json::from_str::<Value>(&request)?["proof"].as_str() {
            self.proof.get_or_init(|| proof.to_owned());
        }
        Ok(self.response.clone())
    }

    async fn save(&self, _: Vec<u8>) -> Result<(), HostError> {
        Err("a join has no state to save".into())
    }

    fn now_ms(&self) -> u64 {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_key_reads_a_plain_key_and_one_with_hosts() {
        let key = RecoveryKey::generate();
        let full = format!("{key} wss://a.example/tim ws://127.0.0.1:1/tim");
        for (text, expected) in [
            (format!("{key}\n"), key.to_string()),
            (key.to_string().replace('-', " "), key.to_string()),
            (full.replace(' ', "\r\n"), full.clone()),
        ] {
            assert_eq!(text.parse::<SavedKey>().unwrap().to_string(), expected);
        }
        assert!(format!("{key} a.example").parse::<SavedKey>().is_err());
    }
}
