//! An account's list, stored in its partition: its conversations, and the device classes that have logged in.
//!
//! The conversations are a superset of those that the account takes part in: an entry is durable before a
//! relation commits, and is removed only after the relation has ended. The conversation is authoritative for
//! friendship and membership. A device class is listed once all its cursors exist.

use std::collections::{BTreeSet, HashSet};

use serde::{Deserialize, Serialize};
use tim_core::id::{AccountId, ConversationId, DeviceClass, Epoch, Slot};
use tim_core::placement;

use crate::sql::admit::{Admitted, Wanted, admit_rows_text};
use crate::sql::column::{KeyedId, RowSlot, Sealed};
use crate::sql::entity::{self, ACCOUNT, ACCOUNT_CONVERSATION};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
pub use crate::sql::listed::Listed;
use crate::sql::model::Model;
use crate::sql::param::params;
use crate::sql::queries::Query;
use crate::sql::seal::Place;
use crate::sql::statement::KeyRows;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::owed::{self, Subject};

/// One entry of an account's list.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ListedConversation {
    pub conversation: ConversationId,
    pub what: Listed,
}

/// A conversation to add to an account's list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListEntry {
    pub account: AccountId,
    /// The expected epoch of the account's range.
    pub epoch: Epoch,
    pub listed: ListedConversation,
}

/// A device class to add to an account's list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassEntry {
    pub account: AccountId,
    /// The expected epoch of the account's range.
    pub epoch: Epoch,
    pub class: DeviceClass,
}

/// The content of an account's list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AccountList {
    /// In a fixed order.
    pub conversations: Vec<ListedConversation>,
    /// The device classes that have logged in.
    pub classes: Vec<DeviceClass>,
}

/// `listed` of a conversation.
pub(crate) const CONVERSATION: i16 = 1;
/// `listed` of a device class.
pub(crate) const DEVICE_CLASS: i16 = 2;
/// `listed` of the row that holds the named devices.
pub(crate) const DEVICES: i16 = 3;

/// The result of adding to a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listing {
    Listed,
    /// The account is deleted or being deleted, so nothing was added.
    Deleted,
}

fn use_of(account: &AccountId, epoch: Epoch) -> (Slot, Epoch) {
    (placement::slot(account.as_bytes()), epoch)
}

/// Adds conversations to lists. Existing entries are unchanged. Safe to repeat.
pub async fn list_conversations(
    database: &Database,
    entries: &[ListEntry],
) -> Result<Vec<Admitted<Listing>>, StoreError> {
    list_dependent(database, entries, &[]).await
}

/// [`list_conversations`], where an entry whose flag is set fails if the one before it does.
pub async fn list_dependent(
    database: &Database,
    entries: &[ListEntry],
    needs_previous: &[bool],
) -> Result<Vec<Admitted<Listing>>, StoreError> {
    let rows = entries
        .iter()
        .map(|entry| list_row(database, entry))
        .collect::<Result<Vec<entity::AccountConversation>, StoreError>>()?;
    let owners = entries.iter().map(|entry| (&entry.account, entry.epoch));
    list(database, &owners.collect::<Vec<_>>(), &rows, needs_previous, &[]).await
}

/// Adds device classes to lists. Existing entries are unchanged. Safe to repeat.
pub async fn list_classes(
    database: &Database,
    entries: &[ClassEntry],
) -> Result<Vec<Admitted<Listing>>, StoreError> {
    let rows = entries
        .iter()
        .map(|entry| class_row(database, &entry.account, entry.class))
        .collect::<Result<Vec<entity::AccountConversation>, StoreError>>()?;
    let owners = entries.iter().map(|entry| (&entry.account, entry.epoch));
    list(database, &owners.collect::<Vec<_>>(), &rows, &[], entries).await
}

