//! Accounts. A row is found by the keyed hash of the ID, and holds the encrypted credential and profile.

mod address;
mod bulk;
mod devices;
mod digest;
mod domains;
mod encryption_keys;
mod identities;
mod profile;
mod record;
mod votes;

use serde::{Deserialize, Serialize};
use tim_core::border::account::{CredentialChange, NameBinding, Stamps};
use tim_core::id::{AccountId, Epoch};
use tim_core::placement;

use crate::admit::Admitted;
use crate::column::{KeyedId, RowSlot, Sealed};
use crate::contents::Fields;
use crate::entity::{self, ACCOUNT};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::seal::Place;
use crate::store::Database;
use crate::transaction::Transaction;

pub use address::ADDRESS_CREDENTIAL;
pub(crate) use devices::decode_devices;
pub use devices::{DeviceAccess, DeviceChange};
pub use digest::AccountDigest;
pub(crate) use domains::unless_damaged;
pub use domains::{AccountPosition, ScannedAccount};
pub use encryption_keys::PutKeys;
pub use identities::IdentityAccounts;
pub use profile::ProfileUpdate;
pub use record::Merged;

/// The password hash of a bot account. No password matches it, and no user can store it.
pub const BOT_CREDENTIAL: &str = "*bot";

/// A stored account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    pub id: AccountId,
    /// The password hash as a PHC string.
    pub password_hash: String,
    /// The creation time in Unix nanoseconds.
    pub created_ns: i64,
    /// The encoded [profile](tim_core::border::account::profile). Empty for a new account. [`Database::update_profile`] changes
    /// its fields; any other change counts as a write to all of them.
    pub profile: Vec<u8>,
    /// When its sessions and login tokens were last revoked, in Unix milliseconds; 0 if never.
    pub revoked_ms: i64,
    /// The login name that it belongs to. `None` if names are IDs, or until the first login of an account created without a name.
    pub name: Option<NameBinding>,
    /// The login domain, which is its tenant. `None` for the default domain, or if none has been recorded.
    pub domain: Option<String>,
}

/// A value that rises whenever an account's access is revoked. A session or login token records the stamp under which it was
/// granted and is revoked once the account has a higher one. No clock takes part in that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SecurityStamp(i64);

impl SecurityStamp {
    /// Includes the creation time, so that an external ID that is deleted and returns does not revive its old tokens.
    fn of(created_ns: i64, revoked_ms: i64) -> Self {
        Self(revoked_ms.max(created_ns / 1_000_000))
    }

    /// Returns whether it seems to date from after a Unix time in seconds. Clocks differ, so this must not grant access.
    #[must_use]
    pub fn is_after(self, seconds: u64) -> bool {
        self.0 / 1_000 > seconds.cast_signed()
    }
}

impl Account {
    /// Returns the current security stamp.
    #[must_use]
    pub fn security_stamp(&self) -> SecurityStamp {
        SecurityStamp::of(self.created_ns, self.revoked_ms)
    }

    /// Raises the security stamp, even if `now_ms` comes from a clock that is behind.
    pub fn revoke_access(&mut self, now_ms: i64) {
        self.revoked_ms = now_ms.max(self.security_stamp().0.saturating_add(1));
    }
}

/// The result of looking up an account ID.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum AccountRow {
    #[default]
    Missing,
    Deleted,
    There(Account),
}

impl AccountRow {
    /// Returns the account unless it is missing or deleted.
    #[must_use]
    pub fn account(&self) -> Option<&Account> {
        match self {
            Self::There(account) => Some(account),
            Self::Missing | Self::Deleted => None,
        }
    }
}

/// The result of [`Database::create_account`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Created {
    New,
    /// The ID belongs to an existing, deleted or lost account. Nothing was changed.
    Exists,
}

/// An account with the parts of its row that only the store uses.
#[derive(Debug, Clone)]
struct Stored {
    account: Account,
    /// Absent until the account changes in a cluster that replicates.
    stamps: Option<Stamps>,
    version: i64,
}

/// The encrypted credential. `revoked_ms` follows it in rows that have been revoked; older nodes ignore those bytes.
/// The stamps, the name binding and the domain come last. A node that does not know a field drops it when it rewrites the row.
#[derive(Serialize, Deserialize)]
struct Credential {
    id: AccountId,
    password_hash: String,
    created_ns: i64,
}

/// The credential, `revoked_ms`, the stamps, the name binding and the domain.
type CredentialFields = (
    Credential,
    i64,
    Option<Stamps>,
    Option<NameBinding>,
    Option<String>,
);

