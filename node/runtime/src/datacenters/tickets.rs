//! Claims that a client holds and that every data centre can verify. Each data centre rotates its own storage
//! key, so they are encrypted under the link key, which all of them share.

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::hkdf;
use serde::Serialize;
use serde::de::DeserializeOwned;

const LABEL: &[u8] = b"tim shared ticket v1";

/// One key per line of the link key file. The first one encrypts, and all are accepted.
#[derive(Debug, Default)]
pub struct SharedTickets(Vec<LessSafeKey>);

impl SharedTickets {
    /// Accepts the tickets of one more link key.
    pub fn add_key(&mut self, secret: &[u8]) -> Result<(), Unspecified> {
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(secret);
        let key = UnboundKey::from(secret.expand(&[LABEL], &AES_256_GCM_SIV)?);
        self.0.push(LessSafeKey::new(key));
        Ok(())
    }

    /// Encrypts and authenticates claims. Returns `None` until a link key has been read.
    pub fn issue(&self, claims: &impl Serialize) -> Option<Vec<u8>> {
        let mut nonce = [0; NONCE_LEN];
        let mut sealed = postcard::to_stdvec(claims).ok()?;
        aws_lc_rs::rand::fill(&mut nonce).ok()?;
        let key = self.0.first()?;
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut sealed)
            .ok()?;
        Some([&nonce[..], &sealed].concat())
    }

    /// Returns the claims of a ticket, or `None` if it is damaged or its key has been removed.
    pub fn open<T: DeserializeOwned>(&self, ticket: &[u8]) -> Option<T> {
        let (nonce, sealed) = ticket.split_first_chunk()?;
        self.0.iter().find_map(|key| {
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let mut sealed = sealed.to_vec();
            postcard::from_bytes(key.open_in_place(nonce, Aad::empty(), &mut sealed).ok()?).ok()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring(keys: &[u8]) -> SharedTickets {
        let mut ring = SharedTickets::default();
        keys.iter().for_each(|key| ring.add_key(&[*key; 32]).unwrap());
        ring
    }

    #[test]
    fn ticket_opens_while_its_key_is_listed_and_no_byte_has_changed() {
        assert_eq!(ring(&[]).issue(&7_u8), None);
        let ticket = ring(&[1, 2]).issue(&7_u8).unwrap();
        let opened = [&[1][..], &[2, 1], &[2]].map(|keys| ring(keys).open::<u8>(&ticket));
        assert_eq!(opened, [Some(7), Some(7), None]);
        for index in 0..ticket.len() {
            let mut damaged = ticket.clone();
            damaged[index] ^= 1;
            assert_eq!(ring(&[1]).open::<u8>(&damaged), None);
            assert_eq!(ring(&[1]).open::<u8>(&ticket[..index]), None);
        }
    }
}
