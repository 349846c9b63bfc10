//! Gives up the damaged and missing rows of a database, for `tim repair`.
//!
//! It reads every served row without a lock, and repeats a step that has found something in a transaction
//! that writes. So it runs beside the nodes or without them, and can be interrupted.

use serde::Serialize;
use tim_catalogue::storage::DAMAGED_ROW;
use tim_core::id::{Seq, Slot};
use tokio::time::Instant;

use crate::sql::admit::ConversationKey;
use crate::sql::damage::shown_conversation;
use crate::sql::entity::{
    self, ANNOTATION, CONVERSATION, MESSAGE, MESSAGE_BLOCK, MOVING, REACTION, SEARCH_FILTER,
};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::integrity::{authenticate_row, shown_key};
use crate::sql::key_state::key_of;
use crate::sql::log::{Repair, Repaired, filter};
use crate::sql::rows::{Behind, SlotRange, condition};
use crate::sql::schema::{Kind, Table};
use crate::sql::seal::Unsealable;
use crate::sql::statement::Row;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::system::throttle::Throttle;
use crate::tables::annotation::separate;

const PAGE_CONVERSATIONS: usize = 500;
/// The findings that are logged per database.
const LOGGED_MAX: u64 = 100;

/// What a repair may change.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    pub is_dry_run: bool,
    /// Also gives up rows with an unknown key, and those of the tables that hold no messages.
    pub all: bool,
}

/// What a repair has found.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Findings {
    /// The damaged or missing entries, which become tombstones.
    pub lost_messages: u64,
    /// The other damaged rows that are deleted or rebuilt.
    pub repaired_rows: u64,
    /// The damaged rows that need [`Options::all`].
    pub remaining_rows: u64,
}

struct Scan<'a> {
    database: &'a Database,
    options: Options,
    findings: &'a mut Findings,
    throttle: Throttle,
    logged: u64,
}

/// Repairs the ranges that a database serves, and adds to `findings`.
///
/// # Errors
/// [`StoreError::Contention`] if a range with damage is cutting over. What has been repaired stays.
#[tim_macros::boxed]
pub async fn run(database: &Database, options: Options, findings: &mut Findings) -> Result<(), StoreError> {
    let mut scan = Scan {
        database,
        options,
        findings,
        throttle: Throttle::default(),
        logged: 0,
    };
    for fence in database.fences().await? {
        if !fence.is_serving() {
            continue;
        }
        let range = SlotRange {
            from: fence.from,
            until: fence.to,
        };
        scan.conversations(range).await?;
        for table in MOVING {
            let is_log = [MESSAGE.code, MESSAGE_BLOCK.code].contains(&table.code);
            if !is_log && table.columns.iter().any(|column| column.kind == Kind::Sealed) {
                scan.table(table, range).await?;
            }
        }
    }
    Ok(())
}

