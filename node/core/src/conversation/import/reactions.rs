//! Decides the reactions to a message. They have no entries, so they are never delivered and take no place in
//! the log.

use super::decide::Decider;
use super::{Change, Verdict};
use crate::conversation::{Annotations, Reaction};
use crate::id::Mid;

/// The `mid` of an imported reaction. Any reaction or removal in this cluster outranks it.
const IMPORTED: Mid = Mid(0);

impl Decider {
    /// Adds and updates the reactions of a message that has got `verdict`, and returns the verdict of both.
    pub(super) fn reactions(&mut self, change: &Change, verdict: Verdict) -> Verdict {
        let Change::Message { entry, reactions, .. } = change else {
            return verdict;
        };
        let is_stored = matches!(verdict, Verdict::Created | Verdict::Unchanged);
        if reactions.is_empty() || !is_stored || self.found.obstacle.is_some() {
            return verdict;
        }
        let (seq, timestamp_ns) = self.found.known[&entry.key];
        if verdict == Verdict::Created {
            self.found.annotations.insert(seq, Annotations::default());
        }
        let Some(Annotations {
            reactions: stored, ..
        }) = self.found.annotations.get_mut(&seq)
        else {
            return verdict;
        };
        let mut is_changed = false;
        for (account, body) in reactions {
            let follows = match stored.get(account) {
                Some(present) => present.mid == IMPORTED && present.body != *body,
                None => stored.len() < self.rules.reactions_max(),
            };
            if follows {
                let reaction = Reaction {
                    mid: IMPORTED,
                    timestamp_ns,
                    body: body.clone(),
                    seq: None,
                };
                stored.insert(account.clone(), reaction);
                is_changed = true;
            }
        }
        self.is_changed |= is_changed;
        self.changed_annotations.extend(is_changed.then_some(seq));
        match verdict {
            Verdict::Unchanged if is_changed => Verdict::Updated,
            other => other,
        }
    }
}
