//! Marking, listing and clearing owed rows, and what that costs.

use std::cell::Cell;

use tim_core::id::DataCenterNumber;
use tim_store::append;
use tim_store::owed::{self, OwedOrder, OwedQuery, Resend, Subject};

use super::*;

on_every_engine!(
    events_are_owed_to_every_peer_but_their_origin,
    owed_rows_are_paged_counted_and_dropped_with_constant_statements,
    settling_beside_appends_loses_no_entry,
);

async fn events_are_owed_to_every_peer_but_their_origin(engine: Engine) {
    let two = Two::new(engine, &[], &[3]).await;
    let Two { east, west, pair, .. } = &two;
    east.submit(vec![pair.message(b"3"), pair.message(b"4")]).await;
    let since_ns = east.owed(2, OwedKind::Conversation).await[0].since_ns;
    east.send(pair.message(b"5")).await;
    assert_eq!(east.owed(2, OwedKind::Conversation).await[0].since_ns, since_ns);
    assert!(west.receive(east.log(pair.id, 3).await).await);
    assert_eq!(
        (west.owed_entries(1).await, west.owed_entries(3).await),
        (vec![], vec![(3, 5)])
    );

    east.settle(2, pair.id, 3, 4).await;
    assert_eq!(
        (east.owed_entries(2).await, east.owed_entries(3).await),
        (vec![(5, 5)], vec![(3, 5)])
    );
    let mark = async |resend| {
        let subjects = [Subject::Conversation(pair.id)];
        owed::mark(&east.database, west.number, &subjects, resend)
            .await
            .unwrap();
    };
    mark(Resend::Everything).await;
    east.settle(2, pair.id, 5, 5).await;
    assert_eq!(
        east.owed_entries(2).await,
        [(0, 5)],
        "an older acknowledgement does not undo a repair"
    );
    east.settle(2, pair.id, 0, 5).await;
    assert_eq!(east.owed_entries(2).await, []);
    mark(Resend::Heads).await;
    assert_eq!(east.owed_entries(2).await, [(5, 5)]);
}

async fn owed_rows_are_paged_counted_and_dropped_with_constant_statements(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await.replicating(&[2, 3]);
    let database = &site.database;
    let peer = DataCenterNumber(2);
    let mut statements = Vec::new();
    for pairs in [0..1, 1..2, 2..66] {
        let request = |number| {
            let pair = Pair::new("alice", &format!("peer-{number}"));
            pair.batch(
                0,
                vec![submission(
                    &pair,
                    &pair.one,
                    &pair.other,
                    Operation::AddFriend,
                    b"",
                )],
            )
        };
        let before = database.statements_sent();
        append::commit(database, &pairs.map(request).collect::<Vec<_>>(), now_ns())
            .await
            .unwrap();
        statements.push(database.statements_sent() - before);
    }
    assert_eq!(statements[1], statements[2]);

    let list = async |order| {
        let kind = OwedKind::Conversation;
        let limit = 25;
        owed::list(
            database,
            OwedQuery {
                peer,
                kind,
                order,
                limit,
            },
        )
        .await
        .unwrap()
    };
    let mut paged = list(OwedOrder::Oldest(None)).await;
    for expected in [25, 16, 0] {
        let page = list(OwedOrder::Oldest(paged.last().map(|owed| owed.position()))).await;
        assert_eq!(page.len(), expected);
        paged.extend(page);
    }
    assert_eq!(paged, site.owed(2, OwedKind::Conversation).await);
    let backlog = owed::backlog(database, peer).await.unwrap();
    assert_eq!((backlog.rows, backlog.oldest_ns), (66, Some(paged[0].since_ns)));
    paged.reverse();
    assert_eq!(list(OwedOrder::Newest).await, paged[..25]);

    owed::purge(database, peer).await.unwrap();
    assert_eq!(owed::backlog(database, peer).await.unwrap(), backlog);
    owed::drop_peer(database, peer).await.unwrap();
    assert_eq!(owed::backlog(database, peer).await.unwrap(), Default::default());
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_owed").await, "66");
}

async fn settling_beside_appends_loses_no_entry(engine: Engine) {
    const MESSAGES: u64 = 30;
    let two = Two::new(engine, &[], &[]).await;
    let east = &two.east;
    let is_writing = Cell::new(true);
    let write = async {
        for _ in 0..MESSAGES {
            east.send(two.pair.message(b"text")).await;
        }
        is_writing.set(false);
    };
    let settle = async {
        let mut next = 3;
        loop {
            let is_last = !is_writing.get();
            for (first, last) in east.owed_entries(2).await {
                assert_eq!(first, next);
                east.settle(2, two.pair.id, first, last).await;
                next = last + 1;
            }
            if is_last {
                return next;
            }
        }
    };
    assert_eq!(tokio::join!(write, settle).1, 3 + MESSAGES);
    assert_eq!(east.owed_entries(2).await, []);
}
