//! Bots' webhooks and invitation codes keep their content when they move from one row to a row each.

use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::invitation_code::{Code, CodeHash, Codes};
use tim_core::placement;
use tim_core::tenant::Tenant;
use tim_store::token::{self, BOT_WEBHOOKS_ID, BotWebhook, invitation_codes_id};
use tim_store::{Database, Limits, StorageKeys, Store, StoreConfig};

use crate::repartition::{HALF, Split};
use crate::rotation::{ring, rotate};
use crate::support::{CLUSTER, EPOCH, Engine, Fresh, account, database_name, on_every_engine};

on_every_engine!(
    concurrent_additions_to_a_packed_list_lose_no_item,
    list_moves_into_rows_during_a_copy,
    valid_codes_name_their_tenant_from_level_8,
    rows_are_readable_without_the_rotated_key,
);

fn code(number: u32) -> Code {
    Code {
        hash: CodeHash::of(&number.to_string()),
        note: "note".to_owned(),
        created_ms: 1,
        expires_ms: 2,
        uses_max: number,
        used: 0,
        reservations: Vec::new(),
    }
}

async fn add(database: &Database, id: &[u8], number: u32) {
    let add = |codes: Vec<Code>| [codes, vec![code(number)]].concat();
    token::change_items(database, EPOCH, id, &add).await.unwrap();
}

/// Stores a list in one row, as old data has it.
async fn pack(database: &Database, id: &[u8], count: u32) {
    let packed = postcard::to_stdvec(&Vec::from_iter((0..count).map(code))).unwrap();
    token::put(database, EPOCH, id, &packed, i64::MAX).await.unwrap();
}

async fn numbers(database: &Database, epoch: Epoch, id: &[u8]) -> Vec<u32> {
    let codes: Vec<Code> = token::list_items(database, epoch, id).await.unwrap();
    codes.iter().map(|code| code.uses_max).collect()
}

fn webhooks() -> Vec<(AccountId, BotWebhook)> {
    let webhook = BotWebhook {
        url: "https://bot.test/".to_owned(),
        secret: "secret".to_owned(),
    };
    vec![(account("bot"), webhook)]
}

pub(crate) async fn fill(database: &Database) {
    add(database, &invitation_codes_id(None), 7).await;
    token::change_items(database, EPOCH, BOT_WEBHOOKS_ID, &|_| webhooks())
        .await
        .unwrap();
}

pub(crate) async fn is_as_filled(database: &Database) {
    assert_eq!(numbers(database, EPOCH, &invitation_codes_id(None)).await, [7]);
    let stored: Vec<(AccountId, BotWebhook)> =
        token::list_items(database, EPOCH, BOT_WEBHOOKS_ID).await.unwrap();
    assert!(stored == webhooks());
}

async fn concurrent_additions_to_a_packed_list_lose_no_item(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let nodes = [fresh.node().await, fresh.node().await];
    let id = &invitation_codes_id(None);
    let as_released = async || {
        let packed = token::find(&nodes[0], EPOCH, id, 0).await.unwrap();
        Codes::decode(&packed.unwrap()).unwrap().0
    };
    pack(&nodes[0], id, 5).await;
    assert_eq!(as_released().await, Vec::from_iter((0..5).map(code)));
    let additions = (5..12).zip(nodes.iter().cycle());
    futures::future::join_all(additions.map(|(number, node)| add(node, id, number))).await;
    add(&nodes[0], id, 12).await;
    for node in &nodes {
        let mut found = numbers(node, EPOCH, id).await;
        found[5..12].sort_unstable();
        assert_eq!(found, Vec::from_iter(0..13));
    }
    assert_eq!(as_released().await, []);
    assert_eq!(
        fresh.sum("version", "tim_invitation_code").await,
        "13",
        "each row is written once"
    );
}

async fn list_moves_into_rows_during_a_copy(engine: Engine) {
    let split = Split::new(engine, Engine::Sqlite).await;
    let store = split.node().await;
    let [source, target] = ["d0", "d1"].map(|name| store.database(&database_name(name)).unwrap());
    let mut ids = (0..99).map(|number| invitation_codes_id(Some(&Tenant::new(&number.to_string()))));
    let id = &ids.find(|id| placement::slot(id) >= HALF).unwrap();
    pack(&source, id, 3).await;
    split.copied(&store).await;
    assert_eq!(numbers(&source, EPOCH, id).await, [0, 1, 2]);
    split.drain_all(&store).await;
    let rows = async || split.target.sql("SELECT COUNT(*) FROM tim_invitation_code").await;
    assert_eq!(rows().await, "3");
    let revoke = |codes: Vec<Code>| Vec::from_iter(codes.into_iter().skip(1));
    token::change_items(&source, EPOCH, id, &revoke).await.unwrap();
    split.finish(&store).await;
    assert_eq!(numbers(&target, Epoch(2), id).await, [1, 2]);
    token::change_items(&target, Epoch(2), id, &revoke).await.unwrap();
    assert_eq!(rows().await, "1");
}

async fn valid_codes_name_their_tenant_from_level_8(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let of = |domain: &str| invitation_codes_id(Some(&Tenant::new(domain)));
    add(&fresh.node().await, &of("older"), 1).await;
    let database = fresh.newest_node().await;
    for id in [invitation_codes_id(None), of(""), of("shop")] {
        add(&database, &id, 2).await;
    }
    // A code without uses is used up.
    add(&database, &of("used"), 0).await;
    for (now_ms, expected) in [(1, vec!["", "shop"]), (2, Vec::new())] {
        let (domains, next) = token::domains_with_codes(&database, EPOCH, Slot(0), now_ms)
            .await
            .unwrap();
        assert_eq!(Vec::from_iter(domains), expected);
        assert_eq!(next, Slot(placement::SLOT_COUNT));
    }
    assert_eq!(numbers(&database, EPOCH, &of("shop")).await, [2]);
}

async fn rows_are_readable_without_the_rotated_key(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    fill(&fresh.node().await).await;
    let retiring = |count| {
        let keys = StorageKeys::new(&ring()).unwrap().retire(count).unwrap();
        let store = Store::new(StoreConfig {
            cluster: CLUSTER.to_owned(),
            keys,
        });
        store
            .add(database_name("d0"), &fresh.dsn, Limits::default())
            .unwrap()
    };
    rotate(&retiring(0)).await;
    is_as_filled(&retiring(1)).await;
}
