//! An account's row. It is found by the keyed hash of the ID, and holds the encrypted credential and profile.
//!
//! Changes involve other tables too, so they are in [`crate::account`].

use serde::{Deserialize, Serialize};
use tim_core::border::account::{NameBinding, Provenance, Stamps};
use tim_core::id::{AccountId, Slot};
use tim_core::placement::{self, SLOT_COUNT};

use crate::sql::column::{KeyedId, RowSlot, Sealed};
use crate::sql::contents::{Fields, unless_damaged};
use crate::sql::entity::{self, ACCOUNT};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::seal::Place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// The password hash of an address's account. No password matches it.
pub const ADDRESS_CREDENTIAL: &str = "*address";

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
    /// The encoded [profile](tim_core::border::account::profile). Empty for a new account.
    /// [`crate::account::update_profile`] changes its fields; any other change counts as a write to all of
    /// them.
    pub profile: Vec<u8>,
    /// When its sessions and login tokens were last revoked, in Unix milliseconds; 0 if never.
    pub revoked_ms: i64,
    /// The login name that it belongs to. `None` if names are IDs, or until the first login of an account
    /// created without a name.
    pub name: Option<NameBinding>,
    /// The login domain, which is its tenant. `None` for the default domain, or if none has been recorded.
    pub domain: Option<String>,
    /// Who created it. Writers pass it through [`Provenance::at`].
    pub provenance: Provenance,
}

/// A value that rises whenever an account's access is revoked. A session or login token records the stamp
/// under which it was granted and is revoked once the account has a higher one. No clock takes part in that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SecurityStamp(pub(crate) i64);

impl SecurityStamp {
    /// Includes the creation time, so that an external ID that is deleted and returns does not revive its old
    /// tokens.
    pub(crate) fn of(created_ns: i64, revoked_ms: i64) -> Self {
        Self(revoked_ms.max(created_ns / 1_000_000))
    }

    /// Returns the number for records that cannot hold this type. It orders stamps, and is no reliable time.
    #[must_use]
    pub fn as_millis(self) -> i64 {
        self.0
    }

    /// Returns the input for a key that must change with the stamp.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 8] {
        self.0.to_be_bytes()
    }

    /// Returns whether it seems to date from after a Unix time in seconds. Clocks differ, so this must not
    /// grant access.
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

/// An account with the parts of its row that only the store uses.
#[derive(Debug, Clone)]
pub(crate) struct Stored {
    pub(crate) account: Account,
    /// Absent until the account changes in a cluster that replicates.
    pub(crate) stamps: Option<Stamps>,
    pub(crate) version: i64,
}

/// The encrypted credential. `revoked_ms` follows it in rows that have been revoked; older nodes ignore those
/// bytes. The stamps, the name binding, the domain and the provenance come last. A node that does not know a
/// field drops it when it rewrites the row.
#[derive(Serialize, Deserialize)]
pub(crate) struct Credential {
    pub(crate) id: AccountId,
    pub(crate) password_hash: String,
    pub(crate) created_ns: i64,
}

/// The credential, `revoked_ms`, the stamps, the name binding, the domain and the provenance.
type CredentialFields = (
    Credential,
    i64,
    Option<Stamps>,
    Option<NameBinding>,
    Option<String>,
    Provenance,
);

impl Credential {
    fn encode(account: &Account, stamps: Option<&Stamps>) -> postcard::Result<Vec<u8>> {
        let credential = Self {
            id: account.id.clone(),
            password_hash: account.password_hash.clone(),
            created_ns: account.created_ns,
        };
        match (account.revoked_ms, stamps) {
            (revoked_ms, stamps) if account.provenance != Provenance::Unknown => {
                let added = (account.name, &account.domain, account.provenance);
                postcard::to_stdvec(&(credential, revoked_ms, stamps, added))
            }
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
            fields.added()?,
        ))
    }
}

/// A place in the order of all accounts, which is the same in every database. The default is the beginning.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AccountPosition {
    pub slot: Slot,
    /// The key of a row.
    pub key: [u8; 16],
}

impl AccountPosition {
    /// Returns the text with which a client continues a list.
    #[must_use]
    pub fn token(self) -> String {
        format!("{:x}-{:x}", self.slot.0, u128::from_be_bytes(self.key))
    }

    /// Parses the result of [`Self::token`].
    #[must_use]
    pub fn from_token(token: &str) -> Option<Self> {
        let (slot, key) = token.split_once('-')?;
        let slot = u32::from_str_radix(slot, 16)
            .ok()
            .filter(|slot| *slot < SLOT_COUNT)?;
        Some(Self {
            slot: Slot(slot),
            key: u128::from_str_radix(key, 16).ok()?.to_be_bytes(),
        })
    }
}

pub(crate) fn encode(
    database: &Database,
    account: &Account,
    stamps: Option<&Stamps>,
    version: i64,
) -> Result<entity::Account, StoreError> {
    let key = database.keys().account(&account.id);
    let credential =
        Credential::encode(account, stamps).map_err(|_| database.corrupt(&ACCOUNT, "encoding failed"))?;
    let seal = |column, plain: &[u8]| {
        let place = Place {
            table: &ACCOUNT,
            column,
            keys: &[&key],
        };
        database.seal(place, plain)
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
pub(crate) fn decode(
    database: &Database,
    key: &RowKey,
    (credential, profile, version): (Sealed, Sealed, i64),
) -> Result<Option<Stored>, StoreError> {
    let Some((credential, revoked_ms, stamps, name, domain, provenance)) =
        decrypt_credential(database, key, credential)?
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
        profile: database.open_sealed(place, profile)?,
        revoked_ms,
        name,
        domain,
        provenance,
    };
    Ok(Some(Stored {
        account,
        stamps,
        version,
    }))
}

/// Decrypts both columns. Returns `None` if the account is deleted or damaged.
pub(crate) fn decode_with_profile(
    database: &Database,
    key: &RowKey,
    credential: Sealed,
    profile: Sealed,
) -> Result<Option<Account>, StoreError> {
    let stored = unless_damaged(decode(database, key, (credential, profile, 0)))?;
    Ok(stored.flatten().map(|stored| stored.account))
}

/// Decrypts a credential column. Returns `None` if the account is deleted or damaged.
pub(crate) fn decode_without_profile(
    database: &Database,
    key: &RowKey,
    sealed: Vec<u8>,
) -> Result<Option<Account>, StoreError> {
    let fields = unless_damaged(decrypt_credential(database, key, sealed))?.flatten();
    Ok(
        fields.map(|(credential, revoked_ms, _, name, domain, provenance)| Account {
            id: credential.id,
            password_hash: credential.password_hash,
            created_ns: credential.created_ns,
            profile: Vec::new(),
            revoked_ms,
            name,
            domain,
            provenance,
        }),
    )
}

pub(crate) fn decrypt_credential(
    database: &Database,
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
    Credential::decode(&database.open_sealed(place, sealed)?)
        .map(Some)
        .map_err(|_| database.undecodable(&ACCOUNT))
}

pub(crate) async fn find(
    transaction: &Transaction,
    id: &AccountId,
    suffix: &str,
) -> Result<Option<Stored>, StoreError> {
    let slot = placement::slot(id.as_bytes());
    let key = transaction.database.keys().account(id);
    let row = transaction
        .find_with::<entity::Account>((slot, key), suffix)
        .await?;
    let columns = row.map(|row| (row.credential, row.profile, row.version));
    columns.map_or(Ok(None), |columns| decode(&transaction.database, &key, columns))
}
