//! One database as a data centre, with a minimal gateway.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use tim_core::border::shipping::{LogEvent, LogRange, Page, Settled};
use tim_core::conversation::{ConversationBatch, ConversationOutcome, Entry, Refusal, Submission, Verdict};
use tim_core::id::{ConversationId, DataCenterNumber, Epoch, Mid, Seq, Version};
use tim_store::ids::CursorId;
use tim_store::owed::{self, Owed, OwedKind, OwedOrder, OwedQuery, Subject};
use tim_store::replication::{self, ForeignCursor, Topology};
use tim_store::{
    Announce, CursorAdvance, Database, HistoryQuery, PositionQuery, StorageKeys, Store, StoreConfig, append,
    cursor, history, load, migration,
};

use crate::support::{CLUSTER, EPOCH, Fresh, KEY, database_name, whole};

/// A time in 2026, later in every call. Of two events, the one submitted later has the higher `mid`.
pub(crate) fn now_ns() -> i64 {
    static NOW_NS: AtomicI64 = AtomicI64::new(1_780_000_000_000_000_000);
    NOW_NS.fetch_add(1_000_000_000, Ordering::Relaxed)
}

pub(crate) struct Site {
    pub(crate) store: Store,
    pub(crate) database: Database,
    pub(crate) number: DataCenterNumber,
    pub(crate) epoch: Epoch,
}

impl Site {
    /// Opens a database with webhooks and without replication.
    pub(crate) async fn open(fresh: &Fresh, number: u8) -> Self {
        let config = StoreConfig {
            cluster: CLUSTER.to_owned(),
            keys: StorageKeys::single(KEY.into()).unwrap(),
        };
        let announce = Announce {
            messages: true,
            rooms: true,
            ..Announce::default()
        };
        let store = Store::announcing(config, announce);
        store.configure([(database_name("d0"), &fresh.dsn)]).unwrap();
        let site = Self::of(&store, "d0", EPOCH, number);
        migration::prepare(&site.database).await.unwrap();
        migration::create_fences(&site.database, &whole("d0"))
            .await
            .unwrap();
        site
    }

    pub(crate) fn of(store: &Store, database: &str, epoch: Epoch, number: u8) -> Self {
        Self {
            store: store.clone(),
            database: store.database(&database_name(database)).unwrap(),
            number: DataCenterNumber(number),
            epoch,
        }
    }

    pub(crate) fn replicating(self, peers: &[u8]) -> Self {
        self.store.set_topology(Topology {
            own: self.number,
            peers: peers.iter().copied().map(DataCenterNumber).collect(),
            is_active: true,
        });
        self
    }

    /// Returns a batch at the conversation's current version.
    pub(crate) async fn batch(&self, submissions: Vec<Submission>) -> ConversationBatch {
        let conversation = submissions[0].conversation;
        let states = load::open_conversations(&self.database, &[(conversation, self.epoch)]).await;
        self.batch_at(states.unwrap().remove(0).unwrap().version, submissions)
    }

    pub(crate) fn batch_at(
        &self,
        expected_version: Version,
        submissions: Vec<Submission>,
    ) -> ConversationBatch {
        ConversationBatch {
            conversation: submissions[0].conversation,
            expected_version,
            epoch: self.epoch,
            room_members_max: 1_000,
            encrypted_members_max: 1_000,
            last_sent_ns: std::collections::BTreeMap::new(),
            submissions: submissions.into_iter().map(Arc::new).collect(),
        }
    }

    /// Claims a conversation, and checks that only its version changes.
    pub(crate) async fn claim(&self, conversation: ConversationId) {
        let state = async || {
            let states = load::open_conversations(&self.database, &[(conversation, self.epoch)]).await;
            states.unwrap().remove(0).unwrap()
        };
        let mut expected = state().await;
        expected.version = expected.version.next();
        let claim = ConversationBatch::claim(conversation, self.epoch);
        append::commit(&self.database, &[claim], now_ns()).await.unwrap();
        assert_eq!(state().await, expected);
    }

