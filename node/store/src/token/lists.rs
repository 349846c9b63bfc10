//! The lists of bots' webhooks and of invitation codes, with a row per item.
//!
//! Below [`Feature::ListRows`], a list is *packed* into one row of `tim_token`. The items' rows are in the same slot, so one transaction
//! moves them, and a list is never in both places. The emptied row stays as the list's lock.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tim_core::{feature::Feature, id::AccountId, invitation_code::Code, journal::Kind, tenant::Tenant};

use super::{Access, Database, Epoch, RowKey, StoreError, TOKEN, TokenRow, Transaction};
use crate::entity::{BOT_WEBHOOK, INVITATION_CODE};
use crate::statement::{Cell, OnConflict};
use crate::{replication::rows::place, schema::Table};

/// The ID that places the webhooks. The journal records a change under it, like that of an account.
pub const BOT_WEBHOOKS_ID: &[u8] = b"bot webhooks";

/// Returns the ID that places a tenant's codes, or with `None` the cluster's.
#[must_use]
pub fn invitation_codes_id(tenant: Option<&Tenant>) -> Vec<u8> {
    let suffix = tenant.map(|tenant| format!(" of {}", tenant.as_str()));
    format!("invitation codes{}", suffix.unwrap_or_default()).into_bytes()
}

/// A bot's endpoint, and the key of its signatures. It is stored with postcard, so its fields are fixed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BotWebhook {
    pub url: String,
    pub secret: String,
}

trait Item: Serialize + DeserializeOwned + Clone + PartialEq + Send + Sync {
    /// Its columns are the slot, the list, the item, `sealed` and the version.
    const TABLE: &'static Table;
    const ID: fn(&Self) -> &[u8];
}

impl Item for (AccountId, BotWebhook) {
    const TABLE: &'static Table = &BOT_WEBHOOK;
    const ID: fn(&Self) -> &[u8] = |(bot, _)| bot.as_bytes();
}

impl Item for Code {
    const TABLE: &'static Table = &INVITATION_CODE;
    const ID: fn(&Self) -> &[u8] = |code| &code.hash.0;
}

/// Each row's version, and its item with a rank that keeps the order. `None` is a deletion in a range that was being copied.
type Rows<T> = BTreeMap<RowKey, (i64, Option<(u64, T)>)>;

fn items<T: Item>(rows: &Rows<T>) -> Vec<T> {
    let ranked = BTreeMap::from_iter(rows.values().filter_map(|(_, item)| item.clone()));
    ranked.into_values().collect()
}

#[expect(private_bounds, reason = "only the store defines kinds of items")]
impl Database {
    /// Returns a list's items, and moves a packed list into rows once the feature level allows it.
    pub async fn list_items<T: Item>(&self, epoch: Epoch, id: &[u8]) -> Result<Vec<T>, StoreError> {
        let read = self.transact(Access::Read, async |transaction| {
            transaction.admit_one(id, epoch, Access::Read).await?;
            // In this order, a concurrent move hides no item.
            let packed = transaction.read_token(id, "").await?;
            Ok((packed, transaction.item_rows::<T>(id).await?))
        });
        let (packed, rows) = read.await?;
        let packed = self.unpack(packed.as_ref())?;
        if !packed.is_empty()
            && self.features().enables(Feature::ListRows)
            && let Err(error) = self.change_items::<T>(epoch, id, &|items| items).await
        {
            tracing::debug!(%error, "a list is moved into rows later");
        }
        Ok(if packed.is_empty() { items(&rows) } else { packed })
    }

