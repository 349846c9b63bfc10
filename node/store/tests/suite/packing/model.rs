//! Gives two databases the same random writes, and packs one of them after each. Every result must be equal.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tim_core::conversation::import::{Change, Late, Rules};
use tim_core::conversation::{
    ConversationBatch, Entry, EntryKind, MemberStateChange, Operation, RoomOperation, Submission,
};
use tim_core::id::{AccountId, ConversationId, DeviceClass, MessageKey, Mid, Seq};
use tim_core::inbox::Visibility;
use tim_store::budget::{self, CountPosition};
use tim_store::import::{self, ConversationImport, Gap, ImportOptions};
use tim_store::packing::{self, Policy};
use tim_store::{
    Database, EntriesAfter, HistoryQuery, Keep, PageShape, PositionQuery, Removal, Retention, append,
    attachment, erase, gap, history, live, load, message, migration, retention, skip,
};

use super::{EAGER, carrier, erase_account, forms};
use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, NOW_NS, Pair, account, on_every_engine, submission, whole};

on_every_engine!(full_mariadb: packed_history_equals_unpacked_history);

const STEP_NS: i64 = 1_000_000_000;
const MEMBERS: [&str; 3] = ["alice", "bob", "carol"];

async fn packed_history_equals_unpacked_history(engine: Engine) {
    run(engine, 1, 60, EAGER).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_packed_history_equals_unpacked_history_for_many_seeds() {
    for seed in 2..26 {
        let engine = [Engine::Sqlite, Engine::Postgres, Engine::MariaDb][seed as usize % 3];
        let policy = if seed % 4 == 0 {
            Policy::before(i64::MAX)
        } else {
            EAGER
        };
        run(engine, seed, 120, policy).await;
    }
}

/// Evaluates a call in both databases, and returns its result.
macro_rules! same {
    ($model:ident, |$database:ident| $call:expr) => {{
        let mut results = Vec::new();
        for $database in &$model.databases {
            results.push(Box::pin(async { $call }).await);
        }
        $model.compare(stringify!($call), results)
    }};
}

struct Model {
    /// The unpacked and the packed one.
    databases: [Database; 2],
    random: StdRng,
    seed: u64,
    now_ns: i64,
    pair: Pair,
    room: Room,
    imported: Vec<Change>,
}

async fn open(fresh: &Fresh) -> Database {
    let (store, database) = fresh.raw_node();
    store.merge_edits_with(|_, edit| Some(edit.clone()));
    migration::prepare(&database).await.unwrap();
    migration::create_fences(&database, &whole("d0")).await.unwrap();
    database
}

#[tim_macros::boxed]
async fn run(engine: Engine, seed: u64, steps: usize, policy: Policy) {
    let unpacked = Fresh::new(Engine::Sqlite).await;
    let packed = Fresh::new(engine).await;
    let mut model = Model {
        databases: [open(&unpacked).await, open(&packed).await],
        random: StdRng::seed_from_u64(seed),
        seed,
        now_ns: NOW_NS,
        pair: Pair::new("alice", "bob"),
        room: Room::named("room"),
        imported: Vec::new(),
    };
    model.begin().await;
    let mut total = 0;
    for step in 0..steps {
        model.now_ns += STEP_NS;
        let conversation = [model.pair.id, model.room.conversation][model.random.random_range(0..2)];
        match model.random.random_range(0..20) {
            _ if step == steps - 8 => model.erase(model.room.conversation).await,
            _ if step == steps - 4 => model.erase(model.pair.id).await,
            0 => model.trim().await,
            1 | 2 => model.import().await,
            3 => model.clear(conversation).await,
            _ => model.submit(conversation).await,
        }
        total += packing::pack_all(&model.databases[1], &policy).await.unwrap();
        match step % 3 {
            0 => model.read_pages(conversation).await,
            1 => model.read_entries(conversation).await,
            _ => model.read_summaries(conversation).await,
        }
    }
    assert!(
        total > steps as u64,
        "seed {seed} has packed only {total} entries"
    );
    let direct = model.pair.id;
    while same!(model, |database| erase::remove_conversation(
        database, EPOCH, &direct
    )
    .await
    .unwrap())
        != Removal::Done
    {}
    let [rows, _] = forms(&packed).await;
    let in_blocks = packing::page(&model.databases[1], &policy, None)
        .await
        .unwrap()
        .packed;
    assert_eq!(rows + in_blocks, forms(&unpacked).await[0]);
    let orphans =
        "SELECT COUNT(*) FROM tim_message_block WHERE slot NOT IN (SELECT slot FROM tim_conversation)";
    assert_eq!(packed.sql(orphans).await, "0");
}

impl Model {
    fn compare<T: PartialEq + Debug>(&self, call: &str, mut results: Vec<T>) -> T {
        let step = (self.now_ns - NOW_NS) / STEP_NS;
        let shown = |result: &T| String::from_iter(format!("{result:?}").chars().take(3_000));
        assert!(
            results[0] == results[1],
            "seed {}, step {step}: {call}\nunpacked: {}\npacked: {}",
            self.seed,
            shown(&results[0]),
            shown(&results[1])
        );
        results.swap_remove(0)
    }

    /// Returns a position in a conversation, or just beyond it.
    async fn place(&mut self, conversation: ConversationId) -> Seq {
        let states = load::open_conversations(&self.databases[0], &[(conversation, EPOCH)]).await;
        let head = states.unwrap().remove(0).unwrap().head;
        Seq(self.random.random_range(0..=head.0 + 1))
    }

    fn member(&mut self, conversation: ConversationId) -> AccountId {
        let count = if conversation == self.pair.id { 2 } else { 3 };
        account(MEMBERS[self.random.random_range(0..count)])
    }

    /// Some bodies exceed what a first query returns, and some what a block holds.
    fn body(&mut self) -> Bytes {
        let length = match self.random.random_range(0..24) {
            0 => 70_000,
            1 | 2 => 30_000,
            _ => self.random.random_range(1..60),
        };
        vec![self.random.random_range(b'a'..=b'z'); length].into()
    }

    #[tim_macros::boxed]
    async fn commit(&self, conversation: ConversationId, submissions: Vec<Submission>) {
        let wanted = [(conversation, EPOCH)];
        let states = same!(self, |database| load::open_conversations(database, &wanted)
            .await
            .unwrap());
        let batches = [ConversationBatch {
            conversation,
            ..self
                .pair
                .batch(states[0].as_ref().unwrap().version.0, submissions)
        }];
        same!(self, |database| append::commit(database, &batches, self.now_ns)
            .await
            .unwrap());
    }

    #[tim_macros::boxed]
    async fn begin(&self) {
        let [alice, bob, carol] = &MEMBERS.map(account);
        let request = |from, to| submission(&self.pair, from, to, Operation::AddFriend, b"hello");
        self.commit(self.pair.id, vec![request(alice, bob), request(bob, alice)])
            .await;
        let room = &self.room;
        let founding = vec![
            room.submission(alice, alice, RoomOperation::Create, room.creation()),
            room.submission(alice, bob, RoomOperation::Pull, Bytes::new()),
            room.submission(alice, carol, RoomOperation::Pull, Bytes::new()),
        ];
        self.commit(room.conversation, founding).await;
    }

    #[tim_macros::boxed]
    async fn submit(&mut self, conversation: ConversationId) {
        let mut submissions = Vec::new();
        let mut mid = Mid(0);
        for _ in 0..self.random.random_range(1..7) {
            // Several changes in one commit often have the same target.
            if mid == Mid(0) || self.random.random_bool(0.6) {
                mid = self.place(conversation).await.into();
            }
            let sender = self.member(conversation);
            let body = self.body();
            let (direct, in_room) = match self.random.random_range(0..14) {
                0 | 1 => (Operation::Revoke(mid), RoomOperation::Revoke(mid)),
                2..5 => (Operation::Edit(mid), RoomOperation::Edit(mid)),
                5 | 6 => (Operation::React(mid), RoomOperation::React(mid)),
                7 => (Operation::Application, RoomOperation::Application),
                _ => (Operation::Message, RoomOperation::Message),
            };
            let mut one = if conversation == self.pair.id {
                let peer = if sender == self.pair.one {
                    &self.pair.other
                } else {
                    &self.pair.one
                };
                submission(&self.pair, &sender, peer, direct, &body)
            } else {
                self.room.submission(&sender, &sender, in_room, body)
            };
            one.client_id = self.random.random_bool(0.5).then(|| self.random.random());
            submissions.push(one);
        }
        self.commit(conversation, submissions).await;
    }

    /// Repeats all earlier imports, one with another text, and adds messages.
    #[tim_macros::boxed]
    async fn import(&mut self) {
        for _ in 0..3 {
            let number = self.imported.len() as u8;
            let entry = Entry {
                seq: Seq(0),
                mid: None,
                kind: EntryKind::Message,
                key: MessageKey::imported([number; 16], &number.to_string()),
                sender: self.pair.one.clone(),
                sender_class: DeviceClass(0),
                client_id: None,
                timestamp_ns: self.now_ns - 3 * STEP_NS + i64::from(number),
                audience: Vec::new(),
                body: self.body(),
            };
            self.imported.push(Change::Message {
                entry,
                reply_to: None,
                lacks_file: false,
                reactions: Default::default(),
            });
        }
        let mut changes = self.imported.clone();
        if let Change::Message { entry, .. } = &mut changes[self.random.random_range(0..self.imported.len())]
        {
            entry.body = Bytes::from_static(b"another text");
        }
        let conversation = self.pair.id;
        let imports = [(
            Arc::new(ConversationImport {
                conversation,
                changes,
            }),
            EPOCH,
        )];
        let options = ImportOptions {
            rules: Rules {
                late: Late::Append,
                ..Rules::default()
            },
            writes: true,
            quote: |body, _| body.clone(),
            is_same: |stored, wanted| stored == wanted,
        };
        same!(self, |database| import::commit(database, &imports, options)
            .await
            .unwrap());
    }

    #[tim_macros::boxed]
    async fn trim(&mut self) {
        let keep = Keep {
            age_ns: self
                .random
                .random_bool(0.5)
                .then(|| self.random.random_range(10..40_i64) * STEP_NS),
            undelivered_ns: None,
            entries_max: Some(self.random.random_range(15..60)),
        };
        let policy = Retention {
            direct: keep,
            room: keep,
            system: keep,
        };
        same!(self, |database| retention::trim_page(
            database,
            &policy,
            None,
            self.now_ns
        )
        .await
        .unwrap()
        .removed);
    }

    #[tim_macros::boxed]
    async fn clear(&mut self, conversation: ConversationId) {
        let change = MemberStateChange {
            clear: Some(Mid(self.place(conversation).await.0 / 2)),
            ..MemberStateChange::default()
        };
        let changes = [(
            (crate::member_state::id(conversation, &self.pair.other), change),
            EPOCH,
        )];
        for database in &self.databases {
            crate::member_state::save(database, &changes, 1).await;
        }
    }

    #[tim_macros::boxed]
    async fn erase(&mut self, conversation: ConversationId) {
        let account = self.member(conversation);
        same!(self, |database| erase_account(database, conversation, &account)
            .await);
        same!(self, |database| super::log_of(database, EPOCH, conversation)
            .await
            .unwrap());
    }

    #[tim_macros::boxed]
    async fn read_pages(&mut self, id: ConversationId) {
        let place = self.place(id).await;
        let end = Seq(place.0 + self.random.random_range(0..30));
        let limit = self.random.random_range(1..40);
        let max_bytes = [300, 50_000, usize::MAX][self.random.random_range(0..3)];
        let moment_ns = self.random.random_range(NOW_NS..self.now_ns + STEP_NS);
        let all = &Visibility::all();
        for (up_to, not_after_ns, after) in [
            (None, None, None),
            (Some(place.into()), None, None),
            (None, Some(moment_ns), None),
            (None, None, Some(place.into())),
        ] {
            let query = HistoryQuery {
                conversation: id,
                epoch: EPOCH,
                up_to,
                not_after_ns,
                limit,
                max_bytes,
            };
            same!(self, |database| {
                let page = history::annotated_page(database, query, all, after, PageShape::MESSENGER);
                page.await.map(|page| (page.messages, page.is_cut)).unwrap()
            });
        }
        let query = EntriesAfter {
            conversation: id,
            epoch: EPOCH,
            after: place,
            limit,
            max_bytes,
        };
        same!(self, |database| load::entries_after(database, query)
            .await
            .unwrap());
        same!(self, |database| {
            let around = gap::entries_around(database, query, end).await.unwrap();
            (around.first_skipped, around.kept, around.following)
        });
    }

    #[tim_macros::boxed]
    async fn read_entries(&mut self, id: ConversationId) {
        let log = same!(self, |database| super::log_of(database, EPOCH, id).await.unwrap());
        let mut places = Vec::new();
        for _ in 0..6 {
            places.push(self.place(id).await);
        }
        let wanted = Vec::from_iter(places.iter().map(|seq| ((id, *seq), EPOCH)));
        same!(self, |database| live::sizes(database, &wanted).await.unwrap());
        same!(self, |database| live::entries(database, &wanted).await.unwrap());
        let mids = Vec::from_iter(places.iter().map(|seq| Mid::from(*seq)));
        let all = &Visibility::all();
        same!(self, |database| history::existing_messages(
            database, EPOCH, &id, all, &mids
        )
        .await
        .unwrap());
        same!(self, |database| {
            let page = history::messages_by_mid(database, EPOCH, &id, all, &mids, 40_000).await;
            page.map(|page| (page.messages, page.is_cut)).unwrap()
        });
        let sample = log.iter().filter(|entry| places.contains(&entry.seq));
        let mut carriers = Vec::from_iter(sample.map(|entry| carrier(entry.key, entry.client_id)));
        carriers.push(carrier(MessageKey([3; 16]), None));
        let wanted = Vec::from_iter(carriers.iter().map(|carrier| ((id, *carrier), EPOCH)));
        same!(self, |database| attachment::live_carriers(database, &wanted)
            .await
            .unwrap());
        same!(self, |database| attachment::find_carrier(
            database,
            EPOCH,
            &id,
            carriers[0]
        )
        .await
        .unwrap());
    }

    #[tim_macros::boxed]
    async fn read_summaries(&mut self, id: ConversationId) {
        same!(self, |database| crate::inbox::details(database, &[&self.pair])
            .await);
        same!(self, |database| message::trimmed_up_to(database, EPOCH, &id)
            .await
            .unwrap());
        let account = self.member(id);
        let start = CountPosition::START;
        same!(self, |database| budget::count_storage(
            database, EPOCH, &id, &account, start
        )
        .await
        .unwrap());
        let gap = Gap {
            conversation: id,
            after: self.place(id).await,
            until: Seq(u64::MAX),
        };
        same!(self, |database| import::imported_within(
            database,
            &[(gap, EPOCH)]
        )
        .await
        .unwrap());
        same!(self, |database| import::count_outside_history(
            database, EPOCH, &gap
        )
        .await
        .unwrap());
        same!(self, |database| import::newest_friend_request(
            database, EPOCH, &id
        )
        .await
        .unwrap());
        let query = [PositionQuery {
            conversation: id,
            epoch: EPOCH,
            account: self.pair.other.clone(),
        }];
        let after = Seq(gap.after.0 / 3);
        same!(self, |database| {
            let position = load::reading_positions(database, &query)
                .await
                .unwrap()
                .remove(0)
                .unwrap();
            skip::end_of_run(database, EPOCH, &id, &position, after)
                .await
                .unwrap()
        });
    }
}
