//! Records the rule that derives account IDs from names. Under another rule, users would not find their
//! accounts, and a name that is taken could be registered again.
//!
//! The rule is row 1 of `tim_account_rule`. Released nodes read no other, so the table also holds the other
//! recorded settings.

use std::sync::atomic::Ordering;

use tim_core::id::DatabaseName;

use super::lock_migrations;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::store::{Database, Shared, Store};
use crate::sql::transaction::{Transaction, summary};

/// Tables whose rows can be found only under the current rule.
const WITH_IDS: [&str; 2] = ["tim_account", "tim_conversation"];

/// Returns the index of the cluster's rule among those of [`Store::with_accounts`], once it is known.
#[must_use]
pub fn account_rule_index(store: &Store) -> Option<usize> {
    chosen(&store.shared)
}

/// Returns a keyed hash of the cluster's rule. It is empty while that is unknown, and for a store that
/// creates no accounts.
#[must_use]
pub fn account_rule_check(store: &Store) -> &[u8] {
    let check = account_rule_index(store).and_then(|index| account_rule_checks(store).nth(index));
    check.unwrap_or_default()
}

/// Returns the keyed hashes of all rules that the store allows.
pub fn account_rule_checks(store: &Store) -> impl Iterator<Item = &[u8]> {
    store.shared.account_rules.iter().map(|rule| &rule[..])
}

/// Selects the rule of a backup, before any database is prepared.
pub fn choose_account_rule(store: &Store, index: usize) {
    choose(&store.shared, index);
}

fn chosen(shared: &Shared) -> Option<usize> {
    Some(shared.chosen_rule.load(Ordering::SeqCst)).filter(|index| *index < shared.account_rules.len())
}

/// The first choice stays. Returns it.
fn choose(shared: &Shared, index: usize) -> usize {
    let earlier = shared
        .chosen_rule
        .compare_exchange(usize::MAX, index, Ordering::SeqCst, Ordering::SeqCst);
    earlier.err().unwrap_or(index)
}

fn position(shared: &Shared, noted: &[u8]) -> Option<usize> {
    shared.account_rules.iter().position(|rule| rule[..] == *noted)
}

/// Returns the recorded rule, if the store allows it.
async fn recorded(database: &Database) -> Result<Option<usize>, StoreError> {
    let noted = database.transact(Access::Read, async |transaction| account_rule(transaction).await);
    Ok(noted
        .await?
        .and_then(|noted| position(&database.inner.shared, &noted)))
}

fn refusal(database: &Database) -> StoreError {
    StoreError::OtherAccountIds {
        database: database.name().clone(),
    }
}

/// Records the cluster's rule. While that is unknown, a database with IDs decides it, and any other is left
/// to [`settle_account_rule`].
///
/// # Errors
/// [`StoreError::OtherAccountIds`] if the stored IDs derive from another rule. That needs action.
#[tim_macros::boxed]
pub(super) async fn keep_account_rule(database: &Database) -> Result<(), StoreError> {
    let shared = &database.inner.shared;
    if shared.account_rules.is_empty() {
        return Ok(());
    }
    if let Some(index) = chosen(shared) {
        return record(database, index).await;
    }
    // In this order, because a peer writes the record before the first ID.
    let found = database.transact(Access::Read, async |transaction| {
        Ok((has_ids(transaction).await?, account_rule(transaction).await?))
    });
    let index = match found.await? {
        (true, Some(noted)) => position(shared, &noted).ok_or_else(|| refusal(database))?,
        (true, None) => 0,
        (false, _) => {
            database.inner.awaits_rule.store(true, Ordering::SeqCst);
            return Ok(());
        }
    };
    record(database, choose(shared, index)).await
}

