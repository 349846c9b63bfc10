//! The tickets in invitation links and attachment paths, under the storage key and under the link key of data
//! centres. Claims are decoded only after authentication, so every changed ticket must be refused.

use super::mutation::{bounded, mutated, mutated_text};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use std::sync::LazyLock;
use tim_node_runtime::datacenters::SharedTickets;
use tim_store::{StorageKeys, Store, StoreConfig, attachment};

/// The purpose, room, creator, link epoch and expiry.
type Claims = (String, String, String, u64, i64);

/// The keys of two clusters.
static ISSUERS: LazyLock<[(Store, SharedTickets); 2]> = LazyLock::new(|| {
    [1_u8, 2].map(|byte| {
        let store = Store::new(StoreConfig {
            cluster: "fuzz".to_owned(),
            keys: StorageKeys::single([byte; 32].into()).expect("a key"),
        });
        let mut shared = SharedTickets::default();
        shared.add_key(&[byte; 32]).expect("a key");
        (store, shared)
    })
});

pub(super) fn check(input: &[u8]) {
    let [own, other] = &*ISSUERS;
    let claims: Claims = (
        "room link".to_owned(),
        "room".to_owned(),
        "alice".to_owned(),
        7,
        1_000,
    );
    for ticket in [attachment::issue_ticket(&own.0, &claims), own.1.issue(&claims)] {
        let valid = ticket.expect("a ticket");
        assert_eq!(open(own, &valid).as_ref(), Some(&claims));
        assert_eq!(open(other, &valid), None);
        for changed in [mutated(&valid, input), input.to_vec()] {
            assert!(changed == valid || open(own, &changed).is_none());
        }
        let link = BASE64.encode(&valid);
        let changed = mutated_text(&link, input);
        assert!(changed == link || open(own, &BASE64.decode(&changed).unwrap_or_default()).is_none());
    }
}

/// Tries both keys, as a node does.
fn open((store, shared): &(Store, SharedTickets), ticket: &[u8]) -> Option<Claims> {
    bounded(ticket.len(), || {
        shared
            .open::<Claims>(ticket)
            .or_else(|| attachment::open_ticket(store, ticket))
    })
}
