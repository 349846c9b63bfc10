//! Writing, reading and trimming the change journal. `invalidations` tests that its records are complete.

use bytes::Bytes;
use tim_core::conversation::RoomOperation;
use tim_core::id::{ConversationId, Seq};
use tim_core::journal::{DeliveryRecord, Kind, PAGE_ROWS, RETENTION_MS, Reader, Recipients, Record, Update};
use tim_core::mailbox::MailboxId;
use tim_core::time::Moment;
use tim_store::rotation::{self, RotationStep};
use tim_store::{
    Block, Database, JournalTrimmer, Limits, StoreError, account, append, journal, mailbox, migration, rewind,
};

use crate::database::{self, Server};
use crate::jobs::expire;
use crate::mailbox::{CONTEXT, INVITATION};
use crate::replication::site::Site;
use crate::room::Room;
use crate::support::{
    EPOCH, Engine, Fresh, KEY, NOW_NS, Pair, Raw, account, on_every_engine, until, with_friends,
};

on_every_engine!(
    records_name_exactly_the_recipients_and_ids,
    late_rows_and_several_pages_are_read_once,
    only_a_loss_resets,
    commit_fails_without_its_row,
);

pub(crate) const ROWS: &str = "SELECT COUNT(*) FROM tim_journal";

/// Returns a reader at the journal's end.
pub(crate) async fn follow(database: &Database) -> Reader {
    let mut reader = Reader::default();
    assert_resets(database, &mut reader).await;
    reader
}

pub(crate) async fn assert_resets(database: &Database, reader: &mut Reader) {
    assert_eq!(journal::read(database, reader).await.unwrap(), Update::Reset);
}

pub(crate) async fn changes(database: &Database, reader: &mut Reader) -> Record {
    match journal::read(database, reader).await.unwrap() {
        Update::Changed(record) => record,
        Update::Reset => panic!("unexpected reset"),
    }
}

async fn seqs(database: &Database, reader: &mut Reader) -> Vec<u64> {
    let deliveries = changes(database, reader).await.deliveries;
    deliveries.iter().map(|delivery| delivery.seq.0).collect()
}

pub(crate) fn delivery(conversation: ConversationId, seq: u64, names: &[&str]) -> DeliveryRecord {
    let mut record = Record::default();
    let accounts = Vec::from_iter(names.iter().copied().map(account));
    record.add_delivery(conversation, Seq(seq), &accounts);
    record.deliveries.remove(0)
}

async fn records_name_exactly_the_recipients_and_ids(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let peer = fresh.node().await;
    let site = Site::of(&fresh.raw_node().0, "d0", EPOCH, 1);
    let writer = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    let room = Room::named("room");
    pair.befriend(&writer).await;
    let reader = &mut follow(&peer).await;

    let batch = pair.batch(2, vec![pair.message(b"one"), pair.message(b"two")]);
    append::commit(&writer, &[batch], NOW_NS).await.unwrap();
    let block = Block {
        account: account("carol"),
        until_ms: 2,
    };
    account::block(&writer, EPOCH, &block, 1).await.unwrap();
    let creation = [((MailboxId([7; 32]), INVITATION), EPOCH)];
    mailbox::change(&writer, &creation, &CONTEXT, None).await.unwrap();
    expire(&writer, 1).await;
    let mut expected = Record::default();
    expected.deliveries.push(delivery(pair.id, 4, &["alice", "bob"]));
    expected.invalidate(Kind::Account, b"carol");
    expected.invalidate(Kind::Mailbox, &[7; 32]);
    assert_eq!(changes(&peer, reader).await, expected);

    let to = |seq, name| delivery(room.conversation, seq, &[name]);
    let to_members = DeliveryRecord {
        recipients: Recipients::Members,
        ..to(3, "bob")
    };
    let text = || Bytes::from_static(b"text");
    for (operation, body, expected) in [
        (RoomOperation::Create, room.creation(), to(1, "alice")),
        (RoomOperation::Pull, text(), to(2, "bob")),
        (RoomOperation::Message, text(), to_members),
        (RoomOperation::Kick, text(), to(4, "bob")),
    ] {
        site.submit(vec![room.submission(&pair.one, &pair.other, operation, body)])
            .await;
        assert_eq!(
            changes(&peer, reader).await.deliveries,
            [expected],
            "{operation:?}"
        );
    }
}