impl Credential {
    fn encode(account: &Account, stamps: Option<&Stamps>) -> postcard::Result<Vec<u8>> {
        let credential = Self {
            id: account.id.clone(),
            password_hash: account.password_hash.clone(),
            created_ns: account.created_ns,
        };
        match (account.revoked_ms, stamps) {
            (revoked_ms, stamps) if account.domain.is_some() => {
                postcard::to_stdvec(&(credential, revoked_ms, stamps, account.name, &account.domain))
            }
            (revoked_ms, stamps) if account.name.is_some() => {
                postcard::to_stdvec(&(credential, revoked_ms, stamps, account.name))
            }
            (0, None) => postcard::to_stdvec(&credential),
            (revoked_ms, None) => postcard::to_stdvec(&(credential, revoked_ms)),
            (revoked_ms, stamps) => postcard::to_stdvec(&(credential, revoked_ms, stamps)),
        }
    }

    fn decode(plain: &[u8]) -> postcard::Result<CredentialFields> {
        let mut fields = Fields(plain);
        Ok((
            fields.required()?,
            fields.added()?,
            fields.added()?,
            fields.added()?,
            fields.added()?,
        ))
    }
}

impl Database {
    /// Creates an account. Of concurrent attempts, one succeeds.
    ///
    /// # Errors
    /// [`StoreError::RepairPending`] while the ID may be that of a lost account, whose conversations the new one would inherit.
    pub async fn create_account(&self, epoch: Epoch, account: &Account) -> Result<Created, StoreError> {
        let row = &self.account_row(account, None, 1)?;
        self.transact(Access::Write, async |transaction| {
            transaction
                .admit_one(account.id.as_bytes(), epoch, Access::Write)
                .await?;
            if transaction.rewind_epoch() > 0 && account.password_hash != ADDRESS_CREDENTIAL {
                transaction.check_repaired().await?;
                // An account without a password comes from an issuer, which gives an ID to the same person again.
                if !account.password_hash.is_empty() && transaction.is_reserved(&account.id).await? {
                    return Ok(Created::Exists);
                }
            }
            let made = transaction.insert_absent(vec![row.clone()]).await?;
            if made == 1 {
                transaction
                    .index_subjects(Vec::from_iter(self.index_row_of(account, 1)))
                    .await?;
                transaction.erase_vote(&account.id).await?;
                transaction.owe_account(&account.id, None).await?;
            }
            Ok(if made == 1 { Created::New } else { Created::Exists })
        })
        .await
    }

