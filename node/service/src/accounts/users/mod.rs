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

use crate::error::Error;
use external::ExternalDatabase;
use rooms::KnownRooms;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_config::NodeConfig;
use tim_core::id::AccountId;
use tim_node_runtime::Runtime;
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::health::HealthRegistry;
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

    pub(super) fn insert(&self, pair: (AccountId, AccountId), refusal: Option<Error>) {
        self.0.insert(pair, refusal);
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
                let allow_non_friend_messages = config.accounts.allow_non_friend_messages
                    || tenants.any(|tenant| tenant.allow_non_friend_messages == Some(true));
                Self::Own(allow_non_friend_messages.then(|| Permissions::kept(PERMISSION_TTL)))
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
    pub(super) async fn find(&self, runtime: &Runtime, auth: &TimAuth) -> Option<Result<Found, Error>> {
        let name = auth.name.as_deref().unwrap_or_default();
        match self {
            Self::Own(_) => None,
            Self::Anyone(_) => {
                let id = AccountId::new(name).ok().filter(|_| runtime.ids.is_valid(name));
                Some(Ok(id.map_or(Found::Unknown, Found::Account)))
            }
            Self::Database(external, ..) => {
                let password = auth.pwd.as_deref().unwrap_or_default();
                Some(external.log_in(runtime, name, password).await)
            }
        }
    }
}
