//! Builds the queries that find journal rows by their tags.

use std::collections::BTreeSet;

use sea_orm::Value;
use tim_core::rewind::continuity::{Receipt, SEARCHED_IDS};

const TAGS_PER_SEARCH: usize = 4_096;

/// A query that returns the tags that it finds, and ends once it has all.
pub(crate) struct TagSearch {
    /// The first ID to read, and the one after the last. Without them, it reads backwards from the journal's
    /// end.
    ids: Option<[u64; 2]>,
    pub(crate) tags: Vec<u64>,
}

impl TagSearch {
    pub(crate) fn of_tags(tags: &BTreeSet<u64>, ids: Option<[u64; 2]>) -> Vec<Self> {
        let tags = Vec::from_iter(tags.iter().copied());
        let chunks = tags.chunks(TAGS_PER_SEARCH);
        chunks
            .map(|tags| Self {
                ids,
                tags: tags.to_vec(),
            })
            .collect()
    }

    pub(crate) fn of_receipts(receipts: &[Receipt]) -> Vec<Self> {
        let (located, others): (Vec<Receipt>, Vec<Receipt>) =
            receipts.iter().partition(|receipt| receipt.lowest_id > 0);
        let starts = || located.iter().map(|receipt| receipt.lowest_id);
        let ids = starts().min().zip(starts().max());
        let tags = |receipts: &[Receipt]| BTreeSet::from_iter(receipts.iter().map(|receipt| receipt.tag));
        let mut searches = Self::of_tags(
            &tags(&located),
            ids.map(|(first, last)| [first, last + SEARCHED_IDS]),
        );
        searches.extend(Self::of_tags(&tags(&others), None));
        searches
    }

    /// Returns the text with placeholders, and their values.
    pub(crate) fn statement(&self) -> (String, Vec<Value>) {
        let numbers = self.ids.iter().flatten().chain(&self.tags);
        (
            self.text(|_| "?".to_owned()),
            numbers.map(|number| number.cast_signed().into()).collect(),
        )
    }

    /// Returns a text that needs no preparing.
    pub(crate) fn literal(&self) -> String {
        self.text(|number| number.cast_signed().to_string())
    }

    fn text(&self, value: fn(u64) -> String) -> String {
        let (ids, order) = match self.ids {
            Some([from, to]) => (format!("id >= {} AND id < {}", value(from), value(to)), "id"),
            None => (
                format!("id > (SELECT MAX(id) FROM tim_journal) - {SEARCHED_IDS}"),
                "id DESC",
            ),
        };
        let tags = Vec::from_iter(self.tags.iter().copied().map(value)).join(", ");
        let count = self.tags.len();
        format!("SELECT tag FROM tim_journal WHERE {ids} AND tag IN ({tags}) ORDER BY {order} LIMIT {count}")
    }
}