    /// Changes a list under its lock, and returns the result. `change` may run more than once.
    pub async fn change_items<T: Item>(
        &self,
        epoch: Epoch,
        id: &[u8],
        change: &(dyn Fn(Vec<T>) -> Vec<T> + Send + Sync),
    ) -> Result<Vec<T>, StoreError> {
        // Cannot fail: the length is known, and a vector accepts every write.
        let pack = |all: &[T]| TokenRow::unused(&postcard::to_stdvec(all).unwrap_or_default(), i64::MAX);
        self.transact(Access::Write, async |transaction| {
            transaction.admit_one(id, epoch, Access::Write).await?;
            let mut lock = transaction.lock_token(id).await?;
            if lock.is_none() && !change(Vec::new()).is_empty() {
                transaction.write_token(id, pack(&[]), 0).await?;
                lock = transaction.lock_token(id).await?;
            }
            let rows = transaction.item_rows(id).await?;
            let packed: Vec<T> = self.unpack(lock.as_ref())?;
            let Some((_, version)) = lock else {
                return Ok(packed);
            };
            let before = [packed.clone(), items(&rows)].concat();
            let after = change(before.clone());
            if after != before {
                transaction.written.report(&[]).invalidate(Kind::Account, id);
            }
            // Another node may have seen the feature level first.
            let has_rows = self.features().enables(Feature::ListRows) || !rows.is_empty();
            if has_rows {
                transaction.write_items(id, rows, &after).await?;
            }
            let left = if has_rows { &[] } else { &after[..] };
            if left != packed {
                transaction.write_token(id, pack(left), version).await?;
            }
            Ok(after)
        })
        .await
    }

    fn unpack<T: Item>(&self, row: Option<&(TokenRow, i64)>) -> Result<Vec<T>, StoreError> {
        let row = row.filter(|(row, _)| !row.owner.is_empty());
        let items = row.map_or(Ok(Vec::new()), |(row, _)| postcard::from_bytes(&row.owner));
        items.map_err(|_| self.undecodable(&TOKEN))
    }
}

impl Transaction {
    async fn item_rows<T: Item>(&self, id: &[u8]) -> Result<Rows<T>, StoreError> {
        let (slot, list) = self.database.token_key(id);
        let (name, item) = (T::TABLE.name, T::TABLE.columns[2].name);
        let text = format!("SELECT {item}, sealed, version FROM {name} WHERE slot = ? AND list = ?");
        let values = vec![slot.0.cast_signed().into(), list.to_vec().into()];
        let mut rows = Rows::new();
        for (key, sealed, version) in self.query(T::TABLE.select(), &text, values).await? {
            let item = self.database.decrypt(place(T::TABLE, &[&list, &key]), sealed)?;
            rows.insert(key, (version, item));
        }
        Ok(rows)
    }

    /// Writes the items that differ from their rows, and removes the rows without an item.
    async fn write_items<T: Item>(
        &mut self,
        id: &[u8],
        mut rows: Rows<T>,
        items: &[T],
    ) -> Result<(), StoreError> {
        let (slot, list) = self.database.token_key(id);
        let row = |key: RowKey, item: Option<(u64, &T)>, version| {
            let sealed = self.database.encrypt(place(T::TABLE, &[&list, &key]), &item)?;
            let [list, key, sealed] = [list.to_vec(), key.to_vec(), sealed].map(Cell::Bytes);
            let [slot, version] = [slot.0.into(), version].map(Cell::Number);
            Ok::<_, StoreError>(vec![slot, list, key, sealed, version])
        };
        let last_rank = rows.values().filter_map(|row| Some(row.1.as_ref()?.0)).max();
        let (mut written, mut deleted) = (Vec::new(), Vec::new());
        for (new_rank, item) in (last_rank.unwrap_or(0) + 1..).zip(items) {
            let key = self.database.keys().token(&[id, T::ID(item)].concat());
            let (version, stored) = rows.remove(&key).unwrap_or_default();
            if stored.as_ref().is_none_or(|(_, stored)| stored != item) {
                let rank = stored.map_or(new_rank, |(rank, _)| rank);
                written.push(row(key, Some((rank, item)), version + 1)?);
            }
        }
        for (key, (version, stored)) in rows {
            if self.is_quiet(slot) {
                deleted.push(row(key, None, version)?);
            } else if stored.is_some() {
                written.push(row(key, None, version + 1)?);
            }
        }
        self.delete_unchanged(T::TABLE, &deleted).await?;
        self.write(T::TABLE, written, OnConflict::Upsert).await.map(drop)
    }
}
