//! Accounts' encryption keys.

use crate::jobs::items;
use crate::support::{EPOCH, Pair};
use tim_core::account_keys::KeysUpdate;
use tim_store::{Database, account};

fn update(token: Option<String>) -> KeysUpdate {
    KeysUpdate {
        rekey: token.is_some(),
        token,
        record: vec![1; 1_000].into(),
        vault: vec![2; 2_000].into(),
        merged: Vec::new(),
    }
}

pub(crate) async fn fill(database: &Database, pairs: &[Pair]) {
    for account in pairs.iter().flat_map(|pair| [&pair.one, &pair.other]) {
        account::put_keys(database, EPOCH, account, &update(None))
            .await
            .unwrap();
    }
}

pub(crate) async fn remove_device(database: &Database, pair: &Pair) {
    let keys = account::keys(database, EPOCH, &pair.one).await.unwrap().unwrap();
    let update = update(Some(keys.version.token()));
    account::put_keys(database, EPOCH, &pair.one, &update)
        .await
        .unwrap();
    let (account, generation) = items(account::pending_rekeys(database, None).await).remove(0);
    account::finish_rekey(database, EPOCH, &account, generation)
        .await
        .unwrap();
    let both = [(pair.one.clone(), EPOCH), (pair.other.clone(), EPOCH)];
    account::key_records(database, &both).await.unwrap();
}
