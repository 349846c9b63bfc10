//! The source of users: the cluster's own accounts, any name, or an external user database.
//!
//! An external user gets a local row without a password at its first login, or when a backend sets its
//! profile. Profiles, deletion and all other features then work as for local accounts.
//!
//! The source may also decide who may message whom. The sender's node then pre-authorises each message, as it
//! does for one within a room, and caches the decision briefly. An external database may define room
//! membership too; see [`rooms`].

mod alignment;
mod external;
mod lists;
mod rooms;

use super::{Accounts, LoginName};
use crate::error::Error;
use crate::listing::list_both;
use external::ExternalDatabase;
use rooms::KnownRooms;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_config::NodeConfig;
use tim_core::conversation::may_send_preauthorised;
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_node_runtime::clock;
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::health::HealthRegistry;
use tim_store::{Account, Created};
use tim_wire::TimAuth;

/// Maximum pairs of accounts with a cached decision.
const PERMISSIONS_MAX: u64 = 100_000;
/// Lifetime of a cached decision when friendship is not required. The conversation's home enforces a newer
/// block.
const PERMISSION_TTL: Duration = Duration::from_secs(10);

/// The source of users.
#[derive(Debug)]
pub enum Users {
    /// The cluster's own accounts. The cache is present if non-friends may message each other in any tenant.
    Own(Option<Permissions>),
    /// Any name may log in without a password.
    Anyone(Permissions),
    /// An external user database.
    Database(Box<ExternalDatabase>, Permissions, KnownRooms),
}

/// Cached decisions on who may message whom, including refusals.
#[derive(Debug)]
pub struct Permissions(ExpiringCache<(AccountId, AccountId), Option<Error>>);

impl Permissions {
    fn kept(kept: Duration) -> Self {
        Self(ExpiringCache::new(PERMISSIONS_MAX, kept))
    }
}

/// The result of looking up a login.
pub(super) enum Found {
    /// The login is authenticated.
    Account(AccountId),
    /// The password must still be verified against this hash.
    Stored(AccountId, String),
    Unknown,
}

impl Users {
    pub(super) fn new(config: &NodeConfig, health: &Arc<HealthRegistry>) -> Self {
        match config.accounts.users {
            tim_config::Users::Own => {
                let mut tenants = config.tenants.list.iter();
                let strangers_may_write = config.accounts.strangers_may_write
                    || tenants.any(|tenant| tenant.allow_non_friend_messages == Some(true));
                Self::Own(strangers_may_write.then(|| Permissions::kept(PERMISSION_TTL)))
            }
            tim_config::Users::Anyone => {
                tracing::warn!(
                    "accounts.users is \"anyone\": any client that can reach this node can log in under any name without a password"
                );
                Self::Anyone(Permissions::kept(PERMISSION_TTL))
            }
            tim_config::Users::Database => {
                let database = &config.accounts.database;
                let kept = Duration::from_millis(database.remembered_millis);
                let external = ExternalDatabase::new(database, Arc::clone(health));
                let rooms = KnownRooms::kept(kept);
                Self::Database(Box::new(external), Permissions::kept(kept), rooms)
            }
        }
    }

    /// Checks the configured statements of an external user database. Fails if one is unusable.
    #[crate::boxed]
    pub async fn check(&self) -> Result<(), Report> {
        match self {
            Self::Own(_) | Self::Anyone(_) => Ok(()),
            Self::Database(external, ..) => external.check().await,
        }
    }

    /// Returns whether users are defined outside the cluster's databases.
    pub fn are_external(&self) -> bool {
        !matches!(self, Self::Own(_))
    }

    /// Returns whether an account's ID derives from its login name.
    pub(super) fn derives_ids_from_names(&self) -> bool {
        !matches!(self, Self::Database(..))
    }

    /// Fails unless the cluster manages registrations and passwords itself.
    pub fn refuse_changes(&self) -> Result<(), Error> {
        match self {
            Self::Own(_) => Ok(()),
            Self::Anyone(_) => Err(Error::NoLocalAccounts),
            Self::Database(..) => Err(Error::ManagedExternally),
        }
    }

    /// Fails if the external user database defines relationships.
    pub fn refuse_friends(&self) -> Result<(), Error> {
        match self {
            Self::Database(external, ..) if external.has_relations() => Err(Error::ManagedExternally),
            _ => Ok(()),
        }
    }

    /// Returns an account's friends if the external user database defines them.
    #[crate::boxed]
    pub async fn roster(&self, account: &AccountId) -> Option<Result<Vec<AccountId>, Error>> {
        match self {
            Self::Database(external, ..) => external.roster(account).await,
            _ => None,
        }
    }

    /// Returns whether the user source, instead of friendship, decides who may message whom.
    pub fn decides_messaging(&self) -> bool {
        match self {
            Self::Own(permissions) => permissions.is_some(),
            Self::Anyone(_) => true,
            Self::Database(external, ..) => external.decides_messaging(),
        }
    }

    /// Returns the cached decision on whether `from` may message `to`, if there is one.
    pub fn cached_permission(&self, from: &AccountId, to: &AccountId) -> Option<Result<(), Error>> {
        let permissions = match self {
            Self::Own(None) => return None,
            Self::Own(Some(permissions)) | Self::Anyone(permissions) | Self::Database(_, permissions, _) => {
                permissions
            }
        };
        let known = permissions.0.get(&(from.clone(), to.clone()))?;
        Some(known.map_or(Ok(()), Err))
    }

