//! The lists of bots' webhooks and of invitation codes, with a row per item.
//!
//! In old data, a list is *packed* into one row of `tim_token`. The items' rows are in the
//! same slot, so one transaction moves them, and a list is never in both places. The emptied row stays as the
//! list's lock.
//!
//! A list's key is a keyed hash, so from [`DOMAIN_LEVEL`] on a tenant's code also holds the domain.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tim_core::feature::FeatureLevel;
use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::invitation_code::{CODES_MAX, Code};
use tim_core::journal::Kind;
use tim_core::tenant::Tenant;

use super::{TokenRow, lock_token, read_token, token_key, write_token};
use crate::sql::contents::{Fields, unless_damaged};
use crate::sql::entity::{BOT_WEBHOOK, INVITATION_CODE, TOKEN};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::schema::Table;
use crate::sql::seal::place;
use crate::sql::statement::{Cell, OnConflict};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::sql::withdrawal::Withdrawal;

const DOMAIN_LEVEL: FeatureLevel = FeatureLevel(8);
/// Precedes the domain in the ID of a tenant's codes.
const TENANT_CODES: &str = "invitation codes of ";
/// The rows that one step of [`domains_with_codes`] reads. Several full lists may share a slot.
const CODES_PER_STEP: usize = 4 * CODES_MAX;

/// Returns the ID that places a tenant's codes, or with `None` the cluster's.
#[must_use]
pub fn invitation_codes_id(tenant: Option<&Tenant>) -> Vec<u8> {
    match tenant {
        Some(tenant) => format!("{TENANT_CODES}{}", tenant.as_str()).into_bytes(),
        None => b"invitation codes".to_vec(),
    }
}

/// Returns the domain if `id` places a tenant's codes.
fn domain_of(id: &[u8]) -> Option<&str> {
    std::str::from_utf8(id).ok()?.strip_prefix(TENANT_CODES)
}

/// Returns the domains of valid codes in some slots that begin with `from`, and the slot to continue with.
/// It misses the codes that were last written below level 8.
pub async fn domains_with_codes(
    database: &Database,
    epoch: Epoch,
    from: Slot,
    now_ms: i64,
) -> Result<(BTreeSet<String>, Slot), StoreError> {
    let read = database.transact(Access::Read, async |transaction| {
        let until = transaction.admit_rest_of_range(from, epoch, Access::Read).await?;
        transaction.order_by_index().await?;
        let text = format!(
            "SELECT slot, list, code, sealed FROM tim_invitation_code WHERE slot >= ? AND slot < ? \
             ORDER BY slot, list, code LIMIT {CODES_PER_STEP}"
        );
        let rows: Vec<(Slot, RowKey, RowKey, Vec<u8>)> = transaction
            .query(INVITATION_CODE.select(), &text, params![from, until])
            .await?;
        Ok((rows, until))
    });
    let (rows, until) = read.await?;
    // The limit may have cut the last slot, so the next step reads it again.
    let next = match rows.get(CODES_PER_STEP - 1) {
        Some((last, ..)) => Slot(last.0.max(from.0 + 1)),
        None => until,
    };
    let mut domains = BTreeSet::new();
    for (_, list, key, sealed) in rows {
        let domain = domain_if_valid(database, &[&list, &key], sealed, now_ms);
        domains.extend(unless_damaged(domain)?.flatten());
    }
    Ok((domains, next))
}

fn domain_if_valid(
    database: &Database,
    keys: &[&RowKey],
    sealed: Vec<u8>,
    now_ms: i64,
) -> Result<Option<String>, StoreError> {
    let plain = database.open_sealed(place(&INVITATION_CODE, keys), sealed)?;
    let mut fields = Fields(&plain);
    let undecodable = |_| database.undecodable(&INVITATION_CODE);
    let item: Option<(u64, Code)> = fields.required().map_err(undecodable)?;
    let domain: Option<String> = fields.added().map_err(undecodable)?;
    let is_valid = item.is_some_and(|(_, code)| code.is_valid(now_ms));
    Ok(domain.filter(|_| is_valid))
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

    /// Returns what ends if the item of a list is replaced by `after`, or removed.
    fn withdrawal(&self, list: &[u8], after: Option<&Self>) -> Option<Withdrawal>;
}

impl Item for (AccountId, BotWebhook) {
    const TABLE: &'static Table = &BOT_WEBHOOK;
    const ID: fn(&Self) -> &[u8] = |(bot, _)| bot.as_bytes();

    fn withdrawal(&self, _: &[u8], after: Option<&Self>) -> Option<Withdrawal> {
        let (bot, webhook) = self;
        let has_ended = after.is_none_or(|(_, after)| after.secret != webhook.secret);
        let secret = tim_core::placement::hash(webhook.secret.as_bytes());
        has_ended.then(|| Withdrawal::BotWebhook(bot.clone(), secret))
    }
}

impl Item for Code {
    const TABLE: &'static Table = &INVITATION_CODE;
    const ID: fn(&Self) -> &[u8] = |code| &code.hash.0;

    fn withdrawal(&self, list: &[u8], after: Option<&Self>) -> Option<Withdrawal> {
        let used = after.map(|after| after.used);
        (used != Some(self.used)).then(|| Withdrawal::Code {
            list: list.to_vec(),
            hash: self.hash,
            used,
        })
    }
}

/// Each row's version, and its item with a rank that keeps the order. `None` is a deletion in a range that
/// was being copied.
type Rows<T> = BTreeMap<RowKey, (i64, Option<(u64, T)>)>;

fn items<T: Item>(rows: &Rows<T>) -> Vec<T> {
    let ranked = BTreeMap::from_iter(rows.values().filter_map(|(_, item)| item.clone()));
    ranked.into_values().collect()
}

