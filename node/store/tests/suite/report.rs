//! Reports of abuse.

use tim_core::id::{AccountId, Epoch, Mid, RoomId, Slot};
use tim_core::placement;
use tim_store::report::{self, AbuseReport, Details, Evidence, Filed, Filing, Query, Resolution, Terms};
use tim_store::{Database, DeletedId, Recipient, Removal, erase, outbox};

use crate::jobs::expire;
use crate::repartition::{HALF, Split};
use crate::support::{EPOCH, Engine, Fresh, database_name, on_every_engine};

on_every_engine!(
    reports_are_limited_per_day_and_expire,
    reports_move_with_their_range_and_only_open_ones_outlast_their_subject,
);

const DAY_MS: i64 = 86_400_000;
/// In the year 2100, so that no other test's sweep deletes the reports.
const NOW_MS: i64 = 4_102_444_800_000;

pub(crate) fn about(reporter: &AccountId, accused: &str) -> AbuseReport {
    AbuseReport {
        reporter: reporter.clone(),
        domain: "shop".to_owned(),
        account: Some(AccountId::new(accused).unwrap()),
        room: Some(RoomId::new("room").unwrap()),
        message: Some(Evidence {
            mid: Mid(7),
            sent_ms: 5,
            text: Some("buy now".to_owned()),
            is_truncated: false,
            is_encrypted: true,
            has_attachment: false,
        }),
        reason: "spam".to_owned(),
        comment: "again".to_owned(),
        details: Details::default(),
    }
}

pub(crate) fn resolution() -> Resolution {
    Resolution {
        is_actioned: true,
        note: "banned".to_owned(),
        by: "support".to_owned(),
        at_ms: NOW_MS,
    }
}

pub(crate) async fn file(database: &Database, report: &AbuseReport, later_ms: i64) -> Filing {
    let now_ms = NOW_MS + later_ms;
    let terms = Terms {
        now_ms,
        expires_ms: now_ms + 2 * DAY_MS,
        per_day: 2,
    };
    report::file(database, EPOCH, report, terms).await.unwrap()
}

pub(crate) fn query(is_resolved: bool) -> Query {
    Query {
        is_resolved,
        limit: 10,
        ..Query::default()
    }
}

pub(crate) async fn list(database: &Database, (epoch, from): (Epoch, Slot), query: &Query) -> Vec<Filed> {
    let (rows, _) = report::list_in_range(database, epoch, from, query).await.unwrap();
    rows.into_iter().map(|(_, filed)| filed.unwrap()).collect()
}

async fn reports_are_limited_per_day_and_expire(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let all = (EPOCH, Slot(0));
    let [first, second] = ["bob", "carol"].map(|name| about(&AccountId::new("alice").unwrap(), name));
    let stored = file(&database, &first, 0).await;
    let id = list(&database, all, &query(false)).await[0].id;
    assert_eq!(stored, Filing::Stored(id));
    assert!(matches!(file(&database, &second, 10).await, Filing::Stored(_)));
    assert_eq!(file(&database, &first, 20).await, Filing::Repeated(id));
    assert_eq!(
        outbox::waiting_events(&database, Recipient::Webhook, 9)
            .await
            .unwrap(),
        []
    );

    let of_carol = Query {
        account: second.account.clone(),
        ..query(false)
    };
    let found = list(&database, all, &of_carol).await;
    assert_eq!(Vec::from_iter(found.iter().map(|filed| &filed.report)), [&second]);
    report::resolve(&database, EPOCH, id, &resolution(), report::IfResolved::Keep)
        .await
        .unwrap();
    for (domain, expected) in [(None, 1), (Some("shop"), 1), (Some("bank"), 0)] {
        let open = Query {
            domain: domain.map(str::to_owned),
            ..query(false)
        };
        let counted = report::count_open_in_range(&database, EPOCH, Slot(0), &open).await;
        assert_eq!(counted.unwrap().0, expected, "{domain:?}");
    }
    assert_eq!(
        file(&database, &first, DAY_MS - 3).await,
        Filing::TooMany { wait_ms: 3 }
    );
    assert!(matches!(file(&database, &first, DAY_MS).await, Filing::Stored(_)));

    let end_ms = NOW_MS + 2 * DAY_MS;
    for (now_ms, count) in [(end_ms - 1, 1), (end_ms, 0)] {
        let resolved = list(
            &database,
            all,
            &Query {
                now_ms,
                ..query(true)
            },
        )
        .await;
        assert_eq!(resolved.len(), count);
        assert_eq!(
            report::find(&database, EPOCH, id, now_ms).await.unwrap().as_ref(),
            resolved.first()
        );
    }
    expire(&database, end_ms).await;
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_report").await, "2");
}

async fn reports_move_with_their_range_and_only_open_ones_outlast_their_subject(engine: Engine) {
    let split = Split::new(engine, Engine::Sqlite).await;
    let store = split.node().await;
    let [source, target] = ["d0", "d1"].map(|name| store.database(&database_name(name)).unwrap());
    let mut accounts = (0..99).map(|number| AccountId::new(format!("user{number}")).unwrap());
    let reporter = accounts
        .find(|id| placement::slot(id.as_bytes()) >= HALF)
        .unwrap();
    let bob = AccountId::new("bob").unwrap();
    file(&source, &about(&reporter, "bob"), 0).await;
    split.copied(&store).await;

    let mut edited = about(&reporter, "carol");
    edited.details.seen_text = Some("rude words".to_owned());
    file(&source, &edited, 1).await;
    let open = list(&source, (EPOCH, HALF), &query(false)).await;
    let resolved = report::resolve(
        &source,
        EPOCH,
        open[0].id,
        &resolution(),
        report::IfResolved::Keep,
    )
    .await
    .unwrap();
    split.finish(&store).await;

    assert!(
        report::list_in_range(&source, EPOCH, HALF, &query(false))
            .await
            .is_err()
    );
    let moved = (Epoch(EPOCH.0 + 1), HALF);
    assert_eq!(list(&target, moved, &query(true)).await, [resolved.unwrap()]);
    report::remove_in_range(&target, moved.0, HALF, &bob)
        .await
        .unwrap();
    assert_eq!(list(&target, moved, &query(true)).await, []);
    assert_eq!(list(&target, moved, &query(false)).await, open[1..]);

    let carol = AccountId::new("carol").unwrap();
    for expected in [Removal::Some, Removal::Done] {
        let removed = report::remove_in_range(&target, moved.0, HALF, &carol).await;
        assert_eq!(removed.unwrap().0, expected);
    }
    let kept = list(&target, moved, &query(false)).await.remove(0);
    assert_eq!((kept.report, kept.is_account_deleted), (edited, true));
    let of_next_owner = Query {
        account: Some(carol),
        ..query(false)
    };
    assert_eq!(list(&target, moved, &of_next_owner).await, []);
    erase::finish_deletion(&target, moved.0, &reporter, DeletedId::Taken)
        .await
        .unwrap();
    assert_eq!(list(&target, moved, &query(false)).await, []);
}
