//! Blind tokens (RFC 9497), which allow the creation of a mailbox without naming the account.

use std::num::NonZeroU32;

use rand_voprf::{CryptoRng, RngCore};
use serde::{Deserialize, Serialize};
use voprf::{EvaluationElement, Group as _, Proof, Ristretto255, VoprfClient};

use super::mailbox::id_of;
use crate::crypto;
use crate::encoding::{Bytes, Key};
use crate::host::{self, Blinded, Request, Tokens};
use crate::{Error, Host};

/// The secret of a mailbox that does not exist yet, and the token for its ID.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Spare {
    pub url: String,
    pub secret: Key,
    pub token: Bytes,
    pub period: i64,
    pub key: Key,
    pub issued_ms: u64,
}

/// Gets `count` tokens from the cluster that the device is logged in to, which is at `url`.
pub(crate) async fn request(host: &impl Host, url: &str, count: usize) -> Result<Vec<Spare>, Error> {
    let mut secrets = Vec::new();
    let mut ids = Vec::new();
    let mut clients = Vec::new();
    let mut blinded = Vec::new();
    for _ in 0..count {
        let secret = Key(crypto::random());
        let id = id_of(secret).0;
        let result =
            VoprfClient::<Ristretto255>::blind(&id, &mut SystemRng).or(Err(Error::InvalidResponse))?;
        secrets.push(secret);
        ids.push(id);
        clients.push(result.state);
        blinded.push(Bytes(result.message.serialize().to_vec()));
    }
    let request = Request::MailboxTokens {
        mailbox: Blinded { blinded },
    };
    let response = host::call(host, &request).await?;
    let issued = response.mailbox_tokens.ok_or(Error::InvalidResponse)?;
    let tokens = finalize(ids, clients, &issued).or(Err(Error::InvalidResponse))?;
    let spare = |(secret, token)| Spare {
        url: url.to_owned(),
        secret,
        token,
        period: issued.period,
        key: issued.key,
        issued_ms: host.now_ms(),
    };
    Ok(secrets.into_iter().zip(tokens).map(spare).collect())
}

fn finalize(
    ids: Vec<[u8; 32]>,
    clients: Vec<VoprfClient<Ristretto255>>,
    issued: &Tokens,
) -> voprf::Result<Vec<Bytes>> {
    let mut elements = Vec::new();
    for bytes in &issued.evaluated {
        elements.push(EvaluationElement::<Ristretto255>::deserialize(&bytes.0)?);
    }
    let proof = Proof::<Ristretto255>::deserialize(&issued.proof.0)?;
    let key = Ristretto255::deserialize_elem(&issued.key.0)?;
    let outputs = VoprfClient::batch_finalize(&ids, &clients, &elements, &proof, key)?;
    outputs.map(|output| Ok(Bytes(output?.to_vec()))).collect()
}

/// The system's generator. That of `rand_core` 0.6 would link a second version of `getrandom`.
struct SystemRng;

impl CryptoRng for SystemRng {}

impl RngCore for SystemRng {
    fn next_u32(&mut self) -> u32 {
        u32::from_le_bytes(crypto::random())
    }

    fn next_u64(&mut self) -> u64 {
        u64::from_le_bytes(crypto::random())
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        crypto::fill_random(bytes);
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), rand_voprf::Error> {
        getrandom::fill(bytes).map_err(|_| NonZeroU32::MAX.into())
    }
}
