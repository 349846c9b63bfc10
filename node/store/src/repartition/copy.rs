//! Copies a range in key order. The checkpoint is stored in the target, so after a crash the copy resumes at the
//! target's last commit.

use futures::future::join;
use tim_core::repartition::Done;

use super::{Move, refuse};
use crate::column::Flag;
use crate::dsn::Engine;
use crate::entity::MOVING;
use crate::error::StoreError;
use crate::fence::{Access, Fence, FenceState};
use crate::schema::Table;
use crate::sql::rows::{Behind, MAX_PIECE_ROWS, Piece};
use crate::statement::Row;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

const CHECKPOINTS: &str = "tim_copy";
/// Most pieces in one step of the copy or the verification. Each is read while the previous one is processed.
const PIECES_PER_STEP: usize = 4;

/// Rows or primary keys of one table.
pub(super) type Batch = (&'static Table, Vec<Row>);

/// The progress of one table's copy.
#[derive(Debug, Clone, Default)]
pub(super) struct Checkpoint {
    behind: Behind,
    pub(super) rows: u64,
    done: bool,
}

impl Move<'_> {
    /// Copies the next pieces of one table, each with its own checkpoint.
    pub(super) async fn copy_chunk(&self) -> Result<Done, StoreError> {
        let fence = self.announce_source().await?;
        if self.has_moved(&fence) {
            return Ok(Done::Copied {
                rows: 0,
                finished: true,
            });
        }
        self.announce_copy(&fence).await?;
        let checkpoints = self.checkpoints().await?;
        let Some((table, mut checkpoint)) = MOVING
            .into_iter()
            .map(|table| (table, checkpoints.iter().find(|(code, _)| *code == table.code)))
            .map(|(table, found)| (table, found.map(|(_, found)| found.clone()).unwrap_or_default()))
            .find(|(_, checkpoint)| !checkpoint.done)
        else {
            return Ok(Done::Copied {
                rows: 0,
                finished: true,
            });
        };
        let source = self.source()?;
        let copied_before = checkpoint.rows;
        let mut next = Some(self.read_piece(source, table, &checkpoint.behind).await?);
        for number in 1..=PIECES_PER_STEP {
            let Some(piece) = next else { break };
            source.authenticate(table, &piece.rows)?;
            let ahead = read_ahead_from(table, &piece, number);
            checkpoint = Checkpoint {
                behind: (piece.rows.last())
                    .map_or(checkpoint.behind, |row| Behind(Some(table.key_of(row).to_vec()))),
                rows: checkpoint.rows + piece.rows.len() as u64,
                done: piece.last,
            };
            let batches = [(table, piece.rows)];
            let write = self.write_target(&batches, Some((table, &checkpoint)));
            let (written, read) = Box::pin(join(write, self.read_ahead(source, table, ahead.as_ref()))).await;
            next = written.and(read)?;
        }
        Ok(Done::Copied {
            rows: checkpoint.rows - copied_before,
            finished: checkpoint.done && std::ptr::eq(table, MOVING[MOVING.len() - 1]),
        })
    }

    pub(super) async fn read_ahead(
        &self,
        database: &Database,
        table: &'static Table,
        behind: Option<&Behind>,
    ) -> Result<Option<Piece>, StoreError> {
        match behind {
            Some(behind) => self.read_piece(database, table, behind).await.map(Some),
            None => Ok(None),
        }
    }

    /// Records the term in the source's fence and returns that fence.
    pub(super) async fn announce_source(&self) -> Result<Fence, StoreError> {
        self.checked_source(self.announce_term(self.source()?).await?)
    }

    /// Records the term in the target's fence. Fails unless both fences allow copying.
    pub(super) async fn announce_copy(&self, source: &Fence) -> Result<(), StoreError> {
        self.check_marked(source)?;
        self.check_target(self.announce_term(self.target()?).await?)
    }

    pub(super) async fn read_piece(
        &self,
        database: &Database,
        table: &'static Table,
        behind: &Behind,
    ) -> Result<Piece, StoreError> {
        database
            .transact(Access::Read, async |transaction| {
                transaction.read_piece(table, self.range(), behind).await
            })
            .await
    }

    /// Writes copies in one transaction. A newer row in the target is kept.
    pub(super) async fn write_target(
        &self,
        batches: &[Batch],
        checkpoint: Option<(&'static Table, &Checkpoint)>,
    ) -> Result<(), StoreError> {
        self.target()?
            .transact(Access::Write, async |transaction| {
                self.hold_target(transaction).await?;
                for (table, rows) in batches {
                    transaction.upsert_unrecorded(table, rows.clone()).await?;
                }
                if let Some((table, checkpoint)) = checkpoint {
                    transaction
                        .write_checkpoint(&self.plan.operation.0, table, checkpoint)
                        .await?;
                }
                Ok(())
            })
            .await
    }

    /// Holds the target's fence until the transaction ends, and fails unless it accepts this operation's copies.
    pub(super) async fn hold_target(&self, transaction: &mut Transaction) -> Result<(), StoreError> {
        self.check_target(transaction.hold_at(self.plan.from).await?)
    }

    fn check_target(&self, fence: Option<Fence>) -> Result<(), StoreError> {
        let target = &self.plan.target;
        let fence = fence.ok_or_else(|| refuse(target, "the target was not prepared"))?;
        self.check_term(target, &fence)?;
        let is_retained =
            matches!(fence.state, FenceState::Moved(_)) && fence.copying && self.is_ours(&fence);
        if self.is_incoming(&fence) || is_retained {
            return Ok(());
        }
        Err(refuse(target, "the target does not accept copies for this move"))
    }

    pub(super) async fn checkpoints(&self) -> Result<Vec<(i16, Checkpoint)>, StoreError> {
        self.target()?
            .transact(Access::Read, async |transaction| {
                transaction.checkpoints(&self.plan.operation.0).await
            })
            .await
    }
}

/// Returns where a step continues after its piece with this number. It ends at the table's end and at large rows.
pub(super) fn read_ahead_from(table: &Table, piece: &Piece, number: usize) -> Option<Behind> {
    let continues = number < PIECES_PER_STEP && piece.rows.len() == MAX_PIECE_ROWS;
    let last = piece.rows.last().filter(|_| continues)?;
    Some(Behind(Some(table.key_of(last).to_vec())))
}

impl Transaction {
    async fn checkpoints(&self, operation: &str) -> Result<Vec<(i16, Checkpoint)>, StoreError> {
        let text = "SELECT table_code, slot, row_key, rows_copied, done FROM tim_copy WHERE operation = ?";
        let rows = self
            .rows(summary("SELECT", CHECKPOINTS), text, vec![operation.into()])
            .await?;
        let mut checkpoints = Vec::with_capacity(rows.len());
        for row in &rows {
            let error = |error| self.database.error(error);
            let code = row.try_get_by_index::<i16>(0).map_err(error)?;
            let Some(table) = Table::of_code(code) else {
                continue;
            };
            let (_, slot, key, rows, Flag(done)): (i16, i32, Vec<u8>, u64, Flag) =
                self.database.decode(row)?;
            checkpoints.push((
                code,
                Checkpoint {
                    behind: Behind(table.parse_key(slot.into(), &key)),
                    rows,
                    done,
                },
            ));
        }
        Ok(checkpoints)
    }

    async fn write_checkpoint(
        &self,
        operation: &str,
        table: &'static Table,
        checkpoint: &Checkpoint,
    ) -> Result<(), StoreError> {
        let (slot, key) = match &checkpoint.behind.0 {
            Some(row) => (row[0].as_number(), table.row_key(row)),
            None => (0, Vec::new()),
        };
        let values = vec![
            operation.into(),
            table.code.into(),
            (slot as i32).into(),
            key.into(),
            (checkpoint.rows as i64).into(),
            i16::from(checkpoint.done).into(),
        ];
        const OTHERS: [&str; 4] = ["slot", "row_key", "rows_copied", "done"];
        let suffix = match self.engine() {
            Engine::MySql => {
                let set = OTHERS.map(|name| format!("{name} = VALUES({name})")).join(", ");
                format!("ON DUPLICATE KEY UPDATE {set}")
            }
            Engine::Sqlite | Engine::Postgres => {
                let set = OTHERS.map(|name| format!("{name} = excluded.{name}")).join(", ");
                format!("ON CONFLICT (operation, table_code) DO UPDATE SET {set}")
            }
        };
        let text = format!(
            "INSERT INTO tim_copy (operation, table_code, slot, row_key, rows_copied, done) \
             VALUES (?, ?, ?, ?, ?, ?) {suffix}"
        );
        self.run(summary("INSERT", CHECKPOINTS), &text, values).await?;
        Ok(())
    }
}
