//! Two databases, their rows, and the checks after a move.

use std::time::Duration;

use tim_core::border::account::Provenance;
use tim_core::conversation::{ConversationOutcome, FenceRefusal, RoomOperation, Standing};
use tim_core::id::{Epoch, Seq, Slot, Term};
use tim_core::map::{HomePlacement, PartitionMap, Range};
use tim_core::placement::{self, SLOT_COUNT};
use tim_core::push::{Provider, Registration};
use tim_core::repartition::{Direction, Done, Kind, OperationId, Plan, Step};
use tim_store::push::{self, DeviceId};
use tim_store::{
    Account, Block, CursorAdvance, Database, EntriesAfter, Fence, FenceState, ListEntry, Listed,
    ListedConversation, Recipient, Store, StoreError, account, append, block, cursor, load, migration,
    outbox, repartition, room, roster, token,
};

use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, NOW_NS, Pair, database_name, node_with, stored, whole};

/// Where the slots are split.
pub(crate) const HALF: Slot = Slot(SLOT_COUNT / 2);

/// The tables whose rows move.
pub(super) const MOVED_TABLES: [&str; 22] = [
    "account",
    "token",
    "account_conversation",
    "conversation",
    "member",
    "message",
    "message_block",
    "account_block",
    "account_deletion",
    "trimmed",
    "room",
    "room_member",
    "outbox",
    "event",
    "replica",
    "owed",
    "annotation",
    "member_state",
    "attachment",
    "account_keys",
    "push",
    "directory",
];

/// Two databases, of which d1 is empty, and the plan to move the upper half of d0 there.
pub(crate) struct Split {
    pub(crate) source: Fresh,
    pub(crate) target: Fresh,
    pub(super) plan: Plan,
}

impl Split {
    /// Verifies the whole range; false at the first difference, which is then repaired.
    pub(crate) async fn is_equal(&self, store: &Store) -> bool {
        verify(store, &self.plan).await.unwrap().is_some()
    }

    pub(crate) async fn new(source: Engine, target: Engine) -> Self {
        let plan = Plan {
            operation: OperationId("split-1".to_owned()),
            from: HALF,
            until: Slot(SLOT_COUNT),
            source: database_name("d0"),
            source_epoch: EPOCH,
            target: database_name("d1"),
            target_epoch: Epoch(2),
            homes: HomePlacement::PerConversation,
            kind: Kind::Split,
            direction: Direction::OneWay,
        };
        Self {
            source: Fresh::new(source).await,
            target: Fresh::new(target).await,
            plan,
        }
    }

    /// Returns a node's store with both databases.
    pub(crate) async fn node(&self) -> Store {
        let (store, source) = node_with(
            crate::support::CLUSTER,
            crate::support::KEY,
            "d0",
            &self.source.dsn,
        );
        store
            .configure([(database_name("d1"), &self.target.dsn)])
            .unwrap();
        migration::prepare(&source).await.unwrap();
        migration::create_fences(&source, &whole("d0")).await.unwrap();
        store
    }

    pub(crate) async fn step(&self, store: &Store, step: Step) -> Done {
        repartition::run_step(store, &self.plan, Term(1), &step)
            .await
            .unwrap()
    }

    /// Copies the range, and returns the number of rows in each piece.
    pub(super) async fn copied_pieces(&self, store: &Store) -> Vec<u64> {
        let mut pieces = Vec::new();
        loop {
            let done = self.step(store, Step::CopyChunk).await;
            let Done::Copied { rows, finished } = done else {
                panic!("{done:?}")
            };
            pieces.push(rows);
            if finished {
                return pieces;
            }
        }
    }

    pub(super) async fn copy_all(&self, store: &Store) {
        while !matches!(
            self.step(store, Step::CopyChunk).await,
            Done::Copied { finished: true, .. }
        ) {}
    }

    pub(crate) async fn drain_all(&self, store: &Store) {
        while !matches!(
            self.step(store, Step::DrainChanges).await,
            Done::Drained { left: 0 }
        ) {}
    }

    /// Runs the steps from preparing the target to a copy that is complete while no writes arrive.
    pub(crate) async fn copied(&self, store: &Store) {
        assert_eq!(self.step(store, Step::PrepareTarget).await, Done::Ok);
        assert_eq!(self.step(store, Step::MarkSource).await, Done::Ok);
        self.copy_all(store).await;
        self.drain_all(store).await;
    }

    /// The cutover, without opening the target.
    pub(super) async fn decide(&self, store: &Store) {
        assert_eq!(self.step(store, Step::Close { attempt: 1 }).await, Done::Ok);
        self.drain_all(store).await;
        assert_eq!(
            self.step(store, Step::Move { attempt: 1 }).await,
            Done::Moved(true)
        );
    }

