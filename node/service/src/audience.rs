//! Who is online of a room, for what is not stored: found once for all who stream there at the moment, since a room may have a
//! hundred thousand members.

use crate::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tim_core::conversation::Standing;
use tim_core::id::RoomId;
use tim_core::time::Moment;
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::session::Whereabouts;
use tim_node_runtime::{Runtime, clock};
use tokio::sync::OnceCell;

/// How long it is taken to be so.
pub(crate) const KNOWN_FOR: Duration = Duration::from_secs(1);
/// Rooms whose audience is kept for that time; those of more are found by each who streams there.
const ROOMS_MAX: u64 = 256;
/// Members whose whereabouts are asked for at once.
const LOOKED_UP_AT_ONCE: usize = 8_192;

/// The audiences of the moment.
#[derive(Debug)]
pub(crate) struct Audiences(ExpiringCache<RoomId, Arc<OnceCell<Audience>>>);

/// Everybody who is online of a room.
#[derive(Debug, Clone)]
pub(crate) struct Audience {
    /// When it began to be looked for.
    pub(crate) since: Moment,
    pub(crate) sessions: Arc<Whereabouts>,
}

impl Default for Audiences {
    fn default() -> Self {
        Self(ExpiringCache::new(ROOMS_MAX, KNOWN_FOR))
    }
}

impl Audiences {
    /// The audience of a room of so many members.
    pub(crate) async fn of(&self, runtime: &Runtime, room: &RoomId, members: u32) -> Result<Audience, Error> {
        let known = self.0.get_with(room.clone(), Arc::default);
        let found = known
            .get_or_try_init(|| Box::pin(find(runtime, room, members)))
            .await;
        found.cloned()
    }
}

async fn find(runtime: &Runtime, room: &RoomId, members: u32) -> Result<Audience, Error> {
    let since = clock::now();
    let _turn = runtime.databases.turn_for(members).await;
    let members = runtime.databases.room_accounts(room, &[Standing::MEMBER]).await?;
    let mut sessions = Whereabouts::default();
    for some in members.chunks(LOOKED_UP_AT_ONCE) {
        let found = runtime.look_up_all(some.to_vec()).await;
        sessions.extend(found.into_iter().flat_map(|(_, sessions)| sessions));
    }
    Ok(Audience {
        since,
        sessions: Arc::new(sessions),
    })
}