impl Scan<'_> {
    #[tim_macros::boxed]
    async fn conversations(&mut self, range: SlotRange) -> Result<(), StoreError> {
        let mut last = None;
        loop {
            let behind = &Behind::key::<entity::Conversation>(last);
            let page = self.database.transact(Access::Read, async |transaction| {
                let (condition, values) = condition(transaction.engine(), &CONVERSATION, range, behind);
                let text = format!(
                    "SELECT slot, conversation FROM tim_conversation WHERE {condition} \
                     ORDER BY slot, conversation LIMIT {PAGE_CONVERSATIONS}"
                );
                transaction
                    .query::<ConversationKey>(CONVERSATION.select(), &text, values)
                    .await
            });
            let page = page.await?;
            for key in &page {
                self.conversation(*key).await?;
            }
            last = page.last().copied();
            if last.is_none() {
                return Ok(());
            }
        }
    }

    async fn conversation(&mut self, key: ConversationKey) -> Result<(), StoreError> {
        let options = self.options;
        let mut next = Some(Seq(0));
        while let Some(behind) = next {
            let began = Instant::now();
            let mut done = Repaired::default();
            // Without the lock, an entry that is being packed can look missing.
            for access in [Access::Read, Access::Write] {
                let step = self.database.transact(access, async |transaction| {
                    log_step(transaction, (key, behind), options, access).await
                });
                done = step.await?;
                if done.lost + done.rebuilt == 0 {
                    break;
                }
            }
            self.findings.lost_messages += done.lost;
            self.findings.repaired_rows += done.rebuilt;
            self.findings.remaining_rows += done.left;
            if done.lost + done.rebuilt + done.left > 0 {
                let first = behind.0 + 1;
                let Seq(last) = done.next.unwrap_or(behind);
                let conversation = shown_conversation(key);
                self.log(&format!(
                    "damaged or missing messages at {conversation}, among {first} to {last}"
                ));
            }
            next = done.next;
            self.throttle.pace(self.database, began.elapsed()).await;
        }
        Ok(())
    }

    #[tim_macros::boxed]
    async fn table(&mut self, table: &'static Table, range: SlotRange) -> Result<(), StoreError> {
        let mut next = Behind::default();
        loop {
            let began = Instant::now();
            let behind = &next;
            let piece = self.database.transact(Access::Read, async |transaction| {
                transaction.read_piece(table, range, behind).await
            });
            let piece = piece.await?;
            for row in &piece.rows {
                if let Err(reason) = authenticate_row(&self.database.keys().seal, table, row) {
                    self.row(table, row, reason).await?;
                }
            }
            if piece.last {
                return Ok(());
            }
            next = piece.continuation(table);
            self.throttle.pace(self.database, began.elapsed()).await;
        }
    }

    /// Deletes a damaged row, if the options allow that. Most rows can be a restriction, such as a ban.
    async fn row(&mut self, table: &'static Table, row: &Row, reason: &str) -> Result<(), StoreError> {
        self.log(&format!(
            "damaged row in {} at {}: {reason}",
            table.name,
            shown_key(table, row)
        ));
        let is_harmless = [ANNOTATION.code, REACTION.code, SEARCH_FILTER.code].contains(&table.code)
            && reason != Unsealable::Key.reason();
        if !is_harmless && !self.options.all {
            self.findings.remaining_rows += 1;
            return Ok(());
        }
        if !self.options.is_dry_run {
            let deletion = self.database.transact(Access::Write, async |transaction| {
                let slot = Slot(row[0].as_number() as u32);
                hold(transaction, slot).await?;
                transaction
                    .delete_unchanged(table, std::slice::from_ref(row))
                    .await?;
                if table.code == ANNOTATION.code {
                    delete_uncounted_reactions(transaction, slot, row).await?;
                } else if table.code == SEARCH_FILTER.code {
                    // The job continues after the newest filter, and would never fill a gap.
                    filter::delete_through(transaction, (slot, key_of(&row[1])), Seq(u64::MAX)).await?;
                }
                Ok(())
            });
            deletion.await?;
        }
        self.findings.repaired_rows += 1;
        Ok(())
    }

    fn log(&mut self, finding: &str) {
        self.logged += 1;
        if self.logged <= LOGGED_MAX {
            tracing::warn!(code = DAMAGED_ROW.code, database = %self.database.name(), "{finding}");
        }
    }
}

/// Takes the fence of a slot whose rows are about to change.
async fn hold(transaction: &mut Transaction, slot: Slot) -> Result<(), StoreError> {
    transaction.take(&[slot]).await?;
    if transaction.may_delete(slot) {
        return Ok(());
    }
    Err(StoreError::Contention {
        database: transaction.database.name().clone(),
        attempts: 1,
    })
}

#[tim_macros::boxed]
async fn log_step(
    transaction: &mut Transaction,
    (key, behind): (ConversationKey, Seq),
    options: Options,
    access: Access,
) -> Result<Repaired, StoreError> {
    let mut lock = "";
    if access == Access::Write {
        hold(transaction, key.0).await?;
        lock = transaction.row_lock();
    }
    let Some(row) = transaction.find_with::<entity::Conversation>(key, lock).await? else {
        return Ok(Repaired::default());
    };
    let repair = Repair {
        key,
        head: Seq(row.head.unsigned_abs()),
        version: row.version,
        timestamp_ns: row.last_timestamp_ns,
        unknown_keys: options.all,
        writes: access == Access::Write && !options.is_dry_run,
    };
    let done = repair.step(transaction, behind).await?;
    // A new version makes the home and the conversation lists read it again.
    if repair.writes && done.lost > 0 {
        transaction.update(vec![row]).await?;
    }
    Ok(done)
}

/// Deletes the reactions that a deleted row of `tim_annotation` has counted. No erasure would find them.
#[tim_macros::boxed]
async fn delete_uncounted_reactions(
    transaction: &Transaction,
    slot: Slot,
    row: &Row,
) -> Result<(), StoreError> {
    let conversation = key_of(&row[1]);
    let seq = row[2].as_number();
    // A commit may have rebuilt the row meanwhile.
    let rebuilt = transaction.find::<entity::Annotation>((slot, conversation, seq));
    if rebuilt.await?.is_none() {
        separate::delete_of(transaction, ((slot, conversation), Seq(seq.unsigned_abs()))).await?;
    }
    Ok(())
}
