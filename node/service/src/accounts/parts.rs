//! Builds the two lower layers, and gives each of their structs what it needs.

use super::addresses::{is_address, refuse_address};
use super::callback::{Callback, Endpoint};
use super::credentials::Credentials;
use super::endings::{BlockNotices, Endings};
use super::existing::Existing;
use super::grants::Grants;
use super::guesses::Guesses;
use super::jwt::{IssuerAccounts, Issuers};
use super::jwt_logins::JwtLogins;
use super::jwt_revocation::JwtRevocation;
use super::login_tokens::LoginTokens;
use super::origins::Origins;
use super::password_cache::PasswordCache;
use super::passwords::PasswordWorkers;
use super::profiles::Profiles;
use super::records::Records;
use super::replication::{self, Replication};
use super::requester::LoginLimits;
use super::sign_on::{Links, Providers, SignOn, Watch};
use super::token_sessions::TokenSessions;
use super::users::Users;
use super::verification::PasswordVerifier;
use crate::error::Error;
use crate::limits::KeyedLimiter;
use crate::limits::address_rate::{AddressRate, AddressRates};
use aws_lc_rs::hmac;
use std::sync::Arc;
use tim_core::id::AccountId;
use tim_node_runtime::Runtime;
use tim_node_runtime::coalescing::CoalescingQueue;
use tim_node_runtime::log_limit::LogLimit;
use tokio::sync::{Notify, Semaphore};

/// The entry point for adapters. The structs of the lower layers are its fields. The use cases of the top
/// layer, which combine them, are its methods or functions that take it.
#[derive(Debug)]
pub struct Accounts {
    pub runtime: Arc<Runtime>,
    pub users: Arc<Users>,
    pub grants: Arc<Grants>,
    pub(super) workers: Arc<PasswordWorkers>,
    pub password_cache: Arc<PasswordCache>,
    pub(super) limits: Arc<LoginLimits>,
    pub existing: Arc<Existing>,
    pub(crate) profiles: Arc<Profiles>,
    pub endings: Arc<Endings>,
    pub replication: Arc<Replication>,
    pub records: Arc<Records>,
    /// Notified when a declaration may have changed which accounts are unconfirmed.
    pub(super) unconfirmed_changed: Notify,
    pub(crate) issuers: Arc<Issuers>,
    pub passwords: Arc<PasswordVerifier>,
    pub credentials: Arc<Credentials>,
    pub providers: Arc<Providers>,
    pub links: Arc<Links>,
    pub sign_on: Arc<SignOn>,
    pub(crate) jwt_logins: Arc<JwtLogins>,
    pub(crate) token_sessions: Arc<TokenSessions>,
    pub login_tokens: Arc<LoginTokens>,
    pub(crate) origins: Arc<Origins>,
    pub(super) find_rates: KeyedLimiter<AccountId>,
}

