//! The records of uploaded files, stored with their uploader so that one statement sums up its quota.
//!
//! A record changes by compare-and-swap on its version. It is released before it is deleted, which frees the
//! quota at once, even while a repartition keeps the row, and lets the sweep finish a deletion that a crash
//! has interrupted.

mod carriers;
mod copies;
mod estimate;
mod parts;
mod quota;
mod scan;
mod ticket;

use std::fmt;

use sea_orm::{QueryResult, Value};
use serde::{Deserialize, Serialize};
use tim_core::id::{AccountId, ContentHash, ConversationId, Epoch, MessageKey, Slot};
use tim_core::placement;

use crate::sql::column::{KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::entity::{self, ATTACHMENT};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Removal};
use crate::sql::key_state::key_of;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::Place;
use crate::sql::statement::Cell;
use crate::sql::store::{Database, Store};
use crate::tables::report::ReportId;

pub use carriers::live_carriers;
pub use copies::{Obstacle, Replication};
pub use parts::Parts;
pub use quota::{Exceeded, Quota, Usage, reserve, usage};
pub use scan::{
    MessageState, ScanCursor, entry_at, find_carrier, list, message_state, owned_by, pending, scan,
};
pub use ticket::{issue_login_ticket, issue_ticket, open_login_ticket, open_ticket};

/// Lower versions are those of pending uploads, so that SQL can count them without decrypting.
const FIRST_SETTLED_VERSION: i64 = 1_000;
/// The columns that [`attachment_of`] reads.
const COLUMNS: &str = "account, attachment, sealed, version";
const BY_KEY: &str = "slot = ? AND account = ? AND attachment = ?";

/// An uploaded file, or the reservation for one.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    /// The uploader.
    pub owner: AccountId,
    /// The ID that clients use.
    pub id: MessageKey,
    /// The only conversation in which it may be sent.
    pub conversation: ConversationId,
    pub name: String,
    /// The media type that the uploader declared.
    pub media_type: String,
    /// The size of the plaintext in bytes.
    pub size: u64,
    /// When it may be deleted unless a message carries it, in Unix milliseconds.
    pub expires_ms: i64,
    pub state: AttachmentState,
    /// The version that was read, or 0 for a new record.
    #[serde(skip)]
    pub version: i64,
    /// Stored after the other fields, unless it is the default.
    #[serde(skip)]
    pub replication: Replication,
    /// Set for the copy of a reported file, which no message carries. Stored after `replication`.
    #[serde(skip)]
    pub evidence_of: Option<ReportId>,
}

/// The stages of an attachment, in order.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttachmentState {
    /// No content has arrived.
    Reserved,
    /// A node is writing the content.
    Receiving {
        /// The object store's ID of the multipart upload.
        multipart: Option<String>,
    },
    /// The content is complete.
    Stored {
        /// The key that encrypts the content.
        key: [u8; 32],
        /// The messages that were submitted with it. A conversation may have refused any of them.
        carriers: Vec<Carrier>,
    },
    /// The content is being deleted, and no longer counts towards the quota.
    Released {
        /// An upload that may still have to be aborted.
        multipart: Option<String>,
    },
    /// The content arrives in several requests. It takes the place of `Receiving`.
    Partial(Parts),
    /// As `Released`, for content that was `Partial`.
    PartialReleased(Parts),
}

/// A message that was submitted with an attachment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Carrier {
    /// The key of its entry.
    pub key: MessageKey,
    /// The ID that the client gave it.
    pub client_id: Option<i64>,
    /// Recognises a retry, together with `client_id`.
    pub content: ContentHash,
}

/// Omits the owner, the name and the key.
impl fmt::Debug for Attachment {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Attachment({}, version {})", self.id, self.version)
    }
}

impl Attachment {
    /// Returns the messages that were submitted with it.
    #[must_use]
    pub fn carriers(&self) -> &[Carrier] {
        match &self.state {
            AttachmentState::Stored { carriers, .. } => carriers,
            _ => self.replication.copy_of.as_slice(),
        }
    }

    /// Returns the key of the content if it is complete and may be served.
    #[must_use]
    pub fn content_key(&self) -> Option<[u8; 32]> {
        match self.state {
            AttachmentState::Stored { key, .. } if !self.replication.is_unverified => Some(key),
            _ => None,
        }
    }

    /// Returns whether a message was submitted with it.
    #[must_use]
    pub fn is_carried_by(&self, message: MessageKey) -> bool {
        self.carriers().iter().any(|carrier| carrier.key == message)
    }

    /// Returns whether the content is being deleted.
    #[must_use]
    pub fn is_released(&self) -> bool {
        matches!(
            self.state,
            AttachmentState::Released { .. } | AttachmentState::PartialReleased(_)
        )
    }

    fn next_version(&self) -> i64 {
        if self.is_released() || !self.carriers().is_empty() {
            FIRST_SETTLED_VERSION.max(self.version + 1)
        } else {
            self.version + 1
        }
    }

    fn charged_bytes(&self) -> i64 {
        if self.is_released() {
            0
        } else {
            i64::try_from(self.size).unwrap_or(i64::MAX)
        }
    }
}

/// The primary key of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Key {
    slot: i32,
    account: RowKey,
    attachment: RowKey,
}

impl Key {
    fn values(&self) -> Vec<Value> {
        params![self.slot, self.account, self.attachment]
    }

    fn primary(&self) -> (Slot, RowKey, RowKey) {
        (Slot(self.slot.cast_unsigned()), self.account, self.attachment)
    }