/// Records the cluster's rule in the prepared databases that have no IDs. If no IDs have decided it, it is
/// the one that any of them has recorded. Only once all `declared` databases are known to have neither, the
/// cluster is new and gets the rule at `preferred`. Safe to repeat, also on several nodes at once.
#[tim_macros::boxed]
pub async fn settle_account_rule(
    store: &Store,
    declared: &[DatabaseName],
    preferred: usize,
) -> Result<(), StoreError> {
    let mut waiting: Vec<Database> = declared
        .iter()
        .filter_map(|name| store.database(name).ok())
        .collect();
    waiting.retain(|database| database.inner.awaits_rule.load(Ordering::SeqCst));
    waiting.sort_by(|one, other| one.name().cmp(other.name()));
    let mut index = chosen(&store.shared);
    for database in &waiting {
        if index.is_none() {
            index = recorded(database).await?;
        }
    }
    let index = match (index, waiting.first()) {
        (Some(index), _) => index,
        (None, Some(first)) if waiting.len() == declared.len() => claim(first, preferred).await?,
        (None, _) => return Ok(()),
    };
    // Before the choice, which lets this node create accounts.
    for database in &waiting {
        record(database, index).await?;
    }
    if choose(&store.shared, index) == index {
        for database in &waiting {
            database.inner.awaits_rule.store(false, Ordering::SeqCst);
        }
    }
    Ok(())
}

/// Records the rule at `preferred`, unless another node was first. Returns the recorded one.
#[tim_macros::boxed]
async fn claim(database: &Database, preferred: usize) -> Result<usize, StoreError> {
    let shared = &database.inner.shared;
    database
        .transact(Access::Write, async |transaction| {
            lock_migrations(transaction).await?;
            let noted = account_rule(transaction).await?;
            match noted.and_then(|noted| position(shared, &noted)) {
                Some(index) => Ok(index),
                None => replace(transaction, preferred).await.map(|()| preferred),
            }
        })
        .await
}

/// Changes the rule of a cluster without IDs, which is about to join another data centre.
///
/// # Errors
/// [`StoreError::OtherAccountIds`] if a database has IDs of another rule.
#[tim_macros::boxed]
pub async fn adopt_account_rule(store: &Store, index: usize) -> Result<(), StoreError> {
    for name in store.databases() {
        record(&store.database(&name)?, index).await?;
    }
    store.shared.chosen_rule.store(index, Ordering::SeqCst);
    Ok(())
}

/// Takes over the rule that another node may have passed to [`adopt_account_rule`].
#[tim_macros::boxed]
pub async fn reload_account_rule(database: &Database) -> Result<(), StoreError> {
    if let Some(index) = recorded(database).await? {
        database.inner.shared.chosen_rule.store(index, Ordering::SeqCst);
    }
    Ok(())
}

#[tim_macros::boxed]
async fn record(database: &Database, index: usize) -> Result<(), StoreError> {
    if recorded(database).await? == Some(index) {
        return Ok(());
    }
    database
        .transact(Access::Write, async |transaction| {
            replace(transaction, index).await
        })
        .await
}

async fn replace(transaction: &Transaction, index: usize) -> Result<(), StoreError> {
    let database = &transaction.database;
    let rule = &database.inner.shared.account_rules[index];
    // IDs without a record have the first rule.
    let is_another = account_rule(transaction)
        .await?
        .map_or(index != 0, |noted| noted != *rule);
    if is_another && has_ids(transaction).await? {
        return Err(refusal(database));
    }
    write_rule_row(transaction, 1, rule).await
}

pub(crate) async fn account_rule(transaction: &Transaction) -> Result<Option<Vec<u8>>, StoreError> {
    rule_row(transaction, 1).await
}

pub(crate) async fn rule_row(transaction: &Transaction, id: i16) -> Result<Option<Vec<u8>>, StoreError> {
    let text = "SELECT rule FROM tim_account_rule WHERE id = ?";
    transaction
        .first(summary("SELECT", "tim_account_rule"), text, params![id])
        .await
}

pub(super) async fn has_ids(transaction: &Transaction) -> Result<bool, StoreError> {
    for table in WITH_IDS {
        let text = format!("SELECT slot FROM {table} LIMIT 1");
        if !transaction
            .rows(summary("SELECT", table), &text, Vec::new())
            .await?
            .is_empty()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(crate) async fn write_rule_row(
    transaction: &Transaction,
    id: i16,
    rule: &[u8],
) -> Result<(), StoreError> {
    let text = match transaction.engine() {
        Engine::MySql => "REPLACE INTO tim_account_rule (id, rule) VALUES (?, ?)",
        Engine::Sqlite | Engine::Postgres => {
            "INSERT INTO tim_account_rule (id, rule) VALUES (?, ?) ON CONFLICT (id) DO UPDATE SET rule = excluded.rule"
        }
    };
    transaction
        .run(summary("INSERT", "tim_account_rule"), text, params![id, rule])
        .await?;
    Ok(())
}
