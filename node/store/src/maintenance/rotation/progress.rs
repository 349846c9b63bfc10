//! The position of a rotation's scan.
//!
//! Another program's update can move a row out of the way of a scan of pages. Such a scan is therefore
//! repeated until it finds nothing to re-encrypt.

use crate::sql::entity::MOVING;
use crate::sql::scan::Position;
use crate::sql::schema::Table;

/// Where the next batch begins.
#[derive(Debug, Clone)]
pub(super) struct Progress {
    pub(super) table: &'static Table,
    pub(super) position: Position,
    /// Whether this pass over the table's pages has re-encrypted a row.
    has_rewritten: bool,
}

fn encrypted_tables() -> impl Iterator<Item = &'static Table> {
    MOVING.into_iter().filter(|table| !table.is_small())
}

impl Progress {
    pub(super) fn first() -> Option<Self> {
        encrypted_tables().next().map(Self::start)
    }

    fn start(table: &'static Table) -> Self {
        Self {
            table,
            position: Position::Start,
            has_rewritten: false,
        }
    }

    fn is_at_page(&self) -> bool {
        matches!(self.position, Position::Page(_))
    }

    /// Returns whether this pass has only read pages so far.
    pub(super) fn is_checking(&self) -> bool {
        self.is_at_page() && !self.has_rewritten
    }

    /// Passes a batch, after which the table continues at `next`. Returns `None` after the last table.
    pub(super) fn advance(self, next: Option<Position>, has_rewritten: bool) -> Option<Self> {
        let table = self.table;
        let has_rewritten = has_rewritten || self.has_rewritten;
        match next {
            Some(position) => Some(Self {
                table,
                position,
                has_rewritten,
            }),
            None if has_rewritten && self.is_at_page() => Some(Self::start(table)),
            None => encrypted_tables()
                .skip_while(|other| other.code != table.code)
                .nth(1)
                .map(Self::start),
        }
    }

    /// Returns `last_slot` and `last_key`. The flag takes two bytes, so that a page's position keeps its odd
    /// length.
    pub(super) fn to_columns(&self) -> (i64, Vec<u8>) {
        let (slot, mut bytes) = self.position.to_columns(self.table);
        if self.is_at_page() {
            bytes.extend([0, u8::from(self.has_rewritten)]);
        }
        (slot.into(), bytes)
    }

    /// An unreadable position starts the table again.
    pub(super) fn from_columns(table: &'static Table, slot: i64, bytes: &[u8]) -> Self {
        let (bytes, has_rewritten) = match bytes {
            [page @ .., 0, flag] if !bytes.len().is_multiple_of(2) => (page, *flag != 0),
            key => (key, false),
        };
        let position = Position::from_columns(table, slot as i32, bytes).unwrap_or_default();
        Self {
            table,
            position,
            has_rewritten,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::entity::MESSAGE;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn pages_are_scanned_again_if_any_batch_has_rewritten_a_row(
            page: [u8; 19],
            batches in prop::collection::vec(any::<bool>(), 1..4),
            last: bool,
        ) {
            let page = Position::from_columns(&MESSAGE, 0, &page).unwrap();
            let mut at = Progress::start(&MESSAGE);
            for &has_rewritten in &batches {
                let (slot, bytes) = at.advance(Some(page.clone()), has_rewritten).unwrap().to_columns();
                prop_assert_eq!(MESSAGE.parse_key(slot, &bytes), None, "a page is no key");
                at = Progress::from_columns(&MESSAGE, slot, &bytes);
                prop_assert_eq!(&at.position, &page);
            }
            let next = at.advance(None, last).unwrap();
            prop_assert_eq!(next.table.code == MESSAGE.code, last || batches.contains(&true));
            prop_assert_eq!(next.position, Position::Start);
        }
    }
}
