//! Pages of history and of delivery: their byte limit, and the search by timestamp.

use tim_core::id::{Mid, Seq};
use tim_core::inbox::Visibility;
use tim_store::{Database, EntriesAfter, HistoryQuery, append, history, load};

use crate::support::{EPOCH, Engine, Fresh, NOW_NS, Pair, append_one, on_every_engine, stored};

on_every_engine!(
    page_is_bounded_in_bytes_and_always_makes_progress,
    large_entries_among_small_ones_are_delivered_whole,
    timestamp_is_found_without_reading_newer_entries,
    oldest_page_skips_expired_history,
);

const KIB: usize = 1 << 10;

fn newest(pair: &Pair) -> HistoryQuery {
    HistoryQuery {
        conversation: pair.id,
        epoch: EPOCH,
        up_to: None,
        not_after_ns: None,
        limit: 100,
        max_bytes: 300 * KIB,
    }
}

/// Stores entries 3 to 22 and returns their lengths. The first byte of each is its number.
async fn talk(database: &Database, pair: &Pair) -> Vec<usize> {
    pair.befriend(database).await;
    let lengths: Vec<usize> = (3..23)
        .map(|number| if number % 3 == 0 { 100 * KIB } else { KIB })
        .collect();
    let said = lengths.iter().zip(3_u8..).map(|(length, number)| {
        let mut text = vec![b'x'; *length];
        text[0] = number;
        pair.message(&text)
    });
    let said = said.collect();
    assert_eq!(stored(&append_one(database, pair.batch(2, said)).await).len(), 20);
    lengths
}

async fn page_is_bounded_in_bytes_and_always_makes_progress(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    let lengths = talk(&database, &pair).await;
    // Like a client, request the page that starts with the oldest known message.
    for max_bytes in [300 * KIB, 1] {
        let mut up_to = None;
        let mut read = Vec::new();
        while up_to != Some(Mid(3)) {
            let query = HistoryQuery {
                up_to,
                max_bytes,
                ..newest(&pair)
            };
            let page = history::page(&database, query).await.unwrap();
            let bytes: usize = page.iter().map(|entry| entry.body.len()).sum();
            assert!(bytes <= max_bytes || page.len() == 2, "{bytes} bytes");
            assert!(page.len() > 1, "a client would make no progress");
            for entry in page.iter().filter(|entry| Some(entry.mid()) != up_to) {
                assert_eq!(u64::from(entry.body[0]), entry.seq.0);
                read.push((entry.seq.0, entry.body.len()));
            }
            up_to = page.last().map(|entry| entry.mid());
        }
        read.reverse();
        assert_eq!(read, (3..23).zip(lengths.iter().copied()).collect::<Vec<_>>());
    }
}

async fn large_entries_among_small_ones_are_delivered_whole(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    let lengths = talk(&database, &pair).await;
    let mut after = Seq(2);
    let mut read = Vec::new();
    loop {
        let query = EntriesAfter {
            conversation: pair.id,
            epoch: EPOCH,
            after,
            limit: 7,
            max_bytes: 150 * KIB,
        };
        let page = load::entries_after(&database, query).await.unwrap();
        let Some(last) = page.last() else { break };
        assert!(page.iter().map(|entry| entry.body.len()).sum::<usize>() <= 150 * KIB);
        after = last.seq;
        read.extend(page.iter().map(|entry| (entry.seq.0, entry.body.len())));
    }
    assert_eq!(read, (3..23).zip(lengths).collect::<Vec<_>>());
}

async fn timestamp_is_found_without_reading_newer_entries(engine: Engine) {
    const ENTRIES: u64 = 5_000;
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    // Many entries share each microsecond.
    for moment in 0..ENTRIES / 500 {
        let said = (0..500).map(|_| pair.message(b"text")).collect();
        let batch = pair.batch(2 + moment, said);
        let at = NOW_NS + 1_000 * i64::try_from(moment).unwrap();
        append::commit(&database, &[batch], at).await.unwrap();
    }
    for (moment, last) in [
        (-1, None),
        (999, Some(502)),
        (6_999, Some(3_502)),
        (100_000, Some(5_002)),
    ] {
        let query = HistoryQuery {
            not_after_ns: Some(NOW_NS + moment),
            limit: 10,
            ..newest(&pair)
        };
        let before = database.statements_sent();
        let page = history::page(&database, query).await.unwrap();
        let statements = database.statements_sent() - before;
        assert_eq!(page.first().map(|entry| entry.seq.0), last);
        assert_eq!(page.len(), last.map_or(0, |_| 10));
        assert!(statements <= 8, "{statements} statements");
    }
}

async fn oldest_page_skips_expired_history(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    talk(&database, &pair).await;
    // As if retention had deleted a million earlier entries.
    for statement in [
        "UPDATE tim_message SET seq = seq + 1000000",
        "UPDATE tim_conversation SET head = head + 1000000",
        "INSERT INTO tim_trimmed SELECT slot, conversation, 1000000, 1 FROM tim_conversation",
    ] {
        fresh.sql(statement).await;
    }
    let before = database.statements_sent();
    let page = history::visible_page(&database, newest(&pair), &Visibility::all(), Some(Mid(0))).await;
    let statements = database.statements_sent() - before;
    assert_eq!(page.unwrap().0[0].seq, Seq(1_000_003));
    assert!(statements <= 12, "{statements} statements");
}
