//! Caches a large room's online sessions in a cluster with other data centres, where transient frames cannot
//! go to all nodes. Concurrent senders share one lookup, because a room may have 100,000 members.

use crate::error::Error;
use std::sync::Arc;
use tim_core::conversation::Standing;
use tim_core::id::RoomId;
use tim_core::time::Moment;
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::session::{ROUTE_TTL, SessionLocations};
use tim_node_runtime::{Runtime, clock};
use tokio::sync::OnceCell;

/// Frames for a larger room do not name its members, and `read` goes only to the reader.
pub(crate) const SMALL_ROOM_MEMBERS_MAX: u32 = 100;
/// Maximum cached rooms. In further rooms, each sender does its own lookup.
const ROOMS_MAX: u64 = 256;
/// Members per presence lookup.
const LOOKED_UP_AT_ONCE: usize = 8_192;

#[derive(Debug)]
pub(crate) struct Audiences(ExpiringCache<RoomId, Arc<OnceCell<Audience>>>);

/// The open sessions of a room's members.
#[derive(Debug, Clone)]
pub(crate) struct Audience {
    /// When the lookup began.
    pub(crate) since: Moment,
    pub(crate) sessions: Arc<SessionLocations>,
}

impl Default for Audiences {
    fn default() -> Self {
        Self(ExpiringCache::new(ROOMS_MAX, ROUTE_TTL))
    }
}

impl Audiences {
    /// Returns a room's audience. `members` is the room's size.
    pub(crate) async fn of(&self, runtime: &Runtime, room: &RoomId, members: u32) -> Result<Audience, Error> {
        let known = self.0.get_with(room.clone(), Arc::default);
        let found = known.get_or_try_init(|| find(runtime, room, members)).await;
        found.cloned()
    }
}

#[crate::boxed]
async fn find(runtime: &Runtime, room: &RoomId, members: u32) -> Result<Audience, Error> {
    let since = clock::now();
    let _turn = runtime.databases.member_list_permit(members).await;
    let members = runtime.databases.room_accounts(room, &[Standing::MEMBER]).await?;
    let mut sessions = SessionLocations::default();
    for some in members.chunks(LOOKED_UP_AT_ONCE) {
        let found = runtime.look_up_all(some.to_vec()).await;
        sessions.extend(found.into_iter().flat_map(|(_, sessions)| sessions));
    }
    Ok(Audience {
        since,
        sessions: Arc::new(sessions),
    })
}