    /// Runs the cutover and all later steps.
    pub(crate) async fn finish(&self, store: &Store) {
        self.decide(store).await;
        assert_eq!(self.step(store, Step::OpenTarget).await, Done::Ok);
        self.clean_source(store).await;
    }

    pub(super) async fn clean_source(&self, store: &Store) {
        while self.step(store, Step::CleanSource).await != (Done::Cleaned { finished: true }) {}
    }
}

pub(super) async fn fences(store: &Store, database: &str) -> Vec<Fence> {
    let database = store.database(&database_name(database)).unwrap();
    database.fences().await.unwrap()
}

/// Returns the number of identical rows in each piece, or `None` at the first difference.
pub(super) async fn verify(store: &Store, plan: &Plan) -> Result<Option<Vec<u64>>, StoreError> {
    let mut cursor = Some(Vec::new());
    let mut pieces = Vec::new();
    while let Some(after) = cursor {
        let done = repartition::run_step(store, plan, Term(1), &Step::Verify { after }).await?;
        let Done::Verified { equal, rows, next } = done else {
            panic!("{done:?}")
        };
        if !equal {
            return Ok(None);
        }
        pieces.push(rows);
        cursor = next;
    }
    Ok(Some(pieces))
}

/// Counts the rows of the upper half in all tables that move, and its change records.
pub(super) async fn upper_rows(fresh: &Fresh) -> u64 {
    let counts: Vec<String> = (MOVED_TABLES.into_iter().chain(["change"]))
        .map(|table| format!("(SELECT COUNT(*) FROM tim_{table} WHERE slot >= {})", HALF.0))
        .collect();
    let text = format!("SELECT {}", counts.join(" + "));
    fresh.sql(&text).await.parse().unwrap()
}

/// Reads the map from the fences as a node does, completing a decided cutover if there is one.
pub(super) async fn map_of_fences(store: &Store) -> PartitionMap {
    loop {
        let mut all = Vec::new();
        for name in store.databases() {
            let read = fences(store, name.as_str()).await;
            all.extend(read.into_iter().map(|fence| (name.clone(), fence)));
        }
        all.sort_by_key(|(_, fence)| fence.from);
        let serving: Vec<_> = all.iter().filter(|(_, fence)| fence.is_serving()).collect();
        let end = (serving.iter()).try_fold(Slot(0), |next, (_, fence)| {
            (fence.from == next).then_some(fence.to)
        });
        if end == Some(Slot(SLOT_COUNT)) {
            let ranges = serving.iter().map(|(name, fence)| Range {
                from: fence.from,
                database: name.clone(),
                epoch: fence.epoch,
                homes: HomePlacement::PerConversation,
            });
            let version = serving.iter().map(|(_, fence)| fence.epoch.0).max().unwrap();
            return PartitionMap::new(ranges.collect(), version).unwrap();
        }
        let moved = all
            .iter()
            .filter(|(_, fence)| matches!(fence.state, FenceState::Moved(_)));
        if let Some((source, fence)) = moved.max_by_key(|(_, fence)| fence.epoch) {
            repartition::finish_move(store, source, fence.from).await.unwrap();
        }
    }
}

pub(super) fn split_map() -> PartitionMap {
    let homes = HomePlacement::PerConversation;
    whole("d0")
        .split(HALF, database_name("d1"), homes, Epoch(2))
        .unwrap()
}

/// Returns the database and epoch of an ID.
pub(super) fn place(store: &Store, map: &PartitionMap, id: &[u8]) -> (Database, Epoch) {
    let range = map.range_of_id(id);
    (store.database(&range.database).unwrap(), range.epoch)
}

pub(crate) fn pairs(count: usize) -> Vec<Pair> {
    (0..count)
        .map(|number| Pair::new(&format!("one-{number}"), &format!("other-{number}")))
        .collect()
}

