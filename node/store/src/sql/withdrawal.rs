//! Hands the withdrawals of a commit to the node's log, and keeps a rewound database closed until they have
//! been replayed; see `docs/design/withdrawal-log.md`.

use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};
use tim_core::account_keys::AccountKeys;
use tim_core::border::account::{NameBinding, Provenance, Stamps};
use tim_core::conversation::SentMessages;
use tim_core::device::withdrawn::Withdrawn;
use tim_core::id::{AccountId, ConversationId, DeviceClass, Slot};
use tim_core::invitation_code::CodeHash;
use tim_core::mailbox::MailboxId;
use tim_core::placement;
use tim_core::withdrawal::ConversationWithdrawal;
use tokio::sync::{mpsc, oneshot};

use crate::sql::error::StoreError;
use crate::sql::listed::Listed;
use crate::sql::store::Shared;
use crate::sql::transaction::Transaction;

/// The ID that places the bots' webhooks. The journal records a change under it, like that of an account.
pub const BOT_WEBHOOKS_ID: &[u8] = b"bot webhooks";

tokio::task_local! {
    static REPLAY: ();
}

/// What a revocation has written to an account.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountAccess {
    pub(crate) account: AccountId,
    pub(crate) created_ns: i64,
    pub(crate) revoked_ms: i64,
    pub(crate) password_hash: String,
    pub(crate) name: Option<NameBinding>,
    pub(crate) provenance: Provenance,
    pub(crate) stamps: Option<Stamps>,
}

/// An account's deletion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deleted {
    pub account: AccountId,
    pub begun_ms: i64,
    pub sent: SentMessages,
    pub is_lost: bool,
}

/// A committed change that must outlive a rewind. Each holds what tells it from a later grant. It is stored
/// with postcard, so variants are only appended.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Withdrawal {
    /// A forced logout, a new password or an adoption.
    Access(Box<AccountAccess>),
    /// A ban or its end.
    Block {
        account: AccountId,
        until_ms: i64,
        version: i64,
    },
    Devices(AccountId, Withdrawn),
    /// Encryption keys that need new key epochs.
    Keys(AccountId, Box<AccountKeys>),
    Deletion(Deleted),
    /// The erasure of a deleted account from one conversation. Without an entry of its list, the whole
    /// conversation was removed.
    Traces(Deleted, ConversationId, Option<Listed>),
    Conversation(Box<ConversationWithdrawal>),
    /// An account has cleared or hidden a conversation whose newest entry had this timestamp.
    Concealed {
        conversation: ConversationId,
        account: AccountId,
        newest_ns: i64,
        /// An encoded `MemberState`.
        state: Vec<u8>,
    },
    /// A login token was used or released.
    Token {
        slot: Slot,
        key: [u8; 16],
        version: i64,
        account: Option<AccountId>,
    },
    Push {
        account: AccountId,
        class: DeviceClass,
        registered_ms: i64,
    },
    /// An invitation code has this many uses, or is revoked.
    Code {
        list: Vec<u8>,
        hash: CodeHash,
        used: Option<u32>,
    },
    /// A bot's webhook whose secret has this hash was removed or replaced.
    BotWebhook(AccountId, u64),
    Mailbox(MailboxId),
    /// A creation record was dismissed. If it returned, its account would be blocked again.
    CreationRecord {
        id: Vec<u8>,
        created_ns: i64,
    },
}

/// One of an account's two shares of the log. It is stored with postcard, so variants are only appended.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Payer {
    /// Its passwords, devices, keys and push registrations.
    Access(AccountId),
    /// Its changes in conversations, and its login tokens.
    Activity(AccountId),
}

impl std::fmt::Debug for Withdrawal {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Withdrawal(..)")
    }
}

impl Withdrawal {
    /// Returns the slot of the rows that it has changed.
    #[must_use]
    pub fn slot(&self) -> Slot {
        match self {
            Self::Access(access) => placement::slot(access.account.as_bytes()),
            Self::Block { account, .. }
            | Self::Devices(account, _)
            | Self::Keys(account, _)
            | Self::Deletion(Deleted { account, .. })
            | Self::Push { account, .. } => placement::slot(account.as_bytes()),
            Self::Traces(_, conversation, _) | Self::Concealed { conversation, .. } => {
                placement::slot(&conversation.0)
            }
            Self::Conversation(record) => placement::slot(&record.conversation.0),
            Self::Token { slot, .. } => *slot,
            Self::Code { list: id, .. } | Self::CreationRecord { id, .. } => placement::slot(id),
            Self::BotWebhook(..) => placement::slot(BOT_WEBHOOKS_ID),
            Self::Mailbox(id) => placement::slot(&id.0),
        }
    }

