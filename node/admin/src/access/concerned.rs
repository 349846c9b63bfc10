//! The subjects of an admin call, for the audit log. They are hashed to keep names out of the log, and an
//! account or room has the same hash in every line.

use crate::operations::rooms::About;
use tim_core::id::{AccountId, Mid, RoomId, SessionId, VirtualRoomId};
use tim_core::placement::hash;
use tim_core::tenant::Tenant;
use tim_node_service::messenger::Chat;
use tim_store::report::ReportId;

/// Maximum accounts per log line. A call with more logs several lines.
const ACCOUNTS_PER_LINE: usize = 50;
/// The part of a report's ID that is logged.
const REPORT_DIGITS: usize = 32;

/// The accounts, room and connection that a call concerns.
#[derive(Debug, Clone, Default)]
pub(crate) struct Concerned {
    accounts: Vec<u64>,
    room: Option<u64>,
    connection: Option<SessionId>,
    tenant: Option<Tenant>,
    /// The number of the message that the call deletes.
    message: Option<u64>,
    report: Option<String>,
    /// The decision about the report.
    outcome: Option<&'static str>,
    /// The `id` of the message that the call sends.
    pub(crate) message_id: Option<i64>,
}

impl Concerned {
    /// Returns the subjects of a room operation.
    pub(crate) fn in_room(actor: &AccountId, about: &About) -> Self {
        let concerned = Self::from(actor).room(&about.room);
        match &about.other {
            Some(other) => concerned.account(other),
            None => concerned,
        }
    }

    /// Adds an account. Both forms of an address get the hash of its ID.
    pub(crate) fn account(mut self, account: &str) -> Self {
        let account = tim_address::to_account(account).unwrap_or(account.into());
        self.accounts.push(hash(account.as_bytes()));
        self
    }

    /// Sets the room or virtual room.
    pub(crate) fn room(mut self, room: &str) -> Self {
        self.room = Some(hash(room.as_bytes()));
        self
    }

    /// Adds the other account of a direct conversation, or sets the room.
    pub(crate) fn chat(self, chat: &Chat) -> Self {
        match chat {
            Chat::Peer(peer) => self.account(peer.as_str()),
            Chat::Room(room) => self.room(room.as_str()),
        }
    }

    /// Sets the connection. The node that holds it logs its account.
    pub(crate) fn connection(mut self, connection: SessionId) -> Self {
        self.connection = Some(connection);
        self
    }

    /// Sets the tenant, whose domain is logged as it is.
    pub(crate) fn tenant(mut self, tenant: &Tenant) -> Self {
        self.tenant = Some(tenant.clone());
        self
    }

    /// Sets the message.
    pub(crate) fn message(mut self, mid: Mid) -> Self {
        self.message = Some(mid.0);
        self
    }

    /// Sets the report. The rest of its ID is the reporter's slot, which could identify the reporter.
    pub(crate) fn report(mut self, id: &ReportId) -> Self {
        self.report = Some(id.to_string().chars().take(REPORT_DIGITS).collect());
        self
    }

    /// Sets the decision about the report.
    pub(crate) fn outcome(mut self, outcome: &'static str) -> Self {
        self.outcome = Some(outcome);
        self
    }

    /// Logs an operation and its result.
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
                tenant = self.tenant.as_ref().map(Tenant::as_str),
                message_number = self.message,
                report = self.report.as_deref(),
                outcome = self.outcome,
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
