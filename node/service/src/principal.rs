//! The identity on whose behalf a command runs.

pub(crate) mod local_store;

use local_store::LocalStore;
use std::sync::Arc;
use tim_core::id::{AccountId, DeviceClass, RoomId, SessionId};
use tim_core::tenant::Tenant;
use tim_node_runtime::session::{AttendedRoom, Sender, TypingRequest};
use tim_wire::Tid;

/// The `resource` of the logins of `tim bench`.
const BENCHMARK_RESOURCE: &str = "tim bench";

/// Decides whether the daily budget and the size limit apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Traffic {
    User,
    /// `tim bench` on the node's machine. It counts as a user unless the node trusts local clients.
    Benchmark,
    /// The admin APIs, the system and bot accounts, which have neither limit.
    Backend,
}

/// An authenticated sender.
#[derive(Debug, Clone)]
pub struct Principal {
    pub account: AccountId,
    /// The sender's address. Each operation's allow-list decides how much of it recipients see.
    pub(crate) address: Arc<Tid>,
    pub(crate) class: DeviceClass,
    pub(crate) session: Option<SessionId>,
    /// An administrator acts for the account, which may therefore not exist.
    pub(crate) is_administered: bool,
    /// The account is a bot account. A bot credential of an ordinary account does not set it.
    pub is_bot: bool,
    pub(crate) local_store: Option<LocalStore>,
    /// Set by a connection for its `typing` request, which later messages may overtake.
    pub typing: Option<Arc<TypingRequest>>,
    /// Set by a connection for a message to a room that it attends without being a member.
    pub watched: Option<Arc<AttendedRoom>>,
    tenant: Tenant,
    /// False for the system, and for an administrator without a tenant.
    pub(crate) is_confined: bool,
    /// It stores a streamed message, whose size the stream has limited.
    pub(crate) is_streaming: bool,
    /// Its client runs on the node's machine.
    is_local: bool,
}

impl Principal {
    /// A logged-in user of the default tenant.
    pub fn user(account: AccountId, sender: &Sender, class: DeviceClass) -> Self {
        Self {
            account,
            address: Arc::clone(&sender.tid),
            class,
            session: None,
            is_administered: false,
            is_bot: false,
            local_store: None,
            typing: None,
            watched: None,
            tenant: Tenant::default(),
            is_confined: true,
            is_streaming: false,
            is_local: false,
        }
    }

    /// Names the session through which the user acts.
    #[must_use]
    pub fn in_session(self, session: SessionId) -> Self {
        let session = Some(session);
        Self { session, ..self }
    }

    /// Sets whether the user's device stores messages.
    #[must_use]
    pub fn with_local_store(self, local_store: Option<LocalStore>) -> Self {
        Self { local_store, ..self }
    }

    /// Confines the principal to its account's tenant.
    #[must_use]
    pub fn in_tenant(self, tenant: Tenant) -> Self {
        Self {
            tenant,
            is_confined: true,
            ..self
        }
    }

    /// Returns the tenant of a user. It is the default one with tenants off, and for an administrator without
    /// a tenant.
    pub fn tenant(&self) -> &Tenant {
        &self.tenant
    }

    /// Sets whether the account is a bot account.
    #[must_use]
    pub fn with_bot(self, is_bot: bool) -> Self {
        Self { is_bot, ..self }
    }

    /// Sets whether the user's client runs on the node's machine.
    #[must_use]
    pub fn with_local_client(self, is_local: bool) -> Self {
        Self { is_local, ..self }
    }

    /// Returns a room if the principal is in its audience.
    pub(crate) fn watching(&self, room: &RoomId) -> Option<&AttendedRoom> {
        self.watched.as_deref().filter(|watched| watched.id == *room)
    }

    /// Marks the writer of a streamed message.
    pub(crate) fn streaming(mut self) -> Self {
        self.is_streaming = true;
        self
    }

    /// Returns whether an administrator acts for the account.
    pub fn is_administered(&self) -> bool {
        self.is_administered
    }

    /// Returns whose traffic this is, for the daily budget and the size limit.
    pub(crate) fn traffic(&self) -> Traffic {
        if self.is_administered || self.is_bot || self.account.is_reserved() {
            Traffic::Backend
        } else if self.is_local && self.address.resource.as_deref() == Some(BENCHMARK_RESOURCE) {
            Traffic::Benchmark
        } else {
            Traffic::User
        }
    }

    /// An account that an administrator acts for.
    pub fn administered(account: AccountId, domain: Option<String>) -> Self {
        let sender = Sender::new(Tid {
            domain,
            ..Tid::of(account.as_str())
        });
        Self {
            is_administered: true,
            is_confined: false,
            ..Self::user(account, &sender, DeviceClass(0))
        }
    }

    /// The author of the backend's messages. Its address is their mark, because no account can have it.
    pub fn backend() -> Self {
        Self {
            address: Arc::new(Tid::of(AccountId::system().as_str())),
            ..Self::system()
        }
    }

    /// The sender of system messages.
    pub fn system() -> Self {
        Self {
            is_confined: false,
            ..Self::user(AccountId::system(), &Sender::new(Tid::default()), DeviceClass(0))
        }
    }
}