/// `classes` holds the entries behind `rows` if those are device classes, which are replicated with their
/// accounts.
async fn list(
    database: &Database,
    owners: &[(&AccountId, Epoch)],
    rows: &[entity::AccountConversation],
    needs_previous: &[bool],
    classes: &[ClassEntry],
) -> Result<Vec<Admitted<Listing>>, StoreError> {
    let uses = &Vec::from_iter(owners.iter().map(|(account, epoch)| use_of(account, *epoch)));
    database
        .transact(Access::Write, async |transaction| {
            let admitted = transaction.admit(uses, Access::Write).await?;
            transaction
                .written
                .narrow(owners.iter().map(|(account, _)| account.as_bytes()));
            let keys = Vec::from_iter(rows.iter().map(Model::key));
            let stored = transaction.find_all::<entity::AccountConversation>(&keys);
            let deleted = deleted_among(transaction, rows, &admitted);
            let (deleted, stored) = transaction.together(deleted, stored).await?;
            let mut answers: Vec<Admitted<Listing>> = admitted
                .into_iter()
                .enumerate()
                .map(|(place, admitted)| {
                    admitted.map(|()| {
                        if deleted.contains(&place) {
                            Listing::Deleted
                        } else {
                            Listing::Listed
                        }
                    })
                })
                .collect();
            for place in 1..answers.len() {
                if needs_previous.get(place) == Some(&true) && answers[place - 1] != Ok(Listing::Listed) {
                    answers[place] = answers[place - 1].clone();
                }
            }
            let mut admitted_rows: Vec<entity::AccountConversation> = rows
                .iter()
                .zip(&answers)
                .filter(|(row, answer)| **answer == Ok(Listing::Listed) && !stored.contains_key(&row.key()))
                .map(|(row, _)| row.clone())
                .collect();
            admitted_rows.sort_by_key(Model::key);
            admitted_rows.dedup_by_key(|row| row.key());
            transaction.upsert(admitted_rows).await?;
            let listed = classes
                .iter()
                .zip(&answers)
                .filter(|(_, answer)| **answer == Ok(Listing::Listed));
            let owners: BTreeSet<&AccountId> = listed.map(|(entry, _)| &entry.account).collect();
            let owed: Vec<Subject> = owners
                .into_iter()
                .map(|id| owed::account_subject(database, id))
                .collect();
            if !owed.is_empty() {
                owed::mark_changed(transaction, &owed, None).await?;
            }
            Ok(answers)
        })
        .await
}

/// Returns the conversations in the lists of accounts; see [`lists_of`].
pub async fn conversations_of(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<Vec<ListedConversation>>>, StoreError> {
    let lists = lists_of(database, accounts).await?;
    let conversations = |list: Admitted<AccountList>| list.map(|list| list.conversations);
    Ok(lists.into_iter().map(conversations).collect())
}

/// Returns the lists of accounts in one query.
pub async fn lists_of(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<AccountList>>, StoreError> {
    Ok(lists_within(database, accounts, None).await?.unwrap_or_default())
}

/// As [`lists_of`], but returns `None` if the lists together may have more than `rows_max` rows.
pub async fn lists_within(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
    rows_max: Option<usize>,
) -> Result<Option<Vec<Admitted<AccountList>>>, StoreError> {
    database
        .read(async |transaction| lists_of_in(transaction, accounts, rows_max).await)
        .await
}

/// Returns whether each conversation is in its account's list.
pub async fn are_listed(
    database: &Database,
    entries: &[((AccountId, ConversationId), Epoch)],
) -> Result<Vec<Admitted<bool>>, StoreError> {
    let keys = database.keys();
    let wanted = entries.iter().map(|((account, conversation), epoch)| Wanted {
        slot: placement::slot(account.as_bytes()),
        epoch: *epoch,
        keys: [keys.account(account), keys.conversation(conversation)],
    });
    let wanted = &wanted.collect::<Vec<_>>();
    database
        .read(async |transaction| {
            let found = transaction.admit_rows::<bool, i16, 2>(wanted, &ACCOUNT_CONVERSATION, "t.listed", "");
            let (rows, mut answers) = found.await?;
            for (place, listed) in rows {
                answers[place] = Ok(listed == CONVERSATION);
            }
            Ok(answers)
        })
        .await
}

/// Returns up to `limit` conversations of an account's list that follow `after`, which need not be in it. The
/// order has no meaning, but is the same for all accounts.
pub async fn page(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    after: Option<ConversationId>,
    limit: usize,
) -> Result<Vec<ListedConversation>, StoreError> {
    let owner = database.keys().account(account);
    // The empty key precedes all others.
    let behind = &after.map_or_else(Vec::new, |id| database.keys().conversation(&id).to_vec());
    let text = &format!(
        "SELECT conversation, sealed FROM tim_account_conversation \
         WHERE slot = ? AND account = ? AND conversation > ? AND listed = {CONVERSATION} \
         ORDER BY conversation LIMIT ?"
    );
    let rows: Vec<(RowKey, Sealed)> = database
        .read(async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Read)
                .await?;
            let slot = placement::slot(account.as_bytes());
            let values = params![slot, owner, behind.clone(), limit as i64];
            transaction
                .query::<(RowKey, Sealed)>(ACCOUNT_CONVERSATION.select(), text, values)
                .await
        })
        .await?;
    let mut conversations = Vec::with_capacity(rows.len());
    for (key, sealed) in rows {
        let place = Place {
            table: &ACCOUNT_CONVERSATION,
            column: "sealed",
            keys: &[&owner, &key],
        };
        conversations.push(database.decrypt(place, sealed)?);
    }
    Ok(conversations)
}

