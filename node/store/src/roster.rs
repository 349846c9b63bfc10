//! An account's list, stored in its partition: its conversations, and the device classes that have logged in.
//!
//! The conversations are a superset of those that the account takes part in: an entry is durable before a relation
//! commits, and is removed only after the relation has ended. The conversation is authoritative for friendship and
//! membership. A device class is listed once all its cursors exist.

use std::collections::{BTreeSet, HashSet};

use serde::{Deserialize, Serialize};
use tim_core::id::{AccountId, ConversationId, DeviceClass, Epoch, RoomId, Slot};
use tim_core::placement;

use crate::admit::{Admitted, BY_ACCOUNT};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::queries::Query;
use crate::read;
use crate::replication::Subject;
use crate::schema::{ACCOUNT, ACCOUNT_CONVERSATION};
use crate::seal::Place;
use crate::statement::{Cell, KeyRows, Row, join, key_rows};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

/// One entry of an account's list.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ListedConversation {
    pub conversation: ConversationId,
    pub what: Listed,
}

/// The kind of a listed conversation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Listed {
    /// A direct conversation with this account.
    Direct(AccountId),
    Room(RoomId),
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
pub(crate) const CONVERSATION: i64 = 1;
/// `listed` of a device class.
pub(crate) const DEVICE_CLASS: i64 = 2;
/// `listed` of the row that holds the named devices.
pub(crate) const DEVICES: i64 = 3;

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

impl Database {
    /// Adds conversations to lists. Existing entries are unchanged. Safe to repeat.
    pub async fn list_conversations(
        &self,
        entries: &[ListEntry],
    ) -> Result<Vec<Admitted<Listing>>, StoreError> {
        self.list_dependent(entries, &[]).await
    }

    /// [`Self::list_conversations`], where an entry whose flag is set fails if the one before it does.
    pub async fn list_dependent(
        &self,
        entries: &[ListEntry],
        needs_previous: &[bool],
    ) -> Result<Vec<Admitted<Listing>>, StoreError> {
        let rows = entries
            .iter()
            .map(|entry| self.list_row(entry))
            .collect::<Result<Vec<Row>, StoreError>>()?;
        let owners = entries.iter().map(|entry| (&entry.account, entry.epoch));
        self.list(&owners.collect::<Vec<_>>(), &rows, needs_previous, &[])
            .await
    }

    /// Adds device classes to lists. Existing entries are unchanged. Safe to repeat.
    pub async fn list_classes(&self, entries: &[ClassEntry]) -> Result<Vec<Admitted<Listing>>, StoreError> {
        let rows = entries
            .iter()
            .map(|entry| self.class_row(&entry.account, entry.class))
            .collect::<Result<Vec<Row>, StoreError>>()?;
        let owners = entries.iter().map(|entry| (&entry.account, entry.epoch));
        self.list(&owners.collect::<Vec<_>>(), &rows, &[], entries).await
    }

    /// `classes` holds the entries behind `rows` if those are device classes, which are replicated with their accounts.
    async fn list(
        &self,
        owners: &[(&AccountId, Epoch)],
        rows: &[Row],
        needs_previous: &[bool],
        classes: &[ClassEntry],
    ) -> Result<Vec<Admitted<Listing>>, StoreError> {
        let uses = &Vec::from_iter(owners.iter().map(|(account, epoch)| use_of(account, *epoch)));
        self.transact(Access::Write, async |transaction| {
            let admitted = transaction.admit(uses, Access::Write).await?;
            transaction
                .written
                .narrow(owners.iter().map(|(account, _)| account.as_bytes()));
            let deleted = transaction.deleted_among(rows, &admitted).await?;
            let mut answers: Vec<Admitted<Listing>> = admitted
                .into_iter()
                .enumerate()
                .map(|(place, admitted)| {
                    admitted.map(|()| match deleted.contains(&place) {
                        true => Listing::Deleted,
                        false => Listing::Listed,
                    })
                })
                .collect();
            for place in 1..answers.len() {
                if needs_previous.get(place) == Some(&true) && answers[place - 1] != Ok(Listing::Listed) {
                    answers[place] = answers[place - 1].clone();
                }
            }
            let mut admitted_rows: Vec<Row> = rows
                .iter()
                .zip(&answers)
                .filter(|(_, answer)| **answer == Ok(Listing::Listed))
                .map(|(row, _)| row.clone())
                .collect();
            admitted_rows.sort_by_key(|row| (row[0].as_number(), ACCOUNT_CONVERSATION.row_key(row)));
            admitted_rows.dedup_by(|one, other| one[..3] == other[..3]);
            transaction
                .insert_absent(&ACCOUNT_CONVERSATION, admitted_rows)
                .await?;
            let listed = classes
                .iter()
                .zip(&answers)
                .filter(|(_, answer)| **answer == Ok(Listing::Listed));
            let owners: BTreeSet<&AccountId> = listed.map(|(entry, _)| &entry.account).collect();
            let owed: Vec<Subject> = owners.into_iter().map(|id| self.account_subject(id)).collect();
            if !owed.is_empty() {
                transaction.owe(&owed, None).await?;
            }
            Ok(answers)
        })
        .await
    }

