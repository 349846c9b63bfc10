//! Pins the stored form of an account's encryption keys.

use tim_core::account_keys::KeysUpdate;
use tim_core::border::account::Provenance;
use tim_store::account;

use super::*;
use crate::jobs::items;
use crate::replication::site::Site;

fn update() -> KeysUpdate {
    KeysUpdate {
        token: None,
        record: "record".into(),
        vault: "vault".into(),
        rekey: true,
        merged: Vec::new(),
    }
}

pub(super) async fn fill(fresh: &Fresh) {
    let database = Site::open(fresh, 1).await.database;
    let owner = Account {
        id: account("key owner"),
        password_hash: "hash".to_owned(),
        created_ns: 1,
        profile: Vec::new(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: None,
    };
    account::create(&database, EPOCH, &owner).await.unwrap();
    account::put_keys(&database, EPOCH, &owner.id, &update())
        .await
        .unwrap();
}

pub(super) async fn is_as_filled(fresh: &Fresh) {
    let database = Site::open(fresh, 1).await.database;
    let owner = account("key owner");
    let keys = account::keys(&database, EPOCH, &owner).await.unwrap().unwrap();
    assert_eq!(Ok(keys.version), update().apply(None));
    assert_eq!((keys.record, keys.vault), (update().record, update().vault));
    assert_eq!(
        items(account::pending_rekeys(&database, None).await),
        [(owner, keys.version.generation())]
    );
}
