//! Search filters under random changes: they never hide a word, and keep none that is gone.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tim_core::conversation::{Entry, Operation, RoomOperation, Submission};
use tim_core::id::{Epoch, Seq};
use tim_core::inbox::Visibility;
use tim_core::placement;
use tim_core::withdrawal::ConversationWithdrawal;
use tim_store::erase::{self, RoomErasure};
use tim_store::packing::{self, Policy};
use tim_store::repair::Options;
use tim_store::rotation::{self, RotationStep};
use tim_store::search_filter::{self, Sieve};
use tim_store::{Database, Removal, message, migration, withdrawals};

use crate::packing::{erase_account, keep_newest, log_of};
use crate::repair::{damage, repair, room_with};
use crate::repartition::{HALF, Split, pairs};
use crate::support::{
    EPOCH, Engine, Fresh, Pair, append_one, database_name, on_every_engine, state_of, stored, submission,
    whole,
};

on_every_engine!(
    filters_follow_edits_erasures_packing_and_retention,
    filter_has_an_edit_that_was_not_merged,
    damaged_or_partly_hidden_segment_is_scanned,
    filters_wait_for_their_level_but_every_node_empties_them,
    move_copies_rebuilt_and_emptied_filters,
    filters_follow_a_replayed_erasure_a_repair_and_a_key_rotation,
    erasure_of_a_room_empties_its_filters,
);

const SEGMENT: u64 = 256;

fn plain_text(entry: &Entry) -> String {
    String::from_utf8_lossy(&entry.body).into_owned()
}

#[tim_macros::boxed]
pub(crate) async fn build_all(database: &Database) {
    for log in search_filter::unfiltered_logs(database, None).await.unwrap().0 {
        let mut next = Some(Seq(0));
        while let Some(after) = next {
            next = search_filter::build_next(database, log, after, plain_text)
                .await
                .unwrap();
        }
    }
}

/// A conversation, and the text that history shows at each position.
struct Chat {
    database: Database,
    epoch: Epoch,
    pair: Pair,
    head: u64,
    texts: BTreeMap<u64, String>,
    /// The texts that were edited, erased or trimmed, and those that have replaced them.
    changed: Vec<String>,
}

impl Chat {
    async fn filled(database: Database) -> Self {
        Self::between(database, Pair::new("alice", "bob")).await
    }

    /// Begins with three complete segments and their filters.
    #[tim_macros::boxed]
    async fn between(database: Database, pair: Pair) -> Self {
        let mut chat = Self {
            database,
            epoch: EPOCH,
            pair,
            head: 0,
            texts: BTreeMap::new(),
            changed: Vec::new(),
        };
        chat.pair.befriend(&chat.database).await;
        chat.head = state_of(&chat.database, &chat.pair).await.head.0;
        for _ in 0..4 {
            chat.say(195).await;
        }
        build_all(&chat.database).await;
        chat
    }

    #[tim_macros::boxed]
    async fn commit(&mut self, submissions: Vec<Submission>) -> Vec<Seq> {
        let version = state_of(&self.database, &self.pair).await.version.0;
        let positions = stored(&append_one(&self.database, self.pair.batch(version, submissions)).await);
        self.head = positions.last().unwrap().0;
        positions
    }

    async fn say(&mut self, count: u64) {
        let head = self.head;
        let texts = Vec::from_iter((1..=count).map(|number| format!("<{}>", head + number)));
        let messages = Vec::from_iter(texts.iter().map(|text| self.pair.message(text.as_bytes())));
        let positions = self.commit(messages).await;
        self.texts
            .extend(positions.into_iter().map(|seq| seq.0).zip(texts));
    }

    /// Edits a message, or revokes it.
    async fn change(&mut self, seq: u64, is_edit: bool) {
        self.changed.extend(self.texts.remove(&seq));
        let mut operation = Operation::Revoke(Seq(seq).into());
        let mut text = String::new();
        if is_edit {
            operation = Operation::Edit(Seq(seq).into());
            text = format!("<edit{}>", self.changed.len());
            self.texts.insert(seq, text.clone());
            self.changed.push(text.clone());
        }
        let pair = &self.pair;
        let change = submission(pair, &pair.one, &pair.other, operation, text.as_bytes());
        assert_eq!(self.commit(vec![change]).await.len(), 1);
    }

    /// Returns the first positions of the segments that a search for a word skips, newest first.
    #[tim_macros::boxed]
    async fn skipped(&self, word: &str, visibility: &Visibility) -> Vec<u64> {
        let words = [word.to_owned()];
        let head = self.head;
        let mut sieve = Sieve::new(Seq(head));
        let mut skipped = Vec::new();
        for first in segments(head) {
            if let Some(query) = sieve.query(&words, visibility, Seq(first)) {
                let sifted = search_filter::sift(&self.database, self.epoch, &self.pair.id, query).await;
                sieve.add(sifted.unwrap());
            }
            skipped.extend(sieve.skip(Seq(first)).map(|_| first));
        }
        skipped
    }

