//! The newest host record of each address, and the local accounts that own the addresses that this cluster
//! hosts.
//!
//! An address has one row in its own slot. Its owner has a *claim* in the owner's slot, which is written
//! first. Either counts as ownership only together with the other.

mod hosting;

pub use hosting::{Confirmation, Epochs, Guest, Hosting, HostingState, Owner, Standby, StandbyState};

use serde::{Deserialize, Serialize};
use tim_core::id::{AccountId, Epoch};
use tim_core::placement;
use tim_federation::{Address, HostRecord, Signed};

use crate::sql::admit::Admitted;
use crate::sql::column::{Flag, KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::entity::{self, HOST};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::Place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::system::job::{KeyCursor, Scanned};
use crate::tables::hosting_task::{self, Task, Work};

/// The most addresses that [`hosted_addresses`] returns.
pub const HOSTED_PAGE: usize = 500;

/// Changes an address's row and returns the work to queue. It may run more than once.
pub type QueuingChange<'a> = &'a (dyn Fn(&mut Option<Host>) -> Vec<Work> + Send + Sync);

/// This cluster's row for an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host {
    /// The newest host record.
    pub record: Signed<HostRecord>,
    /// Present if this cluster hosts the address.
    pub hosting: Option<Hosting>,
}

impl Host {
    /// Returns the local account that owns the address.
    #[must_use]
    pub fn account(&self) -> Option<&AccountId> {
        match &self.hosting.as_ref()?.owner {
            Owner::Account(account) => Some(account),
            Owner::Partner(_) => None,
        }
    }

    /// Returns the terms on which this cluster hosts the address for a partner.
    #[must_use]
    pub fn guest(&self) -> Option<&Guest> {
        match &self.hosting.as_ref()?.owner {
            Owner::Account(_) => None,
            Owner::Partner(guest) => Some(guest),
        }
    }

    /// See [`Confirmation::is_retired`].
    #[must_use]
    pub fn is_retired(&self) -> bool {
        self.guest().is_some_and(|guest| guest.confirmation.is_retired)
    }

    /// Returns the address's standby, unless the record has dropped it.
    #[must_use]
    pub fn standby(&self) -> Option<&Standby> {
        let standby = self.hosting.as_ref()?.standby.as_ref();
        standby.filter(|standby| self.record.hosts.contains(&standby.cluster))
    }
}

/// An address before and after [`change`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostChange {
    /// `None` if the address was unknown.
    pub before: Option<Host>,
    /// The committed result.
    pub after: Option<Host>,
}

impl HostChange {
    /// Returns whether the change has stored a first or a newer record.
    #[must_use]
    pub fn has_new_record(&self) -> bool {
        self.before.as_ref().map(|host| &host.record) != self.after.as_ref().map(|host| &host.record)
    }

    /// Returns the work that follows if a hosted address has a new record, or if its hosting has begun.
    fn announcement(&self) -> Option<Work> {
        self.after.as_ref()?.hosting.as_ref()?;
        let before = self.before.as_ref();
        let is_new = self.has_new_record() || before.is_none_or(|host| host.hosting.is_none());
        let former = before.map(|host| host.record.hosts.clone()).unwrap_or_default();
        is_new.then_some(Work::Changed { former })
    }
}

/// A local account's claim to an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub address: Address,
    /// When it was claimed, in Unix milliseconds.
    pub since_ms: i64,
}

#[derive(Serialize, Deserialize)]
enum Contents {
    Address(Vec<u8>, Option<(AccountId, HostingState)>),
    /// A released claim keeps its row, so that a repartition sees a higher version.
    Owner(Option<Claim>),
    /// A guest, or an address with a standby.
    Partnered(Vec<u8>, Box<Hosting>),
}

impl Contents {
    fn of(host: &Host) -> Self {
        let record = host.record.to_stored();
        match host.hosting.clone() {
            None => Self::Address(record, None),
            Some(Hosting {
                owner: Owner::Account(owner),
                state,
                standby: None,
            }) => Self::Address(record, Some((owner, state))),
            Some(hosting) => Self::Partnered(record, Box::new(hosting)),
        }
    }

    fn guest(&self) -> Option<&Guest> {
        match self {
            Self::Partnered(_, hosting) => match &hosting.owner {
                Owner::Partner(guest) => Some(guest),
                Owner::Account(_) => None,
            },
            Self::Address(..) | Self::Owner(_) => None,
        }
    }

    fn standby(&self) -> Option<&Standby> {
        match self {
            Self::Partnered(_, hosting) => hosting.standby.as_ref(),
            Self::Address(..) | Self::Owner(_) => None,
        }
    }

