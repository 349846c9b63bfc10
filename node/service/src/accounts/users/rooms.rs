//! Rooms whose members the external user database defines. The local rooms mirror them and are synchronised
//! before use.
//!
//! A node runs one synchronisation per room at a time. Its result is valid for `remembered_millis` from the
//! start of the query.

use super::{Users, alignment};
use crate::accounts::users::external::ExternalDatabase;
use crate::error::Error;
use moka::sync::Cache;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::{AccountId, RoomId};
use tim_node_runtime::Runtime;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// Maximum cached rooms.
const ROOMS_MAX: u64 = 100_000;
/// A room is evicted after this idle time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(900);
/// How long a request waits for a synchronisation. Progress is kept, and the next request continues it.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The result of each room's last synchronisation, behind the lock that serialises them.
#[derive(Debug)]
pub struct KnownRooms {
    rooms: Cache<RoomId, Arc<Mutex<Option<Known>>>>,
    kept: Duration,
}

#[derive(Debug, Clone, Copy)]
struct Known {
    asked: Instant,
    is_there: bool,
}

impl KnownRooms {
    pub(super) fn kept(kept: Duration) -> Self {
        let rooms = Cache::builder()
            .max_capacity(ROOMS_MAX)
            .time_to_idle(IDLE_TIMEOUT)
            .build();
        Self { rooms, kept }
    }

    fn fresh(&self, known: Option<Known>) -> Option<bool> {
        let known = known.filter(|known| known.asked.elapsed() < self.kept)?;
        Some(known.is_there)
    }

    fn get(&self, room: &RoomId) -> Option<bool> {
        let place = self.rooms.get(room)?;
        let known = place.try_lock().ok()?;
        self.fresh(*known)
    }

    async fn align(
        &self,
        runtime: &Runtime,
        external: &ExternalDatabase,
        room: &RoomId,
    ) -> Result<bool, Error> {
        let place = self.rooms.get_with_by_ref(room, Arc::default);
        let mut known = place.lock().await;
        if let Some(is_there) = self.fresh(*known) {
            return Ok(is_there);
        }
        let asked = Instant::now();
        let is_there = alignment::align(runtime, external, room).await?;
        *known = Some(Known { asked, is_there });
        Ok(is_there)
    }
}

impl Users {
    /// Fails if the external user database defines rooms and their members.
    pub fn refuse_room_changes(&self) -> Result<(), Error> {
        match self {
            Self::Database(external, ..) if external.has_rooms() => Err(Error::ManagedExternally),
            _ => Ok(()),
        }
    }

    /// Returns an account's rooms if the external user database defines them.
    pub async fn rooms_of(
        &self,
        runtime: &Runtime,
        account: &AccountId,
    ) -> Option<Result<Vec<RoomId>, Error>> {
        match self {
            Self::Database(external, ..) if external.has_rooms() => {
                Some(external.rooms(runtime, account).await)
            }
            _ => None,
        }
    }

    /// Returns whether a room exists, or `None` if it must be synchronised first. Without external rooms it
    /// returns `true`, and the room's home decides.
    pub fn knows_room(&self, room: &RoomId) -> Option<bool> {
        match self {
            Self::Database(external, _, rooms) if external.has_rooms() => rooms.get(room),
            _ => Some(true),
        }
    }

    /// Synchronises a room's members unless the last result is still valid. Returns whether the room exists.
    #[crate::boxed]
    pub async fn align_room(&self, runtime: &Runtime, room: &RoomId) -> Result<bool, Error> {
        let (external, rooms) = match self {
            Self::Database(external, _, rooms) if external.has_rooms() => (external, rooms),
            _ => return Ok(true),
        };
        let aligned = tokio::time::timeout(WAIT_MAX, rooms.align(runtime, external, room)).await;
        aligned.unwrap_or_else(|_| {
            let detail =
                "the room's members are being synchronised from accounts.database.room_members, retry later";
            Err(Error::overloaded(detail))
        })
    }
}
