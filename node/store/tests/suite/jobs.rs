//! The batches of background jobs cost the same at two sizes that differ tenfold.

use bytes::Bytes;
use tim_core::conversation::{
    EntryKind, Operation, RoomBody as _, RoomMute, RoomOperation, SentMessages, Submission,
};
use tim_core::id::{ConversationId, DeviceClass, Mid, Seq};
use tim_core::push::Provider;
use tim_store::attachment::{self, Carrier};
use tim_store::job::{self, JobRecord, Scanned};
use tim_store::{
    CursorAdvance, Database, Deletion, Keep, PollPosition, Recipient, Retention, StoreError, append, cursor,
    erase, expired_rows, outbox, retention, segment, token,
};

use crate::outbox::announcing;
use crate::push::{self, NOW_MS};
use crate::replication::site::Site;
use crate::room::Room;
use crate::support::{
    EPOCH, Engine, Fresh, NOW_NS, Pair, Raw, account, append_one, on_every_engine, state_of, stored,
    submission, until,
};

on_every_engine!(
    erasure_reads_only_the_segments_that_name_the_account,
    erasure_skips_the_monologue_of_a_direct_peer,
    erasure_finds_an_account_that_only_events_name,
    retention_shares_its_statements_between_conversations,
    messages_of_files_are_looked_up_together,
    removed_devices_leave_only_the_furthest_cursor,
    expiry_pages_through_equal_times_and_every_queue,
    expiry_spares_a_row_that_was_created_again,
    record_is_kept_until_its_job_finishes,
    late_event_is_never_overtaken,
    late_notices_and_wakes_are_reported_to_their_queues,
);

async fn statements(database: &Database, work: impl Future) -> u64 {
    let before = database.statements_sent();
    Box::pin(work).await;
    database.statements_sent() - before
}

/// Returns the items of a page without damaged rows.
pub(crate) fn items<T>(page: Result<Vec<Scanned<T>>, StoreError>) -> Vec<T> {
    page.unwrap().into_iter().map(|row| row.item.unwrap()).collect()
}

/// Deletes all expired rows, and returns their number.
pub(crate) async fn expire(database: &Database, now_ms: i64) -> usize {
    let mut next = Some(expired_rows::Position::default());
    let mut count = 0;
    while let Some(position) = next {
        let page = expired_rows::find(database, &position, now_ms).await.unwrap();
        expired_rows::delete(database, &page.rows).await.unwrap();
        let again = expired_rows::find(database, &position, now_ms).await.unwrap();
        assert!(again.rows.iter().all(|row| !page.rows.contains(row)));
        count += page.rows.len();
        next = page.next;
    }
    count
}

async fn expiry_pages_through_equal_times_and_every_queue(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let mut raw = Raw::open(&fresh).await;
    for (target, sent, count) in [(1, 1, 1_100), (1, 0, 7), (9, 1, 1), (i16::MAX, 1, 1)] {
        let row = |number: u32| {
            let id = format!("{target:08}{sent}{number:023}");
            let id = if matches!(engine, Engine::Postgres) {
                format!("'\\x{id}'")
            } else {
                format!("X'{id}'")
            };
            format!("(5, {id}, {target}, {sent}, 1, {id}, 1)")
        };
        let rows = Vec::from_iter((0..count).map(row)).join(", ");
        raw.run(&format!("INSERT INTO tim_outbox VALUES {rows}")).await;
    }
    assert_eq!(expire(&database, 0).await, 1_102);
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_outbox").await, "7");
}

async fn expiry_spares_a_row_that_was_created_again(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = &fresh.node().await;
    token::put(database, EPOCH, b"token", b"owner", 10).await.unwrap();
    let start = expired_rows::Position::default();
    let late = expired_rows::find(database, &start, 10).await.unwrap();
    assert_eq!((late.rows.len(), expire(database, 10).await), (1, 1));
    token::put(database, EPOCH, b"token", b"owner", 20).await.unwrap();
    expired_rows::delete(database, &late.rows).await.unwrap();
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_token").await, "1");
}

fn by_alice(room: &Room, target: &str, operation: RoomOperation, body: Bytes) -> Submission {
    room.submission(&account("alice"), &account(target), operation, body)
}

/// Returns as many messages as a segment has.
fn chatter(room: &Room) -> Vec<Submission> {
    Vec::from_iter((0..256).map(|_| by_alice(room, "alice", RoomOperation::Message, "text".into())))
}

pub(crate) async fn index(database: &Database) {
    for room in segment::unindexed_logs(database, None).await.unwrap().0 {
        while segment::index(database, room).await.unwrap() {}
    }
}

