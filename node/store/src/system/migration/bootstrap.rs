//! The bootstrap record, which names the cluster's control group. Every database holds a copy, so any can be
//! removed.
//!
//! Row 1 of `tim_bootstrap` names the group. Row 2 keeps the record's generation in `raft_id`. The highest
//! generation wins, and among equals the first database. Release 0.1.0 uses only row 1 of the first database,
//! so its writes win too.

use futures::future::join_all;
use tim_core::id::NodeName;

use crate::sql::decode::Skip;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};

const TABLE: &str = "tim_bootstrap";
pub(crate) const GROUP_ROW: i16 = 1;
pub(crate) const GENERATION_ROW: i16 = 2;
/// Rounds of reading and copying before concurrent writers count as contention.
const MAX_ROUNDS: u32 = 4;

/// The node that may found the control group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bootstrap {
    /// The node that claimed it first.
    pub node: NodeName,
    /// The Raft id of its volume at that time.
    pub raft_id: u64,
}

/// One database's copy of the record.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Record {
    holder: Bootstrap,
    /// 0 until the record is replicated. Rises with each recovery.
    generation: u64,
}

/// One database that holds a copy of the bootstrap record.
#[derive(Debug, Clone)]
pub struct BootstrapReplica {
    pub database: Database,
    /// Whether it must respond. The others are read and written if they do.
    pub required: bool,
}

/// The copies of the bootstrap record.
#[derive(Debug, Clone)]
pub struct BootstrapReplicas {
    /// In the order of the configuration. All databases that hold a range must be required.
    pub replicas: Vec<BootstrapReplica>,
    /// Whether the fences cover all slots. Until then the record stays in one database.
    pub founded: bool,
}

type Copies<'a> = Vec<(&'a BootstrapReplica, Option<Record>)>;

impl BootstrapReplicas {
    /// Returns the newest record, after copying it to the databases that lack it. Fails if a required
    /// database does.
    pub async fn read(&self) -> Result<Option<Bootstrap>, StoreError> {
        Ok(newest(&self.replicate().await?).map(|record| record.holder))
    }

    /// Replaces the record by `claim` if it names the group `expected`, or is absent for `None`. Returns the
    /// record afterwards, which may be another node's.
    ///
    /// # Errors
    /// A required database has failed. The claim may have succeeded; [`Self::read`] shows that.
    pub async fn claim(
        &self,
        expected: Option<u64>,
        claim: &Bootstrap,
    ) -> Result<Option<Bootstrap>, StoreError> {
        let copies = self.replicate().await?;
        let current = newest(&copies);
        if current.as_ref().map(|record| record.holder.raft_id) != expected {
            return Ok(current.map(|record| record.holder));
        }
        let wanted = Record {
            holder: claim.clone(),
            generation: current.as_ref().map_or(0, |record| record.generation + 1),
        };
        if let Some((first, held)) = copies.iter().find(|(_, held)| *held == current) {
            swap_bootstrap(&first.database, held.as_ref(), &wanted).await?;
        }
        self.read().await
    }

    /// Returns the copies once all required ones agree.
    async fn replicate(&self) -> Result<Copies<'_>, StoreError> {
        let mut round = 0;
        loop {
            let copies = self.copies().await?;
            let unreplicated = |record: &Record| record.generation == 0 && !self.founded;
            let Some(mut wanted) = newest(&copies).filter(|record| !unreplicated(record)) else {
                return Ok(copies);
            };
            wanted.generation = wanted.generation.max(1);
            let outdated: Vec<_> = copies
                .iter()
                .filter(|(replica, held)| held.as_ref() != Some(&wanted) && (replica.required || round == 0))
                .collect();
            match outdated.first() {
                None => return Ok(copies),
                Some((replica, _)) if round == MAX_ROUNDS => {
                    return Err(StoreError::Contention {
                        database: replica.database.name().clone(),
                        attempts: MAX_ROUNDS,
                    });
                }
                Some(_) => round += 1,
            }
            for (replica, held) in outdated {
                replica.tolerate(swap_bootstrap(&replica.database, held.as_ref(), &wanted).await)?;
            }
        }
    }

    async fn copies(&self) -> Result<Copies<'_>, StoreError> {
        let reads = self
            .replicas
            .iter()
            .map(|replica| bootstrap_record(&replica.database));
        let mut copies = Vec::new();
        for (replica, read) in self.replicas.iter().zip(join_all(reads).await) {
            copies.extend(replica.tolerate(read)?.map(|held| (replica, held)));
        }
        Ok(copies)
    }
}