async fn late_rows_and_several_pages_are_read_once(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (database, pair) = with_friends(&fresh.dsn, Limits::default()).await;
    let mut early = follow(&database).await;
    let mut raw = Raw::open(&fresh).await;
    for version in 2..8 {
        pair.send(&database, version).await.unwrap();
    }
    raw.run("CREATE TABLE late AS SELECT * FROM tim_journal WHERE id IN (3, 5, 7); DELETE FROM tim_journal WHERE id IN (3, 5, 7)").await;
    assert_eq!(seqs(&database, &mut early).await, [4, 6, 8]);
    let mut new = follow(&database).await;
    raw.run("INSERT INTO tim_journal SELECT * FROM late WHERE id <> 5")
        .await;
    for reader in [&mut early, &mut new] {
        assert_eq!(seqs(&database, reader).await, [3, 7]);
    }
    // Doubles the 7 rows to 1,792.
    for _ in 0..8 {
        raw.run("INSERT INTO tim_journal (tag, step, sealed) SELECT tag, step, sealed FROM tim_journal")
            .await;
    }
    database.explain_from_now_on();
    let copies = seqs(&database, &mut early).await.len();
    assert!(copies == 1_785 && copies > PAGE_ROWS, "{copies}");
    assert_eq!(changes(&database, &mut early).await, Record::default());

    let mut trimmer = JournalTrimmer::default();
    for (now_ms, rows) in [(0, "1792"), (RETENTION_MS - 1, "1792"), (RETENTION_MS, "1")] {
        journal::trim(&database, &mut trimmer, Moment(now_ms))
            .await
            .unwrap();
        assert_eq!(fresh.sql(ROWS).await, rows);
    }
    for explained in database.explained() {
        let is_journal = |table: &String| table == "tim_journal" || table == "e";
        assert!(!explained.reads_all_of.iter().any(is_journal), "{explained:#?}");
    }
    // The row that an idle journal's readers are at outlives the next commit.
    pair.send(&database, 8).await.unwrap();
    journal::trim(&database, &mut trimmer, Moment(9 * RETENTION_MS))
        .await
        .unwrap();
    assert_eq!(seqs(&database, &mut early).await, [9]);
    assert_resets(&database, &mut new).await;
}

async fn only_a_loss_resets(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let writer = fresh.node().await;
    let (store, database) = fresh.raw_node();
    let reader = &mut follow(&database).await;
    let pair = Pair::new("alice", "bob");
    let before = database.statements_sent();
    assert_eq!(changes(&database, reader).await, Record::default());
    assert!(engine != Engine::Sqlite || database.statements_sent() == before + 1);

    pair.befriend(&writer).await;
    rotation::extend_keys(&store, &[KEY.into(), [2; 32].into()]).unwrap();
    while rotation::rotate(&database, 2).await.unwrap() != RotationStep::Done {}
    pair.send(&database, 2).await.unwrap();
    assert_eq!(seqs(&database, reader).await, [1, 2, 3]);
    assert_eq!(fresh.sql(ROWS).await, "3");

    for (version, loss) in (3..).zip([
        "UPDATE tim_journal SET sealed = substr(sealed, 1, 40) WHERE id = 4",
        "UPDATE tim_journal SET tag = 1 WHERE id = 4",
        "DELETE FROM tim_journal WHERE id = 5",
    ]) {
        pair.send(&database, version).await.unwrap();
        fresh.sql(loss).await;
        assert_resets(&database, reader).await;
    }

    fresh.sql("UPDATE tim_timeline SET server = 'other'").await;
    if engine == Engine::Postgres {
        fresh.sql("ALTER TABLE tim_journal ALTER id RESTART").await;
    }
    let refused = journal::read(&database, reader).await;
    assert!(
        matches!(refused, Err(StoreError::ServerChanged { .. })),
        "{refused:?}"
    );
    rewind::settle_timeline(&database, true).await.unwrap().unwrap();
    assert_resets(&database, reader).await;
    pair.send(&database, 6).await.unwrap();
    assert_eq!(seqs(&database, reader).await, [7]);
}

async fn commit_fails_without_its_row(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (database, pair) = with_friends(&fresh.dsn, Limits::default()).await;
    fresh.sql("ALTER TABLE tim_journal RENAME TO away").await;
    pair.send(&database, 2).await.unwrap_err();
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_message").await, "2");
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn reader_continues_after_a_crash_and_with_stepped_ids() {
    // PostgreSQL skips some IDs once. MariaDB continues with 4, 7, 10 and 13.
    for (kind, gaps) in [(database::Kind::Postgres, 1), (database::Kind::MariaDb, 0)] {
        let mut server = Server::start(kind).unwrap();
        let dsn = server.dsn(&server.create_database().unwrap());
        let (database, pair) = with_friends(&dsn, Limits::default()).await;
        let reader = &mut follow(&database).await;
        pair.send(&database, 2).await.unwrap();
        server.crash().unwrap();
        journal::read(&database, reader).await.unwrap_err();
        match kind {
            database::Kind::Postgres => server.restart().unwrap(),
            database::Kind::MariaDb => server.restart_with(&["--auto-increment-increment=3"]).unwrap(),
        }
        until("the server is back", || async {
            migration::ping(&database).await.is_ok()
        })
        .await;
        for version in 3..7 {
            pair.send(&database, version).await.unwrap();
        }
        assert_eq!(seqs(&database, reader).await, [3, 4, 5, 6, 7]);
        assert_eq!(reader.query(Moment(0)).gaps.len(), gaps);
    }
}
