//! Brings the node's caches up to date for one request.

use super::Runtime;
use crate::change_feed::Changes;
use crate::clock;
use crate::pacer::unless_expedited;
use futures::future::BoxFuture;
use std::time::Duration;
use tim_core::id::DatabaseName;
use tim_telemetry::slow;
use tim_telemetry::waits::{self, Cause};
use tokio::time::Instant;

impl Runtime {
    /// Learns of every commit so far in the databases that hold these IDs. On a busy node it waits for the
    /// next [cycle](tim_core::pacer).
    pub fn changes<'a, 'i>(&'a self, ids: impl IntoIterator<Item = &'i [u8]>) -> BoxFuture<'a, Changes<'a>> {
        self.changes_in(self.databases.holding(&mut ids.into_iter()), true)
    }

    /// [`Self::changes`] without waiting for the cycle.
    pub fn changes_now<'a, 'i>(
        &'a self,
        ids: impl IntoIterator<Item = &'i [u8]>,
    ) -> BoxFuture<'a, Changes<'a>> {
        self.changes_in(self.databases.holding(&mut ids.into_iter()), false)
    }

    fn changes_in(&self, mut names: Vec<DatabaseName>, is_paced: bool) -> BoxFuture<'_, Changes<'_>> {
        Box::pin(async move {
            let databases = &self.databases;
            let request = self.databases.cache_version();
            names.retain(|name| !databases.refuses_reads(name));
            let turn = |name: &DatabaseName| databases.pacer.turn(databases.count(), name);
            let due = if is_paced {
                let last_turn = names.iter().filter_map(turn).max();
                last_turn.unwrap_or_else(|| databases.pacer.join(databases.count()))
            } else {
                clock::now()
            };
            let in_cycle = async {
                let due_of = |name: &DatabaseName| turn(name).map_or(due, |turn| turn.min(due));
                self.journal.read_each_at(&names, due_of).await;
                // Without a journal to read, nothing else waits for the cycle.
                if let left_ms @ 1.. = due.since_ms(clock::now()) {
                    tokio::time::sleep(Duration::from_millis(left_ms)).await;
                }
            };
            let pause = Duration::from_millis(due.since_ms(clock::now()));
            let since = Instant::now();
            let has_read = !pause.is_zero() && unless_expedited(in_cycle).await.is_some();
            if slow::is_worth_explaining(pause) {
                waits::note(Cause::Pacing, "", since, Instant::now().min(since + pause));
            }
            if !has_read {
                self.journal.read_at(&names, clock::now()).await;
            }
            databases.changes_before(request)
        })
    }
}