impl BootstrapReplica {
    /// Turns the error of a database that is not required into `None`.
    fn tolerate<T>(&self, result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
        match result {
            Err(error) if !self.required => {
                tracing::debug!(%error, "skipping a copy of the bootstrap record");
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

fn newest(copies: &Copies<'_>) -> Option<Record> {
    // Of equal items `max_by_key` returns the last, so the order is reversed.
    let records = copies.iter().rev().filter_map(|(_, held)| held.as_ref());
    records.max_by_key(|record| record.generation).cloned()
}

/// Claims the right to found the control group, in this database alone. Returns the holder. Safe to repeat.
pub async fn claim_bootstrap(database: &Database, claim: &Bootstrap) -> Result<Bootstrap, StoreError> {
    let record = Record {
        holder: claim.clone(),
        generation: 0,
    };
    swap_bootstrap(database, None, &record).await?;
    bootstrap(database).await?.ok_or_else(|| database.damaged(TABLE))
}

/// Returns this database's copy of the bootstrap record.
pub async fn bootstrap(database: &Database) -> Result<Option<Bootstrap>, StoreError> {
    Ok(bootstrap_record(database).await?.map(|record| record.holder))
}

/// Returns whether the database has been part of a cluster whose fences covered all slots.
pub async fn has_joined_founded_cluster(database: &Database) -> Result<bool, StoreError> {
    let record = bootstrap_record(database).await?;
    Ok(record.is_some_and(|record| record.generation > 0))
}

async fn bootstrap_record(database: &Database) -> Result<Option<Record>, StoreError> {
    database
        .read_once(async |transaction| bootstrap_record_in(transaction).await)
        .await
}

/// Writes `wanted` if the copy still is `expected`.
async fn swap_bootstrap(
    database: &Database,
    expected: Option<&Record>,
    wanted: &Record,
) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let Bootstrap { node, raft_id } = &wanted.holder;
            insert_bootstrap_row(transaction, GROUP_ROW, node, *raft_id).await?;
            // Locks the row before it is read.
            let lock = &format!("UPDATE tim_bootstrap SET raft_id = raft_id WHERE id = {GROUP_ROW}");
            transaction
                .run(summary("UPDATE", TABLE), lock, Vec::new())
                .await?;
            let inserted = Record {
                generation: 0,
                ..wanted.clone()
            };
            if bootstrap_record_in(transaction).await?.as_ref() == expected.or(Some(&inserted)) {
                update_bootstrap_row(transaction, GROUP_ROW, node, *raft_id).await?;
                if wanted.generation > 0 {
                    let row = GENERATION_ROW;
                    let generation = wanted.generation;
                    insert_bootstrap_row(transaction, row, node, generation).await?;
                    update_bootstrap_row(transaction, row, node, generation).await?;
                }
            }
            Ok(())
        })
        .await
}

async fn bootstrap_record_in(transaction: &Transaction) -> Result<Option<Record>, StoreError> {
    let database = &transaction.database;
    let text = &format!(
        "SELECT node, raft_id FROM tim_bootstrap WHERE id IN ({GROUP_ROW}, {GENERATION_ROW}) ORDER BY id"
    );
    let rows = transaction
        .rows(summary("SELECT", TABLE), text, Vec::new())
        .await?;
    let Some(group) = rows.first() else {
        return Ok(None);
    };
    let read = || -> Option<Record> {
        let (node, raft_id): (String, i64) = database.decode(group).ok()?;
        let holder = Bootstrap {
            node: NodeName::new(node).ok()?,
            raft_id: raft_id.cast_unsigned(),
        };
        let generations: Vec<(Skip<String>, u64)> = database.decode_all(&rows[1..]).ok()?;
        let generation = generations.first().map_or(0, |(_, generation)| *generation);
        Some(Record { holder, generation })
    };
    read().map(Some).ok_or_else(|| database.damaged(TABLE))
}

/// Leaves an existing row unchanged.
async fn insert_bootstrap_row(
    transaction: &Transaction,
    id: i16,
    node: &NodeName,
    value: u64,
) -> Result<(), StoreError> {
    let text = match transaction.engine() {
        // Unlike INSERT IGNORE, this locks an existing row exclusively, so that two writers cannot deadlock.
        Engine::MySql => {
            "INSERT INTO tim_bootstrap (id, node, raft_id) VALUES (?, ?, ?) ON DUPLICATE KEY UPDATE id = id"
        }
        Engine::Sqlite | Engine::Postgres => {
            "INSERT INTO tim_bootstrap (id, node, raft_id) VALUES (?, ?, ?) ON CONFLICT DO NOTHING"
        }
    };
    let values = params![id, node.as_str(), value.cast_signed()];
    transaction
        .run(summary("INSERT", TABLE), text, values)
        .await
        .map(drop)
}

async fn update_bootstrap_row(
    transaction: &Transaction,
    id: i16,
    node: &NodeName,
    value: u64,
) -> Result<(), StoreError> {
    let text = "UPDATE tim_bootstrap SET node = ?, raft_id = ? WHERE id = ?";
    let values = params![node.as_str(), value.cast_signed(), id];
    transaction
        .run(summary("UPDATE", TABLE), text, values)
        .await
        .map(drop)
}
