//! Accounts: registration, login tokens, logins.

pub(crate) mod access;
mod addresses;
pub mod blocks;
pub(crate) mod bots;
pub(crate) mod bulk;
mod callback;
pub mod contested;
mod creation;
pub mod credentials;
pub mod deletion;
mod devices;
mod domains;
mod existing;
mod finding;
pub mod grants;
pub mod imported;
mod inference;
mod invitation_codes;
mod jwt;
pub mod login;
mod login_tokens;
mod lookups;
pub mod named_devices;
mod names;
pub mod online;
pub mod password_cache;
pub mod password_change;
mod passwords;
mod registrar;
mod registration;
pub(crate) mod rekey;
mod relationships;
pub mod replication;
mod requester;
pub mod revocation;
pub mod rewind;
mod self_deletion;
pub(crate) mod shown_profile;
pub mod sign_on;
pub mod stale_cursors;
pub(crate) mod standby_credentials;
pub mod token_sessions;
mod users;
mod verification;
mod voting;

use crate::error::Error;
use crate::limits::KeyedLimiter;
use crate::limits::address_rate::{AddressRate, AddressRates};
use aws_lc_rs::hmac;
use blocks::BlockNotices;
use callback::Callback;
use deletion::DeletionSignal;
pub use devices::limits as device_limits;
use existing::Existing;
pub use inference::Inferred;
pub use jwt::name_in_token;
pub use names::LoginName;
use password_cache::PasswordCache;
pub use passwords::hash_once as hash_password;
use passwords::{HashError, PasswordWorkers};
pub use requester::Requester;
use std::sync::Arc;
use tim_core::id::AccountId;
use tim_node_runtime::Runtime;
use tim_node_runtime::coalescing::CoalescingQueue;
use users::Users;
pub use verification::Verified;

/// Maximum length of a login name, domain or password.
const CREDENTIAL_BYTES_MAX: usize = 256;

/// The account use cases, with their caches and workers.
#[derive(Debug)]
pub struct Accounts {
    pub runtime: Arc<Runtime>,
    workers: PasswordWorkers,
    pub password_cache: PasswordCache,
    existing: Existing,
    lookups: lookups::Lookups,
    pub deletion_signal: DeletionSignal,
    pub block_notices: BlockNotices,
    /// The stamps and login tokens of this node's sessions.
    pub grants: Arc<grants::Grants>,
    /// Unknown login tokens per client address. Separate from wrong passwords, so that stale tokens lock out
    /// no password login.
    token_guesses: AddressRate,
    address_rates: AddressRates,
    find_rates: KeyedLimiter<AccountId>,
    /// The accounts whose `profile` event has yet to be sent.
    pub(crate) profile_changes: CoalescingQueue<AccountId, ()>,
    issuers: jwt::Issuers,
    sign_on: sign_on::SignOn,
    pub users: Users,
    /// Present if a login callback is configured.
    callback: Option<Callback>,
}

fn parameters(detail: &str) -> Error {
    Error::Invalid(detail.to_owned())
}

impl From<HashError> for Error {
    fn from(error: HashError) -> Self {
        match error {
            HashError::Busy => Self::overloaded("too many logins are waiting for a password worker"),
            HashError::Malformed => Self::DamagedCredential,
        }
    }
}

impl Accounts {
    /// `password_tags` is the HMAC key of the password cache, which is the same on every node.
    pub fn new(runtime: &Arc<Runtime>, password_tags: hmac::Key) -> anyhow::Result<Self> {
        let config = &runtime.config;
        let health = &runtime.health;
        let passwords = &config.accounts.passwords;
        Ok(Self {
            runtime: Arc::clone(runtime),
            workers: PasswordWorkers::start(passwords)?,
            sign_on: sign_on::SignOn::new(runtime, &password_tags),
            password_cache: PasswordCache::new(passwords, password_tags),
            block_notices: BlockNotices::default(),
            grants: Arc::default(),
            token_guesses: AddressRate::per_minute(
                "limits.failed_logins_per_address_per_minute",
                config.limits.failed_logins_per_address_per_minute,
            ),
            address_rates: AddressRates::new(&config.limits),
            find_rates: KeyedLimiter::default(),
            profile_changes: CoalescingQueue::default(),
            existing: Existing::new(&config.accounts.deletion),
            lookups: lookups::Lookups::default(),
            deletion_signal: DeletionSignal::default(),
            issuers: jwt::Issuers::new(config, health),
            users: Users::new(config, health),
            callback: Callback::new(&config.accounts.callback, Arc::clone(health)),
        })
    }

    /// Queues the `profile` event. Every path that changes a stored profile calls this after the commit.
    pub(crate) fn profile_changed(&self, account: &AccountId) {
        if self.profile_changes.push(account.clone(), |()| ()).is_none() {
            self.runtime
                .metrics
                .client_events(1, tim_wire::extension::event::PROFILE, "dropped");
        }
    }
}
