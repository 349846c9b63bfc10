//! Tickets: claims that a client holds and any node of the cluster can verify. They are encrypted like rows,
//! under a key that derives from the storage key and a random salt, so they reveal nothing in a proxy's log.

use std::sync::atomic::Ordering;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::sql::entity::ATTACHMENT;
use crate::sql::keys::RowKey;
use crate::sql::seal::Place;
use crate::sql::store::Store;

/// The columns keep one kind of claims from being accepted as another.
const TICKET: &str = "ticket";
const CREDENTIAL: &str = "credential";

fn place<'a>(column: &'static str, salt: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ATTACHMENT,
        column,
        keys: salt,
    }
}

/// Encrypts and authenticates claims. Returns `None` if they cannot be encoded.
pub fn issue_ticket(store: &Store, claims: &impl Serialize) -> Option<Vec<u8>> {
    issue(store, TICKET, claims)
}

/// Like [`issue_ticket`], for claims that log a device in.
pub fn issue_login_ticket(store: &Store, claims: &impl Serialize) -> Option<Vec<u8>> {
    issue(store, CREDENTIAL, claims)
}

fn issue(store: &Store, column: &'static str, claims: &impl Serialize) -> Option<Vec<u8>> {
    let salt: RowKey = rand::random();
    let plain = postcard::to_stdvec(claims).ok()?;
    let keys = &store.shared.keys.seal;
    let generation = store.shared.ticket_key.load(Ordering::Relaxed);
    let sealed = keys
        .seal(
            generation,
            store.features().level(),
            place(column, &[&salt]),
            &plain,
        )
        .ok()?;
    Some([&salt[..], &sealed].concat())
}

/// Returns the claims of a ticket, or `None` unless it was issued with the active key or a newer one. A key
/// that has been replaced may have leaked.
#[must_use]
pub fn open_ticket<T: DeserializeOwned>(store: &Store, ticket: &[u8]) -> Option<T> {
    open(store, TICKET, ticket)
}

/// Like [`open_ticket`], for the result of [`issue_login_ticket`].
#[must_use]
pub fn open_login_ticket<T: DeserializeOwned>(store: &Store, ticket: &[u8]) -> Option<T> {
    open(store, CREDENTIAL, ticket)
}

fn open<T: DeserializeOwned>(store: &Store, column: &'static str, ticket: &[u8]) -> Option<T> {
    let (salt, sealed) = ticket.split_first_chunk()?;
    let keys = &store.shared.keys.seal;
    if keys.generation_of(sealed)? < store.shared.ticket_key.load(Ordering::Relaxed) {
        return None;
    }
    let plain = keys.open(place(column, &[salt]), sealed.to_vec()).ok()?;
    postcard::from_bytes(&plain).ok()
}
