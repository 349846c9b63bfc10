//! Tickets: claims that a client holds and any node of the cluster can verify. They are encrypted like rows,
//! under a key that derives from the storage key and a random salt, so they reveal nothing in a proxy's log.

use std::sync::atomic::Ordering;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::sql::entity::ATTACHMENT;
use crate::sql::keys::RowKey;
use crate::sql::seal::Place;
use crate::sql::store::Store;

fn place<'a>(salt: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ATTACHMENT,
        column: "ticket",
        keys: salt,
    }
}

/// Encrypts and authenticates claims. Returns `None` if they cannot be encoded.
pub fn issue_ticket(store: &Store, claims: &impl Serialize) -> Option<Vec<u8>> {
    let salt: RowKey = rand::random();
    let plain = postcard::to_stdvec(claims).ok()?;
    let keys = &store.shared.keys.seal;
    let generation = store.shared.ticket_key.load(Ordering::Relaxed);
    let sealed = keys
        .seal(generation, store.features().level(), place(&[&salt]), &plain)
        .ok()?;
    Some([&salt[..], &sealed].concat())
}

/// Returns the claims of a ticket, or `None` unless it was issued with the active key or a newer one. A key
/// that has been replaced may have leaked.
#[must_use]
pub fn open_ticket<T: DeserializeOwned>(store: &Store, ticket: &[u8]) -> Option<T> {
    let (salt, sealed) = ticket.split_first_chunk()?;
    let keys = &store.shared.keys.seal;
    if keys.generation_of(sealed)? < store.shared.ticket_key.load(Ordering::Relaxed) {
        return None;
    }
    let plain = keys.open(place(&[salt]), sealed.to_vec()).ok()?;
    postcard::from_bytes(&plain).ok()
}
