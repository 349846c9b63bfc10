//! Pins the stored form of a report and its resolution.

use tim_core::id::{AccountId, Slot};
use tim_store::Database;
use tim_store::report::{self, AbuseReport, Query};

use crate::report::{about, file, list, query, resolution};
use crate::support::EPOCH;

fn report() -> AbuseReport {
    about(&AccountId::new("reporter").unwrap(), "accused")
}

fn slot() -> Slot {
    tim_core::placement::slot(b"reporter")
}

pub(super) async fn fill(database: &Database) {
    file(database, &report(), 0).await;
    let id = list(database, (EPOCH, slot()), &query(false)).await[0].id;
    report::resolve(database, EPOCH, id, &resolution(), report::IfResolved::Keep)
        .await
        .unwrap();
}

pub(super) async fn is_as_filled(database: &Database) {
    let of_tenant = Query {
        domain: Some(report().domain),
        ..query(true)
    };
    let filed = list(database, (EPOCH, slot()), &of_tenant).await.remove(0);
    assert_eq!((filed.report, filed.resolution), (report(), Some(resolution())));
}
