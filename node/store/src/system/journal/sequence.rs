//! Keeps new journal IDs above the stored ones. PostgreSQL's logical replication copies a table without its
//! sequence.

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::schema::JOURNAL;
use crate::sql::store::Database;
use crate::sql::timeline::IS_SEQUENCE_BEHIND;
use crate::sql::transaction::Transaction;

/// Tests a sequence that the role may not read, and that the fence query therefore skips, with an insert that
/// is rolled back.
///
/// # Errors
/// [`StoreError::SequenceBehind`].
#[tim_macros::boxed]
pub async fn check_hidden_sequence(database: &Database) -> Result<(), StoreError> {
    if database.engine() != Engine::Postgres {
        return Ok(());
    }
    database.transact(Access::Read, async |transaction| {
        let text = "SELECT NOT has_sequence_privilege('tim_journal_id_seq', 'SELECT, USAGE') \
            AND has_table_privilege('tim_journal', 'INSERT') AND current_setting('transaction_read_only') = 'off'";
        if transaction.first::<bool>(JOURNAL.select(), text, Vec::new()).await? != Some(true) {
            return Ok(());
        }
        let text = "INSERT INTO tim_journal (tag, step, sealed) VALUES (0, 1, '') ON CONFLICT DO NOTHING \
            RETURNING id > (SELECT coalesce(max(id), 0) FROM tim_journal)";
        match transaction.first::<bool>(JOURNAL.insert(), text, Vec::new()).await? {
            Some(true) => Ok(()),
            _ => Err(sequence_behind(database)),
        }
    })
    .await
}

fn sequence_behind(database: &Database) -> StoreError {
    StoreError::SequenceBehind {
        database: database.name().clone(),
    }
}

/// Makes new IDs follow the stored ones, or fails with [`StoreError::SequenceBehind`].
///
/// A sequence changes even if the transaction rolls back, so the caller must have recorded that the database
/// is a copy.
pub(crate) async fn continue_sequence(transaction: &Transaction) -> Result<(), StoreError> {
    if transaction.engine() != Engine::Postgres {
        return Ok(());
    }
    let text = format!(
        "SELECT CASE WHEN has_sequence_privilege('tim_journal_id_seq', 'UPDATE') \
         THEN setval('tim_journal_id_seq', (SELECT max(id) FROM tim_journal)) > 0 ELSE false END WHERE {IS_SEQUENCE_BEHIND}"
    );
    match transaction
        .first::<bool>(JOURNAL.select(), &text, Vec::new())
        .await?
    {
        Some(false) => Err(sequence_behind(&transaction.database)),
        _ => Ok(()),
    }
}