    fn decode(plain: &[u8]) -> postcard::Result<Self> {
        let mut fields = Fields(plain);
        let mut contents = fields.required()?;
        if let Self::Partnered(_, hosting) = &mut contents {
            match (&mut hosting.owner, &mut hosting.standby) {
                (Owner::Partner(guest), _) => guest.confirmation = fields.added()?,
                (Owner::Account(_), Some(standby)) => standby.epochs = fields.added()?,
                (Owner::Account(_), None) => {}
            }
        }
        Ok(contents)
    }

    fn is_hosted(&self) -> bool {
        matches!(self, Self::Address(_, Some(_)) | Self::Partnered(..))
    }
}

fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &HOST,
        column: "sealed",
        keys,
    }
}

/// Returns the row of each address, given as its account, in one query.
pub async fn find_many(
    database: &Database,
    addresses: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<Option<Host>>>, StoreError> {
    let wanted = &database.wanted_accounts(addresses);
    database
        .read(async |transaction| {
            let (rows, mut found) = transaction.admit_rows(wanted, &HOST, "t.sealed", "").await?;
            for (index, sealed) in rows {
                found[index] = Ok(host_of(
                    database,
                    host_contents(database, &wanted[index].keys[0], sealed)?,
                )?);
            }
            Ok(found)
        })
        .await
}

/// Changes an address's row under its lock. The stored record is kept unless the new one supersedes it, and a
/// row is never removed.
pub async fn change(
    database: &Database,
    epoch: Epoch,
    address: &Address,
    change: &(dyn Fn(&mut Option<Host>) + Send + Sync),
) -> Result<HostChange, StoreError> {
    let change = |host: &mut Option<Host>| {
        change(host);
        Vec::new()
    };
    change_queuing(database, epoch, address, &change).await
}

/// Like [`change`], and queues the work that `change` returns in the same transaction. It must be of
/// kinds that are stored with the address. A new record of a hosted address also queues [`Work::Changed`].
pub async fn change_queuing(
    database: &Database,
    epoch: Epoch,
    address: &Address,
    change: QueuingChange<'_>,
) -> Result<HostChange, StoreError> {
    let id = &address.account();
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Write).await?;
            let (contents, version) = host_row(transaction, id, transaction.row_lock()).await?.unzip();
            let before = contents.map_or(Ok(None), |contents| host_of(database, contents))?;
            let mut after = before.clone();
            let mut work = change(&mut after);
            let mut after = after.filter(|host| host.record.address == *address);
            if let Some(before) = &before {
                let after = after.get_or_insert_with(|| before.clone());
                if !after.record.supersedes(Some(&before.record)) {
                    after.record.clone_from(&before.record);
                }
            }
            if let Some(host) = after.as_ref().filter(|_| after != before) {
                write_host_row(transaction, id, &Contents::of(host), version).await?;
            }
            let changed = HostChange { before, after };
            work.extend(changed.announcement());
            let tasks: Vec<Task> = work.into_iter().map(|work| work.of(*address)).collect();
            hosting_task::queue_in(transaction, &tasks).await?;
            Ok(changed)
        })
        .await
}

/// Returns a local account's claim.
pub async fn claim(
    database: &Database,
    epoch: Epoch,
    owner: &AccountId,
) -> Result<Option<Claim>, StoreError> {
    database
        .read(async |transaction| {
            transaction
                .admit_one(owner.as_bytes(), epoch, Access::Read)
                .await?;
            let claim = match host_row(transaction, owner, "").await? {
                Some((Contents::Owner(claim), _)) => claim,
                _ => None,
            };
            Ok(claim)
        })
        .await
}

/// Replaces a local account's claim if it equals `expected`. Returns the claim afterwards. Safe to repeat.
pub async fn replace_claim(
    database: &Database,
    epoch: Epoch,
    owner: &AccountId,
    expected: Option<Claim>,
    claim: Option<Claim>,
) -> Result<Option<Claim>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(owner.as_bytes(), epoch, Access::Write)
                .await?;
            let (current, version) = match host_row(transaction, owner, transaction.row_lock()).await? {
                Some((Contents::Owner(current), version)) => (current, Some(version)),
                Some((Contents::Address(..) | Contents::Partnered(..), _)) => return Ok(None),
                None => (None, None),
            };
            if current != expected || current == claim {
                return Ok(current);
            }
            write_host_row(transaction, owner, &Contents::Owner(claim), version).await?;
            Ok(claim)
        })
        .await
}

