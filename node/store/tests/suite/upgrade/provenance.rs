//! Pins the stored form of each creator of an account, from feature level 8 on.

use tim_core::border::account::Provenance;
use tim_store::{Account, Database, account};

use super::person;
use crate::support::EPOCH;

fn accounts() -> [Account; 5] {
    let all = [
        ("imported", Provenance::Import),
        ("issued", Provenance::Issuer),
        ("declared", Provenance::Administrator),
        ("registered", Provenance::Registration),
        ("adopted", Provenance::Adopted),
    ];
    all.map(|(name, provenance)| Account {
        provenance,
        ..person(name)
    })
}

pub(super) async fn fill(database: &Database) {
    for one in accounts() {
        account::create(database, EPOCH, &one).await.unwrap();
    }
}

pub(super) async fn is_as_filled(database: &Database) {
    for one in accounts() {
        assert_eq!(account::find(database, EPOCH, &one.id).await.unwrap(), Some(one));
    }
}