pub(crate) async fn erase(database: &Database, conversation: ConversationId, name: &str, sent: SentMessages) {
    let deletion = Deletion {
        account: account(name),
        begun_ms: 1,
        sent,
        foreign: false,
        is_lost: false,
    };
    let mut behind = Some(Seq(0));
    while let Some(seq) = behind {
        behind = erase::entries(database, EPOCH, &conversation, &deletion, seq)
            .await
            .unwrap()
            .next;
    }
}

fn newest(count: u64) -> Retention {
    let keep = Keep {
        entries_max: Some(count),
        undelivered_ns: Some(1),
        age_ns: None,
    };
    Retention {
        direct: keep,
        room: keep,
        system: keep,
    }
}

async fn erasure_reads_only_the_segments_that_name_the_account(engine: Engine) {
    let mut costs = Vec::new();
    for segments in [1, 10] {
        let fresh = Fresh::new(engine).await;
        let database = &fresh.node().await;
        let mut room = Room::named("room");
        room.ask(database, "alice", "alice", RoomOperation::Create)
            .await
            .unwrap();
        let joined = room
            .ask(database, "alice", "bob", RoomOperation::Pull)
            .await
            .unwrap();
        for _ in 0..3 + segments {
            room.run(database, chatter(&room)).await;
        }
        let said = room
            .ask(database, "bob", "bob", RoomOperation::Message)
            .await
            .unwrap();
        // One reaction before its segment is complete, and one after its segment is indexed.
        room.ask(database, "bob", "bob", RoomOperation::React(Mid(said.0 - 1)))
            .await
            .unwrap();
        room.run(database, chatter(&room)).await;
        index(database).await;
        room.ask(database, "bob", "bob", RoomOperation::React(Mid(512)))
            .await
            .unwrap();
        let rows = async |table| fresh.sql(&format!("SELECT COUNT(*) FROM tim_{table}")).await;
        let entry = async |seq| {
            attachment::entry_at(database, EPOCH, &room.conversation, seq)
                .await
                .unwrap()
                .unwrap()
        };

        erase(database, room.conversation, "bob", SentMessages::Kept).await;
        assert!(!entry(joined).await.audience.contains(&account("bob")));
        assert_eq!(rows("annotation").await, "2");
        costs.push(
            statements(
                database,
                erase(database, room.conversation, "bob", SentMessages::Erased),
            )
            .await,
        );
        assert_eq!(entry(said).await.kind, EntryKind::Tombstone);
        assert_eq!(rows("annotation").await, "0");
        assert_eq!(
            rows("segment_account").await,
            (4 + segments).to_string(),
            "those of alice"
        );

        let mut page = retention::page(database, &newest(100), None, NOW_NS)
            .await
            .unwrap();
        while !page.is_done() {
            retention::trim_batch(database, &mut page).await;
            assert!(std::mem::take(&mut page.removed) <= 500);
        }
        assert_eq!(
            [rows("message").await, rows("segment_account").await],
            ["101", "1"]
        );
    }
    assert_eq!(costs[0], costs[1]);
}

async fn erasure_skips_the_monologue_of_a_direct_peer(engine: Engine) {
    let mut costs = Vec::new();
    for segments in [1, 10] {
        let fresh = Fresh::new(engine).await;
        let database = &fresh.node().await;
        let pair = Pair::new("alice", "bob");
        let append = async |submissions: Vec<Submission>| {
            let version = state_of(database, &pair).await.version.0;
            stored(&append_one(database, pair.batch(version, submissions)).await)[0]
        };
        let monologue = || Vec::from_iter((0..256).map(|_| pair.message(b"text")));
        let by_bob = |operation| vec![submission(&pair, &pair.other, &pair.one, operation, b"x")];
        let by_alice = |operation| vec![submission(&pair, &pair.one, &pair.other, operation, b"")];
        append(by_bob(Operation::AddFriend)).await;
        append(by_alice(Operation::AddFriend)).await;
        for _ in 0..2 + segments {
            append(monologue()).await;
        }
        index(database).await;
        let reaction = append(by_bob(Operation::React(Mid(300)))).await;
        append(monologue()).await;
        // Alice's notice is the last entry of a segment in which Bob has written nothing.
        append(monologue().split_off(4)).await;
        let notice = append(by_alice(Operation::RemoveFriend)).await;
        assert_eq!(notice.0 % 256, 0);
        index(database).await;

        costs.push(statements(database, erase(database, pair.id, "bob", SentMessages::Erased)).await);
        let erased = format!("tim_message WHERE kind = {}", EntryKind::Tombstone.to_code());
        assert_eq!(
            fresh.sum("seq", &erased).await,
            (1 + 2 + reaction.0 + notice.0).to_string()
        );
        assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_annotation").await, "0");
    }
    assert_eq!(costs[0], costs[1]);
}