    /// Returns an account unless it is missing or deleted.
    pub async fn find_account(
        &self,
        epoch: Epoch,
        account: &AccountId,
    ) -> Result<Option<Account>, StoreError> {
        self.read(async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Read)
                .await?;
            let found = transaction.account(account, "").await?;
            Ok(found.map(|stored| stored.account))
        })
        .await
    }

    /// Returns whether an account has been deleted or is being deleted.
    pub async fn is_deleted(&self, epoch: Epoch, account: &AccountId) -> Result<bool, StoreError> {
        let key = self.keys().account(account);
        let slot = placement::slot(account.as_bytes()).0 as i32;
        self.read(async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Read)
                .await?;
            let text = "SELECT 1 FROM tim_account WHERE slot = ? AND account = ? AND LENGTH(credential) = 0";
            let values = vec![slot.into(), key.to_vec().into()];
            let rows = transaction.rows(ACCOUNT.select(), text, values).await?;
            Ok(!rows.is_empty())
        })
        .await
    }

    /// Returns the row of each account, including deleted ones, in one query.
    pub async fn find_accounts(
        &self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<AccountRow>>, StoreError> {
        self.read(async |transaction| transaction.accounts(accounts).await)
            .await
    }

    /// Returns the security stamps of accounts in one query, without reading their profiles. An account that is missing or
    /// deleted has none.
    pub async fn security_stamps(
        &self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<Option<SecurityStamp>>>, StoreError> {
        self.read(async |transaction| transaction.security_stamps(accounts).await)
            .await
    }

    /// Changes an account under its row lock, so that no concurrent change is lost. `change` returns whether there is
    /// anything to write. Returns the account afterwards, or `None` if it does not exist.
    pub async fn change_account(
        &self,
        epoch: Epoch,
        account: &AccountId,
        change: &(dyn Fn(&mut Account) -> bool + Send + Sync),
    ) -> Result<Option<Account>, StoreError> {
        self.change_account_as(epoch, account, CredentialChange::Password, change)
            .await
    }

    /// Like [`Self::change_account`], but states what a different hash means. That decides between concurrent changes
    /// in several data centres.
    pub async fn change_account_as(
        &self,
        epoch: Epoch,
        account: &AccountId,
        kind: CredentialChange,
        change: &(dyn Fn(&mut Account) -> bool + Send + Sync),
    ) -> Result<Option<Account>, StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Write)
                .await?;
            let Some(before) = transaction.account(account, transaction.row_lock()).await? else {
                return Ok(None);
            };
            let mut after = before.account.clone();
            if change(&mut after) {
                transaction.write_change(&before, &after, kind).await?;
            }
            Ok(Some(after))
        })
        .await
    }

    fn account_row(
        &self,
        account: &Account,
        stamps: Option<&Stamps>,
        version: i64,
    ) -> Result<entity::Account, StoreError> {
        let key = self.keys().account(&account.id);
        let credential =
            Credential::encode(account, stamps).map_err(|_| self.corrupt(&ACCOUNT, "encoding failed"))?;
        let seal = |column, plain: &[u8]| {
            let place = Place {
                table: &ACCOUNT,
                column,
                keys: &[&key],
            };
            self.seal(place, plain)
        };
        Ok(entity::Account {
            slot: RowSlot(placement::slot(account.id.as_bytes())),
            account: KeyedId(key),
            credential: seal("credential", &credential)?,
            profile: seal("profile", &account.profile)?,
            version,
        })
    }

    /// Decrypts an account's columns. Returns `None` if the account is deleted.
    fn opened_account(
        &self,
        key: &RowKey,
        (credential, profile, version): (Sealed, Sealed, i64),
    ) -> Result<Option<Stored>, StoreError> {
        let Some((credential, revoked_ms, stamps, name, domain)) =
            self.decrypt_credential(key, credential)?
        else {
            return Ok(None);
        };
        let place = Place {
            table: &ACCOUNT,
            column: "profile",
            keys: &[key],
        };
        let account = Account {
            id: credential.id,
            password_hash: credential.password_hash,
            created_ns: credential.created_ns,
            profile: self.open_sealed(place, profile)?,
            revoked_ms,
            name,
            domain,
        };
        Ok(Some(Stored {
            account,
            stamps,
            version,
        }))
    }

    /// Decrypts both columns. Returns `None` if the account is deleted or damaged.
    pub(crate) fn account_with_profile(
        &self,
        key: &RowKey,
        credential: Sealed,
        profile: Sealed,
    ) -> Result<Option<Account>, StoreError> {
        let stored = unless_damaged(self.opened_account(key, (credential, profile, 0)))?;
        Ok(stored.flatten().map(|stored| stored.account))
    }

    /// Decrypts a credential column. Returns `None` if the account is deleted or damaged.
    pub(crate) fn account_without_profile(
        &self,
        key: &RowKey,
        sealed: Vec<u8>,
    ) -> Result<Option<Account>, StoreError> {
        let fields = unless_damaged(self.decrypt_credential(key, sealed))?.flatten();
        Ok(fields.map(|(credential, revoked_ms, _, name, domain)| Account {
            id: credential.id,
            password_hash: credential.password_hash,
            created_ns: credential.created_ns,
            profile: Vec::new(),
            revoked_ms,
            name,
            domain,
        }))
    }

    fn decrypt_credential(
        &self,
        key: &RowKey,
        sealed: Vec<u8>,
    ) -> Result<Option<CredentialFields>, StoreError> {
        if sealed.is_empty() {
            return Ok(None);
        }
        let place = Place {
            table: &ACCOUNT,
            column: "credential",
            keys: &[key],
        };
        Credential::decode(&self.open_sealed(place, sealed)?)
            .map(Some)
            .map_err(|_| self.undecodable(&ACCOUNT))
    }
}

impl Transaction {
    async fn security_stamps(
        &mut self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<Option<SecurityStamp>>>, StoreError> {
        let wanted = self.database.wanted_accounts(accounts);
        let (rows, mut found) = self.admit_rows(&wanted, &ACCOUNT, "t.credential", "").await?;
        for (place, credential) in rows {
            let opened = self
                .database
                .decrypt_credential(&wanted[place].keys[0], credential)?;
            found[place] = Ok(opened
                .map(|(credential, revoked_ms, ..)| SecurityStamp::of(credential.created_ns, revoked_ms)));
        }
        Ok(found)
    }

    async fn account(&self, id: &AccountId, suffix: &str) -> Result<Option<Stored>, StoreError> {
        let (slot, key) = (placement::slot(id.as_bytes()), self.database.keys().account(id));
        let row = self.find_with::<entity::Account>((slot, key), suffix).await?;
        let columns = row.map(|row| (row.credential, row.profile, row.version));
        columns.map_or(Ok(None), |columns| self.database.opened_account(&key, columns))
    }

    async fn accounts(
        &mut self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<AccountRow>>, StoreError> {
        let wanted = self.database.wanted_accounts(accounts);
        let columns = "t.credential, t.profile, t.version";
        let (rows, mut found) = self.admit_rows(&wanted, &ACCOUNT, columns, "").await?;
        for (place, columns) in rows {
            let account = self.database.opened_account(&wanted[place].keys[0], columns)?;
            found[place] =
                Ok(account.map_or(AccountRow::Deleted, |stored| AccountRow::There(stored.account)));
        }
        Ok(found)
    }
}
