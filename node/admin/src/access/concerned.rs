//! Whom and what an administrator's call concerns, as the log tells it: by hashes, since names stay out of it. One account or
//! room has the same hash in every line.

use tim_core::id::{AccountId, RoomId, SessionId, VirtualRoomId};
use tim_core::placement::hash;

/// Accounts in one line; a call about more has several.
const ACCOUNTS_PER_LINE: usize = 50;

/// What a call is about.
#[derive(Debug, Clone, Default)]
pub(crate) struct Concerned {
    accounts: Vec<u64>,
    room: Option<u64>,
    connection: Option<SessionId>,
}

impl Concerned {
    /// Also this account. Both forms of an address get the hash of its ID.
    pub(crate) fn account(mut self, account: &str) -> Self {
        let account = tim_address::to_account(account).unwrap_or(account.into());
        self.accounts.push(hash(account.as_bytes()));
        self
    }

    /// In this room, virtual or not.
    pub(crate) fn room(mut self, room: &str) -> Self {
        self.room = Some(hash(room.as_bytes()));
        self
    }

    /// This connection; its node logs whose it is.
    pub(crate) fn connection(mut self, connection: SessionId) -> Self {
        self.connection = Some(connection);
        self
    }

    /// Writes what somebody has done, or tried to do.
    pub(crate) fn log(&self, administrator: &str, operation: &'static str, result: &'static str) {
        let room_hash = self.room.map(text);
        let connection = self.connection.map(|connection| format!("{:x}", connection.0));
        let mut lines = self.accounts.chunks(ACCOUNTS_PER_LINE);
        let mut line = Some(lines.next().unwrap_or_default());
        while let Some(accounts) = line {
            let hashes: Vec<String> = accounts.iter().copied().map(text).collect();
            tracing::info!(
                administrator,
                operation,
                account_hash = hashes.join(" "),
                room_hash,
                connection,
                result,
                "an administrator's call"
            );
            line = lines.next();
        }
    }
}

fn text(hash: u64) -> String {
    format!("{hash:016x}")
}

impl From<&AccountId> for Concerned {
    fn from(account: &AccountId) -> Self {
        Self::default().account(account.as_str())
    }
}

impl From<Option<&AccountId>> for Concerned {
    fn from(account: Option<&AccountId>) -> Self {
        account.map_or_else(Self::default, Self::from)
    }
}

impl From<&[AccountId]> for Concerned {
    fn from(accounts: &[AccountId]) -> Self {
        let accounts = accounts.iter();
        accounts.fold(Self::default(), |all, account| all.account(account.as_str()))
    }
}

impl From<&RoomId> for Concerned {
    fn from(room: &RoomId) -> Self {
        Self::default().room(room.as_str())
    }
}

impl From<&VirtualRoomId> for Concerned {
    fn from(room: &VirtualRoomId) -> Self {
        Self::default().room(room.as_str())
    }
}
