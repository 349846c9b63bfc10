//! Nodes that send messages during a move.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tim_core::conversation::{ConversationOutcome, Entry, FenceRefusal, Verdict};
use tim_core::id::Seq;
use tim_core::map::PartitionMap;
use tim_core::placement;
use tim_store::{EntriesAfter, Store, append, load};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::fixture::{HALF, map_of_fences, place};
use crate::support::{NOW_NS, Pair, database_name, until, whole};

/// The writers that run. They take CPU time from the move and add to its rows, so its cost grows faster than
/// their number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Load {
    Paused,
    OnePerHalf,
    All,
}

pub(super) struct Writers {
    load: watch::Sender<Load>,
    tasks: Vec<(Arc<Writer>, JoinHandle<()>)>,
}

impl Writers {
    pub(super) fn paused() -> Self {
        Self {
            load: watch::channel(Load::Paused).0,
            tasks: Vec::new(),
        }
    }

    /// Makes the pair friends in d0, and adds a writer of its conversation.
    pub(super) async fn add(&mut self, store: Store, pair: Pair) {
        pair.befriend(&store.database(&database_name("d0")).unwrap())
            .await;
        let moves = |pair: &Pair| placement::slot(&pair.id.0) >= HALF;
        let is_first = self
            .tasks
            .iter()
            .all(|(other, _)| moves(&other.pair) != moves(&pair));
        let least = if is_first { Load::OnePerHalf } else { Load::All };
        let writer = Arc::new(Writer {
            store,
            pair,
            acknowledged: AtomicU32::new(0),
        });
        let task = tokio::spawn(Arc::clone(&writer).run(self.load.subscribe(), least));
        self.tasks.push((writer, task));
    }

    pub(super) fn set(&self, load: Load) {
        self.load.send_replace(load);
    }

    /// Runs all writers, and waits until each has stored another message.
    pub(super) async fn await_all(&self) {
        let before: Vec<u32> = self.tasks.iter().map(|(writer, _)| writer.count()).collect();
        self.set(Load::All);
        for ((writer, _), before) in self.tasks.iter().zip(before) {
            until("a writer's next message", || async { writer.count() > before }).await;
        }
    }

    /// Stops the writers after one more message each, and checks their conversations under the final map.
    pub(super) async fn check(self, store: &Store, map: &PartitionMap) {
        self.await_all().await;
        self.set(Load::Paused);
        drop(self.load);
        for (writer, task) in self.tasks {
            task.await.unwrap();
            writer.check(store, map).await;
        }
    }
}

struct Writer {
    store: Store,
    pair: Pair,
    acknowledged: AtomicU32,
}

impl Writer {
    fn count(&self) -> u32 {
        self.acknowledged.load(Ordering::SeqCst)
    }

    /// Sends while the load is at least `least`. Ends when it is paused and the channel is closed.
    async fn run(self: Arc<Self>, mut load: watch::Receiver<Load>, least: Load) {
        let mut map = whole("d0");
        while load.wait_for(|load| *load >= least).await.is_ok() {
            self.send(&mut map).await;
            self.acknowledged.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Stores the next numbered message, following the fences like a node.
    async fn send(&self, map: &mut PartitionMap) {
        let Self { store, pair, .. } = self;
        let submission = pair.message(&self.count().to_be_bytes());
        loop {
            let (database, epoch) = place(store, map, &pair.id.0);
            let states = load::open_conversations(&database, &[(pair.id, epoch)])
                .await
                .unwrap();
            let outcome = match &states[0] {
                Err(refusal) => ConversationOutcome::Fenced(refusal.clone()),
                Ok(state) => {
                    let mut batch = pair.batch(state.version.0, vec![submission.clone()]);
                    batch.epoch = epoch;
                    append::commit(&database, &[batch], NOW_NS)
                        .await
                        .unwrap()
                        .remove(0)
                }
            };
            match outcome {
                ConversationOutcome::Done { verdicts, .. } => {
                    assert!(matches!(verdicts[0], Verdict::Store { .. }), "{verdicts:?}");
                    return;
                }
                ConversationOutcome::Fenced(refusal) => {
                    if let FenceRefusal::Moved { to, epoch: newer } = &refusal {
                        assert!(to != database.name() && *newer > epoch, "{refusal:?}");
                    }
                    if refusal != FenceRefusal::Closing {
                        *map = map_of_fences(store).await;
                    }
                    tokio::task::yield_now().await;
                }
                ConversationOutcome::Conflict { .. } => panic!("the conversation has only one writer"),
            }
        }
    }

    /// Checks that each acknowledged message is stored once and in order.
    async fn check(&self, store: &Store, map: &PartitionMap) {
        let (database, epoch) = place(store, map, &self.pair.id.0);
        let mut entries: Vec<Entry> = Vec::new();
        loop {
            let after = entries.last().map_or(Seq(0), |entry| entry.seq);
            let query = EntriesAfter {
                conversation: self.pair.id,
                epoch,
                after,
                limit: 500,
                max_bytes: usize::MAX,
            };
            let more = load::entries_after(&database, query).await.unwrap();
            if more.is_empty() {
                break;
            }
            entries.extend(more);
        }
        assert!(
            entries
                .iter()
                .enumerate()
                .all(|(place, entry)| entry.seq.0 == place as u64 + 1)
        );
        let bodies: Vec<u32> = entries[2..]
            .iter()
            .map(|entry| u32::from_be_bytes(entry.body.as_ref().try_into().unwrap()))
            .collect();
        assert_eq!(bodies, Vec::from_iter(0..self.count()));
    }
}
