//! Accounts and passwords.

use crate::{JsonWebTokens, LoadError, LoginCallback, ProfileField, Provider, UserDatabase, Users};
use serde::{Deserialize, Serialize};

/// Section `[accounts]`: account IDs and authentication.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Accounts {
    /// Salt for deriving account IDs. The default matches upstream tim, which preserves existing IDs. Treated
    /// as a secret, but no salt hides IDs from an account holder, as `ids = "keyed"` does.
    pub salt: String,
    /// Text seed for the ID check byte (`maskseed` in tim 2.1). Empty selects the default seed.
    pub mask_seed: String,
    /// Numeric seed for the ID check byte (`seed` in tim 2.0). 0 selects the default seed. Cannot be combined
    /// with `mask_seed`.
    pub seed: i64,
    /// Account ID format. `keyed` hashes name and domain with a key from the storage key, so that clients
    /// cannot compute IDs. `derived` computes them as upstream tim does. `names` uses the login name, for IDs
    /// assigned by an external system. `auto` takes the format from the databases, the backup or the other
    /// data centres. A new cluster then uses `keyed`, or `derived` with the profile `compatible`, a `salt`, a
    /// `seed` or a `mask_seed`. The format cannot change once accounts exist.
    pub ids: AccountIds,
    /// Source of users: `own` (built-in accounts), `anyone` (NO password check) or `database` (external user
    /// database). The last two require `ids = "names"`.
    pub users: Users,
    /// Registration by clients: `open`, `invitation` (needs an invitation code) or `closed`. If unset, it is
    /// `closed` where a JWT issuer, a sign-on provider or a login callback decides who the users are, and
    /// otherwise `invitation`. The admin APIs, a JWT issuer and an external user database create accounts in
    /// every mode.
    pub registration: Option<Registration>,
    /// While `registration` is unset, clients on the node's own machine need no invitation code. It also
    /// exempts `tim bench` on that machine from the daily budget. It has no effect with
    /// `listeners.trusted_proxies`. `tim up` turns it on unless the cluster is public. Keep it off on
    /// Kubernetes, where sidecars and port forwards connect from loopback.
    pub local_registration: bool,
    /// Allows direct messages between built-in accounts that are not friends (`message_noauth` in upstream
    /// tim). Blocks and room membership are still enforced.
    pub allow_non_friend_messages: bool,
    /// The people and rooms that users can reach. With `assigned`, they create and join no rooms and send no
    /// friend requests. They see and message only the members of their rooms, and the friends that the admin
    /// API has added. With `everyone`, only the other settings restrict them.
    pub reach: Reach,
    /// What users may change about themselves: `name`, `nickname`, `birthday`, `gender`, `cover`, `area`,
    /// `photos`, `extend`, `extra`, `unlisted` (their listing in the directory) and `status` (the text of
    /// their presence). A request with another field is refused. The admin APIs change every field.
    pub editable_profile_fields: Vec<ProfileField>,
    /// Shows the name under which a backend has declared an account to the users who can read its profile.
    pub show_declared_names: bool,
    /// Allows users to set up end-to-end encryption, and to encrypt conversations. Existing keys and
    /// encrypted conversations keep working without it, as do federated addresses.
    pub allow_encryption: bool,
    /// Allows users to send transient messages and big data, which a configured send hook does not see. It
    /// has no effect without a hook.
    pub allow_unmoderated_messages: bool,
    /// Allows clients to log in with a password.
    pub password_login: bool,
    /// Allows users to delete their own accounts, after confirming their password.
    pub self_deletion: bool,
    /// Allows users to erase other people's messages: to burn a received direct message, to revoke a member's
    /// message as a room's leader, and to dissolve a room. Authors and administrators can always erase them.
    pub erase_others_messages: bool,
    /// Allows a recipient to burn any direct message, as in upstream tim. If false, it can burn only those
    /// that their sender has marked as burnable. Both need `erase_others_messages`.
    pub burn_unmarked_messages: bool,
    /// Lifetime of a device credential, with which a client stays logged in, in seconds. A lower value also
    /// applies to existing credentials, and 0 disables them. Bot credentials are not affected.
    pub device_credential_seconds: u64,
    /// Allows users to find an account by its exact login name.
    pub find_by_name: bool,
    /// External user database.
    pub database: UserDatabase,
    /// Login with JSON Web Tokens.
    pub jwt: JsonWebTokens,
    /// OpenID Connect providers for single sign-on. Each has an `id`, an `issuer`, a `client_id` and a
    /// `redirect_url`. The guide to single sign-on lists the optional keys.
    pub providers: Vec<Provider>,
    /// Login authorisation callback.
    pub callback: LoginCallback,
    /// Password hashing.
    pub passwords: Passwords,
    /// Account deletion.
    pub deletion: Deletion,
}

