//! Search filters under random changes: they never hide a word, and keep none that is gone.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tim_core::conversation::{Entry, Operation, Submission};
use tim_core::id::Seq;
use tim_core::inbox::Visibility;
use tim_store::packing::{self, Policy};
use tim_store::search_filter::{self, Sieve};
use tim_store::{Database, Removal, erase, message, migration};

use crate::packing::{erase_account, keep_newest};
use crate::support::{
    EPOCH, Engine, Fresh, Pair, append_one, on_every_engine, state_of, stored, submission, whole,
};

on_every_engine!(
    filters_follow_edits_erasures_packing_and_retention,
    filter_has_an_edit_that_was_not_merged,
    damaged_or_partly_hidden_segment_is_scanned,
    filters_wait_for_their_level_but_every_node_empties_them,
);

const SEGMENT: u64 = 256;

fn plain_text(entry: &Entry) -> String {
    String::from_utf8_lossy(&entry.body).into_owned()
}

#[tim_macros::boxed]
async fn build_all(database: &Database) {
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
    pair: Pair,
    texts: BTreeMap<u64, String>,
    /// The texts that were edited, erased or trimmed, and those that have replaced them.
    changed: Vec<String>,
}

impl Chat {
    /// Begins with three complete segments and their filters.
    #[tim_macros::boxed]
    async fn filled(database: Database) -> Self {
        let mut chat = Self {
            database,
            pair: Pair::new("alice", "bob"),
            texts: BTreeMap::new(),
            changed: Vec::new(),
        };
        chat.pair.befriend(&chat.database).await;
        for _ in 0..4 {
            chat.say(195).await;
        }
        build_all(&chat.database).await;
        chat
    }

    async fn head(&self) -> u64 {
        state_of(&self.database, &self.pair).await.head.0
    }

    #[tim_macros::boxed]
    async fn commit(&self, submissions: Vec<Submission>) -> Vec<Seq> {
        let version = state_of(&self.database, &self.pair).await.version.0;
        stored(&append_one(&self.database, self.pair.batch(version, submissions)).await)
    }

    async fn say(&mut self, count: u64) {
        let head = self.head().await;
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
        let head = self.head().await;
        let mut sieve = Sieve::new(Seq(head));
        let mut skipped = Vec::new();
        for first in segments(head) {
            if let Some(query) = sieve.query(&words, visibility, Seq(first)) {
                let sifted = search_filter::sift(&self.database, EPOCH, &self.pair.id, query).await;
                sieve.add(sifted.unwrap());
            }
            skipped.extend(sieve.skip(Seq(first)).map(|_| first));
        }
        skipped
    }

    /// With `is_built`, every segment that lacks a word must also be skipped, unless it is partly trimmed.
    #[tim_macros::boxed]
    async fn check(&self, is_built: bool, context: &str) {
        let head = self.head().await;
        let trimmed = message::trimmed_up_to(&self.database, EPOCH, &self.pair.id)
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
    let head = chat.head().await;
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
