//! Credentials and roles for the admin APIs.

use crate::LoadError;
use crate::secrets::{Inbound, Revocations};
use serde::{Deserialize, Serialize};

/// Hexadecimal digits of a SHA-256.
const SHA256_DIGITS: usize = 64;
/// Longest name of a token or console user.
const NAME_BYTES_MAX: usize = 64;
/// Maximum tokens, and maximum console users, because each call checks all of them.
const ENTRIES_MAX: u64 = 1_000;
/// The prefix of generated tokens, by which secret scanners recognise them.
pub const ADMIN_TOKEN_PREFIX: &str = "tim-admin-";
/// The caller name of the token in `admin.first_token_file`.
pub const FIRST_ADMINISTRATOR: &str = "administrator";

/// Permissions of a token. Each role includes the preceding ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Read profiles, blocks and presence.
    Read,
    /// Block accounts, close sessions, edit profiles, and create or delete virtual rooms.
    Operate,
    /// Register accounts, set passwords and issue login tokens.
    Admin,
}

impl Role {
    /// Returns the role's name in the configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Operate => "operate",
            Self::Admin => "admin",
        }
    }
}

/// An admin API token, stored as a hash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct AdminToken {
    /// Caller name recorded in the audit log.
    pub name: String,
    /// Permissions granted to the token.
    pub role: Role,
    /// SHA-256 of the token, hexadecimal; `tim-node admin-token` prints it.
    pub sha256: String,
    /// Confines the token to the accounts and rooms of this domain; `""` is the default tenant. Needs
    /// `tenants.enabled`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

/// A console user of the HTTP admin API of tim 2.0. May do everything that API offers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ConsoleUser {
    /// As in the header `username`; the audit log names it.
    pub name: String,
    /// Hash of the password (argon2id, PHC form); `tim-node admin-password` prints it.
    pub password_hash: String,
}

/// Admin API credentials.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Administrators {
    /// Tokens of the API.
    pub tokens: Vec<AdminToken>,
    /// Console users of the API of 2.0.
    pub users: Vec<ConsoleUser>,
}

/// Section `[admin]`. The admin API rejects all calls if no tokens are configured.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Admin {
    /// File with the plaintext token generated at cluster creation. The token has the role `admin` and the
    /// caller name `administrator`. Reloaded on change. A missing or empty file disables the token.
    pub first_token_file: Inbound,
    /// Optional TOML file with `[[tokens]]` and `[[users]]` in the format of `admin.tokens` and
    /// `admin.users`. Reloaded on change. An unreadable or invalid file grants no access.
    pub tokens_file: Inbound,
    /// The access that a newer configuration has revoked.
    #[serde(skip)]
    pub revocations: Revocations,
    /// Enables the tim 2.0 HTTP admin API (`/timToken` and related routes).
    pub tim_2_0_api: bool,
    /// Enables the tim 2.1 admin WebSocket `/tim`, where console users subscribe to presence events and
    /// publish to virtual rooms.
    pub tim_2_1_websocket: bool,
    /// Whether the admin APIs of upstream tim issue a login token, or reset a password, by the login name of
    /// an account that a user has registered. Anyone who may register can choose such a name.
    pub tim_api_accepts_registered_names: bool,
    /// Indexes people's display names also without the directory, so that an administrator's search reads
    /// only its matches. A reader of the databases can then guess names.
    pub index_names: bool,
    /// Maximum concurrent admin WebSocket connections. Further callers are asked to retry.
    pub websockets_max: u32,
    /// Rate limit on failed authentications per IP address, per minute. Above it, passwords and user-chosen
    /// tokens from that address are temporarily rejected; randomly generated tokens still work. 0 disables
    /// the limit.
    pub failed_authentications_per_address_per_minute: u32,
    /// Maximum request body size, in bytes. Routes for messages, profiles, a room's members and batches of
    /// accounts also accept what their own limits need.
    pub body_bytes_max: u32,
    /// Maximum concurrent requests. Further callers are asked to retry.
    pub requests_max: u32,
    /// Request timeout, in milliseconds. A list of members or a batch of accounts above `body_bytes_max` gets
    /// four times as long.
    pub request_timeout_millis: u64,
    /// Tokens for `/api/v1`, in addition to those in `tokens_file`. Each `[[admin.tokens]]` has a `name`, a
    /// `role` (`read`, `operate`, `admin`), a `sha256` and optionally a `tenant`. Generate entries with
    /// `tim-node admin-token`.
    pub tokens: Vec<AdminToken>,
    /// Console users for the tim 2.0 API, in addition to those in `tokens_file`. Each `[[admin.users]]` has a
    /// `name` and a `password_hash`. Generate entries with `tim-node admin-password`.
    pub users: Vec<ConsoleUser>,
}

impl Default for Admin {
    fn default() -> Self {
        Self {
            first_token_file: Inbound::from("/etc/tim/administrator/token"),
            tokens_file: Inbound::default(),
            revocations: Revocations::default(),
            tim_2_0_api: false,
            tim_2_1_websocket: false,
            tim_api_accepts_registered_names: false,
            index_names: false,
            websockets_max: 64,
            failed_authentications_per_address_per_minute: 20,
            body_bytes_max: 128 << 10,
            requests_max: 64,
            request_timeout_millis: 15_000,
            tokens: Vec::new(),
            users: Vec::new(),
        }
    }
}

