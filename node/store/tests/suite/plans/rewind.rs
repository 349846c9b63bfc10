//! The timeline, and the scan of the repair after a rewind.

use tim_core::id::Slot;
use tim_core::placement::SLOT_COUNT;
use tim_store::{Database, ScanPosition, erase, rewind};

use crate::support::{EPOCH, account};

pub(crate) async fn repair(database: &Database) {
    rewind::advance_high_water_mark(database).await.unwrap();
    rewind::settle_timeline(database, true).await.unwrap();
    rewind::record_repair(database, 0, Some(Slot(0))).await.unwrap();
    erase::reserve_lost(database, EPOCH, &account("lost"))
        .await
        .unwrap();
    erase::count_lost(database).await.unwrap();
    erase::lost_accounts(database, 10).await.unwrap();
    erase::delete_lost(database, EPOCH, &account("lost"), 1)
        .await
        .unwrap();
    let mut position = ScanPosition::at(Slot(0));
    while position.slot().0 < SLOT_COUNT {
        let page = rewind::changed_conversations(database, EPOCH, &position, 0, |_| None);
        position = page.await.unwrap().next;
    }
}