/// Section `[accounts.deletion]`: what happens when an account is deleted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Deletion {
    /// Delay before a deleted account's messages and data are erased, in seconds. Must exceed the lifetime of
    /// any in-flight request. Logins and messages to the account are rejected during the delay.
    pub settle_seconds: u64,
}

impl Default for Deletion {
    fn default() -> Self {
        Self { settle_seconds: 90 }
    }
}

/// Account ID format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum AccountIds {
    /// The format of the existing data.
    #[default]
    Auto,
    /// A number with a check byte, from the login name and its domain.
    Derived,
    /// Like `Derived`, with a keyed hash instead of a checksum.
    Keyed,
    /// The login name, whatever the domain: 1 to 64 bytes.
    Names,
}

/// The people and rooms that users can reach.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Reach {
    /// All of their tenant.
    #[default]
    Everyone,
    /// Those that the admin API has given them.
    Assigned,
}

/// Registration by clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Registration {
    /// Any client can register.
    Open,
    /// A client needs an invitation code.
    Invitation,
    /// No client can register.
    Closed,
}

impl Registration {
    /// Returns the value as it is written in the configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Invitation => "invitation",
            Self::Closed => "closed",
        }
    }
}

/// Section `[accounts.passwords]`: the length of new passwords, and argon2id hashing.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Passwords {
    /// Minimum length of a new password, in characters. Existing and imported passwords keep working.
    pub characters_min: u32,
    /// Argon2id memory cost, in KiB. OWASP recommends 19 MiB with two iterations and parallelism 1.
    pub memory_kib: u32,
    /// Argon2id iteration count.
    pub iterations: u32,
    /// Maximum concurrent hash computations.
    pub workers: u32,
    /// Capacity of each of the two hashing queues: logins, and new passwords such as registrations. Workers
    /// alternate between queues and between client addresses. A full queue evicts a request from the address
    /// with the most: a login is asked to retry, and a registration fails with 5104.
    pub queue_max: u32,
    /// Number of verified credentials cached as keyed hashes, so that reconnects skip password hashing. The
    /// node caches twice as many again for clients that reconnect to other nodes. 0 disables the cache.
    pub remembered_max: u32,
    /// Lifetime of a cached credential, in seconds. Renewed while the account has a session on the node that
    /// verified it.
    pub cache_ttl_seconds: u64,
    /// Time for which a new temporary password logs in, in seconds.
    pub temporary_seconds: u64,
}

impl Default for Accounts {
    fn default() -> Self {
        Self {
            salt: String::from("#@*=+-<>?:|$&()%$#{]aQkLIPM79643028U'TRKF_}"),
            mask_seed: String::new(),
            seed: 0,
            ids: AccountIds::default(),
            users: Users::default(),
            registration: None,
            local_registration: false,
            allow_non_friend_messages: false,
            reach: Reach::default(),
            editable_profile_fields: ProfileField::ALL.to_vec(),
            show_declared_names: false,
            allow_encryption: true,
            allow_unmoderated_messages: false,
            password_login: true,
            self_deletion: true,
            erase_others_messages: true,
            burn_unmarked_messages: false,
            device_credential_seconds: 90 * 86_400,
            find_by_name: true,
            database: UserDatabase::default(),
            jwt: JsonWebTokens::default(),
            providers: Vec::new(),
            callback: LoginCallback::default(),
            passwords: Passwords::default(),
            deletion: Deletion::default(),
        }
    }
}

