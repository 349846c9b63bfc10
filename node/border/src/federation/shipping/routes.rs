//! The holders of a gateway's conversations. They are cached, because finding a room's holders queries all
//! its members.

use crate::federation::Federation;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::ConversationState;
use tim_core::id::{ConversationId, Seq};
use tim_federation::{ClusterId, Conversation, Holders};
use tim_node_runtime::expiring::ExpiringCache;

const PARTICIPANTS_MAX: u64 = 100_000;
/// Bounds the effect of a changed host record that did not cause an offer.
const CACHED_FOR: Duration = Duration::from_secs(10);
/// The most host records of one conversation that are looked up at a time.
const LOOKUPS_MAX: usize = 16;

/// The holders of a stored conversation.
#[derive(Debug, Clone)]
pub(in crate::federation) struct Route {
    pub(in crate::federation) holders: Arc<Holders>,
    /// The conversation's state, read before the holders.
    pub(in crate::federation) state: Arc<ConversationState>,
}

type Found = HashMap<ConversationId, Route>;

pub(in crate::federation) struct Routes {
    federation: Federation,
    cache: ExpiringCache<ConversationId, Route>,
}

impl Routes {
    pub(super) fn new(federation: &Federation) -> Self {
        let weight = |route: &Route| u32::try_from(route.holders.participants.len()).unwrap_or(u32::MAX);
        Self {
            federation: federation.clone(),
            cache: ExpiringCache::weighted(PARTICIPANTS_MAX, CACHED_FOR, weight),
        }
    }

    /// Makes the next call read the conversation's host records again.
    pub(super) fn invalidate(&self, conversation: &ConversationId) {
        self.cache.invalidate(conversation);
    }

    /// Returns the routes of stored conversations. A cached one counts only if it includes `recipient`, so
    /// that an outdated entry never withholds anything.
    pub(in crate::federation) async fn cached(
        &self,
        mut conversations: BTreeSet<ConversationId>,
        recipient: ClusterId,
    ) -> Result<Found, Report> {
        let mut found = Found::new();
        for id in &conversations {
            match self.cache.get(id) {
                Some(route) if route.holders.includes(recipient) => drop(found.insert(*id, route)),
                _ => self.invalidate(id),
            }
        }
        conversations.retain(|id| !found.contains_key(id));
        found.extend(Box::pin(self.current(conversations)).await?);
        Ok(found)
    }

    /// Returns routes with the present members. Only the host records of a room's members may come from the
    /// cache.
    pub(super) async fn current(&self, conversations: BTreeSet<ConversationId>) -> Result<Found, Report> {
        let databases = &self.federation.runtime.databases;
        let ids = Vec::from_iter(conversations);
        let mut found = Found::new();
        let mut outdated = Vec::new();
        for (id, state) in ids.iter().zip(databases.conversation_states(&ids).await?) {
            let cached = self.cache.get(id);
            let state = Arc::new(state);
            let name = cached.as_ref().map(|route| route.holders.conversation);
            let since = members_since(&state);
            match cached.filter(|route| since.is_some() && members_since(&route.state) == since) {
                Some(route) => drop(found.insert(*id, Route { state, ..route })),
                None => outdated.push((*id, state, name)),
            }
        }
        let unnamed = outdated
            .iter()
            .filter(|(.., name)| name.is_none())
            .map(|(id, ..)| *id);
        let unnamed: Vec<ConversationId> = unnamed.collect();
        let mut logs = databases.signed_logs(&unnamed).await?.into_iter();
        let with_name = |(id, state, name): (_, _, Option<Conversation>)| {
            Some(((id, state), name.or_else(|| Some(logs.next()??.name))?))
        };
        let (states, names): (Vec<_>, Vec<_>) = outdated.into_iter().filter_map(with_name).unzip();
        for ((id, state), holders) in states.into_iter().zip(databases.holders(&names).await?) {
            let unknown = holders.members().filter(|one| one.record.is_none());
            for participant in unknown.take(LOOKUPS_MAX) {
                self.federation.network.refresh(&participant.address);
            }
            for participant in holders.members().take(LOOKUPS_MAX) {
                self.federation.network.keep_fresh(&participant.address);
            }
            let holders = Arc::new(holders);
            let route = Route { holders, state };
            self.cache.insert(id, route.clone());
            found.insert(id, route);
        }
        Ok(found)
    }
}

/// Includes the number of members, because an import or a deletion changes them without an entry.
fn members_since(state: &ConversationState) -> Option<(Seq, u32)> {
    state.room.as_ref().map(|room| (room.members_since, room.members))
}