    fn owner(&self) -> (Slot, RowKey) {
        (Slot(self.slot.cast_unsigned()), self.account)
    }

    fn row(&self, size: i64, sealed: Sealed, version: i64) -> entity::Attachment {
        let (slot, account, attachment) = self.primary();
        entity::Attachment {
            slot: RowSlot(slot),
            account: KeyedId(account),
            attachment: KeyedId(attachment),
            size,
            sealed,
            version,
        }
    }
}

fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ATTACHMENT,
        column: "sealed",
        keys,
    }
}

/// Returns the name of an attachment's file. IDs begin with the time, so a random byte spreads the files over
/// 256 directories.
#[must_use]
pub fn object_name(id: MessageKey) -> String {
    format!("{:02x}/{id}", id.0[8])
}

/// A complete file.
pub struct StoredFile {
    pub id: MessageKey,
    /// The key that encrypts the content.
    pub key: [u8; 32],
    /// The size of the plaintext in bytes.
    pub size: u64,
}

/// Returns the file of a row of the attachments' table, if the row is readable and the file is complete.
#[must_use]
pub fn stored(store: &Store, row: &[Cell]) -> Option<StoredFile> {
    let attachment = of_cells(store, row)?;
    let id = attachment.id;
    let size = attachment.size;
    match attachment.state {
        AttachmentState::Stored { key, .. } => Some(StoredFile { id, key, size }),
        _ => None,
    }
}

/// Decodes a row of the attachments' table, without its version and the fields that are stored after the
/// state.
pub(crate) fn of_cells(store: &Store, row: &[Cell]) -> Option<Attachment> {
    let [_, account, attachment, _, sealed, _] = row else {
        return None;
    };
    let keys = [&key_of(account), &key_of(attachment)];
    let plain = store
        .shared
        .keys
        .seal
        .open(place(&keys), sealed.as_bytes().to_vec())
        .ok()?;
    Fields(&plain).required().ok()
}

/// Returns a record.
pub async fn find(
    database: &Database,
    epoch: Epoch,
    owner: &AccountId,
    id: MessageKey,
) -> Result<Option<Attachment>, StoreError> {
    let key = attachment_key(database, owner, id);
    database
        .read(async |transaction| {
            transaction
                .admit_one(owner.as_bytes(), epoch, Access::Read)
                .await?;
            let text = format!("SELECT {COLUMNS} FROM tim_attachment WHERE {BY_KEY}");
            let rows = transaction.rows(ATTACHMENT.select(), &text, key.values()).await?;
            rows.first().map(|row| attachment_of(database, row)).transpose()
        })
        .await
}

/// Writes a record unless it has been changed or deleted since it was read. Returns its new version if it was
/// written.
pub async fn replace(
    database: &Database,
    epoch: Epoch,
    attachment: &Attachment,
) -> Result<Option<i64>, StoreError> {
    let key = attachment_key(database, &attachment.owner, attachment.id);
    let sealed = &encrypt_attachment(database, key, attachment)?;
    let version = attachment.next_version();
    database
        .transact(Access::Write, async |transaction| {
            let owner = attachment.owner.as_bytes();
            transaction.admit_one(owner, epoch, Access::Write).await?;
            let row = key.row(attachment.charged_bytes(), sealed.clone(), version);
            let is_written = transaction.replace(row, attachment.version).await?;
            Ok(is_written.then_some(version))
        })
        .await
}

/// Deletes a record, unless a repartition prevents that.
pub async fn delete(
    database: &Database,
    epoch: Epoch,
    owner: &AccountId,
    id: MessageKey,
) -> Result<Removal, StoreError> {
    let key = attachment_key(database, owner, id);
    database
        .transact(Access::Write, async |transaction| {
            if !transaction.may_remove(owner.as_bytes(), epoch).await? {
                return Ok(Removal::Copying);
            }
            transaction
                .delete_by_key::<entity::Attachment>(key.primary())
                .await?;
            estimate::delete_if_unused(transaction, key.owner()).await?;
            Ok(Removal::Done)
        })
        .await
}

fn attachment_key(database: &Database, owner: &AccountId, id: MessageKey) -> Key {
    Key {
        slot: placement::slot(owner.as_bytes()).0 as i32,
        account: database.keys().account(owner),
        attachment: database.keys().attachment(id),
    }
}

fn encrypt_attachment(database: &Database, key: Key, attachment: &Attachment) -> Result<Vec<u8>, StoreError> {
    let keys = [&key.account, &key.attachment];
    if attachment.evidence_of.is_some() {
        return database.encrypt(
            place(&keys),
            &(attachment, attachment.replication, attachment.evidence_of),
        );
    }
    if attachment.replication == Replication::default() {
        database.encrypt(place(&keys), attachment)
    } else {
        database.encrypt(place(&keys), &(attachment, attachment.replication))
    }
}

fn attachment_of(database: &Database, row: &QueryResult) -> Result<Attachment, StoreError> {
    let (account, attachment, sealed, version): (RowKey, RowKey, Sealed, i64) = database.decode(row)?;
    let plain = database.open_sealed(place(&[&account, &attachment]), sealed)?;
    let mut fields = Fields(&plain);
    let undecodable = |_| database.undecodable(&ATTACHMENT);
    let record: Attachment = fields.required().map_err(undecodable)?;
    Ok(Attachment {
        version,
        replication: fields.added().map_err(undecodable)?,
        evidence_of: fields.added().map_err(undecodable)?,
        ..record
    })
}
