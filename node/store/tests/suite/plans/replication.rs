//! Replication between data centres: appending events, shipping them, cursors, retention and deletion.

use tim_core::conversation::{Operation, Prefix, SentMessages, Submission, VersionVector, Windows};
use tim_core::id::{DataCenterNumber, DeviceClass, Mid, Seq};
use tim_store::ids::CursorId;
use tim_store::owed::{self, OwedKind, OwedOrder, OwedQuery, Resend, Subject};
use tim_store::replication::{self, ForeignCursor};
use tim_store::{Deletion, Keep, Position, Removal, Retention, append, erase, history, retention, skip};

use crate::replication::site::{Site, now_ns};
use crate::support::{EPOCH, Engine, Fresh, Pair, submission};

const PAIRS: usize = 300;

fn pair(number: usize) -> Pair {
    Pair::new(&format!("east-{number}"), &format!("west-{number}"))
}

fn cursor(pair: &Pair) -> CursorId {
    CursorId {
        conversation: pair.id,
        account: pair.other.clone(),
        class: DeviceClass(1),
    }
}

/// Adds replicated conversations, all of them owed to seven peers.
pub(crate) async fn fill(fresh: &Fresh) -> Site {
    let site = Site::open(fresh, 1).await.replicating(&[2, 3, 4, 5, 6, 7, 8]);
    let batch = |number| {
        let pair = pair(number);
        let sides = [(&pair.one, &pair.other), (&pair.other, &pair.one)];
        let requests = sides.map(|(sender, peer)| submission(&pair, sender, peer, Operation::AddFriend, b""));
        let messages =
            (0..if number == 0 { 500 } else { 20 }).map(|_| pair.message(b"as long as a message is"));
        pair.batch(0, requests.into_iter().chain(messages).collect())
    };
    let batches: Vec<_> = (0..PAIRS).map(batch).collect();
    // On a busy machine, encrypting all at once would outlast the server's limit for idle transactions.
    for some in batches.chunks(20) {
        append::commit(&site.database, some, now_ns()).await.unwrap();
    }
    site
}

pub(crate) async fn replicate(site: &Site) {
    let database = &site.database;
    let pair = pair(0);
    let peer = DataCenterNumber(2);
    let fresh = Fresh::new(Engine::Sqlite).await;
    let west = Site::open(&fresh, 2).await.replicating(&[1]);
    assert!(west.receive(site.log(pair.id, 1).await).await);
    let twin = || Submission {
        client_id: Some(7),
        ..pair.message(b"twice")
    };
    let lower = west.send(twin()).await;
    site.send(twin()).await;
    west.confirm(&cursor(&pair), lower.seq.0).await;
    west.ship(site).await;
    west.ship_cursors(site).await;
    site.send(submission(
        &pair,
        &pair.one,
        &pair.other,
        Operation::Revoke(lower.mid()),
        b"",
    ))
    .await;
    assert_eq!(site.history(site.newest(pair.id)).await.len(), 100);
    read_hidden_history(site, &pair).await;
    skip_cleared(site, &pair, lower.mid()).await;
    history::entry_by_mid(database, EPOCH, &pair.id, lower.mid())
        .await
        .unwrap();

    let owed = site.owed(2, OwedKind::Conversation).await;
    for order in [
        OwedOrder::Newest,
        OwedOrder::Oldest(Some(owed[PAIRS / 2].position())),
    ] {
        let kind = OwedKind::Conversation;
        let limit = 20;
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
        .unwrap();
    }
    owed::backlog(database, peer).await.unwrap();
    let first = site.log(pair.id, 1).await[0].event().unwrap().0;
    replication::has_events(database, &[((pair.id, vec![first]), EPOCH)])
        .await
        .unwrap();
    let position = replication::cursor_positions(database, &[(cursor(&pair), EPOCH)])
        .await
        .unwrap()
        .remove(0);
    let id = cursor(&pair);
    let position = position.unwrap().unwrap();
    replication::merge_cursors(database, peer, &[(ForeignCursor { id, position }, EPOCH)])
        .await
        .unwrap();
    owed::mark(database, peer, &[Subject::Conversation(pair.id)], Resend::Heads)
        .await
        .unwrap();
    for peer in 2..=8 {
        site.settle(peer, pair.id, 1, 10).await;
    }
    owed::purge(database, peer).await.unwrap();
    site.settle(2, pair.id, 11, 1_000).await;
    remove(site, &pair).await;
}

async fn read_hidden_history(site: &Site, pair: &Pair) {
    let mut windows = Windows::default();
    windows.open(Seq(50));
    let visible = history::page_within(&site.database, site.newest(pair.id), Some(&windows));
    assert!(!visible.await.unwrap().is_empty());
}

async fn skip_cleared(site: &Site, pair: &Pair, end: Mid) {
    let position = Position {
        head: Seq(400),
        cleared: Some(Box::new(Prefix::new(end, VersionVector::up_to(end)))),
        ..Position::default()
    };
    let end = skip::end_of_run(&site.database, EPOCH, &pair.id, &position, Seq(2));
    assert_eq!(end.await.unwrap(), position.head);
}

async fn remove(site: &Site, pair: &Pair) {
    let database = &site.database;
    let direct = Keep {
        entries_max: Some(100),
        ..Keep::default()
    };
    let retention = Retention {
        direct,
        ..Retention::default()
    };
    let mut walked = retention::trim_page(database, &retention, None, now_ns())
        .await
        .unwrap();
    while walked.next.is_some() {
        walked = retention::trim_page(database, &retention, walked.next, now_ns())
            .await
            .unwrap();
    }
    assert!(
        !replication::baseline(database, EPOCH, &pair.id, None)
            .await
            .unwrap()
            .parts
            .is_empty()
    );
    let deletion = Deletion {
        account: pair.one.clone(),
        begun_ms: 1,
        sent: SentMessages::Erased,
        foreign: false,
        is_lost: false,
    };
    erase::entries(database, EPOCH, &pair.id, &deletion, Seq(0))
        .await
        .unwrap();
    while erase::remove_conversation(database, EPOCH, &pair.id)
        .await
        .unwrap()
        == Removal::Some
    {}
}