impl Accounts {
    /// `password_tags` is the HMAC key of the password cache, which is the same on every node.
    #[allow(clippy::too_many_lines, reason = "one list shows what depends on what")]
    pub fn new(runtime: &Arc<Runtime>, password_tags: hmac::Key) -> anyhow::Result<Self> {
        let config = &runtime.config;
        let health = &runtime.health;

        // Records, devices and passwords.
        let workers = Arc::new(PasswordWorkers::start(&config.accounts.passwords)?);
        let password_cache = Arc::new(PasswordCache::new(
            &config.accounts.passwords,
            password_tags.clone(),
        ));
        let users = Arc::new(Users::new(config, health));
        let grants = Arc::new(Grants::default());
        let limits = Arc::new(LoginLimits {
            runtime: Arc::clone(runtime),
            address_rates: AddressRates::new(&config.limits),
        });
        let existing = Arc::new(Existing::new(runtime, &users));
        let profiles = Arc::new(Profiles {
            runtime: Arc::clone(runtime),
            changes: CoalescingQueue::default(),
        });
        let endings = Arc::new(Endings {
            runtime: Arc::clone(runtime),
            users: Arc::clone(&users),
            grants: Arc::clone(&grants),
            existing: Arc::clone(&existing),
            block_notices: BlockNotices::default(),
            deletion_begun: Notify::new(),
        });
        let replication = Arc::new(Replication {
            runtime: Arc::clone(runtime),
            users: Arc::clone(&users),
            profiles: Arc::clone(&profiles),
            endings: Arc::clone(&endings),
            lookups: Semaphore::new(replication::LOOKUPS_MAX),
        });
        let records = Arc::new(Records {
            runtime: Arc::clone(runtime),
            users: Arc::clone(&users),
            existing: Arc::clone(&existing),
            replication: Arc::clone(&replication),
            registrar_failures: LogLimit::default(),
        });

        // Proofs of identity.
        let issuers = Arc::new(Issuers::new(config, health));
        let callback = Arc::new(Callback {
            limits: Arc::clone(&limits),
            endpoint: Endpoint::new(&config.accounts.callback, Arc::clone(health)),
        });
        let passwords = Arc::new(PasswordVerifier {
            runtime: Arc::clone(runtime),
            guesses: Guesses::new(runtime, &workers, &limits),
            users: Arc::clone(&users),
            workers: Arc::clone(&workers),
            password_cache: Arc::clone(&password_cache),
            limits: Arc::clone(&limits),
            replication: Arc::clone(&replication),
            records: Arc::clone(&records),
            callback: Arc::clone(&callback),
        });
        let credentials = Arc::new(Credentials {
            runtime: Arc::clone(runtime),
            users: Arc::clone(&users),
            grants: Arc::clone(&grants),
            limits: Arc::clone(&limits),
            replication: Arc::clone(&replication),
            records: Arc::clone(&records),
            callback: Arc::clone(&callback),
        });
        let issuer_accounts = Arc::new(IssuerAccounts {
            runtime: Arc::clone(runtime),
            users: Arc::clone(&users),
            issuers: Arc::clone(&issuers),
            endings: Arc::clone(&endings),
            records: Arc::clone(&records),
        });
        let providers = Arc::new(Providers::new(runtime, &password_tags));
        let links = Arc::new(Links {
            runtime: Arc::clone(runtime),
            users: Arc::clone(&users),
            issuers: Arc::clone(&issuers),
            endings: Arc::clone(&endings),
            replication: Arc::clone(&replication),
            records: Arc::clone(&records),
            issuer_accounts: Arc::clone(&issuer_accounts),
            providers: Arc::clone(&providers),
        });
        let sign_on = Arc::new(SignOn {
            runtime: Arc::clone(runtime),
            users: Arc::clone(&users),
            grants: Arc::clone(&grants),
            limits: Arc::clone(&limits),
            profiles: Arc::clone(&profiles),
            endings: Arc::clone(&endings),
            replication: Arc::clone(&replication),
            records: Arc::clone(&records),
            callback: Arc::clone(&callback),
            passwords: Arc::clone(&passwords),
            credentials: Arc::clone(&credentials),
            providers: Arc::clone(&providers),
            links: Arc::clone(&links),
            watch: Watch::new(),
        });
        let jwt_logins = Arc::new(JwtLogins {
            runtime: Arc::clone(runtime),
            issuers: Arc::clone(&issuers),
            limits: Arc::clone(&limits),
            callback: Arc::clone(&callback),
            issuer_accounts: Arc::clone(&issuer_accounts),
            providers: Arc::clone(&providers),
            links: Arc::clone(&links),
            revocation: JwtRevocation::new(runtime, &issuers, &providers),
        });
        let token_sessions = Arc::new(TokenSessions {
            runtime: Arc::clone(runtime),
            grants: Arc::clone(&grants),
            token_guesses: AddressRate::per_minute(
                "limits.failed_logins_per_address_per_minute",
                config.limits.failed_logins_per_address_per_minute,
            ),
        });
        let login_tokens = Arc::new(LoginTokens {
            runtime: Arc::clone(runtime),
            users: Arc::clone(&users),
            records: Arc::clone(&records),
            token_sessions: Arc::clone(&token_sessions),
        });
        let origins = Arc::new(Origins {
            runtime: Arc::clone(runtime),
            users: Arc::clone(&users),
            grants: Arc::clone(&grants),
            records: Arc::clone(&records),
            credentials: Arc::clone(&credentials),
            sign_on: Arc::clone(&sign_on),
        });

        Ok(Self {
            runtime: Arc::clone(runtime),
            users,
            grants,
            workers,
            password_cache,
            limits,
            existing,
            profiles,
            endings,
            replication,
            records,
            issuers,
            passwords,
            credentials,
            providers,
            links,
            sign_on,
            jwt_logins,
            token_sessions,
            login_tokens,
            origins,
            find_rates: KeyedLimiter::default(),
            unconfirmed_changed: Notify::new(),
        })
    }

    /// Fails unless the account exists.
    pub async fn require(&self, account: &AccountId) -> Result<(), Error> {
        self.records.require(account).await
    }

    /// Returns whether an account is an address. Without federation none is.
    pub fn is_address(&self, account: &AccountId) -> bool {
        is_address(&self.runtime, account)
    }

    /// Fails if an account is an address. `operation` is a noun phrase.
    pub fn refuse_address(&self, account: &AccountId, operation: &'static str) -> Result<(), Error> {
        refuse_address(&self.runtime, account, operation)
    }
}