    /// Evicts the cached permissions after a deletion. They imply a listed conversation, which the ID's next
    /// owner lacks.
    pub(super) fn evict_permissions(&self) {
        if let Self::Anyone(permissions) | Self::Database(_, permissions, _) = self {
            permissions.0.clear();
        }
    }

    /// Returns whether the user source has the account.
    pub(super) async fn exists(&self, account: &AccountId) -> Result<bool, Error> {
        match self {
            Self::Own(_) | Self::Anyone(_) => Ok(true),
            Self::Database(external, ..) => external.exists(account).await,
        }
    }

    /// Looks up a login in the user source. Returns `None` for the cluster's own accounts.
    pub(super) async fn find(&self, accounts: &Accounts, auth: &TimAuth) -> Option<Result<Found, Error>> {
        let name = auth.name.as_deref().unwrap_or_default();
        match self {
            Self::Own(_) => None,
            Self::Anyone(_) => {
                let id = AccountId::new(name)
                    .ok()
                    .filter(|_| accounts.runtime.ids.is_valid(name));
                Some(Ok(id.map_or(Found::Unknown, Found::Account)))
            }
            Self::Database(external, ..) => {
                let password = auth.pwd.as_deref().unwrap_or_default();
                Some(external.log_in(accounts, name, password).await)
            }
        }
    }
}

/// Returns a new account that no password matches.
pub(super) fn without_password(id: &AccountId) -> Account {
    Account {
        id: id.clone(),
        password_hash: String::new(),
        created_ns: clock::wall_ns(),
        profile: Vec::new(),
        revoked_ms: 0,
        name: None,
        domain: None,
    }
}

/// Fails unless `to` exists and has not blocked `from`.
async fn not_blocked(accounts: &Accounts, from: &AccountId, to: &AccountId) -> Result<(), Error> {
    accounts.require(to).await?;
    let conversation = placement::direct_conversation(from, to);
    let state = accounts
        .runtime
        .databases
        .conversation_state(&conversation)
        .await?;
    may_send_preauthorised(&state, from, to).map_err(Error::Rule)
}

impl Accounts {
    /// Fails unless `from` may message `to`. On success, their conversation is durably in both conversation
    /// lists.
    #[crate::boxed]
    pub async fn may_message(&self, from: &AccountId, to: &AccountId) -> Result<(), Error> {
        if let Some(known) = self.users.cached_permission(from, to) {
            return known;
        }
        let (permissions, answer) = match &self.users {
            Users::Own(None) => return Ok(()),
            Users::Own(Some(permissions)) | Users::Anyone(permissions) => {
                (permissions, not_blocked(self, from, to).await)
            }
            Users::Database(external, permissions, _) => (permissions, external.may_message(from, to).await),
        };
        let answer = match answer {
            Ok(()) => list_both(&self.runtime.databases, from, to).await,
            refused => refused,
        };
        // Temporary errors are not cached.
        let is_answer = |error: &Error| !error.is_temporary();
        if answer.as_ref().err().is_none_or(is_answer) {
            let key = (from.clone(), to.clone());
            permissions.0.insert(key, answer.clone().err());
        }
        answer
    }

    /// Synchronises a room that the external user database defines. Returns whether the room may exist.
    pub async fn align_room(&self, room: &RoomId) -> Result<bool, Error> {
        if self.runtime.ids.is_network_room(room.as_str()) {
            return Ok(true);
        }
        match self.users.knows_room(room) {
            Some(exists) => Ok(exists),
            None => self.users.align_room(&self.runtime, room).await,
        }
    }

    /// Returns an account's friends if the external user database defines them. It never defines those of an
    /// address.
    pub async fn external_roster(&self, account: &AccountId) -> Option<Result<Vec<AccountId>, Error>> {
        if self.is_address(account) {
            return None;
        }
        self.users.roster(account).await
    }

    /// Like [`Self::external_roster`], for an account's rooms.
    pub async fn external_rooms(&self, account: &AccountId) -> Option<Result<Vec<RoomId>, Error>> {
        if self.is_address(account) {
            return None;
        }
        self.users.rooms_of(&self.runtime, account).await
    }

    /// Fails if the external user database defines an account's rooms.
    pub fn refuse_room_changes(&self, account: &AccountId) -> Result<(), Error> {
        if self.is_address(account) {
            return Ok(());
        }
        self.users.refuse_room_changes()
    }

    /// Returns whether an external user source has the account, even if it has never logged in.
    #[crate::boxed]
    pub async fn is_external_user(&self, account: &AccountId) -> Result<bool, Error> {
        let may_exist = self.users.are_external() && self.runtime.ids.is_valid(account.as_str());
        Ok(may_exist && self.exists(account).await?)
    }

    /// Creates an external user's row before its first login. Returns whether it has one.
    #[crate::boxed]
    pub async fn introduce(&self, account: &AccountId) -> Result<bool, Error> {
        Ok(self.is_external_user(account).await? && self.ensure(account).await?)
    }

    /// Creates a row without a password unless one exists. Returns `false` for a deleted account.
    pub(super) async fn ensure(&self, account: &AccountId) -> Result<bool, Error> {
        self.ensure_named(&account.clone().into()).await
    }

    /// Like [`Self::ensure`], and binds a new row to the name.
    pub(super) async fn ensure_named(&self, name: &LoginName) -> Result<bool, Error> {
        let account = &name.id;
        if self.has_row(account).await? {
            return Ok(true);
        }
        let row = Account {
            name: name.binding(),
            domain: name.domain().map(str::to_owned),
            ..without_password(account)
        };
        match self.create_proven(&row).await? {
            Created::New => Ok(true),
            // Another request created it first, or it has been deleted.
            Created::Exists => self.has_row(account).await,
        }
    }
}
