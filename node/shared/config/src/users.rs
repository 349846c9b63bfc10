//! The source of users: built-in accounts, any name, or an external user database.

use crate::LoadError;
use crate::secrets::Outbound;
use serde::{Deserialize, Serialize};

/// Source of users.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Users {
    /// Built-in accounts with passwords.
    #[default]
    Own,
    /// Any name is accepted with NO password check (`nodb` in upstream tim). Use only on a trusted network or
    /// with `accounts.callback`.
    Anyone,
    /// Users returned by the queries in `accounts.database` (`externaldb` in upstream tim).
    Database,
}

/// Section `[accounts.database]`: SQL queries against an external user database. Each `?` parameter is bound
/// as text; use `CAST(? AS INTEGER)` for a number. The IDs that the queries return are the account IDs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct UserDatabase {
    /// File with the DSN of the external user database (sqlite, postgres, mysql or mariadb). Treated as a
    /// secret. Reloaded when it changes. Unless the DSN has `sslmode` or `ssl-mode`, a server that is not on
    /// loopback or a Unix socket needs TLS and a valid certificate for its host name.
    pub dsn_file: Outbound,
    /// Login query. With two parameters (name, password), it returns the account ID, or no row to reject the
    /// login. With one (name), it returns the ID and a password hash (Argon2 in PHC format, or bcrypt) for
    /// the node to verify.
    pub login: String,
    /// Query that returns a positive number if an account (one parameter) exists. If empty, every account is
    /// assumed to exist.
    pub exists: String,
    /// Query that returns a positive number if the sender (first parameter) may message the recipient
    /// (second). If empty, they must be friends in the built-in roster.
    pub may_message: String,
    /// Query that returns the friend IDs of an account (one parameter), one per row. If empty, the built-in
    /// roster is used.
    pub roster: String,
    /// Query that returns the room IDs of an account (one parameter), one per row. Requires `room_members`.
    /// If both are empty, built-in rooms are used.
    pub rooms: String,
    /// Query that returns the member IDs of a room (one parameter), one per row. No rows means that the room
    /// does not exist. Requires `rooms`.
    pub room_members: String,
    /// Connection pool size per node.
    pub connections_max: u32,
    /// Statement timeout, in milliseconds.
    pub timeout_millis: u64,
    /// Maximum running and queued queries. Further clients are asked to retry.
    pub requests_max: u32,
    /// Maximum rows per query result. A larger result is rejected, not truncated.
    pub rows_max: u32,
    /// Cache lifetime for results about a pair of accounts or a room's members, in milliseconds.
    pub remembered_millis: u64,
    /// Time for which queries are suspended after a database failure, in milliseconds.
    pub backoff_millis: u64,
}

impl Default for UserDatabase {
    fn default() -> Self {
        Self {
            dsn_file: Outbound::default(),
            login: String::new(),
            exists: String::new(),
            may_message: String::new(),
            roster: String::new(),
            rooms: String::new(),
            room_members: String::new(),
            connections_max: 8,
            timeout_millis: 2_000,
            requests_max: 256,
            rows_max: 10_000,
            remembered_millis: 10_000,
            backoff_millis: 1_000,
        }
    }
}

impl UserDatabase {
    pub(crate) fn validate(&self, users: Users) -> Result<(), LoadError> {
        if users != Users::Database {
            return Ok(());
        }
        if self.dsn_file.as_os_str().is_empty() {
            return Err(LoadError::missing("accounts.database.dsn_file"));
        }
        if self.login.is_empty() {
            return Err(LoadError::missing("accounts.database.login"));
        }
        for (key, statement, parameters) in [
            ("accounts.database.login", &self.login, 1..=2),
            ("accounts.database.exists", &self.exists, 1..=1),
            ("accounts.database.may_message", &self.may_message, 2..=2),
            ("accounts.database.roster", &self.roster, 1..=1),
            ("accounts.database.rooms", &self.rooms, 1..=1),
            ("accounts.database.room_members", &self.room_members, 1..=1),
        ] {
            let found = statement.matches('?').count();
            if !statement.is_empty() && !parameters.contains(&found) {
                let valid = format!(
                    "a statement with {} to {} question marks",
                    parameters.start(),
                    parameters.end()
                );
                return Err(LoadError::invalid(
                    key,
                    &format!("{found} question marks"),
                    &valid,
                ));
            }
        }
        self.validate_rooms()?;
        for (key, value, valid) in [
            (
                "accounts.database.connections_max",
                u64::from(self.connections_max),
                1..=256,
            ),
            (
                "accounts.database.timeout_millis",
                self.timeout_millis,
                50..=60_000,
            ),
            (
                "accounts.database.requests_max",
                u64::from(self.requests_max),
                1..=100_000,
            ),
            (
                "accounts.database.rows_max",
                u64::from(self.rows_max),
                1..=1_000_000,
            ),
            (
                "accounts.database.remembered_millis",
                self.remembered_millis,
                0..=600_000,
            ),
            (
                "accounts.database.backoff_millis",
                self.backoff_millis,
                0..=60_000,
            ),
        ] {
            LoadError::in_range(key, value, valid)?;
        }
        Ok(())
    }

    /// The two queries must be set together, or an account's room list and the rooms' member lists would
    /// disagree.
    fn validate_rooms(&self) -> Result<(), LoadError> {
        let key = match (self.rooms.is_empty(), self.room_members.is_empty()) {
            (true, false) => "accounts.database.rooms",
            (false, true) => "accounts.database.room_members",
            _ => return Ok(()),
        };
        let valid = "rooms and room_members, or neither of them";
        Err(LoadError::invalid(key, "", valid))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn database() -> UserDatabase {
        UserDatabase {
            dsn_file: Outbound::from("/etc/tim/users"),
            login: "SELECT id FROM people WHERE name = ? AND secret = ?".to_owned(),
            ..UserDatabase::default()
        }
    }

    #[test]
    fn room_queries_must_be_set_together() {
        let both = UserDatabase {
            rooms: "SELECT room FROM members WHERE person = ?".to_owned(),
            room_members: "SELECT person FROM members WHERE room = ?".to_owned(),
            ..database()
        };
        assert!(both.validate(Users::Database).is_ok());
        let rooms_alone = UserDatabase {
            room_members: String::new(),
            ..both.clone()
        };
        let members_alone = UserDatabase {
            rooms: String::new(),
            ..both
        };
        for (wrong, key) in [
            (rooms_alone, "database.room_members"),
            (members_alone, "database.rooms"),
        ] {
            let told = wrong.validate(Users::Database).unwrap_err().to_string();
            assert!(told.contains(key) && told.contains("or neither"), "{told}");
        }
    }

    #[test]
    fn queries_must_have_the_right_number_of_parameters() {
        assert!(database().validate(Users::Database).is_ok());
        let wrong = UserDatabase {
            may_message: "SELECT 1 FROM friends WHERE one = ?".to_owned(),
            ..database()
        };
        let told = wrong.validate(Users::Database).unwrap_err().to_string();
        assert!(
            told.contains("accounts.database.may_message") && told.contains("1 question marks"),
            "{told}"
        );
        assert!(wrong.validate(Users::Own).is_ok(), "it is not used");
        let told = UserDatabase::default()
            .validate(Users::Database)
            .unwrap_err()
            .to_string();
        assert!(told.contains("dsn_file"), "{told}");
    }
}
