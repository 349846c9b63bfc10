//! The timeline, and the scan of the repair after a rewind.

use tim_core::id::Slot;
use tim_core::placement::SLOT_COUNT;
use tim_store::{Database, ScanPosition};

use crate::support::{EPOCH, account};

pub(crate) async fn repair(database: &Database) {
    database.advance_high_water_mark().await.unwrap();
    database.settle_timeline(true).await.unwrap();
    database.record_repair(0, Some(Slot(0))).await.unwrap();
    database.reserve_lost(EPOCH, &account("lost")).await.unwrap();
    database.count_lost().await.unwrap();
    database.lost_accounts(10).await.unwrap();
    database.delete_lost(EPOCH, &account("lost"), 1).await.unwrap();
    let mut position = ScanPosition::at(Slot(0));
    while position.slot().0 < SLOT_COUNT {
        let page = database.changed_conversations(EPOCH, &position, 0, |_| None);
        position = page.await.unwrap().next;
    }
}
