//! Reports of abuse.

use crate::report::{about, file, list, query, resolution};
use crate::support::{EPOCH, Pair};
use tim_core::id::Slot;
use tim_store::Database;
use tim_store::report::Query;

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
        database
            .count_open_reports_in_range(EPOCH, Slot(0), &open)
            .await
            .unwrap();
        let filed = list(database, (EPOCH, Slot(0)), &open).await.remove(0);
        open.account.clone_from(&filed.report.account);
        list(database, (EPOCH, Slot(0)), &open).await;
        database
            .resolve_report(EPOCH, filed.id, &resolution())
            .await
            .unwrap();
        let accused = filed.report.account.unwrap();
        database
            .remove_reports_in_range(EPOCH, Slot(0), &accused)
            .await
            .unwrap();
    }
}