async fn erasure_finds_an_account_that_only_events_name(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await.replicating(&[2]);
    let room = Room::named("room");
    site.send(by_alice(&room, "alice", RoomOperation::Create, room.creation()))
        .await;
    let mute = RoomMute { until_ms: i64::MAX }.to_body();
    for (operation, body) in [(RoomOperation::Pull, Bytes::new()), (RoomOperation::Mute, mute)] {
        site.send(by_alice(&room, "mallory", operation, body)).await;
        append_one(&site.database, site.batch(chatter(&room)).await).await;
    }
    let is_named = async || format!("{:?}", site.log(room.conversation, 257).await).contains("mallory");
    assert!(is_named().await);
    erase(&site.database, room.conversation, "mallory", SentMessages::Erased).await;
    assert!(!is_named().await);
    assert_eq!(
        fresh.sum("up_to", "tim_segment_progress").await,
        "512",
        "the erasure has built the index"
    );
}

/// Creates conversations with two notices, a message with a reaction, and another message. Returns the last
/// messages.
async fn chats(database: &Database, count: i64) -> Vec<(ConversationId, Carrier)> {
    let mut batches = [Vec::new(), Vec::new()];
    let mut carriers = Vec::new();
    for number in 0..count {
        let pair = Pair::new("alice", &format!("bob{number}"));
        let by_bob = |operation| submission(&pair, &pair.other, &pair.one, operation, b"x");
        let accept = submission(&pair, &pair.one, &pair.other, Operation::AddFriend, b"");
        let mut last = pair.message(b"last");
        last.client_id = (number % 2 == 0).then_some(number);
        carriers.push((
            pair.id,
            Carrier {
                key: last.key,
                client_id: last.client_id,
                content: last.content_hash,
            },
        ));
        batches[0].push(pair.batch(
            0,
            vec![by_bob(Operation::AddFriend), accept, pair.message(b"first")],
        ));
        batches[1].push(pair.batch(1, vec![by_bob(Operation::React(Mid(3))), last]));
    }
    for batches in batches {
        append::commit(database, &batches, NOW_NS).await.unwrap();
    }
    carriers
}

async fn retention_shares_its_statements_between_conversations(engine: Engine) {
    let mut costs = Vec::new();
    // SQLite and MySQL split a long insert into powers of two.
    for count in [6, 64] {
        let fresh = Fresh::new(engine).await;
        let database = &fresh.node().await;
        chats(database, count).await;
        let trim = async {
            let page = retention::trim_page(database, &newest(1), None, 2 * NOW_NS)
                .await
                .unwrap();
            assert_eq!(page.removed, 4 * count.unsigned_abs());
        };
        costs.push(statements(database, trim).await);
        assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_annotation").await, "0");
    }
    assert_eq!(costs[0], costs[1]);
}

async fn messages_of_files_are_looked_up_together(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = &fresh.node().await;
    let mut wanted = Vec::from_iter(
        chats(database, 40)
            .await
            .into_iter()
            .map(|carrier| (carrier, EPOCH)),
    );
    let pair = Pair::new("alice", "bob0");
    let revoke = submission(&pair, &pair.one, &pair.other, Operation::Revoke(Mid(5)), b"");
    append_one(database, pair.batch(2, vec![revoke])).await;
    wanted[1].0.0 = pair.id;
    let look_up = async |count| {
        let are_live = attachment::live_carriers(database, &wanted[..count])
            .await
            .unwrap();
        assert_eq!(are_live, Vec::from_iter((0..count).map(|index| Ok(index > 1))));
    };
    let costs = [
        statements(database, look_up(4)).await,
        statements(database, look_up(40)).await,
    ];
    assert_eq!(costs[0], costs[1]);
}

async fn removed_devices_leave_only_the_furthest_cursor(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    let cursors = [
        ("alice", 1, 1),
        ("alice", 64, 10),
        ("alice", 65, 100),
        ("bob", 64, 1_000),
    ];
    let advances = cursors.map(|(name, class, to)| CursorAdvance {
        conversation: pair.id,
        epoch: EPOCH,
        account: account(name),
        class: DeviceClass(class),
        from: Seq(0),
        to: Seq(to),
    });
    cursor::advance(&database, &advances).await.unwrap();
    let removed = [64, 65].map(DeviceClass);
    erase::remove_cursors(&database, &[(pair.id, EPOCH)], &pair.one, &removed)
        .await
        .unwrap();
    assert_eq!(fresh.sum("position", "tim_member").await, "1101");
}

