//! Evicts conversations: idle ones, and rooms when too many members are cached.
//!
//! Eviction loses nothing: a lane that submits to an evicted conversation gets a conflict, and reopens it.

use crate::home::Effect;
use crate::home::hosted::Hosted;
use crate::home::machine::{Home, IDLE_SCAN_MS};
use crate::home::members::Members;
use crate::id::ConversationId;
use crate::submit::OpenRefusal;
use crate::time::Moment;

/// After a search found no conversation to evict, new ones are refused for this long, in milliseconds.
const CROWDED_MS: u64 = 100;

impl Home {
    /// Evicts conversations that have been idle too long, and returns the time of the next scan.
    pub(super) fn forget_idle(&mut self, now: Moment) -> Option<Moment> {
        let idle_ms = self.config.idle_ms;
        self.hosted
            .retain(|_, hosted| !hosted.is_idle() || now.since_ms(hosted.last_used) < idle_ms);
        let idle_at = |hosted: &Hosted| hosted.last_used.plus_ms(idle_ms).max(now.plus_ms(IDLE_SCAN_MS));
        self.hosted.values().map(idle_at).min()
    }

    /// Enforces the conversation limit after `added` was inserted. Evicts others until a quarter of the limit
    /// is free, and refuses `added` if it still does not fit.
    pub(super) fn hold_conversations(
        &mut self,
        now: Moment,
        added: ConversationId,
        effects: &mut Vec<Effect>,
    ) {
        let limit = self.config.max_conversations;
        if self.hosted.len() <= limit {
            return;
        }
        if now >= self.crowded_until {
            self.evict(limit, added, |_| 1, effects);
            if self.hosted.len() <= limit {
                return;
            }
            self.crowded_until = now.plus_ms(CROWDED_MS);
        }
        self.end_tenure_because(added, OpenRefusal::Busy, effects);
    }

    /// Enforces the member limit after `room` gained `more` members in memory. Evicts other rooms until a
    /// quarter of the limit is free, and `room` itself if it still does not fit and is not the only one.
    pub(super) fn hold_members(&mut self, more: usize, room: ConversationId, effects: &mut Vec<Effect>) {
        // Members that left and rooms that were evicted are subtracted only at the next recount.
        self.members_at_most += more;
        let limit = self.config.max_room_members_held;
        if more == 0 || self.members_at_most <= limit {
            return;
        }
        let members = |hosted: &Hosted| hosted.members.as_ref().map_or(0, Members::len);
        self.members_at_most = self.evict(limit, room, members, effects);
        let own = self.hosted.get(&room).map_or(0, members);
        if self.members_at_most > limit.max(own) {
            self.end_tenure_because(room, OpenRefusal::Busy, effects);
            self.members_at_most -= own;
        }
    }

    /// Evicts conversations other than `keep` until their total weight is three quarters of `limit`, and
    /// returns the total. Idle ones go first, least recently used first. Then come those that wait for a
    /// failing database, so that its outage cannot fill the cache and block the other databases.
    fn evict(
        &mut self,
        limit: usize,
        keep: ConversationId,
        weight: impl Fn(&Hosted) -> usize,
        effects: &mut Vec<Effect>,
    ) -> usize {
        let is_failing = |conversation: &ConversationId| {
            let database = self
                .databases
                .get(&self.map.range_of_id(&conversation.0).database);
            database.is_some_and(|database| database.failures > 0)
        };
        let mut total = 0;
        let mut candidates = Vec::new();
        for (conversation, hosted) in &self.hosted {
            let weight = weight(hosted);
            total += weight;
            let is_evictable = || hosted.is_idle() || (hosted.running.is_none() && is_failing(conversation));
            if weight > 0 && *conversation != keep && is_evictable() {
                candidates.push((!hosted.is_idle(), hosted.last_used, *conversation, weight));
            }
        }
        candidates.sort_unstable();
        let mut had_work = false;
        for (has_work, _, conversation, weight) in candidates {
            if total <= limit - limit / 4 {
                break;
            }
            self.end_tenure_because(conversation, OpenRefusal::Busy, effects);
            total -= weight;
            had_work |= has_work;
        }
        if had_work {
            // Otherwise the work lists of a failing database would keep growing.
            self.relist_all();
        }
        total
    }
}