    pub(crate) async fn submit(&self, submissions: Vec<Submission>) -> Vec<Verdict> {
        let batch = self.batch(submissions).await;
        match append::commit(&self.database, &[batch], now_ns())
            .await
            .unwrap()
            .remove(0)
        {
            ConversationOutcome::Done { verdicts, .. } => verdicts,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn send(&self, submission: Submission) -> Arc<Entry> {
        match self.submit(vec![submission]).await.remove(0) {
            Verdict::Store { entry, .. } => entry,
            other => panic!("{other:?}"),
        }
    }

    /// Submits replicated submissions in their wire form. Returns whether all are present afterwards.
    pub(crate) async fn receive(&self, sent: impl IntoIterator<Item = Submission>) -> bool {
        let cross =
            |sent: Submission| Submission::decode_replicated(&sent.encode_replicated().unwrap()).unwrap();
        let verdicts = self.submit(sent.into_iter().map(cross).collect()).await;
        verdicts.iter().all(|verdict| match verdict {
            Verdict::Store { .. } | Verdict::Known(_) | Verdict::Refuse(Refusal::AlreadyReplicated) => true,
            Verdict::Refuse(Refusal::MissingDependency) => false,
            Verdict::Refuse(other) => panic!("{other:?}"),
        })
    }

    pub(crate) async fn owed(&self, peer: u8, kind: OwedKind) -> Vec<Owed> {
        let query = OwedQuery {
            peer: DataCenterNumber(peer),
            kind,
            order: OwedOrder::Oldest(None),
            limit: 1_000,
        };
        owed::list(&self.database, query).await.unwrap()
    }

    /// Returns the first and last owed entry of each conversation.
    pub(crate) async fn owed_entries(&self, peer: u8) -> Vec<(u64, u64)> {
        let owed = self.owed(peer, OwedKind::Conversation).await;
        owed.iter().map(|owed| (owed.first.0, owed.last.0)).collect()
    }

    pub(crate) async fn page(&self, conversation: ConversationId, from: u64, to: u64) -> Page {
        let range = LogRange {
            conversation,
            from: Seq(from),
            to: Seq(to),
        };
        let pages = replication::read_logs(&self.database, &[(range, self.epoch)], usize::MAX).await;
        pages.unwrap().remove(0)
    }

    /// Returns the events from `from` on.
    pub(crate) async fn log(&self, conversation: ConversationId, from: u64) -> Vec<Submission> {
        match self.page(conversation, from, from + 1_000).await {
            Page::Events(events) => events
                .into_iter()
                .map(|event: LogEvent| event.submission)
                .collect(),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn settle(&self, peer: u8, conversation: ConversationId, from: u64, through: u64) {
        let settled = Settled {
            conversation,
            from: Seq(from),
            through: Seq(through),
            timestamp_ns: 0,
        };
        owed::settle(&self.database, DataCenterNumber(peer), &[settled])
            .await
            .unwrap();
    }

    /// Ships and settles every conversation that is owed to `peer`.
    pub(crate) async fn ship(&self, peer: &Self) {
        for owed in self.owed(peer.number.0, OwedKind::Conversation).await {
            let Subject::Conversation(conversation) = owed.subject else {
                panic!("{owed:?}")
            };
            assert!(peer.receive(self.log(conversation, owed.first.0).await).await);
            self.settle(peer.number.0, conversation, owed.first.0, owed.last.0)
                .await;
        }
    }

    /// Ships the owed cursors and clears those that `peer` has merged. Returns how many stay owed.
    pub(crate) async fn ship_cursors(&self, peer: &Self) -> usize {
        for owed in self.owed(peer.number.0, OwedKind::Cursor).await {
            let Subject::Cursor(id) = owed.subject.clone() else {
                panic!("{owed:?}")
            };
            let positions = replication::cursor_positions(&self.database, &[(id.clone(), self.epoch)]).await;
            let position = positions.unwrap().remove(0).unwrap().unwrap();
            let cursors = [(ForeignCursor { id, position }, peer.epoch)];
            if replication::merge_cursors(&peer.database, self.number, &cursors)
                .await
                .unwrap()
                == [Ok(true)]
            {
                owed::clear(&self.database, &[owed]).await.unwrap();
            }
        }
        self.owed(peer.number.0, OwedKind::Cursor).await.len()
    }

    pub(crate) async fn cursor(&self, id: &CursorId) -> Option<u64> {
        let query = PositionQuery {
            conversation: id.conversation,
            epoch: self.epoch,
            account: id.account.clone(),
        };
        let position = load::positions(&self.database, &[query])
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        position
            .has_cursor(id.class)
            .then(|| position.cursor(&id.account, id.class).0)
    }

    pub(crate) async fn confirm(&self, id: &CursorId, to: u64) {
        let advance = CursorAdvance {
            conversation: id.conversation,
            epoch: self.epoch,
            account: id.account.clone(),
            class: id.class,
            from: Seq(self.cursor(id).await.unwrap_or(to)),
            to: Seq(to),
        };
        cursor::advance(&self.database, &[advance])
            .await
            .unwrap()
            .remove(0)
            .unwrap();
    }

    pub(crate) fn newest(&self, conversation: ConversationId) -> HistoryQuery {
        HistoryQuery {
            conversation,
            epoch: self.epoch,
            up_to: None,
            not_after_ns: None,
            limit: 100,
            max_bytes: 1 << 20,
        }
    }

    /// Returns the `mid`s and texts of a page of history.
    pub(crate) async fn history(&self, query: HistoryQuery) -> Vec<(Mid, String)> {
        let entries = history::page(&self.database, query).await.unwrap();
        let shown = |entry: &Entry| (entry.mid(), String::from_utf8_lossy(&entry.body).into_owned());
        entries.iter().map(shown).collect()
    }

    /// Returns the texts of a conversation's history, newest first.
    pub(crate) async fn texts(&self, conversation: ConversationId) -> Vec<String> {
        let history = self.history(self.newest(conversation)).await;
        history.into_iter().map(|(_, text)| text).collect()
    }
}