    /// With `is_built`, every segment that lacks a word must also be skipped, unless it is partly trimmed.
    #[tim_macros::boxed]
    async fn check(&self, is_built: bool, context: &str) {
        let head = self.head;
        let trimmed = message::trimmed_up_to(&self.database, self.epoch, &self.pair.id)
            .await
            .unwrap();
        let unchanged = self.texts.values().step_by(250);
        for word in self.changed.iter().rev().take(4).chain(unchanged) {
            let lacks_word = |first: &u64| {
                self.texts
                    .range(*first..first + SEGMENT)
                    .all(|(_, text)| text != word)
            };
            let skipped = self.skipped(word, &Visibility::all()).await;
            assert!(skipped.iter().all(lacks_word), "{context}: {word} is hidden");
            if is_built {
                let whole = segments(head).into_iter().filter(|first| *first > trimmed.0);
                assert_eq!(
                    skipped,
                    Vec::from_iter(whole.filter(lacks_word)),
                    "{context}: {word}"
                );
            }
        }
    }
}

/// Returns the first positions of the complete segments, newest first.
fn segments(head: u64) -> Vec<u64> {
    (0..head / SEGMENT)
        .rev()
        .map(|index| index * SEGMENT + 1)
        .collect()
}

/// Counts the filters that have words and cover a position from `first` to `last`.
async fn filters_over(fresh: &Fresh, first: u64, last: u64) -> String {
    let covers = format!("first_seq <= {last} AND first_seq + {SEGMENT} > {first}");
    fresh
        .sql(&format!(
            "SELECT COUNT(*) FROM tim_search_filter WHERE stale = 0 AND {covers}"
        ))
        .await
}

