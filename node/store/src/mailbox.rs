//! Mailboxes and their entries. [`tim_core::mailbox`] has the rules; many mailboxes share each transaction.

mod pages;
mod write;

use tim_core::id::Slot;
use tim_core::mailbox::{Mailbox, MailboxId, Stamp};
use tim_core::placement::{self, SLOT_COUNT};
use zeroize::Zeroizing;

use crate::entity::{self, MAILBOX};
use crate::error::StoreError;
use crate::fence::Access;
use crate::job::KeyCursor;
use crate::keys::RowKey;
use crate::model::Model;
use crate::replication::rows::{place, signed};
use crate::sql::rows::{Behind, SlotRange};
use crate::store::{Database, Store};

pub use pages::MailboxRead;

/// One page of a scan.
#[derive(Debug)]
pub struct MailboxScan {
    /// The mailboxes, without damaged ones.
    pub mailboxes: Vec<(MailboxId, Mailbox)>,
    /// `None` after the last page.
    pub next: Option<KeyCursor>,
}

/// The slot and the keyed ID of a mailbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Location(Slot, RowKey);

impl Location {
    fn key(&self) -> (Slot, RowKey) {
        (self.0, self.1)
    }

    fn entry_key(&self, stamp: Stamp) -> (Slot, RowKey, i16, i64) {
        (self.0, self.1, stamp.origin.into(), signed(stamp.seq))
    }
}

impl Store {
    /// Returns the secret behind a period's mailbox tokens. It derives from the first storage key, so it is the same in every data
    /// centre and after a rotation.
    #[must_use]
    pub fn mailbox_token_seed(&self, period: u32) -> Zeroizing<Vec<u8>> {
        self.shared.keys.mailbox_token_seed(period)
    }
}

impl Database {
    /// Reads a page of this database's mailboxes. It may include copies from ranges that another database serves.
    pub async fn scan_mailboxes(&self, after: Option<&KeyCursor>) -> Result<MailboxScan, StoreError> {
        let behind = &Behind::key::<entity::Mailbox>(after.map(|cursor| cursor.0));
        let piece = self
            .transact(Access::Read, async |transaction| {
                let all = SlotRange {
                    from: Slot(0),
                    until: Slot(SLOT_COUNT),
                };
                transaction.read_piece(&MAILBOX, all, behind).await
            })
            .await?;
        let rows: Vec<entity::Mailbox> = self.models(piece.rows)?;
        let last = rows.last().filter(|_| !piece.last);
        Ok(MailboxScan {
            next: last.map(Model::key).map(KeyCursor),
            mailboxes: rows.iter().filter_map(|row| self.mailbox(row)).collect(),
        })
    }

    fn locate_mailbox(&self, id: &MailboxId) -> Location {
        Location(placement::slot(&id.0), self.keys().mailbox(id))
    }

    /// Decrypts a row. A damaged one must not fail the other mailboxes of its transaction.
    fn mailbox(&self, row: &entity::Mailbox) -> Option<(MailboxId, Mailbox)> {
        let contents = self.decrypt(place(&MAILBOX, &[&row.mailbox.0]), row.sealed.clone());
        contents.inspect_err(report_damage).ok()
    }
}

fn report_damage(error: &StoreError) {
    tracing::warn!(code = error.cause().code, "skipping a row: {}", error.report());
}