impl Default for Passwords {
    fn default() -> Self {
        Self {
            characters_min: 8,
            memory_kib: 19_456,
            iterations: 2,
            workers: 1,
            queue_max: 1_024,
            remembered_max: 20_000,
            cache_ttl_seconds: 600,
            temporary_seconds: 604_800,
        }
    }
}

impl Accounts {
    pub(crate) fn hide_secrets(&mut self) {
        for secret in [&mut self.salt, &mut self.mask_seed] {
            if !secret.is_empty() {
                *secret = String::from("<hidden>");
            }
        }
    }

    /// Without a callback, `users = "anyone"` creates an account at any login, which no mode could restrict.
    pub(crate) fn validate_registration(&self, registration: Registration) -> Result<(), LoadError> {
        if self.admits_any_login() && registration != Registration::Open {
            return Err(LoadError::invalid(
                "accounts.registration",
                registration.as_str(),
                "\"open\" while accounts.users is \"anyone\" without accounts.callback, because any login creates an account",
            ));
        }
        Ok(())
    }

    /// An external user source and other clusters create relations that the admin API has not assigned.
    pub(crate) fn validate_reach(&self, has_federation: bool) -> Result<(), LoadError> {
        if self.reach == Reach::Assigned && (has_federation || self.users != Users::Own) {
            let valid = "\"everyone\" with federation, or when accounts.users is not \"own\"";
            return Err(LoadError::invalid("accounts.reach", "assigned", valid));
        }
        Ok(())
    }

    pub(crate) fn admits_any_login(&self) -> bool {
        self.users == Users::Anyone && self.callback.url.is_empty()
    }

    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        if let Some(registration) = self.registration {
            self.validate_registration(registration)?;
        }
        if self.seed != 0 && !self.mask_seed.is_empty() {
            return Err(LoadError::invalid(
                "accounts.seed",
                &self.seed.to_string(),
                "0 while accounts.mask_seed is set",
            ));
        }
        if self.users != Users::Own && self.ids != AccountIds::Names {
            return Err(LoadError::invalid(
                "accounts.ids",
                self.ids.as_str(),
                "\"names\" when accounts.users is not \"own\", because external users keep their external IDs",
            ));
        }
        self.database.validate(self.users)?;
        self.jwt.validate(self.ids)?;
        self.callback.validate()?;
        let lifetime = self.device_credential_seconds;
        LoadError::in_range("accounts.device_credential_seconds", lifetime, 0..=315_360_000)?;
        LoadError::in_range(
            "accounts.deletion.settle_seconds",
            self.deletion.settle_seconds,
            1..=86_400,
        )?;
        let passwords = &self.passwords;
        let characters = u64::from(passwords.characters_min);
        LoadError::in_range("accounts.passwords.characters_min", characters, 1..=64)?;
        LoadError::in_range(
            "accounts.passwords.memory_kib",
            u64::from(passwords.memory_kib),
            64..=1_048_576,
        )?;
        LoadError::in_range(
            "accounts.passwords.iterations",
            u64::from(passwords.iterations),
            1..=100,
        )?;
        LoadError::in_range(
            "accounts.passwords.temporary_seconds",
            passwords.temporary_seconds,
            60..=31_536_000,
        )?;
        LoadError::in_range("accounts.passwords.workers", u64::from(passwords.workers), 1..=64)?;
        LoadError::in_range(
            "accounts.passwords.queue_max",
            u64::from(passwords.queue_max),
            1..=1_000_000,
        )?;
        LoadError::in_range(
            "accounts.passwords.remembered_max",
            u64::from(passwords.remembered_max),
            0..=10_000_000,
        )?;
        LoadError::in_range(
            "accounts.passwords.cache_ttl_seconds",
            passwords.cache_ttl_seconds,
            1..=86_400,
        )
    }
}