    /// Returns the conversations in the lists of accounts; see [`Database::lists_of`].
    pub async fn conversations_of(
        &self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<Vec<ListedConversation>>>, StoreError> {
        let lists = self.lists_of(accounts).await?;
        let conversations = |list: Admitted<AccountList>| list.map(|list| list.conversations);
        Ok(lists.into_iter().map(conversations).collect())
    }

    /// Returns the lists of accounts in one query.
    pub async fn lists_of(
        &self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<AccountList>>, StoreError> {
        Ok(self.lists_within(accounts, None).await?.unwrap_or_default())
    }

    /// As [`Self::lists_of`], but returns `None` if the lists together may have more than `rows_max` rows.
    pub async fn lists_within(
        &self,
        accounts: &[(AccountId, Epoch)],
        rows_max: Option<usize>,
    ) -> Result<Option<Vec<Admitted<AccountList>>>, StoreError> {
        self.read(async |transaction| transaction.lists_of(accounts, rows_max).await)
            .await
    }

    /// Returns the number of conversations in each account's list.
    pub async fn list_lengths(
        &self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<u64>>, StoreError> {
        self.read(async |transaction| transaction.list_lengths(accounts).await)
            .await
    }

    fn list_row(&self, entry: &ListEntry) -> Result<Row, StoreError> {
        let key = self.keys().conversation(&entry.listed.conversation);
        self.row_of(&entry.account, &key, CONVERSATION, &entry.listed)
    }

    pub(crate) fn class_row(&self, account: &AccountId, class: DeviceClass) -> Result<Row, StoreError> {
        let key = self.keys().device_class(account, class);
        self.row_of(account, &key, DEVICE_CLASS, &class)
    }

    fn row_of(
        &self,
        account: &AccountId,
        key: &RowKey,
        listed: i64,
        content: &impl Serialize,
    ) -> Result<Row, StoreError> {
        let slot = placement::slot(account.as_bytes());
        let account = self.keys().account(account);
        let place = Place {
            table: &ACCOUNT_CONVERSATION,
            column: "sealed",
            keys: &[&account, key],
        };
        let sealed = self.encrypt(place, content)?;
        Ok(vec![
            Cell::Number(i64::from(slot.0)),
            Cell::bytes(&account),
            Cell::bytes(key),
            Cell::Number(listed),
            Cell::Bytes(sealed),
            Cell::Number(1),
        ])
    }
}

impl Transaction {
    /// Returns the device classes in an account's list.
    pub(crate) async fn classes_of(&self, account: &AccountId) -> Result<BTreeSet<DeviceClass>, StoreError> {
        let owner = self.database.keys().account(account);
        let text = format!(
            "SELECT conversation, sealed FROM tim_account_conversation \
             WHERE slot = ? AND account = ? AND listed = {DEVICE_CLASS}"
        );
        let slot = placement::slot(account.as_bytes()).0 as i32;
        let values = vec![slot.into(), owner.to_vec().into()];
        let rows = self
            .rows(summary("SELECT", ACCOUNT_CONVERSATION.name), &text, values)
            .await?;
        let error = |error| self.database.error(error);
        rows.iter()
            .map(|row| {
                let key = read::key(row, 0).map_err(error)?;
                let place = Place {
                    table: &ACCOUNT_CONVERSATION,
                    column: "sealed",
                    keys: &[&owner, &key],
                };
                self.database
                    .decrypt(place, row.try_get_by_index(1).map_err(error)?)
            })
            .collect()
    }

    /// Returns the indexes of the admitted rows whose account is deleted.
    pub(crate) async fn deleted_among(
        &self,
        rows: &[Row],
        admitted: &[Admitted<()>],
    ) -> Result<HashSet<usize>, StoreError> {
        let mut keys = KeyRows::new();
        for (place, row) in rows
            .iter()
            .enumerate()
            .filter(|(place, _)| admitted[*place].is_ok())
        {
            keys.row()
                .number(place as i64)
                .number(row[0].as_number())
                .bytes(row[1].as_bytes());
        }
        if keys.is_empty() {
            return Ok(HashSet::new());
        }
        let engine = self.engine();
        let text = format!(
            "SELECT k.place FROM {keys} {join} tim_account a \
             ON a.slot = k.slot AND a.account = k.account AND LENGTH(a.credential) = 0",
            keys = key_rows(engine, &BY_ACCOUNT),
            join = join(engine),
        );
        let found = self
            .rows(summary("SELECT", ACCOUNT.name), &text, vec![keys.finish()])
            .await?;
        let places = found.iter().map(|row| read::place(row, 0));
        places
            .collect::<Result<_, _>>()
            .map_err(|error| self.database.error(error))
    }

    async fn list_lengths(
        &mut self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<u64>>, StoreError> {
        let wanted = self.database.wanted_accounts(accounts);
        let query = |transaction: &Self, keys| {
            let engine = transaction.engine();
            Query::over(keys, summary("SELECT", ACCOUNT_CONVERSATION.name), || {
                format!(
                    "SELECT k.place, COUNT(*) FROM {keys} {join} tim_account_conversation l \
                     ON l.slot = k.slot AND l.account = k.account AND l.listed = {CONVERSATION} GROUP BY k.place",
                    keys = key_rows(engine, &BY_ACCOUNT),
                    join = join(engine),
                )
            })
        };
        let (rows, mut lengths) = self.admit_each::<u64, 1>(&wanted, query).await?;
        for row in rows {
            let error = |error| self.database.error(error);
            lengths[read::place(&row, 0).map_err(error)?] = Ok(read::number(&row, 1).map_err(error)?);
        }
        Ok(lengths)
    }

    async fn lists_of(
        &mut self,
        accounts: &[(AccountId, Epoch)],
        rows_max: Option<usize>,
    ) -> Result<Option<Vec<Admitted<AccountList>>>, StoreError> {
        let wanted = self.database.wanted_accounts(accounts);
        let limit = rows_max.map_or_else(String::new, |rows| format!(" LIMIT {}", rows + 1));
        let query = |transaction: &Self, keys| {
            let engine = transaction.engine();
            Query::over(keys, summary("SELECT", ACCOUNT_CONVERSATION.name), || {
                format!(
                    "SELECT k.place, l.conversation, l.sealed, l.listed FROM {keys} \
                     {join} tim_account_conversation l ON l.slot = k.slot AND l.account = k.account \
                     AND l.listed IN ({CONVERSATION}, {DEVICE_CLASS}){limit}",
                    keys = key_rows(engine, &BY_ACCOUNT),
                    join = join(engine),
                )
            })
        };
        let (rows, mut lists) = self.admit_each::<AccountList, 1>(&wanted, query).await?;
        // Rows of refused accounts count towards the limit and are then removed, which would hide that it was reached.
        if rows_max.is_some_and(|rows_max| rows.len() > rows_max || lists.iter().any(Result::is_err)) {
            return Ok(None);
        }
        for row in rows {
            let error = |error| self.database.error(error);
            let place = read::place(&row, 0).map_err(error)?;
            let key = read::key(&row, 1).map_err(error)?;
            let sealed = row.try_get_by_index::<Vec<u8>>(2).map_err(error)?;
            let listed = row.try_get_by_index::<i16>(3).map_err(error)?;
            let seal_place = Place {
                table: &ACCOUNT_CONVERSATION,
                column: "sealed",
                keys: &[&wanted[place].keys[0], &key],
            };
            let Ok(list) = &mut lists[place] else { continue };
            if i64::from(listed) == DEVICE_CLASS {
                list.classes.push(self.database.decrypt(seal_place, sealed)?);
            } else {
                list.conversations
                    .push(self.database.decrypt(seal_place, sealed)?);
            }
        }
        for list in lists.iter_mut().flatten() {
            list.conversations.sort();
        }
        Ok(Some(lists))
    }
}