/// Stores accounts, tokens, lists, cursors and messages, so that every table has rows in both halves.
pub(crate) async fn fill(store: &Store, pairs: &[Pair]) {
    let database = store.database(&database_name("d0")).unwrap();
    for (number, pair) in pairs.iter().enumerate() {
        pair.befriend(&database).await;
        let messages = (0..number % 5).map(|_| pair.message(b"before")).collect();
        append::commit(&database, &[pair.batch(2, messages)], NOW_NS)
            .await
            .unwrap();
        let made = Account {
            id: pair.one.clone(),
            password_hash: "hash".to_owned(),
            created_ns: 1,
            profile: vec![7],
            revoked_ms: 0,
            provenance: Provenance::Unknown,
            name: None,
            domain: None,
        };
        account::create(&database, EPOCH, &made).await.unwrap();
        let device = DeviceId {
            account: made.id.clone(),
            class: tim_core::id::DeviceClass(1),
        };
        let registration = Registration::new(Provider::Apns, "00ff".to_owned(), NOW_NS);
        push::register(&database, EPOCH, &device, &registration)
            .await
            .unwrap();
        token::put(
            &database,
            EPOCH,
            format!("token-{number}").as_bytes(),
            pair.one.as_bytes(),
            i64::MAX,
        )
        .await
        .unwrap();
        let block = Block {
            account: pair.one.clone(),
            until_ms: 77,
        };
        account::block(&database, EPOCH, &block, 1).await.unwrap();
        outbox::put_presence_events(
            &database,
            &[(pair.one.clone(), EPOCH)],
            true,
            &[Recipient::Webhook],
            NOW_NS,
        )
        .await
        .unwrap();
        let listed = ListedConversation {
            conversation: pair.id,
            what: Listed::Direct(pair.other.clone()),
        };
        let entry = ListEntry {
            account: pair.one.clone(),
            epoch: EPOCH,
            listed,
        };
        roster::list_conversations(&database, &[entry]).await.unwrap();
        let advance = CursorAdvance {
            conversation: pair.id,
            epoch: EPOCH,
            account: pair.other.clone(),
            class: tim_core::id::DeviceClass(1),
            from: Seq(0),
            to: Seq(1),
        };
        cursor::advance(&database, &[advance]).await.unwrap();
        let mut room = Room::named(&format!("room-{number}"));
        let one = pair.one.as_str();
        let other = pair.other.as_str();
        room.ask(&database, one, one, RoomOperation::Create)
            .await
            .unwrap();
        room.ask(&database, one, other, RoomOperation::Pull)
            .await
            .unwrap();
    }
}

/// Checks the rows of [`fill`] after the split.
pub(crate) async fn check_filled(store: &Store, pairs: &[Pair]) {
    check_filled_in(store, &split_map(), pairs).await;
}

pub(super) async fn check_filled_in(store: &Store, map: &PartitionMap, pairs: &[Pair]) {
    for (number, pair) in pairs.iter().enumerate() {
        let (database, epoch) = place(store, map, &pair.id.0);
        let query = EntriesAfter {
            conversation: pair.id,
            epoch,
            after: Seq(0),
            limit: 500,
            max_bytes: usize::MAX,
        };
        assert_eq!(
            load::entries_after(&database, query).await.unwrap().len(),
            2 + number % 5,
            "pair {number}"
        );
        let room = Room::named(&format!("room-{number}"));
        let (database, epoch) = place(store, map, &room.conversation.0);
        let asked = [(room.conversation, epoch)];
        let states = load::open_conversations(&database, &asked).await.unwrap();
        let state = states.into_iter().next().unwrap().unwrap();
        assert_eq!(state.room.unwrap().id, room.id);
        let members = room::accounts(&database, &room.conversation, epoch, &[Standing::MEMBER])
            .await
            .unwrap();
        assert_eq!(members.len(), 2, "room {number}");
        let (database, epoch) = place(store, map, pair.one.as_bytes());
        let found = account::find(&database, epoch, &pair.one).await.unwrap().unwrap();
        assert_eq!(found.profile, [7]);
        let blocked = block::active_until(&database, epoch, &pair.one, 0).await.unwrap();
        assert_eq!(blocked, Some(77));
        let lists = roster::conversations_of(&database, &[(pair.one.clone(), epoch)])
            .await
            .unwrap();
        assert_eq!(lists[0].as_ref().unwrap().len(), 1);
        let token = format!("token-{number}");
        let (database, epoch) = place(store, map, token.as_bytes());
        let found = token::find(&database, epoch, token.as_bytes(), 0).await.unwrap();
        assert_eq!(found.as_deref(), Some(pair.one.as_bytes()));
        assert!(token::take(&database, epoch, token.as_bytes(), 0).await.unwrap());
    }
}

pub(super) async fn waiters(fresh: &Fresh, query: &str, expected: &str) -> bool {
    // MariaDB returns a cached result if it is queried again within 100 ms.
    tokio::time::sleep(Duration::from_millis(130)).await;
    fresh.sql(query).await == expected
}

/// A pair whose conversation is in the upper half.
pub(super) fn moving_pair() -> Pair {
    pairs(20)
        .into_iter()
        .find(|pair| placement::slot(&pair.id.0) >= HALF)
        .unwrap()
}

/// Sends one message at `epoch`, or returns the fence's refusal.
pub(super) async fn send_at(database: &Database, epoch: Epoch, pair: &Pair) -> Result<(), FenceRefusal> {
    let state = load::open_conversations(database, &[(pair.id, epoch)])
        .await
        .unwrap()
        .remove(0)?;
    let mut batch = pair.batch(state.version.0, vec![pair.message(b"text")]);
    batch.epoch = epoch;
    match append::commit(database, &[batch], NOW_NS)
        .await
        .unwrap()
        .remove(0)
    {
        ConversationOutcome::Fenced(refusal) => Err(refusal),
        outcome => {
            assert_eq!(stored(&outcome).len(), 1);
            Ok(())
        }
    }
}
