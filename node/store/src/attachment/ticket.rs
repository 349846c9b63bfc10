//! Tickets: claims that a client holds and any node of the cluster can verify. They are encrypted like rows, under a key that
//! derives from the storage key and a random salt, so they reveal nothing in a proxy's log.

use std::sync::atomic::Ordering;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::entity::ATTACHMENT;
use crate::keys::RowKey;
use crate::seal::Place;
use crate::store::Store;

fn place<'a>(salt: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ATTACHMENT,
        column: "ticket",
        keys: salt,
    }
}

impl Store {
    /// Encrypts and authenticates claims. Returns `None` if they cannot be encoded.
    pub fn issue_ticket(&self, claims: &impl Serialize) -> Option<Vec<u8>> {
        let (salt, plain): (RowKey, _) = (rand::random(), postcard::to_stdvec(claims).ok()?);
        let keys = &self.shared.keys.seal;
        let generation = self.shared.ticket_key.load(Ordering::Relaxed);
        let sealed = keys
            .seal(generation, self.features().level(), place(&[&salt]), &plain)
            .ok()?;
        Some([&salt[..], &sealed].concat())
    }

    /// Returns the claims of a ticket, or `None` unless it was issued with the active key or a newer one. A key that
    /// has been replaced may have leaked.
    #[must_use]
    pub fn open_ticket<T: DeserializeOwned>(&self, ticket: &[u8]) -> Option<T> {
        let (salt, sealed) = ticket.split_first_chunk()?;
        let keys = &self.shared.keys.seal;
        if keys.generation_of(sealed)? < self.shared.ticket_key.load(Ordering::Relaxed) {
            return None;
        }
        let plain = keys.open(place(&[salt]), sealed.to_vec()).ok()?;
        postcard::from_bytes(&plain).ok()
    }
}
