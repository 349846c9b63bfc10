//! Reads over long runs of invisible entries, on SQLite.

use super::*;
use bytes::Bytes;
use std::sync::Arc;
use tempfile::TempDir;
use tim_core::conversation::{
    ConversationBatch, ConversationOutcome, EntryKind, Operation, RoomBody, RoomCreation, RoomOperation,
    RoomProfile, Submission, Verdict,
};
use tim_core::id::{ContentHash, DatabaseName, DeviceClass, MessageKey, RoomId, Version};
use tim_core::map::{HomePlacement, PartitionMap};
use tim_core::placement;
use tim_store::{PositionQuery, StorageKeys, Store, StoreConfig, append, backlog, load, migration};

const EPOCH: Epoch = Epoch(1);
const NOW_NS: i64 = 1_700_000_000_000_000_000;
/// Accounts that join while the founder is away.
const JOINS: usize = 5_000;
/// Entries in one batch of offline messages.
const BATCH: u32 = 10;

fn account(name: &str) -> AccountId {
    AccountId::new(name).unwrap()
}

/// An open room in its own database.
struct Room {
    database: Database,
    conversation: ConversationId,
    version: Version,
    submitted: u64,
    _directory: TempDir,
}

impl Room {
    async fn of(founder: &AccountId) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let name = DatabaseName::new("d0").unwrap();
        let store = Store::new(StoreConfig {
            cluster: "chat".to_owned(),
            keys: StorageKeys::single([7; 32].into()).unwrap(),
        });
        let dsn = format!("sqlite:{}", directory.path().join("d0.db").display());
        store.configure([(name.clone(), dsn)]).unwrap();
        let database = store.database(&name).unwrap();
        migration::prepare(&database).await.unwrap();
        let map = PartitionMap::even(&[(name, HomePlacement::PerConversation)]).unwrap();
        migration::create_fences(&database, &map).await.unwrap();
        let id = RoomId::new("room").unwrap();
        let mut room = Self {
            database,
            conversation: placement::room_conversation(&id),
            version: Version(0),
            submitted: 0,
            _directory: directory,
        };
        let creation = RoomCreation {
            id,
            private: false,
            profile: RoomProfile::default(),
        };
        room.submit(vec![founder.clone()], RoomOperation::Create, &creation.to_body())
            .await;
        room
    }

    async fn submit(&mut self, senders: Vec<AccountId>, operation: RoomOperation, body: &Bytes) {
        let mut submissions = Vec::new();
        for sender in senders {
            self.submitted += 1;
            submissions.push(Arc::new(Submission {
                key: MessageKey(u128::from(self.submitted).to_be_bytes()),
                conversation: self.conversation,
                peer: sender.clone(),
                sender,
                sender_class: DeviceClass(1),
                operation: Operation::Room(operation),
                client_id: None,
                content_hash: ContentHash([7; 16]),
                attempt: 1,
                vouched: false,
                key_epoch: None,
                body: body.clone(),
                replicated: None,
                federated: None,
                claim: None,
            }));
        }
        let batch = ConversationBatch {
            conversation: self.conversation,
            expected_version: self.version,
            epoch: EPOCH,
            room_members_max: 100_000,
            encrypted_members_max: 100,
            last_sent_ns: std::collections::BTreeMap::new(),
            submissions,
        };
        let outcome = append::commit(&self.database, &[batch], NOW_NS)
            .await
            .unwrap()
            .remove(0);
        let ConversationOutcome::Done {
            verdicts, version, ..
        } = outcome
        else {
            panic!("not done: {outcome:?}");
        };
        let is_stored = |verdict: &Verdict| matches!(verdict, Verdict::Store { .. });
        assert!(verdicts.iter().all(is_stored), "{operation:?}");
        self.version = version;
    }

    async fn position(&self, of: &AccountId) -> Position {
        let query = PositionQuery {
            conversation: self.conversation,
            epoch: EPOCH,
            account: of.clone(),
        };
        load::positions(&self.database, &[query])
            .await
            .unwrap()
            .remove(0)
            .unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn founder_skips_thousands_of_joins_in_two_fetches() {
    let founder = account("founder");
    let mut room = Room::of(&founder).await;
    let joining: Vec<AccountId> = (0..JOINS).map(|number| account(&format!("m{number}"))).collect();
    for some in joining.chunks(1_000) {
        room.submit(some.to_vec(), RoomOperation::Join, &Bytes::new())
            .await;
    }
    let speaking = joining[..2 * BATCH as usize].to_vec();
    room.submit(speaking, RoomOperation::Message, &Bytes::from_static(b"hello"))
        .await;
    let position = room.position(&founder).await;
    let reader = Reader {
        conversation: &room.conversation,
        epoch: EPOCH,
        account: &founder,
        position: &position,
    };
    let rows_before = room.database.rows_received();
    // Like a session, skip the invisible entries and fetch again.
    let mut from = Seq(0);
    let mut fetches = 0;
    let next = loop {
        fetches += 1;
        let next = reader
            .read(&room.database, from, BATCH, Vec::new())
            .await
            .unwrap();
        assert_eq!(next.entries[0].seq, next.nothing_until.next(), "without a gap");
        let last = next.entries.last().unwrap();
        if last.shown_to(&founder) {
            break next;
        }
        from = last.seq;
    };
    assert!(fetches <= 2, "{fetches} fetches");
    let rows = room.database.rows_received() - rows_before;
    assert!(rows <= 150, "{rows} rows");
    let (shown, unshown): (Vec<_>, Vec<_>) = next.entries.iter().partition(|entry| entry.shown_to(&founder));
    assert!(shown.iter().all(|entry| entry.kind == EntryKind::RoomMessage));
    assert_eq!(shown.len(), BATCH as usize, "no more than was asked for");
    assert!(
        unshown.len() >= UNSHOWN_KEPT,
        "the last before them are handed out as well"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prefetched_pages_give_the_same_entries_as_single_reads() {
    let accounts = [account("founder"), account("late"), account("outsider")];
    let mut room = Room::of(&accounts[0]).await;
    let small = Bytes::from_static(b"hello");
    let large = Bytes::from(vec![b'x'; 9 << 10]);
    let founder = || vec![accounts[0].clone(); 3];
    room.submit(founder(), RoomOperation::Message, &small).await;
    room.submit(vec![accounts[1].clone()], RoomOperation::Join, &Bytes::new())
        .await;
    for body in [&small, &large, &small] {
        room.submit(founder(), RoomOperation::Message, body).await;
    }
    let mut prefetched_entries = 0;
    for account in &accounts {
        let position = room.position(account).await;
        let reader = Reader {
            conversation: &room.conversation,
            epoch: EPOCH,
            account,
            position: &position,
        };
        let page = |from| reader.first_page(Seq(from), 4).unwrap_or((Seq(0), 0));
        let ranges = (0..16)
            .map(page)
            .map(|(after, count)| (room.conversation, EPOCH, after, count));
        let pages = backlog::first_entries(&room.database, &Vec::from_iter(ranges))
            .await
            .unwrap();
        for (from, page) in (0..).map(Seq).zip(pages) {
            prefetched_entries += page.len();
            assert!(page.iter().all(|entry| entry.body != large));
            let single = reader.read(&room.database, from, 4, Vec::new()).await.unwrap();
            let batched = reader.read(&room.database, from, 4, page).await.unwrap();
            assert_eq!(batched.nothing_until, single.nothing_until);
            assert!(
                single.entries.starts_with(&batched.entries),
                "{account:?} after {from:?}"
            );
            assert_eq!(batched.entries.is_empty(), single.entries.is_empty());
        }
    }
    assert!(prefetched_entries > 30, "{prefetched_entries}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn former_members_read_skips_to_the_rooms_head() {
    let founder = account("founder");
    let former = account("former");
    let mut room = Room::of(&founder).await;
    for operation in [RoomOperation::Join, RoomOperation::Leave] {
        room.submit(vec![former.clone()], operation, &Bytes::new()).await;
    }
    let body = Bytes::from_static(b"hello");
    room.submit(vec![founder], RoomOperation::Message, &body).await;
    let position = room.position(&former).await;
    let reader = Reader {
        conversation: &room.conversation,
        epoch: EPOCH,
        account: &former,
        position: &position,
    };
    let next = reader.read(&room.database, position.head, BATCH, Vec::new());
    let next = next.await.unwrap();
    assert_eq!((position.head, next.nothing_until), (Seq(2), Seq(4)));
    assert!(next.entries.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn former_member_fetches_nothing_after_its_departure() {
    let founder = account("founder");
    let former = account("former");
    let mut room = Room::of(&founder).await;
    for operation in [RoomOperation::Join, RoomOperation::Leave] {
        room.submit(vec![former.clone()], operation, &Bytes::new()).await;
    }
    room.submit(
        vec![founder; 100],
        RoomOperation::Message,
        &Bytes::from_static(b"hello"),
    )
    .await;
    let position = room.position(&former).await;
    let reader = Reader {
        conversation: &room.conversation,
        epoch: EPOCH,
        account: &former,
        position: &position,
    };
    let rows_before = room.database.rows_received();
    let next = reader.read(&room.database, Seq(0), 100, Vec::new()).await;
    assert_eq!(next.unwrap().entries.len(), 1);
    let rows = room.database.rows_received() - rows_before;
    assert!(rows <= 10, "{rows} rows");
}
