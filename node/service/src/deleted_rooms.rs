//! The job that erases the content of deleted rooms, and counts those that an earlier release has deleted.
//!
//! Each data centre erases its own copy. A finished room leaves the list, so the stored position only has to
//! cover the one in progress.

use crate::error::Error;
use crate::service::Service;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::administration::AGAINST_THE_RULES;
use tim_catalogue::node::DELETED_ROOMS_KEPT;
use tim_core::duty::Duty;
use tim_core::id::{ConversationId, DatabaseName, Seq, Slot};
use tim_core::placement::{self, SLOT_COUNT};
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::{Runtime, clock};
use tim_store::account_index::{self, ROOM_ERASURE_LEVEL};
use tim_store::erase::RoomErasure;
use tim_store::{AccountPosition, job};
use tim_wire::ErrorCode;
use tokio::time::Instant;

/// Each run counts against the limit on an idle node's statements.
const INTERVAL: Duration = Duration::from_mins(2);
/// A restore or a rewind can bring earlier rooms back.
const COUNT_INTERVAL: Duration = Duration::from_hours(24);
const COUNT_PAUSE: Duration = Duration::from_millis(2);
/// The deleted rooms that one query lists.
const PAGE_ROOMS: usize = 100;
/// The pages of rooms that one request scans.
const PAGES_PER_REQUEST: usize = 20;

struct Erasure {
    runtime: Arc<Runtime>,
    /// When this node has counted the earlier rooms, and their number.
    counted: Mutex<Option<(Instant, usize)>>,
}

/// Runs until the process ends.
#[crate::boxed]
pub(crate) async fn run(runtime: Arc<Runtime>) {
    let job = Erasure {
        runtime,
        counted: Mutex::default(),
    };
    jobs::repeat(
        &job.runtime,
        &job,
        Schedule::per_cluster(INTERVAL).after(INTERVAL),
    )
    .await;
}

fn has_level(runtime: &Runtime) -> bool {
    runtime.databases.store().features().level() >= ROOM_ERASURE_LEVEL
}

impl Job for Erasure {
    fn kind(&self) -> Kind {
        Kind::RoomErasure
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        has_level(&self.runtime) && self.runtime.owns(Duty::AccountIndex)
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.erase_all(run)
    }

    fn handed_over(&self) {
        *self.counted.lock() = None;
        self.runtime.health.decisions.clear(&DELETED_ROOMS_KEPT);
    }
}

impl Erasure {
    #[crate::boxed]
    async fn erase_all(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let databases = &self.runtime.databases;
        let mut after = Some(AccountPosition::default());
        while let Some(position) = after {
            let page = databases.indexed(account_index::Kind::DeletedRooms, None, position, PAGE_ROOMS);
            let page = page.await?;
            for room in page.iter().filter_map(account_index::Indexed::room) {
                self.erase(run, &placement::room_conversation(&room.id)).await?;
            }
            after = page.get(PAGE_ROOMS - 1).map(|last| last.position);
        }
        let counted = *self.counted.lock();
        if counted.is_none_or(|(time, _)| time.elapsed() >= COUNT_INTERVAL) {
            self.count_earlier(run).await?;
        }
        Ok(())
    }

    #[crate::boxed]
    async fn erase(&self, run: &mut Run<'_>, room: &ConversationId) -> Result<(), Stopped> {
        let databases = &self.runtime.databases;
        let slot = placement::slot(&room.0);
        // The room's files are deleted meanwhile, which its messages lead to.
        let settle_seconds = self.runtime.config.accounts.deletion.settle_seconds;
        let settled_ns = clock::wall_ns() - settle_seconds.cast_signed() * 1_000_000_000;
        // A rewind may have undone the work before a position.
        let log_key = || {
            job::key(
                databases.store(),
                &[&room.0, &databases.rewind_epoch().to_be_bytes()],
            )
        };
        let log = log_key();
        let position = run.resume::<([u8; 16], u64)>().await?;
        let mut behind = Seq(position.filter(|(key, _)| *key == log).map_or(0, |(_, seq)| seq));
        while log_key() == log {
            let step = databases.erase_room_content(room, behind, settled_ns).await;
            match run.item("a deleted room", slot, step)? {
                Some(RoomErasure::Continues(next)) => {
                    behind = next;
                    run.advance(&(log, next.0));
                    run.pace_at(slot).await?;
                }
                Some(RoomErasure::Done) => {
                    // It may have been one of the earlier rooms.
                    self.counted.lock().take_if(|(_, count)| *count > 0);
                    break;
                }
                Some(RoomErasure::Waits) | None => break,
            }
        }
        run.pace_at(slot).await
    }

    #[crate::boxed]
    async fn count_earlier(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let mut count = 0;
        let mut from = Slot(0);
        while from.0 < SLOT_COUNT {
            let (found, next) = self.runtime.databases.count_earlier_rooms(from).await?;
            count += found;
            from = next;
            run.reached(next, COUNT_PAUSE).await?;
        }
        *self.counted.lock() = Some((Instant::now(), count));
        let decisions = &self.runtime.health.decisions;
        if count == 0 {
            decisions.clear(&DELETED_ROOMS_KEPT);
        } else {
            let observed = format!("deleted rooms that keep their messages: {count}");
            decisions.raise(Report::new(&DELETED_ROOMS_KEPT, observed));
        }
        Ok(())
    }
}

impl Service {
    /// Queues the earlier deleted rooms of some slots for erasure. Returns their number, and the slot to
    /// continue at unless none is left.
    #[crate::boxed]
    pub async fn erase_earlier_rooms(&self, mut from: Slot) -> Result<(usize, Option<Slot>), Error> {
        if !has_level(&self.runtime) {
            let detail = format!(
                "erasing deleted rooms needs feature level {}: finish the upgrade, and remove upgrade.hold_feature_level",
                ROOM_ERASURE_LEVEL.0
            );
            return Err(Error::refused(
                ErrorCode::PermissionDenied,
                &AGAINST_THE_RULES,
                detail,
            ));
        }
        let mut count = 0;
        for _ in 0..PAGES_PER_REQUEST {
            if from.0 >= SLOT_COUNT {
                break;
            }
            let (queued, next) = self.runtime.databases.queue_earlier_rooms(from).await?;
            count += queued;
            from = next;
        }
        Ok((count, (from.0 < SLOT_COUNT).then_some(from)))
    }
}