async fn filters_follow_edits_erasures_packing_and_retention(engine: Engine) {
    run(engine, 1, 12).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_filters_follow_the_changes_of_many_seeds() {
    for seed in 2..14 {
        let engine = [Engine::Sqlite, Engine::Postgres, Engine::MariaDb][seed as usize % 3];
        run(engine, seed, 48).await;
    }
}

#[tim_macros::boxed]
async fn run(engine: Engine, seed: u64, steps: usize) {
    let fresh = Fresh::new(engine).await;
    let (store, database) = fresh.raw_node();
    store.merge_edits_with(|_, edit| Some(edit.clone()));
    migration::prepare(&database).await.unwrap();
    migration::create_fences(&database, &whole("d0")).await.unwrap();
    store.features().raise(search_filter::LEVEL);
    let mut chat = Chat::filled(database.clone()).await;
    let mut random = StdRng::seed_from_u64(seed);
    for step in 0..steps {
        let context = format!("seed {seed}, step {step}");
        let index = random.random_range(0..chat.texts.len());
        let seq = *chat.texts.keys().nth(index).unwrap();
        let is_edit = random.random_bool(0.5);
        match step % 6 {
            // Messages change both as rows and in blocks.
            3 if step > steps / 2 => {
                packing::pack_all(&database, &Policy::before(i64::MAX))
                    .await
                    .unwrap();
            }
            4 => {
                chat.say(random.random_range(1..200)).await;
                keep_newest(&database, random.random_range(600..780)).await;
                let Seq(trimmed) = message::trimmed_up_to(&database, EPOCH, &chat.pair.id)
                    .await
                    .unwrap();
                chat.texts.retain(|seq, _| *seq > trimmed);
                assert_eq!(filters_over(&fresh, 0, trimmed).await, "0", "{context}");
            }
            // The job rebuilds a filter while the same segment changes again.
            2 => {
                chat.change(seq, true).await;
                tokio::join!(build_all(&database), chat.change(seq, is_edit));
            }
            _ => {
                chat.change(seq, is_edit).await;
                assert_eq!(filters_over(&fresh, seq, seq).await, "0", "{context}");
            }
        }
        chat.check(false, &context).await;
        build_all(&database).await;
        chat.check(true, &context).await;
    }
    let head = chat.head;
    assert_ne!(filters_over(&fresh, 0, head).await, "0");
    erase_account(&database, chat.pair.id, &chat.pair.one).await;
    assert_eq!(filters_over(&fresh, 0, head).await, "0");
    while erase::remove_conversation(&database, EPOCH, &chat.pair.id)
        .await
        .unwrap()
        != Removal::Done
    {}
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_search_filter").await, "0");
}

async fn filter_has_an_edit_that_was_not_merged(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let mut chat = Chat::filled(fresh.newest_node().await).await;
    chat.change(300, true).await;
    let word = &chat.texts[&300];
    assert_eq!(chat.skipped(word, &Visibility::all()).await, [513, 1]);
    build_all(&chat.database).await;
    assert_eq!(chat.skipped(word, &Visibility::all()).await, [513, 1]);
    assert_eq!(chat.skipped("absent", &Visibility::all()).await, [513, 257, 1]);
}

async fn filters_wait_for_their_level_but_every_node_empties_them(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let mut chat = Chat::filled(fresh.node().await).await;
    assert_eq!(filters_over(&fresh, 1, 768).await, "0");
    build_all(&fresh.newest_node().await).await;
    assert_eq!(filters_over(&fresh, 1, 768).await, "3");
    chat.change(300, false).await;
    assert_eq!(filters_over(&fresh, 1, 768).await, "2");
}

async fn damaged_or_partly_hidden_segment_is_scanned(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let chat = Chat::filled(fresh.newest_node().await).await;
    assert_eq!(chat.skipped("absent", &Visibility::after(Seq(300))).await, [513]);

    // The value decrypts, but belongs to another segment.
    let other = "SELECT sealed FROM (SELECT sealed FROM tim_search_filter WHERE first_seq = 1 LIMIT 1) other";
    fresh
        .sql(&format!(
            "UPDATE tim_search_filter SET sealed = ({other}) WHERE first_seq = 257"
        ))
        .await;
    assert_eq!(chat.skipped("absent", &Visibility::all()).await, [513, 1]);

    fresh
        .sql("UPDATE tim_message SET sealed = message WHERE seq = 600")
        .await;
    fresh.sql("DELETE FROM tim_search_filter").await;
    build_all(&chat.database).await;
    assert_eq!(chat.skipped("absent", &Visibility::all()).await, [257, 1]);
}

async fn move_copies_rebuilt_and_emptied_filters(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    store.features().raise(search_filter::LEVEL);
    let [source, target] = ["d0", "d1"].map(|name| store.database(&database_name(name)).unwrap());
    let pair = pairs(20)
        .into_iter()
        .find(|pair| placement::slot(&pair.id.0) >= HALF)
        .unwrap();
    let mut chat = Chat::between(source, pair).await;
    chat.change(10, false).await;
    split.copied(&store).await;
    build_all(&chat.database).await;
    chat.change(300, false).await;
    split.finish(&store).await;

    chat.database = target;
    chat.epoch = Epoch(2);
    assert_eq!(
        split.source.sql("SELECT COUNT(*) FROM tim_search_filter").await,
        "0"
    );
    assert_eq!(chat.skipped("absent", &Visibility::all()).await, [513, 1]);
    build_all(&chat.database).await;
    chat.check(true, "after the move").await;
}

async fn filters_follow_a_replayed_erasure_a_repair_and_a_key_rotation(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let mut chat = Chat::filled(fresh.newest_node().await).await;
    let log = log_of(&chat.database, EPOCH, chat.pair.id).await.unwrap();
    let lost = [ConversationWithdrawal {
        conversation: chat.pair.id,
        timestamp_ns: 0,
        relations: None,
        room: None,
        members: Vec::new(),
        erased: vec![(Seq(10), log[9].key)],
        edited: Vec::new(),
        reactions: Vec::new(),
        unpinned: Vec::new(),
        replicated: None,
        actors: Vec::new(),
    }];
    withdrawals::replay_conversation(&chat.database, EPOCH, &lost)
        .await
        .unwrap();
    assert_eq!(filters_over(&fresh, 10, 10).await, "0");

    damage(&fresh, "message", "seq = 600").await;
    repair(&chat.database, Options::default()).await;
    assert_eq!(filters_over(&fresh, 600, 600).await, "0");
    for seq in [10, 600] {
        chat.changed.extend(chat.texts.remove(&seq));
    }
    damage(&fresh, "search_filter", "first_seq = 257").await;
    repair(&chat.database, Options::default()).await;
    build_all(&chat.database).await;

    let (store, rotated) = fresh.raw_node();
    rotation::extend_keys(&store, &crate::rotation::ring()).unwrap();
    migration::prepare(&rotated).await.unwrap();
    store.features().raise(search_filter::LEVEL);
    assert_eq!(crate::rotation::rotate(&rotated).await, RotationStep::Done);
    let with_key_of_message = "SELECT COUNT(*) FROM tim_search_filter f, tim_message m \
        WHERE m.seq = 3 AND substr(f.sealed, 2, 4) = substr(m.sealed, 2, 4)";
    assert_eq!(fresh.sql(with_key_of_message).await, "3");
    chat.database = rotated;
    chat.check(true, "after the rotation").await;
}

async fn erasure_of_a_room_empties_its_filters(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = &fresh.newest_node().await;
    let (mut room, _) = room_with(database, 260).await;
    build_all(database).await;
    assert_eq!(filters_over(&fresh, 1, 1).await, "1");
    room.ask(database, "alice", "bob", RoomOperation::Kick)
        .await
        .unwrap();
    room.ask(database, "alice", "alice", RoomOperation::Cancel)
        .await
        .unwrap();
    let mut step = RoomErasure::Continues(Seq(0));
    while let RoomErasure::Continues(behind) = step {
        step = erase::room_content(database, EPOCH, &room.conversation, behind, i64::MAX)
            .await
            .unwrap();
    }
    assert_eq!(step, RoomErasure::Done);
    assert_eq!(filters_over(&fresh, 1, 1).await, "0");
}
