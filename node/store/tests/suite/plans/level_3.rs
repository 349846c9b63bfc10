//! Mailboxes, the usage of other clusters, swept cursors, copies of attachments and retention in signed logs.

use tim_core::border::sweep::Kind;
use tim_core::conversation::Operation;
use tim_core::id::{ContentHash, ConversationId, DeviceClass, Seq, Slot};
use tim_core::mailbox::{self, Context, Limits, MailboxId, Position};
use tim_core::placement::SLOT_COUNT;
use tim_federation::{ClusterId, Conversation, OWED_FOR_NS, Payer};
use tim_store::attachment::{self, Attachment, AttachmentState, Carrier, Quota, Replication, ScanCursor};
use tim_store::remote_usage::{self, RemoteRecord};
use tim_store::replication::digest;
use tim_store::{CursorAdvance, Database, Peer, Removal, Retention, cursor, erase, peer, retention};

use super::federation::{self, address};
use super::{PAIRS, analyze, check_on_empty_tables, reads_too_much, rooms};
use crate::federation::cluster::{Cluster, Request, user};
use crate::replication::site::now_ns;
use crate::support::{self, EPOCH, Engine, Fresh, next_key};

/// A statement is checked if it names one of these. Other tables are empty here, so engines may scan them.
const TABLES: [&str; 9] = [
    "tim_mailbox",
    "tim_remote_usage",
    "tim_attachment",
    "tim_peer",
    "tim_signed_event",
    "tim_event",
    "tim_replica",
    "tim_member ",
    "tim_room_member",
];
/// Parts of statements that must have run.
const EXPECTED: [&str; 14] = [
    "tim_mailbox_entry e ON",
    "SELECT origin, seq, size FROM tim_mailbox_entry",
    "DELETE FROM tim_mailbox_entry",
    "FROM tim_mailbox WHERE",
    "AND bytes > 0",
    "FROM tim_remote_usage u",
    "DELETE FROM tim_remote_usage",
    "AND event > ?",
    "account, class, position FROM tim_member",
    "ORDER BY e.seq DESC LIMIT 1",
    "AND attachment > ?",
    "UPDATE tim_event SET listed = 0",
    "SELECT event, message, header FROM tim_signed_event",
    "SELECT MAX(seq) FROM (SELECT seq FROM tim_event",
];
/// Scans page by slot. A page of a small table is most of it, so they begin here.
const LAST_SLOTS: Slot = Slot(SLOT_COUNT - SLOT_COUNT / 32);
const CONTEXT: Context = Context {
    origin: 0,
    today: 20_000,
    started_seconds: 0,
    limits: Limits {
        bytes: 1 << 20,
        entries: 1_000,
        entry_days: 10,
        idle_days: 20,
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_sqlite_reads_no_whole_table() {
    Box::pin(check(Engine::Sqlite)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn postgres_reads_no_whole_table() {
    Box::pin(check(Engine::Postgres)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_mariadb_reads_no_whole_table() {
    Box::pin(check(Engine::MariaDb)).await;
}

async fn check(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let own = federation::fill(&fresh).await;
    let database = &own.site.database;
    support::migrate_online(database).await;
    rooms::fill(database).await;
    fill(database).await;
    super::fill_retention_floors(&fresh).await;
    analyze(&fresh).await;
    database.explain_from_now_on();
    use_mailboxes(database).await;
    measure_usage(database).await;
    sweep_cursors(database).await;
    copy_attachments(database).await;
    Box::pin(expire(&own)).await;

    let mut explained = database.explained();
    for part in EXPECTED {
        assert!(explained.iter().any(|one| one.text.contains(part)), "{part}");
    }
    check_on_empty_tables(engine, &explained).await;
    explained.retain(|one| TABLES.iter().any(|table| one.text.contains(table)));
    explained.retain(reads_too_much);
    assert!(explained.is_empty(), "{explained:#?}");
}

fn chat(number: usize) -> ConversationId {
    Conversation::Direct(user(11, 1, &[1]).address, address(number)).id()
}

/// A mailbox ignores repeated data, so entries differ in size.
fn put(bytes: usize) -> mailbox::Operation {
    mailbox::Operation::Put {
        key: None,
        new_key: None,
        data: vec![0; bytes].into(),
    }
}

/// Returns the mailbox's heads after the last operation.
async fn change(
    database: &Database,
    number: usize,
    today: u32,
    operations: Vec<mailbox::Operation>,
) -> Position {
    let id = MailboxId(address(number).0);
    let changes = Vec::from_iter(operations.into_iter().map(|one| ((id, one), EPOCH)));
    let context = Context { today, ..CONTEXT };
    let outcomes = tim_store::mailbox::change(database, &changes, &context, None).await;
    outcomes.unwrap().pop().unwrap().unwrap().unwrap()
}

async fn reserve_copy(database: &Database, number: usize) -> Attachment {
    let copy = Attachment {
        owner: address(number).account(),
        id: next_key(),
        conversation: chat(0),
        name: "a.png".to_owned(),
        media_type: "image/png".to_owned(),
        size: 1,
        expires_ms: 1,
        state: AttachmentState::Reserved,
        version: 0,
        evidence_of: None,
        replication: Replication {
            copy_of: Some(Carrier {
                key: next_key(),
                client_id: None,
                content: ContentHash::default(),
            }),
            ..Replication::default()
        },
    };
    let quota = Quota {
        bytes: 100,
        files: 100,
        pending: 100,
    };
    let reserved = attachment::reserve(database, EPOCH, &copy, quota).await;
    assert_eq!(reserved.unwrap(), Ok(()));
    copy
}

/// Adds mailboxes, charges, clusters, cursors and attachments.
async fn fill(database: &Database) {
    let mut advances = Vec::new();
    for number in 0..PAIRS {
        let chat = chat(number);
        let peer = ClusterId(address(number).0);
        let create = mailbox::Operation::Create {
            key: [1; 32],
            last_day: None,
        };
        let operations = [create].into_iter().chain((100..110).map(put));
        change(database, number, CONTEXT.today, operations.collect()).await;
        let records = [0, 1, 2, 3].map(|one| RemoteRecord::Participant(chat, address(one)));
        let payer = Payer::conversation(peer, chat);
        remote_usage::set_charges(database, EPOCH, &records, payer, 1)
            .await
            .unwrap();
        let know = |peer: &mut Peer| peer.is_known = true;
        peer::change(database, EPOCH, &peer, &know).await.unwrap();
        reserve_copy(database, number).await;
        advances.extend((0..4).map(|class| CursorAdvance {
            conversation: chat,
            epoch: EPOCH,
            account: address(number).account(),
            class: DeviceClass(class),
            from: Seq(0),
            to: Seq(2),
        }));
    }
    cursor::advance(database, &advances).await.unwrap();
}

async fn use_mailboxes(database: &Database) {
    let read = async |position: Position| {
        let pages = tim_store::mailbox::read(database, &[((MailboxId(address(0).0), position), EPOCH)]).await;
        pages.unwrap().remove(0).unwrap().unwrap().entries.len()
    };
    let today = CONTEXT.today;
    let heads = change(database, 0, today, (110..120).map(put).collect()).await;
    change(database, 0, today, vec![put(16 << 10)]).await;
    assert_eq!(
        (read(heads.clone()).await, read(Position::default()).await),
        (1, 21)
    );
    change(database, 0, today, vec![mailbox::Operation::Trim(heads)]).await;
    change(database, 0, today, vec![mailbox::Operation::Delete]).await;
    change(database, 0, today + 100, vec![mailbox::Operation::Expire]).await;
    assert_eq!(
        tim_store::mailbox::scan(database, None)
            .await
            .unwrap()
            .mailboxes
            .len(),
        PAIRS - 1
    );
}

async fn measure_usage(database: &Database) {
    let records = [RemoteRecord::Participant(chat(0), address(0))];
    assert_eq!(
        remote_usage::charges(database, EPOCH, &records).await.unwrap(),
        [1]
    );
    assert!(
        remote_usage::page(database, EPOCH, LAST_SLOTS)
            .await
            .unwrap()
            .usage
            .len()
            > 1
    );
    let (uncounted, _) = remote_usage::uncounted_conversations(database, EPOCH, LAST_SLOTS)
        .await
        .unwrap();
    remote_usage::count_older_events(database, EPOCH, &uncounted[0], &[], None)
        .await
        .unwrap();
}

async fn sweep_cursors(database: &Database) {
    let page = digest::page(database, EPOCH, Kind::Cursors, (LAST_SLOTS, Slot(SLOT_COUNT)), 20).await;
    let page = page.unwrap();
    let subjects = digest::cursor_subjects(database, EPOCH, &page.cursors(&page.digests)).await;
    assert!(!subjects.unwrap().is_empty());
}

async fn copy_attachments(database: &Database) {
    let Attachment { owner, id, .. } = reserve_copy(database, 0).await;
    let copy = attachment::find(database, EPOCH, &owner, id)
        .await
        .unwrap()
        .unwrap();
    assert!(
        attachment::replace(database, EPOCH, &copy)
            .await
            .unwrap()
            .is_some()
    );
    assert_eq!(
        attachment::owned_by(database, EPOCH, &owner, None)
            .await
            .unwrap()
            .0
            .len(),
        2
    );
    let page = attachment::list(database, EPOCH, ScanCursor::before(LAST_SLOTS));
    assert!(!page.await.unwrap().0.is_empty());
    attachment::delete(database, EPOCH, &owner, id).await.unwrap();
}

/// Receives, expires and removes a conversation.
async fn expire(own: &Cluster) {
    let empty = Fresh::new(Engine::Sqlite).await;
    let database = &own.site.database;
    let other = Cluster::open(&empty, 2).await;
    let alice = user(11, 1, &[1]);
    let bob = user(12, 1, &[2]);
    let chat = own.befriend(&alice, &other, &bob).await;
    let request = Request::direct(&bob, alice.address);
    let mid = other.send(&request, Operation::Message, b"expired").await.mid();
    other.send(&request, Operation::Edit(mid), b"expired").await;
    other.send(&request, Operation::Message, b"kept").await;
    other.ship(own, chat, &[&alice, &bob]).await;
    let mut retention = Retention::default();
    let later_ns = now_ns() + 2 * OWED_FOR_NS;
    retention.direct.entries_max = Some(1);
    retention.direct.undelivered_ns = Some(1);
    let mut behind = None;
    loop {
        let walked = retention::trim_page(database, &retention, behind, later_ns)
            .await
            .unwrap();
        behind = walked.next;
        if behind.is_none() {
            break;
        }
    }
    assert_eq!(own.site.texts(chat.id()).await, ["kept"]);
    while erase::remove_conversation(database, EPOCH, &chat.id())
        .await
        .unwrap()
        != Removal::Done
    {}
}
