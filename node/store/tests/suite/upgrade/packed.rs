//! Pins the stored form of blocks.

use tim_store::attachment::{self, MessageState};
use tim_store::packing::{self, Policy};

use super::*;

/// Older than the fixture's other entries, which therefore stay rows.
const SENT_NS: i64 = 1_000_000;
const KEY: tim_core::id::MessageKey = tim_core::id::MessageKey([9; 16]);

fn pair() -> Pair {
    Pair::new("erin", "frank")
}

fn text(number: usize) -> String {
    format!("packed message {number}")
}

pub(super) async fn fill(fresh: &Fresh) {
    let database = fresh.node().await;
    let pair = pair();
    let mut messages = Vec::from_iter((0..6).map(|number| pair.message(text(number).as_bytes())));
    messages.iter_mut().for_each(|message| message.vouched = true);
    messages[1].key = KEY;
    let outcomes = tim_store::append::commit(&database, &[pair.batch(0, messages)], SENT_NS).await;
    assert_eq!(stored(&outcomes.unwrap()[0]).len(), 6);
    let packed = packing::pack_all(&database, &Policy::before(2 * SENT_NS)).await;
    assert_eq!(packed.unwrap(), 2);
}

pub(super) async fn is_as_filled(fresh: &Fresh, database: &Database) {
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_message_block").await, "1");
    assert_eq!(texts(database, pair().id).await, Vec::from_iter((0..6).map(text)));
    let found =
        attachment::find_carrier(database, EPOCH, &pair().id, crate::packing::carrier(KEY, None)).await;
    assert_eq!(found.unwrap(), (MessageState::Live, Seq(2)));
}