    /// Returns the shares that it counts against. It has none if a user cannot repeat it at will.
    #[must_use]
    pub fn payers(&self) -> Vec<Payer> {
        match self {
            Self::Access(access) => vec![Payer::Access(access.account.clone())],
            Self::Devices(account, _) | Self::Keys(account, _) | Self::Push { account, .. } => {
                vec![Payer::Access(account.clone())]
            }
            Self::Conversation(record) => record.actors.iter().cloned().map(Payer::Activity).collect(),
            Self::Concealed { account, .. } => vec![Payer::Activity(account.clone())],
            Self::Token { account, .. } => Vec::from_iter(account.clone().map(Payer::Activity)),
            Self::Block { .. }
            | Self::Deletion(_)
            | Self::Traces(..)
            | Self::Code { .. }
            | Self::BotWebhook(..)
            | Self::Mailbox(_)
            | Self::CreationRecord { .. } => Vec::new(),
        }
    }

    /// Returns whether its request waits for the log. Logins do not, and neither does a group commit, which
    /// would delay the messages of other conversations.
    fn is_awaited(&self) -> bool {
        !matches!(
            self,
            Self::Conversation(_) | Self::Concealed { .. } | Self::Token { .. }
        )
    }
}

/// The withdrawals of one commit, and its wait for the log.
#[derive(Debug)]
pub struct Committed {
    pub withdrawals: Vec<Withdrawal>,
    /// Drop it once they are durable.
    pub waiter: Option<oneshot::Sender<()>>,
}

/// Finds the account in a token's encoded owner.
pub type TokenAccount = fn(&[u8]) -> Option<AccountId>;

/// A node's log.
#[derive(Debug)]
pub(crate) struct Attached {
    pub(crate) log: mpsc::Sender<Committed>,
    pub(crate) token_account: TokenAccount,
}

/// Runs a replay. Its transactions pass a closed database, and are not logged again.
pub async fn replaying<T>(replay: impl Future<Output = T>) -> T {
    REPLAY.scope((), replay).await
}

pub(crate) fn is_replaying() -> bool {
    REPLAY.try_with(|()| ()).is_ok()
}

impl Shared {
    /// A store without a log, such as that of a command, drops the withdrawals.
    pub(crate) async fn log_withdrawals(&self, withdrawals: Vec<Withdrawal>) {
        let log = self.withdrawal_log.get().map(|attached| &attached.log);
        let Some(log) = log.filter(|_| !withdrawals.is_empty() && !is_replaying()) else {
            return;
        };
        let (waiter, logged) = oneshot::channel();
        let waiter = withdrawals.iter().any(Withdrawal::is_awaited).then_some(waiter);
        // The change has taken effect, whatever happens to its record.
        _ = log.send(Committed { withdrawals, waiter }).await;
        _ = logged.await;
    }
}

impl Transaction {
    /// Returns `None` if the store has no log.
    pub(crate) fn token_account(&self) -> Option<TokenAccount> {
        let attached = self.database.inner.shared.withdrawal_log.get();
        attached.map(|attached| attached.token_account)
    }

    /// Fails while the database awaits the replay after a rewind.
    pub(crate) async fn check_replayed(&self) -> Result<(), StoreError> {
        let database = &self.database;
        let shared = &database.inner.shared;
        if self.rewind_epoch() == 0 || !shared.closes_rewound.load(Ordering::SeqCst) || is_replaying() {
            return Ok(());
        }
        // A fence shows a new epoch, but not its record.
        if database.inner.timeline.row_epoch.load(Ordering::SeqCst) < self.rewind_epoch() {
            if self.is_unlocked {
                return Err(self.needs_transaction());
            }
            let (row, server) = Box::pin(self.timeline("")).await?;
            if !row.is_intact(&server, self.mark) {
                return Err(database.server_changed());
            }
            database.adopt_timeline(row);
        }
        if shared.timelines.awaits_replay(database.name()) {
            let database = database.name().clone();
            return Err(StoreError::ReplayPending { database });
        }
        Ok(())
    }
}
