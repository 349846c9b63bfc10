//! The outbox, and the periodic scans.

use crate::jobs::expire;
use crate::support::{EPOCH, Fresh, NOW_NS, Pair, Raw};
use tim_core::placement::SLOT_COUNT;
use tim_store::{Block, BlockQuery, Database, Recipient, account, block, outbox};

const RECIPIENTS: [Recipient; 2] = [Recipient::Webhook, Recipient::LoginStates];

/// Reports every account as online, and blocks one of each pair.
pub(crate) async fn fill(database: &Database, pairs: &[Pair]) {
    for some in pairs.chunks(super::CHUNK) {
        let accounts = some.iter().flat_map(|pair| [&pair.one, &pair.other]);
        let accounts: Vec<_> = accounts.map(|account| (account.clone(), EPOCH)).collect();
        let put = outbox::put_presence_events(database, &accounts, true, &RECIPIENTS, NOW_NS);
        put.await.unwrap();
    }
    for pair in pairs {
        let block = Block {
            account: pair.other.clone(),
            until_ms: i64::MAX,
        };
        account::block(database, EPOCH, &block, 1).await.unwrap();
    }
}

/// Reports an account as offline, delivers some events, and lists the online markers.
pub(crate) async fn hand_over(database: &Database, pair: &Pair) {
    let accounts = [(pair.one.clone(), EPOCH)];
    let put = outbox::put_presence_events(database, &accounts, false, &RECIPIENTS, NOW_NS + 1);
    put.await.unwrap();
    let events = outbox::waiting_events(database, RECIPIENTS[0], 20).await.unwrap();
    outbox::remove_events(database, &events).await.unwrap();
    assert_eq!(
        outbox::count_waiting_events(database, RECIPIENTS[0], 10)
            .await
            .unwrap(),
        11
    );
    let held = outbox::reported_online(database, None, 20).await.unwrap();
    let more = outbox::reported_online(database, held.last().map(outbox::Event::position), 20)
        .await
        .unwrap();
    assert_eq!((held.len(), more.len()), (20, 20));
}

/// Sweeps expired rows and lists the blocks.
pub(crate) async fn look_through(database: &Database) {
    expire(database, 1).await;
    let query = BlockQuery {
        now_ms: 1,
        set_after_ms: 0,
        after: None,
    };
    assert!(!block::list(database, query).await.unwrap().0.is_empty());
}

/// Reads the outbox while the database serves only half of the slots. Call it last, because it shrinks the
/// fence.
pub(crate) async fn hand_over_a_half(fresh: &Fresh, database: &Database) {
    let half = SLOT_COUNT / 2;
    let mut raw = Raw::open(fresh).await;
    raw.run(&format!("UPDATE tim_fence SET to_slot = {half}")).await;
    let events = outbox::waiting_events(database, RECIPIENTS[0], 20).await.unwrap();
    let held = outbox::reported_online(database, events.last().map(outbox::Event::position), 20)
        .await
        .unwrap();
    assert_eq!((events.len(), held.len()), (20, 20));
}
