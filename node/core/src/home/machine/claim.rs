//! Lets a home commit to a conversation that another home keeps busy, as on the two sides of a network
//! partition.
//!
//! The other home commits between each load and commit of this one, and never has a conflict itself. A
//! *claim* before the load raises the stored version, so that the other home loses a transaction and has to
//! load too.

use std::collections::BTreeMap;

use crate::conversation::ConversationBatch;
use crate::home::hosted::Stage;
use crate::home::machine::Home;
use crate::home::{Effect, RequestId};
use crate::id::ConversationId;
use crate::time::Moment;

/// How long conflicts last before a claim, and between two, in milliseconds. Without it, two homes could only
/// interrupt each other.
const CLAIM_AFTER_MS: u64 = 1_000;
/// The most conversations whose conflicts are tracked.
const CONTESTED_MAX: usize = 16_384;
/// A full table evicts conversations without a conflict for this long, such as those whose home has moved. In
/// milliseconds.
const STALE_MS: u64 = 10_000;
/// The most claims in flight. Other conversations claim when their lanes reopen.
const CLAIMS_MAX: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Claims {
    /// The conversations whose last transaction was a conflict.
    contested: BTreeMap<ConversationId, Conflicts>,
    running: BTreeMap<RequestId, ConversationId>,
    /// Limits the scans of a full table.
    next_eviction: Option<Moment>,
}

#[derive(Debug)]
struct Conflicts {
    first: Moment,
    last: Moment,
}

impl Claims {
    pub(super) fn conflicted(&mut self, now: Moment, conversation: ConversationId) {
        if !self.contested.contains_key(&conversation) && !self.make_room(now) {
            // Its next conflict is tracked, once others have claimed or committed.
            return;
        }
        let conflicts = Conflicts {
            first: now,
            last: now,
        };
        self.contested.entry(conversation).or_insert(conflicts).last = now;
    }

    fn make_room(&mut self, now: Moment) -> bool {
        if self.contested.len() >= CONTESTED_MAX && self.next_eviction.is_none_or(|next| next <= now) {
            self.next_eviction = Some(now.plus_ms(CLAIM_AFTER_MS));
            self.contested
                .retain(|_, conflicts| now.since_ms(conflicts.last) < STALE_MS);
        }
        self.contested.len() < CONTESTED_MAX
    }

    pub(super) fn committed(&mut self, conversation: ConversationId) {
        self.contested.remove(&conversation);
    }

    fn is_due(&self, conversation: ConversationId) -> bool {
        let have_lasted = |conflicts: &Conflicts| conflicts.last.since_ms(conflicts.first) >= CLAIM_AFTER_MS;
        self.running.len() < CLAIMS_MAX && self.contested.get(&conversation).is_some_and(have_lasted)
    }
}

impl Home {
    /// Loads a newly opened conversation, after a claim if one is due.
    pub(super) fn claim_and_load(&mut self, conversation: ConversationId, effects: &mut Vec<Effect>) {
        if !self.claims.is_due(conversation) {
            return self.list_load(conversation);
        }
        let request = self.next_request();
        if let Some(awaited) = self.awaited_request(conversation) {
            *awaited = Some(request);
        }
        self.claims.contested.remove(&conversation);
        self.claims.running.insert(request, conversation);
        let range = self.map.range_of_id(&conversation.0);
        effects.push(Effect::RunBatch {
            request,
            database: range.database.clone(),
            conversations: vec![ConversationBatch::claim(conversation, range.epoch)],
        });
    }

    /// Starts the load whatever the claim's result, on which no guarantee of order depends.
    pub(super) fn claim_done(&mut self, request: RequestId) {
        if let Some(conversation) = self.claims.running.remove(&request)
            && let Some(awaited) = self.awaited_request(conversation)
            && *awaited == Some(request)
        {
            *awaited = None;
            self.list_load(conversation);
        }
    }

    fn awaited_request(&mut self, conversation: ConversationId) -> Option<&mut Option<RequestId>> {
        match &mut self.hosted.get_mut(&conversation)?.stage {
            Stage::Loading { request, .. } => Some(request),
            Stage::Active { .. } | Stage::Ending => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_at_its_limit_keeps_ongoing_conflicts_and_evicts_stale_ones() {
        let id = |number: usize| ConversationId((number as u128).to_be_bytes());
        let mut claims = Claims::default();
        for number in 0..=CONTESTED_MAX {
            claims.conflicted(Moment(0), id(number));
        }
        assert_eq!(claims.contested.len(), CONTESTED_MAX);
        claims.conflicted(Moment(CLAIM_AFTER_MS), id(0));
        claims.conflicted(Moment(STALE_MS), id(CONTESTED_MAX));
        assert!(claims.is_due(id(0)));
        assert_eq!(claims.contested.len(), 2);
    }
}
