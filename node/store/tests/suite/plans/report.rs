//! Reports of abuse.

use crate::report::{about, file, list, query, resolution};
use crate::support::{EPOCH, Pair};
use tim_core::id::Slot;
use tim_store::Database;
use tim_store::report::{self, Query};

pub(crate) async fn fill(database: &Database, pairs: &[Pair]) {
    for (later_ms, pair) in (0..).zip(pairs) {
        file(
            database,
            &about(&pair.other, &format!("accused{later_ms}")),
            later_ms,
        )
        .await;
    }
}

pub(crate) async fn work_through(database: &Database, pair: &Pair) {
    file(database, &about(&pair.other, "another"), 0).await;
    for domain in [None, Some("shop".to_owned())] {
        let mut open = Query {
            domain,
            ..query(false)
        };
        report::count_open_in_range(database, EPOCH, Slot(0), &open)
            .await
            .unwrap();
        let filed = list(database, (EPOCH, Slot(0)), &open).await.remove(0);
        open.account.clone_from(&filed.report.account);
        list(database, (EPOCH, Slot(0)), &open).await;
        report::resolve(database, EPOCH, filed.id, &resolution(), report::IfResolved::Keep)
            .await
            .unwrap();
        let accused = filed.report.account.unwrap();
        report::remove_in_range(database, EPOCH, Slot(0), &accused)
            .await
            .unwrap();
    }
}
