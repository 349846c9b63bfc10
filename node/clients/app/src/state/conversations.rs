//! The conversations in memory, in the order of their last change. A reader visits only those that have
//! changed since it last looked.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::Local;
use crate::ConversationId;

/// A point in the order of changes. The default precedes them all.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version(u64);

/// No conversation ever leaves, so each reader sees that one has become empty.
#[derive(Default)]
pub(crate) struct Conversations {
    entries: HashMap<ConversationId, (Version, Local)>,
    by_version: BTreeMap<Version, ConversationId>,
    version: Version,
    #[cfg(test)]
    pub(crate) visits: std::cell::Cell<usize>,
}

impl Conversations {
    pub(crate) const fn version(&self) -> Version {
        self.version
    }

    pub(crate) fn get(&self, id: &ConversationId) -> Option<&Local> {
        #[cfg(test)]
        self.visits.update(|count| count + 1);
        self.entries.get(id).map(|(_, local)| local)
    }

    /// Returns a conversation, which it creates if necessary, and counts it as changed.
    pub(crate) fn touch(&mut self, id: &ConversationId) -> &mut Local {
        #[cfg(test)]
        self.visits.update(|count| count + 1);
        let (version, local) = self.entries.entry(id.clone()).or_default();
        let name = self.by_version.remove(version).unwrap_or_else(|| id.clone());
        self.version.0 += 1;
        *version = self.version;
        self.by_version.insert(self.version, name);
        local
    }

    /// Visits all conversations, so it must stay off the path of a message.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&ConversationId, &Local)> {
        self.changed_since(Version::default())
    }

    pub(crate) fn changed_since(&self, seen: Version) -> impl Iterator<Item = (&ConversationId, &Local)> {
        let changed = self.by_version.range(Version(seen.0 + 1)..);
        changed.filter_map(move |(_, id)| Some((id, self.get(id)?)))
    }

    pub(crate) fn change_all(&mut self, mut change: impl FnMut(&mut Local)) {
        let ids: Vec<ConversationId> = self.by_version.values().cloned().collect();
        for id in &ids {
            change(self.touch(id));
        }
    }

    /// Replaces the conversations in `others`, and keeps the rest.
    pub(crate) fn replace(&mut self, others: HashMap<ConversationId, Local>) {
        for (id, local) in others {
            *self.touch(&id) = local;
        }
    }
}

/// The conversations that meet a condition.
pub(crate) struct Subset {
    condition: fn(&ConversationId, &Local) -> bool,
    seen: Version,
    ids: BTreeSet<ConversationId>,
}

impl Subset {
    pub(crate) fn new(condition: fn(&ConversationId, &Local) -> bool) -> Self {
        Self {
            condition,
            seen: Version::default(),
            ids: BTreeSet::new(),
        }
    }

    /// Follows the changes, and returns the conversations that have joined.
    pub(crate) fn update(&mut self, all: &Conversations) -> Vec<ConversationId> {
        let mut joined = Vec::new();
        for (id, local) in all.changed_since(self.seen) {
            if !(self.condition)(id, local) {
                self.ids.remove(id);
            } else if self.ids.insert(id.clone()) {
                joined.push(id.clone());
            }
        }
        self.seen = all.version();
        joined
    }

    /// Returns those that meet the condition now.
    pub(crate) fn current(&mut self, all: &Conversations) -> Vec<ConversationId> {
        self.update(all);
        self.ids.iter().cloned().collect()
    }
}