/// Returns the next [`HOSTED_PAGE`] addresses that this cluster hosts, in any state.
pub async fn hosted_addresses(
    database: &Database,
    after: Option<KeyCursor>,
) -> Result<Vec<Scanned<Host>>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let (_, key) = KeyCursor::bounds(after);
            let mut values = params![key];
            let served = transaction.and_served(&mut values).await?;
            let text = format!(
                "SELECT slot, account, sealed FROM tim_host WHERE hosted = 1 AND account > ?{served} \
                 ORDER BY hosted, account LIMIT {HOSTED_PAGE}"
            );
            let mut hosts = Vec::new();
            for (slot, key, sealed) in transaction.query(HOST.select(), &text, values).await? {
                let host =
                    host_contents(database, &key, sealed).and_then(|contents| host_of(database, contents));
                hosts.extend(host.transpose().map(|host| Scanned::new(slot, key, host)));
            }
            Ok(hosts)
        })
        .await
}

/// Returns how many addresses this cluster hosts in this database.
pub async fn count_hosted(database: &Database) -> Result<u64, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let mut values = Vec::new();
            let served = transaction.and_served(&mut values).await?;
            let text = format!("SELECT COUNT(*) FROM tim_host WHERE hosted = 1{served}");
            transaction.number(&HOST, &text, values).await
        })
        .await
}

fn host_contents(database: &Database, key: &RowKey, sealed: Sealed) -> Result<Contents, StoreError> {
    let plain = database.open_sealed(place(&[key]), sealed)?;
    Contents::decode(&plain).map_err(|_| database.undecodable(&HOST))
}

fn host_of(database: &Database, contents: Contents) -> Result<Option<Host>, StoreError> {
    let (record, hosting) = match contents {
        Contents::Address(record, owned) => {
            (record, owned.map(|(owner, state)| Hosting::owned(owner, state)))
        }
        Contents::Partnered(record, hosting) => (record, Some(*hosting)),
        Contents::Owner(_) => return Ok(None),
    };
    let record = Signed::from_stored(&record).map_err(|_| database.undecodable(&HOST))?;
    Ok(Some(Host { record, hosting }))
}

/// Returns the address that an account is, if this cluster hosts it. A local account costs no query.
pub(crate) async fn hosted_address(
    transaction: &Transaction,
    id: &AccountId,
) -> Result<Option<Address>, StoreError> {
    let Some(address) = Address::of(id).filter(|_| transaction.database.is_federated()) else {
        return Ok(None);
    };
    let row = host_row(transaction, id, "").await?;
    Ok(row.filter(|(contents, _)| contents.is_hosted()).map(|_| address))
}

/// Returns a row's contents and version.
async fn host_row(
    transaction: &Transaction,
    id: &AccountId,
    lock: &str,
) -> Result<Option<(Contents, i64)>, StoreError> {
    let key = transaction.database.keys().account(id);
    let slot = placement::slot(id.as_bytes());
    let row = transaction.find_with::<entity::Host>((slot, key), lock).await?;
    row.map(|row| {
        Ok((
            host_contents(&transaction.database, &key, row.sealed)?,
            row.version,
        ))
    })
    .transpose()
}

/// Replaces the locked row of version `previous`, or inserts the first.
async fn write_host_row(
    transaction: &mut Transaction,
    id: &AccountId,
    contents: &Contents,
    previous: Option<i64>,
) -> Result<(), StoreError> {
    let database = &transaction.database;
    let key = database.keys().account(id);
    let sealed = match (contents.guest(), contents.standby()) {
        (Some(guest), _) => database.encrypt(place(&[&key]), &(contents, guest.confirmation))?,
        (_, Some(standby)) => database.encrypt(place(&[&key]), &(contents, standby.epochs))?,
        _ => database.encrypt(place(&[&key]), contents)?,
    };
    let row = entity::Host {
        slot: RowSlot(placement::slot(id.as_bytes())),
        account: KeyedId(key),
        hosted: Flag(contents.is_hosted()),
        sealed,
        version: previous.map_or(1, |version| version + 1),
    };
    match previous {
        None => transaction.insert_new(vec![row]).await,
        Some(_) => transaction.upsert(vec![row]).await,
    }
}

/// Queues the replication of a hosted address's account to its other host. It ignores all other accounts.
pub(crate) async fn queue_sync(transaction: &mut Transaction, account: &AccountId) -> Result<(), StoreError> {
    let address = hosted_address(transaction, account).await?;
    let task = address.map(|address| Work::Sync.of(address));
    hosting_task::queue_in(transaction, task.as_slice()).await
}
