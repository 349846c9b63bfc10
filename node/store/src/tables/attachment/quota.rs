//! Reserves space for an upload within its account's limits.

use tim_core::id::{AccountId, Epoch, MessageKey};

use super::estimate::Estimate;
use super::{Attachment, FIRST_SETTLED_VERSION, Key, attachment_key, encrypt_attachment};
use crate::sql::column::Sealed;
use crate::sql::dsn::Engine;
use crate::sql::entity::{self, ATTACHMENT};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// One account's limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quota {
    /// The total size in bytes.
    pub bytes: u64,
    /// The number of attachments.
    pub files: u64,
    /// The number of uploads that have not been sent.
    pub pending: u64,
}

/// How much of each limit an account uses.
pub type Usage = Quota;

/// The limit that a reservation would exceed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exceeded {
    /// [`Quota::bytes`].
    Bytes {
        /// The bytes in use.
        used: u64,
    },
    /// [`Quota::files`].
    Files,
    /// [`Quota::pending`].
    Pending,
}

impl Quota {
    fn admit(&self, usage: Usage, size: u64) -> Result<(), Exceeded> {
        if usage.bytes.saturating_add(size) > self.bytes {
            Err(Exceeded::Bytes { used: usage.bytes })
        } else if usage.files >= self.files {
            Err(Exceeded::Files)
        } else if usage.pending >= self.pending {
            Err(Exceeded::Pending)
        } else {
            Ok(())
        }
    }
}

/// Inserts a new record if it fits the quota. Reservations of one account are serialised. If the record is a
/// copy that exists already, it does nothing.
pub async fn reserve(
    database: &Database,
    epoch: Epoch,
    attachment: &Attachment,
    quota: Quota,
) -> Result<Result<(), Exceeded>, StoreError> {
    let key = attachment_key(database, &attachment.owner, attachment.id);
    let sealed = encrypt_attachment(database, key, attachment)?;
    let row = key.row(attachment.charged_bytes(), sealed, attachment.next_version());
    database
        .transact(Access::Write, async |transaction| {
            let owner = attachment.owner.as_bytes();
            transaction.admit_one(owner, epoch, Access::Write).await?;
            lock_quota(transaction, key).await?;
            if attachment.replication.copy_of.is_some()
                && transaction
                    .find::<entity::Attachment>(key.primary())
                    .await?
                    .is_some()
            {
                return Ok(Ok(()));
            }
            let stored = transaction.lock::<entity::FileUsage>(key.owner()).await?;
            let version = stored.as_ref().map(|stored| stored.version);
            let estimate = match stored {
                Some(stored) => Estimate::read(transaction, stored).await?,
                None => None,
            };
            // Only the exact sum causes a refusal.
            let estimate = match estimate {
                Some(estimate) if quota.admit(estimate.usage(), attachment.size).is_ok() => estimate,
                _ => Estimate::exact(usage_in(transaction, key).await?),
            };
            let admitted = quota.admit(estimate.usage(), attachment.size);
            if admitted.is_ok() {
                transaction.insert_new(vec![row.clone()]).await?;
                estimate.raise(transaction, &row, version).await?;
            }
            Ok(admitted)
        })
        .await
}

/// Returns how much of its quota an account uses.
pub async fn usage(database: &Database, epoch: Epoch, owner: &AccountId) -> Result<Usage, StoreError> {
    let key = attachment_key(database, owner, MessageKey::default());
    database
        .read(async |transaction| {
            transaction
                .admit_one(owner.as_bytes(), epoch, Access::Read)
                .await?;
            usage_in(transaction, key).await
        })
        .await
}

/// Users of an external system have no account row to lock. So this inserts and deletes a placeholder, whose
/// primary key blocks other inserts of it until the transaction ends.
async fn lock_quota(transaction: &Transaction, key: Key) -> Result<(), StoreError> {
    if transaction.engine() == Engine::Sqlite {
        return Ok(());
    }
    let key = Key {
        attachment: RowKey::default(),
        ..key
    };
    transaction.lock_unused_key(key.row(0, Sealed::new(), 0)).await
}

async fn usage_in(transaction: &Transaction, key: Key) -> Result<Usage, StoreError> {
    let integer = match transaction.engine() {
        Engine::MySql => "SIGNED",
        Engine::Postgres | Engine::Sqlite => "BIGINT",
    };
    let text = format!(
        "SELECT CAST(COALESCE(SUM(size), 0) AS {integer}), COUNT(*), \
         COUNT(CASE WHEN version < {FIRST_SETTLED_VERSION} THEN 1 END) \
         FROM tim_attachment WHERE slot = ? AND account = ?"
    );
    let values = params![key.slot, key.account];
    let sums = transaction.first(ATTACHMENT.select(), &text, values).await?;
    let (bytes, files, pending) = sums.unwrap_or_default();
    Ok(Usage {
        bytes,
        files,
        pending,
    })
}
