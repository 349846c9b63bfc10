//! Reserves space for an upload within its account's limits.

use tim_core::id::{AccountId, Epoch, MessageKey};

use super::{Attachment, FIRST_SETTLED_VERSION, Key};
use crate::column::Sealed;
use crate::dsn::Engine;
use crate::entity::{self, ATTACHMENT};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::store::Database;
use crate::transaction::Transaction;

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

impl Database {
    /// Inserts a new record if it fits the quota. Reservations of one account are serialised. If the record is a copy
    /// that exists already, it does nothing.
    pub async fn reserve_attachment(
        &self,
        epoch: Epoch,
        attachment: &Attachment,
        quota: Quota,
    ) -> Result<Result<(), Exceeded>, StoreError> {
        let key = self.attachment_key(&attachment.owner, attachment.id);
        let sealed = self.encrypt_attachment(key, attachment)?;
        let row = key.row(attachment.charged_bytes(), sealed, attachment.next_version());
        self.transact(Access::Write, async |transaction| {
            let owner = attachment.owner.as_bytes();
            transaction.admit_one(owner, epoch, Access::Write).await?;
            transaction.lock_quota(key).await?;
            if attachment.replication.copy_of.is_some()
                && transaction
                    .find::<entity::Attachment>(key.primary())
                    .await?
                    .is_some()
            {
                return Ok(Ok(()));
            }
            let admitted = quota.admit(transaction.usage(key).await?, attachment.size);
            if admitted.is_ok() {
                transaction.insert_new(vec![row.clone()]).await?;
            }
            Ok(admitted)
        })
        .await
    }

    /// Returns how much of its quota an account uses.
    pub async fn attachment_usage(&self, epoch: Epoch, owner: &AccountId) -> Result<Usage, StoreError> {
        let key = self.attachment_key(owner, MessageKey::default());
        self.read(async |transaction| {
            transaction
                .admit_one(owner.as_bytes(), epoch, Access::Read)
                .await?;
            transaction.usage(key).await
        })
        .await
    }
}

impl Transaction {
    /// Users of an external system have no account row to lock. So this inserts and deletes a placeholder, whose primary key
    /// blocks other inserts of it until the transaction ends.
    async fn lock_quota(&self, key: Key) -> Result<(), StoreError> {
        if self.engine() == Engine::Sqlite {
            return Ok(());
        }
        let key = Key {
            attachment: RowKey::default(),
            ..key
        };
        self.lock_unused_key(key.row(0, Sealed::new(), 0)).await
    }

    async fn usage(&self, key: Key) -> Result<Usage, StoreError> {
        let integer = match self.engine() {
            Engine::MySql => "SIGNED",
            Engine::Postgres | Engine::Sqlite => "BIGINT",
        };
        let text = format!(
            "SELECT CAST(COALESCE(SUM(size), 0) AS {integer}), COUNT(*), \
             COUNT(CASE WHEN version < {FIRST_SETTLED_VERSION} THEN 1 END) \
             FROM tim_attachment WHERE slot = ? AND account = ?"
        );
        let values = vec![key.slot.into(), key.account.to_vec().into()];
        let sums = self.first(ATTACHMENT.select(), &text, values).await?;
        let (bytes, files, pending) = sums.unwrap_or_default();
        Ok(Usage {
            bytes,
            files,
            pending,
        })
    }
}
