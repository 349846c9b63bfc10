//! The cluster's IDs for the source's accounts and rooms, which records may write in several ways.

use std::collections::HashMap;
use tim_import_format::{Id, LOOKUP_ITEMS_MAX, Lookup, LookupResult, Record};

/// The cache is emptied at this size.
const CACHED_MAX: usize = 100_000;
/// Far more than a valid name, and little enough for a full lookup.
const SPELLING_BYTES_MAX: usize = 4_096;
/// Begins the stand-in for an ID that the cluster has not resolved. No valid ID or conversation contains it.
pub(super) const UNRESOLVED: &str = "||";

#[derive(Debug, Default)]
pub(super) struct Names {
    accounts: HashMap<Id, String>,
    rooms: HashMap<Id, String>,
}

fn add(known: &mut HashMap<Id, String>, id: Option<&Id>, new: &mut Vec<Id>) {
    if let Some(id) = id.filter(|id| !known.contains_key(*id)) {
        let spelling = format!("{UNRESOLVED}{id:?}");
        if spelling.len() <= SPELLING_BYTES_MAX {
            known.insert(id.clone(), spelling);
            new.push(id.clone());
        }
    }
}

fn learn(known: &mut HashMap<Id, String>, given: Vec<Id>, found: Vec<String>) {
    known.extend(given.into_iter().zip(found).filter(|(_, id)| !id.is_empty()));
}

impl Names {
    /// Returns the lookups that resolve the names of these records. It may evict all others.
    pub(super) fn lookups<'a>(&mut self, records: impl Iterator<Item = &'a Record>) -> Vec<Lookup> {
        if self.accounts.len() + self.rooms.len() > CACHED_MAX {
            *self = Self::default();
        }
        let mut all = Vec::new();
        let mut open = Lookup::default();
        for record in records {
            let ([one, other], room) = record.subjects();
            add(&mut self.accounts, one, &mut open.accounts);
            add(&mut self.accounts, other, &mut open.accounts);
            add(&mut self.rooms, room, &mut open.rooms);
            if open.accounts.len() + open.rooms.len() + 3 > LOOKUP_ITEMS_MAX {
                all.push(std::mem::take(&mut open));
            }
        }
        all.extend((open.accounts.len() + open.rooms.len() > 0).then_some(open));
        all
    }

    pub(super) fn learn(&mut self, lookup: Lookup, result: LookupResult) {
        learn(&mut self.accounts, lookup.accounts, result.accounts);
        learn(&mut self.rooms, lookup.rooms, result.rooms);
    }

    pub(super) fn account(&self, id: &Id) -> &str {
        self.accounts.get(id).map_or(UNRESOLVED, String::as_str)
    }

    pub(super) fn room(&self, id: &Id) -> &str {
        self.rooms.get(id).map_or(UNRESOLVED, String::as_str)
    }
}