impl Admin {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        Administrators {
            tokens: self.tokens.clone(),
            users: self.users.clone(),
        }
        .validate("admin.")?;
        let range = |key, value: u32, valid| LoadError::in_range(key, u64::from(value), valid);
        range(
            "admin.failed_authentications_per_address_per_minute",
            self.failed_authentications_per_address_per_minute,
            0..=1_000_000,
        )?;
        range("admin.body_bytes_max", self.body_bytes_max, 1_024..=(8 << 20))?;
        range("admin.websockets_max", self.websockets_max, 1..=100_000)?;
        range("admin.requests_max", self.requests_max, 1..=10_000)?;
        LoadError::in_range(
            "admin.request_timeout_millis",
            self.request_timeout_millis,
            1_000..=600_000,
        )
    }

    pub(crate) fn hide_secrets(&mut self) {
        for user in &mut self.users {
            "<hidden>".clone_into(&mut user.password_hash);
        }
    }
}

impl Administrators {
    /// Parses the text of `admin.tokens_file`. `place` names the file in errors.
    ///
    /// # Errors
    /// Invalid TOML (`TIM-C103`), an unknown key (`TIM-C101`), or a value outside its valid set (`TIM-C102`).
    pub fn parse(text: &str, place: &str) -> Result<Self, LoadError> {
        let read: Self = toml::from_str(text).map_err(|error| LoadError::toml(place, text, &error))?;
        read.validate(&format!("{place}: "))?;
        Ok(read)
    }

    fn validate(&self, prefix: &str) -> Result<(), LoadError> {
        for (list, length) in [("tokens", self.tokens.len()), ("users", self.users.len())] {
            LoadError::in_range(&format!("{prefix}{list}"), length as u64, 0..=ENTRIES_MAX)?;
        }
        for (index, token) in self.tokens.iter().enumerate() {
            let key = format!("{prefix}tokens[{index}]");
            name(&key, &token.name)?;
            let digits = token.sha256.bytes().all(|byte| byte.is_ascii_hexdigit());
            if token.sha256.len() != SHA256_DIGITS || !digits {
                let valid = "64 hexadecimal digits, as printed by `tim-node admin-token`";
                return Err(LoadError::invalid(&format!("{key}.sha256"), &token.sha256, valid));
            }
        }
        for (index, user) in self.users.iter().enumerate() {
            let key = format!("{prefix}users[{index}]");
            name(&key, &user.name)?;
            if !user.password_hash.starts_with("$argon2id$") {
                let valid = "a hash that begins with $argon2id$, as printed by `tim-node admin-password`";
                return Err(LoadError::invalid(&format!("{key}.password_hash"), "…", valid));
            }
        }
        Ok(())
    }
}

/// Returns whether `name` is valid for a token or console user. Names are logged, so they must be short and
/// impossible to mistake for another field.
pub fn is_administrator_name(name: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(fits)
}

fn name(key: &str, name: &str) -> Result<(), LoadError> {
    if is_administrator_name(name) {
        return Ok(());
    }
    let valid = "1 to 64 letters, digits, '-', '_', '.' and '@'";
    Err(LoadError::invalid(&format!("{key}.name"), name, valid))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(text: &str) -> String {
        Administrators::parse(text, "tokens.toml")
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn a_file_names_tokens_and_users() {
        let hash = "ab".repeat(32);
        let text = format!(
            "[[tokens]]\nname = \"ci\"\nrole = \"operate\"\nsha256 = \"{hash}\"\n[[users]]\nname = \"root\"\npassword_hash = \"$argon2id$x\"\n"
        );
        let read = Administrators::parse(&text, "tokens.toml").unwrap();
        assert_eq!((read.tokens[0].role, read.users.len()), (Role::Operate, 1));
        assert!(Role::Read < Role::Operate && Role::Operate < Role::Admin);
        assert_eq!(
            Administrators::parse("", "tokens.toml").unwrap(),
            Administrators::default()
        );
    }

    #[test]
    fn invalid_credentials_are_reported_with_their_place() {
        let hash = "ab".repeat(32);
        let token = |more: &str| format!("[[tokens]]\nrole = \"read\"\n{more}");
        let unknown = refused(&token(&format!(
            "name = \"a\"\nsha256 = \"{hash}\"\nrolle = \"x\"\n"
        )));
        assert!(
            unknown.starts_with("TIM-C103 tokens.toml:5") && unknown.contains("rolle"),
            "{unknown}"
        );
        let short = refused(&token("name = \"a\"\nsha256 = \"ab\"\n"));
        assert!(short.contains("tokens.toml: tokens[0].sha256"), "{short}");
        let named = refused(&token(&format!("name = \"a b\"\nsha256 = \"{hash}\"\n")));
        assert!(named.contains("tokens[0].name"), "{named}");
        let user = refused("[[users]]\nname = \"a\"\npassword_hash = \"secret\"\n");
        assert!(
            user.contains("users[0].password_hash") && !user.contains("secret"),
            "{user}"
        );
    }
}