/// Returns the number of rows in each account's list, which is at least the number of its conversations.
pub async fn list_lengths(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<u64>>, StoreError> {
    database
        .read(async |transaction| list_lengths_in(transaction, accounts).await)
        .await
}

fn list_row(database: &Database, entry: &ListEntry) -> Result<entity::AccountConversation, StoreError> {
    let key = database.keys().conversation(&entry.listed.conversation);
    row_of(database, &entry.account, &key, CONVERSATION, &entry.listed)
}

pub(crate) fn class_row(
    database: &Database,
    account: &AccountId,
    class: DeviceClass,
) -> Result<entity::AccountConversation, StoreError> {
    let key = database.keys().device_class(account, class);
    row_of(database, account, &key, DEVICE_CLASS, &class)
}

fn row_of(
    database: &Database,
    account: &AccountId,
    key: &RowKey,
    listed: i16,
    content: &impl Serialize,
) -> Result<entity::AccountConversation, StoreError> {
    let slot = placement::slot(account.as_bytes());
    let account = database.keys().account(account);
    let place = Place {
        table: &ACCOUNT_CONVERSATION,
        column: "sealed",
        keys: &[&account, key],
    };
    let sealed = database.encrypt(place, content)?;
    Ok(entity::AccountConversation {
        slot: RowSlot(slot),
        account: KeyedId(account),
        conversation: KeyedId(*key),
        listed,
        sealed,
        version: 1,
    })
}

/// Returns the device classes in an account's list.
pub(crate) async fn classes_of(
    transaction: &Transaction,
    account: &AccountId,
) -> Result<BTreeSet<DeviceClass>, StoreError> {
    let owner = transaction.database.keys().account(account);
    let text = format!(
        "SELECT conversation, sealed FROM tim_account_conversation \
         WHERE slot = ? AND account = ? AND listed = {DEVICE_CLASS}"
    );
    let slot = placement::slot(account.as_bytes());
    let values = params![slot, owner];
    let rows: Vec<(RowKey, Sealed)> = transaction
        .query(ACCOUNT_CONVERSATION.select(), &text, values)
        .await?;
    rows.into_iter()
        .map(|(key, sealed)| {
            let place = Place {
                table: &ACCOUNT_CONVERSATION,
                column: "sealed",
                keys: &[&owner, &key],
            };
            transaction.database.decrypt(place, sealed)
        })
        .collect()
}

/// Returns the indexes of the admitted rows whose account is deleted.
pub(crate) async fn deleted_among(
    transaction: &Transaction,
    rows: &[entity::AccountConversation],
    admitted: &[Admitted<()>],
) -> Result<HashSet<usize>, StoreError> {
    let mut keys = KeyRows::new();
    for (place, row) in rows
        .iter()
        .enumerate()
        .filter(|(place, _)| admitted[*place].is_ok())
    {
        let (Slot(slot), account, _) = row.key();
        keys.row()
            .number(place as i64)
            .number(slot.into())
            .bytes(&account);
    }
    let text =
        || admit_rows_text(transaction.engine(), &ACCOUNT, 1, "t.slot") + " AND LENGTH(t.credential) = 0";
    let places = transaction
        .fetch(Query::over(keys, ACCOUNT.select(), text))
        .await?;
    Ok(places.into_iter().collect())
}

async fn list_lengths_in(
    transaction: &mut Transaction,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<u64>>, StoreError> {
    let wanted = transaction.database.wanted_accounts(accounts);
    // A condition on `listed`, which is not in the key, would make PostgreSQL read a page for each row.
    let more = " GROUP BY k.place";
    let counts = transaction.admit_rows(&wanted, &ACCOUNT_CONVERSATION, "COUNT(*)", more);
    let (rows, mut lengths) = counts.await?;
    for (place, count) in rows {
        lengths[place] = Ok(count);
    }
    Ok(lengths)
}

async fn lists_of_in(
    transaction: &mut Transaction,
    accounts: &[(AccountId, Epoch)],
    rows_max: Option<usize>,
) -> Result<Option<Vec<Admitted<AccountList>>>, StoreError> {
    let wanted = transaction.database.wanted_accounts(accounts);
    let limit = rows_max.map_or_else(String::new, |rows| format!(" LIMIT {}", rows + 1));
    let columns = "t.conversation, t.sealed, t.listed";
    let more = format!(" AND t.listed IN ({CONVERSATION}, {DEVICE_CLASS}){limit}");
    let (rows, mut lists) = transaction
        .admit_rows::<AccountList, (RowKey, Sealed, i16), 1>(&wanted, &ACCOUNT_CONVERSATION, columns, &more)
        .await?;
    // Rows of refused accounts count towards the limit and are then removed, which would hide that it was
    // reached.
    if rows_max.is_some_and(|rows_max| rows.len() > rows_max || lists.iter().any(Result::is_err)) {
        return Ok(None);
    }
    for (place, (key, sealed, listed)) in rows {
        let seal_place = Place {
            table: &ACCOUNT_CONVERSATION,
            column: "sealed",
            keys: &[&wanted[place].keys[0], &key],
        };
        let Ok(list) = &mut lists[place] else { continue };
        if listed == DEVICE_CLASS {
            list.classes
                .push(transaction.database.decrypt(seal_place, sealed)?);
        } else {
            list.conversations
                .push(transaction.database.decrypt(seal_place, sealed)?);
        }
    }
    for list in lists.iter_mut().flatten() {
        list.conversations.sort();
    }
    Ok(Some(lists))
}