/// Returns a list's items, and moves a packed list into rows.
#[expect(private_bounds, reason = "only the store defines kinds of items")]
pub async fn list_items<T: Item>(database: &Database, epoch: Epoch, id: &[u8]) -> Result<Vec<T>, StoreError> {
    let read = database.transact(Access::Read, async |transaction| {
        transaction.admit_one(id, epoch, Access::Read).await?;
        // In this order, a concurrent move hides no item.
        let packed = read_token(transaction, id, "").await?;
        Ok((packed, item_rows::<T>(transaction, id).await?))
    });
    let (packed, rows) = read.await?;
    let packed = unpack(database, packed.as_ref())?;
    if !packed.is_empty()
        && let Err(error) = change_items::<T>(database, epoch, id, &|items| items).await
    {
        tracing::debug!(%error, "a list is moved into rows later");
    }
    Ok(if packed.is_empty() { items(&rows) } else { packed })
}

/// Changes a list under its lock, and returns the result. `change` may run more than once.
#[expect(private_bounds, reason = "only the store defines kinds of items")]
pub async fn change_items<T: Item>(
    database: &Database,
    epoch: Epoch,
    id: &[u8],
    change: &(dyn Fn(Vec<T>) -> Vec<T> + Send + Sync),
) -> Result<Vec<T>, StoreError> {
    // An empty packed list is its length.
    let emptied = || TokenRow::unused(&[0], i64::MAX);
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(id, epoch, Access::Write).await?;
            let mut lock = lock_token(transaction, id).await?;
            if lock.is_none() && !change(Vec::new()).is_empty() {
                write_token(transaction, id, emptied(), 0).await?;
                lock = lock_token(transaction, id).await?;
            }
            let rows = item_rows(transaction, id).await?;
            let packed: Vec<T> = unpack(database, lock.as_ref())?;
            let Some((_, version)) = lock else {
                return Ok(packed);
            };
            let before = [packed.clone(), items(&rows)].concat();
            let after = change(before.clone());
            if after != before {
                transaction.written.report(&[]).invalidate(Kind::Account, id);
                let kept = BTreeMap::from_iter(after.iter().map(|item| (T::ID(item), item)));
                for item in &before {
                    let withdrawal = item.withdrawal(id, kept.get(T::ID(item)).copied());
                    transaction.withdrawals.extend(withdrawal);
                }
            }
            write_items(transaction, id, rows, &after).await?;
            if !packed.is_empty() {
                write_token(transaction, id, emptied(), version).await?;
            }
            Ok(after)
        })
        .await
}

fn unpack<T: Item>(database: &Database, row: Option<&(TokenRow, i64)>) -> Result<Vec<T>, StoreError> {
    let row = row.filter(|(row, _)| !row.owner.is_empty());
    let items = row.map_or(Ok(Vec::new()), |(row, _)| postcard::from_bytes(&row.owner));
    items.map_err(|_| database.undecodable(&TOKEN))
}

async fn item_rows<T: Item>(transaction: &Transaction, id: &[u8]) -> Result<Rows<T>, StoreError> {
    let (slot, list) = token_key(&transaction.database, id);
    let name = T::TABLE.name;
    let item = T::TABLE.columns[2].name;
    let text = format!("SELECT {item}, sealed, version FROM {name} WHERE slot = ? AND list = ?");
    let values = params![slot, list];
    let mut rows = Rows::new();
    for (key, sealed, version) in transaction.query(T::TABLE.select(), &text, values).await? {
        let item = transaction
            .database
            .decrypt(place(T::TABLE, &[&list, &key]), sealed)?;
        rows.insert(key, (version, item));
    }
    Ok(rows)
}

/// Writes the items that differ from their rows, and removes the rows without an item.
async fn write_items<T: Item>(
    transaction: &mut Transaction,
    id: &[u8],
    mut rows: Rows<T>,
    items: &[T],
) -> Result<(), StoreError> {
    let (slot, list) = token_key(&transaction.database, id);
    let domain = domain_of(id).filter(|_| transaction.database.features().level() >= DOMAIN_LEVEL);
    let row = |key: RowKey, item: Option<(u64, &T)>, version| {
        let keys = [&list, &key];
        let cell = place(T::TABLE, &keys);
        // A deletion's marker must not keep an erased tenant's domain.
        let sealed = if domain.is_some() && item.is_some() {
            transaction.database.encrypt(cell, &(item, domain))?
        } else {
            transaction.database.encrypt(cell, &item)?
        };
        let [list, key, sealed] = [list.to_vec(), key.to_vec(), sealed].map(Cell::Bytes);
        let [slot, version] = [slot.0.into(), version].map(Cell::Number);
        Ok::<_, StoreError>(vec![slot, list, key, sealed, version])
    };
    let last_rank = rows.values().filter_map(|row| Some(row.1.as_ref()?.0)).max();
    let mut written = Vec::new();
    let mut deleted = Vec::new();
    for (new_rank, item) in (last_rank.unwrap_or(0) + 1..).zip(items) {
        let key = transaction.database.keys().token(&[id, T::ID(item)].concat());
        let (version, stored) = rows.remove(&key).unwrap_or_default();
        if stored.as_ref().is_none_or(|(_, stored)| stored != item) {
            let rank = stored.map_or(new_rank, |(rank, _)| rank);
            written.push(row(key, Some((rank, item)), version + 1)?);
        }
    }
    for (key, (version, stored)) in rows {
        if transaction.may_delete(slot) {
            deleted.push(row(key, None, version)?);
        } else if stored.is_some() {
            written.push(row(key, None, version + 1)?);
        }
    }
    transaction.delete_unchanged(T::TABLE, &deleted).await?;
    transaction
        .write(T::TABLE, written, OnConflict::Upsert)
        .await
        .map(drop)
}
