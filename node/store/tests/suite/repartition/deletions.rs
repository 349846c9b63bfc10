//! Rows are deleted, and created again, while their range is being copied.

use tim_core::border::account::Provenance;
use tim_core::conversation::SentMessages;
use tim_core::id::{AccountId, Epoch, Term};
use tim_core::map::HomePlacement;
use tim_core::placement;
use tim_core::repartition::{Direction, Done, Plan, Step};
use tim_store::{Account, Database, DeletedId, Deletion, Recipient, Removal, Store};
use tim_store::{account, erase, outbox, repartition};

use super::fixture::*;
use crate::jobs::expire;
use crate::support::{EPOCH, Engine, Fresh, Pair, database_name, on_every_engine};

on_every_engine!(full_mariadb: copy_follows_deletions_at_any_step);

const ACTIONS: usize = 40;

/// The database that serves the moving range, and the one that has its copy.
struct Sides<'a> {
    store: &'a Store,
    plan: Plan,
    database: Database,
    serving: &'a Fresh,
    copy: &'a Fresh,
    pairs: Vec<Pair>,
    accounts: Vec<AccountId>,
    random: u64,
}

impl Sides<'_> {
    fn below(&mut self, count: usize) -> usize {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.random >> 33) as usize % count
    }

    async fn step(&self, step: Step) -> Done {
        let done = repartition::run_step(self.store, &self.plan, Term(1), &step);
        done.await.unwrap()
    }

    /// Writes or deletes rows, or drains. A key that is used again starts at a lower version.
    async fn act(&mut self) {
        let action = self.below(7);
        let number = self.below(2);
        let database = &self.database;
        let epoch = self.plan.source_epoch;
        let pair = &self.pairs[number];
        let id = &self.accounts[number];
        match action {
            0 | 1 => send_at(database, epoch, pair).await.unwrap(),
            2 => {
                while erase::remove_conversation(database, epoch, &pair.id)
                    .await
                    .unwrap()
                    == Removal::Some
                {}
                pair.befriend_at(database, epoch).await;
            }
            3 => recreate(database, epoch, id, self.random).await,
            4 => {
                let events = outbox::waiting_events(database, Recipient::Webhook, 1)
                    .await
                    .unwrap();
                outbox::remove_events(database, &events).await.unwrap();
            }
            5 => drop(self.step(Step::DrainExclusively { millis: 0 }).await),
            _ => drop(self.step(Step::DrainChanges).await),
        }
        // Such a record would not change with the row's next write, so a concurrent drain would remove it.
        let ahead = "SELECT COUNT(*) FROM tim_change c JOIN tim_conversation t ON t.conversation = c.row_key \
            WHERE c.table_code = 4 AND c.version > t.version";
        assert_eq!(self.serving.sql(ahead).await, "0");
    }

    async fn assert_equal_after_drain(&self) {
        while self.step(Step::DrainChanges).await != (Done::Drained { left: 0 }) {}
        let uncopied = repartition::has_uncopied_deletions(&self.database, i64::MAX);
        assert!(!uncopied.await.unwrap());
        assert_eq!(versions(self.copy).await, versions(self.serving).await);
    }
}

/// Deletes an account, frees its ID, and creates it again with another profile.
async fn recreate(database: &Database, epoch: Epoch, id: &AccountId, profile: u64) {
    let deletion = Deletion {
        account: id.clone(),
        begun_ms: 1,
        sent: SentMessages::Erased,
        foreign: false,
        is_lost: false,
    };
    account::begin_deletion(database, epoch, &deletion, true)
        .await
        .unwrap();
    let removal = erase::finish_deletion(database, epoch, id, DeletedId::Free).await;
    assert_eq!(removal.unwrap(), Removal::Done);
    let account = Account {
        id: id.clone(),
        password_hash: "hash".to_owned(),
        created_ns: 1,
        profile: profile.to_be_bytes().to_vec(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: None,
    };
    account::create(database, epoch, &account).await.unwrap();
}

/// Returns the number of moving rows in each table, with a checksum of their versions.
async fn versions(side: &Fresh) -> Vec<(&'static str, String)> {
    let mut found = Vec::new();
    for table in MOVED_TABLES {
        let sum = "COUNT(*) * 1000000 + COALESCE(SUM(version % 1000), 0)";
        let integer = match side.engine {
            Engine::MariaDb => "SIGNED",
            Engine::Sqlite | Engine::Postgres => "BIGINT",
        };
        let text = format!(
            "SELECT CAST({sum} AS {integer}) FROM tim_{table} WHERE slot >= {}",
            HALF.0
        );
        found.push((table, side.sql(&text).await));
    }
    found
}

async fn copy_follows_deletions_at_any_step(engine: Engine) {
    let mut split = Split::new(engine, engine).await;
    split.plan.direction = Direction::Reversible {
        source_homes: HomePlacement::PerConversation,
    };
    let store = split.node().await;
    let pairs = pairs(10);
    fill(&store, &pairs).await;
    let [source, target] = ["d0", "d1"].map(|name| store.database(&database_name(name)).unwrap());
    let mut accounts: Vec<AccountId> = pairs.iter().map(|pair| pair.one.clone()).collect();
    accounts.retain(|id| placement::slot(id.as_bytes()) >= HALF);
    let mut sides = Sides {
        store: &store,
        plan: split.plan.clone(),
        database: source,
        serving: &split.source,
        copy: &split.target,
        pairs,
        accounts,
        random: engine as u64,
    };
    sides.pairs.retain(|pair| placement::slot(&pair.id.0) >= HALF);

    sides.step(Step::PrepareTarget).await;
    sides.step(Step::MarkSource).await;
    while !matches!(
        sides.step(Step::CopyChunk).await,
        Done::Copied { finished: true, .. }
    ) {
        sides.act().await;
    }
    for _ in 0..ACTIONS {
        sides.act().await;
    }
    assert_ne!(expire(&sides.database, i64::MAX / 2).await, 0);
    recreate(&sides.database, EPOCH, &sides.accounts[0], 0).await;
    assert!(
        repartition::has_uncopied_deletions(&sides.database, i64::MAX)
            .await
            .unwrap()
    );
    assert!(
        !repartition::has_uncopied_deletions(&sides.database, 0)
            .await
            .unwrap()
    );
    assert!(
        split.is_equal(&store).await,
        "an uncopied deletion is no mismatch"
    );
    sides.assert_equal_after_drain().await;
    assert!(split.is_equal(&store).await);

    // The same in the rollback window, where the old source has the copy.
    split.decide(&store).await;
    sides.step(Step::OpenTarget).await;
    sides.plan = split.plan.reversed();
    sides.database = target;
    std::mem::swap(&mut sides.serving, &mut sides.copy);
    for _ in 0..ACTIONS {
        sides.act().await;
    }
    sides.assert_equal_after_drain().await;
    assert_eq!(split.source.sql("SELECT COUNT(*) FROM tim_change").await, "0");

    // Rows that the nodes have deleted are not lost, even if the window closes before a drain.
    for pair in &sides.pairs {
        let epoch = sides.plan.source_epoch;
        while erase::remove_conversation(&sides.database, epoch, &pair.id)
            .await
            .unwrap()
            == Removal::Some
        {}
    }
    for id in &sides.accounts {
        let deletion = erase::remove_devices(&sides.database, sides.plan.source_epoch, id);
        assert_eq!(deletion.await.unwrap(), Removal::Done);
    }
    sides.step(Step::UnmarkSource).await;
    split.clean_source(&store).await;
    assert_eq!(upper_rows(&split.source).await, 0);
}