async fn record_is_kept_until_its_job_finishes(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let job = [1; 16];
    let record = |byte| JobRecord {
        position: vec![byte; 36],
        due_ms: 5,
        skipped: byte.into(),
    };
    let database = fresh.node().await;
    for byte in [1, 2] {
        job::save(&database, job, &record(byte), 0).await.unwrap();
    }
    assert_eq!(job::find(&database, job).await.unwrap(), Some(record(2)));
    job::finish(&database, job, 0).await.unwrap();
    assert_eq!(job::find(&database, job).await.unwrap(), None);
}

const HOUR_NS: i64 = 3_600_000_000_000;

/// Stores the first message of a new conversation, on a node whose clock shows `now_ns`.
async fn send_at(database: &Database, now_ns: i64) {
    let pair = Pair::new("alice", &format!("bob{now_ns}"));
    let request = submission(&pair, &pair.other, &pair.one, Operation::AddFriend, b"");
    let accept = submission(&pair, &pair.one, &pair.other, Operation::AddFriend, b"");
    let batch = pair.batch(0, vec![request, accept, pair.message(b"text")]);
    append::commit(database, &[batch], now_ns).await.unwrap();
}

async fn late_event_is_never_overtaken(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let writer = announcing(&fresh).await;
    let reader = fresh.node().await;
    let position = PollPosition::default();
    for hours in [[50, 51], [40, 52], [53, 54], [1, 55], [56, 30]] {
        for hour in hours {
            send_at(&writer, hour * HOUR_NS).await;
        }
        let all = outbox::waiting_events(&reader, Recipient::Webhook, 10)
            .await
            .unwrap();
        let polled = outbox::waiting_events_after(&reader, Recipient::Webhook, None, 10, &position);
        assert_eq!((polled.await.unwrap().len(), all.len()), (2, 2), "{hours:?}");
        outbox::remove_events(&reader, &all).await.unwrap();
    }
}

async fn late_notices_and_wakes_are_reported_to_their_queues(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let reader = fresh.node().await;
    let writer = push::with_push(&fresh, "d0").await;
    let [notices, wakes] = <[PollPosition; 2]>::default();
    for count in 1..4_u8 {
        let now_ns = NOW_NS - i64::from(count) * HOUR_NS;
        send_at(&writer, now_ns).await;
        let all = tim_store::push::notices(&reader, NOW_MS, NOW_MS, 99, &PollPosition::default())
            .await
            .unwrap();
        assert!(all.len() >= usize::from(count));
        assert_eq!(
            tim_store::push::notices(&reader, NOW_MS, NOW_MS, 99, &notices)
                .await
                .unwrap(),
            all
        );

        let device = push::register(&writer, &format!("bob{count}"), DeviceClass(1))
            .await
            .unwrap();
        let change = ((device, push::missed(&Pair::new("alice", "bob"))), EPOCH);
        tim_store::push::change(&writer, &[change], now_ns / 1_000_000)
            .await
            .unwrap();
        let due = tim_store::push::due_wakes(&reader, Provider::Apns, NOW_MS, 99, &wakes)
            .await
            .unwrap();
        assert_eq!(due.len(), usize::from(count));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn postgres_polls_do_not_reread_what_a_snapshot_keeps() {
    const POLLS: u64 = 10;
    for delivered in [1_000, 10_000] {
        let fresh = Fresh::new(Engine::Postgres).await;
        let database = fresh.node().await;
        let mut snapshot = Raw::open(&fresh).await;
        snapshot
            .run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
            .await;
        let fill = format!(
            "INSERT INTO tim_outbox SELECT 0, decode(md5(n::text || target), 'hex'), target, 0, n, '', 1 \
             FROM generate_series(1, {delivered}) n, unnest(ARRAY[1, 4]) target; DELETE FROM tim_outbox"
        );
        Raw::open(&fresh).await.run(&fill).await;
        let [events, notices] = <[PollPosition; 2]>::default();
        let began = std::time::Instant::now();
        for _ in 0..POLLS {
            outbox::waiting_events_after(&database, Recipient::Webhook, None, 100, &events)
                .await
                .unwrap();
            tim_store::push::notices(&database, NOW_NS / 1_000_000, 0, 100, &notices)
                .await
                .unwrap();
        }
        let looks_behind = 1 + began.elapsed().as_secs() / 5;
        // A connection reports its counts when it closes.
        database.close().await;
        let counted = async |column| {
            let text =
                format!("SELECT {column} FROM pg_stat_user_indexes WHERE indexrelname = 'tim_outbox_order'");
            fresh.sql(&text).await.parse::<u64>().unwrap()
        };
        until("the counts", || async { counted("idx_scan").await >= 2 * POLLS }).await;
        let read = counted("idx_tup_read").await;
        assert!(
            read <= 2 * delivered * looks_behind,
            "{read} rows for {delivered}"
        );
    }
}
