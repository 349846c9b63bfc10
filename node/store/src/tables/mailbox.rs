//! Mailboxes and their entries. [`tim_core::mailbox`] has the rules; many mailboxes share each transaction.

mod pages;
mod write;

use tim_core::id::Slot;
use tim_core::mailbox::{Mailbox, MailboxId, Stamp};
use tim_core::placement::{self, SLOT_COUNT};
use zeroize::Zeroizing;

use crate::sql::entity::{self, MAILBOX};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::model::Model;
use crate::sql::rows::{Behind, SlotRange};
use crate::sql::seal::place;
use crate::sql::statement::signed;
use crate::sql::store::{Database, Store};
use crate::system::job::KeyCursor;

pub use pages::{MailboxRead, read};
pub use write::change;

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

/// Returns the secret behind a period's mailbox tokens. It derives from the first storage key, so it is the
/// same in every data centre and after a rotation.
#[must_use]
pub fn token_seed(store: &Store, period: u32) -> Zeroizing<Vec<u8>> {
    store.shared.keys.mailbox_token_seed(period)
}

/// Reads a page of this database's mailboxes. It may include copies from ranges that another database serves.
pub async fn scan(database: &Database, after: Option<&KeyCursor>) -> Result<MailboxScan, StoreError> {
    let behind = &Behind::key::<entity::Mailbox>(after.map(|cursor| cursor.0));
    let piece = database
        .transact(Access::Read, async |transaction| {
            let all = SlotRange {
                from: Slot(0),
                until: Slot(SLOT_COUNT),
            };
            transaction.read_piece(&MAILBOX, all, behind).await
        })
        .await?;
    let rows: Vec<entity::Mailbox> = database.models(piece.rows)?;
    let last = rows.last().filter(|_| !piece.last);
    Ok(MailboxScan {
        next: last.map(Model::key).map(KeyCursor),
        mailboxes: rows.iter().filter_map(|row| decode(database, row)).collect(),
    })
}

fn locate(database: &Database, id: &MailboxId) -> Location {
    Location(placement::slot(&id.0), database.keys().mailbox(id))
}

/// Decrypts a row. A damaged one must not fail the other mailboxes of its transaction.
fn decode(database: &Database, row: &entity::Mailbox) -> Option<(MailboxId, Mailbox)> {
    let contents = database.decrypt(place(&MAILBOX, &[&row.mailbox.0]), row.sealed.clone());
    contents.inspect_err(report_damage).ok()
}

fn report_damage(error: &StoreError) {
    tracing::warn!(code = error.cause().code, "skipping a row: {}", error.report());
}
