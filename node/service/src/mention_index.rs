//! The job that [indexes the mentions](tim_store::mention::backfill) in old messages. A cluster scans its
//! history once; later runs only read that it has.

use std::sync::Arc;
use std::time::Duration;
use tim_core::duty::Duty;
use tim_core::id::{DatabaseName, Seq, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_node_runtime::Runtime;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_store::job::KeyCursor;
use tim_store::mention::backfill;

/// The pause before the first pass, which lets a rolling update end, and between two passes.
const FIRST: Duration = Duration::from_mins(10);
const INTERVAL: Duration = Duration::from_hours(24);
const BATCH_PAUSE: Duration = Duration::from_millis(2);
/// About the size of the rows that one batch adds.
const BATCH_BYTES: u64 = 256;

struct Indexing(Arc<Runtime>);

/// Runs until the process ends.
#[crate::boxed]
pub(crate) async fn run(runtime: Arc<Runtime>) {
    let schedule = Schedule::per_cluster(INTERVAL).after(FIRST);
    jobs::repeat(&runtime, &Indexing(Arc::clone(&runtime)), schedule).await;
}

impl Job for Indexing {
    fn kind(&self) -> Kind {
        Kind::MentionIndex
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        self.0.owns(Duty::AccountIndex)
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.scan(run)
    }
}

impl Indexing {
    #[crate::boxed]
    async fn scan(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let databases = &self.0.databases;
        if databases.has_all_mentions().await? {
            return Ok(());
        }
        let mut from = Slot(0);
        let mut after = None;
        // The position has the last conversation and, unless that is finished, its last indexed entry.
        if let Some((cursor, behind)) = run.resume::<(Vec<u8>, Option<u64>)>().await?
            && let Some(conversation) = KeyCursor::decode(&cursor)
        {
            if let Some(behind) = behind {
                self.index(run, conversation, Seq(behind)).await?;
            }
            from = conversation.slot();
            after = Some(conversation);
        }
        while from.0 < SLOT_COUNT {
            let (page, end_of_range) = databases.conversations_in_range(from, after).await?;
            for conversation in &page {
                self.index(run, *conversation, Seq(0)).await?;
            }
            after = page.last().copied();
            from = after.map_or(end_of_range, |last| last.slot());
        }
        if !run.has_skipped() {
            databases.record_all_mentions().await?;
        }
        Ok(())
    }

    /// Indexes a conversation's entries after `behind`.
    #[crate::boxed]
    async fn index(
        &self,
        run: &mut Run<'_>,
        conversation: KeyCursor,
        mut behind: Seq,
    ) -> Result<(), Stopped> {
        let slot = conversation.slot();
        loop {
            run.admit_at(slot, BATCH_BYTES).await?;
            // On the store's own handle, one failing conversation does not mark its database as failed.
            let (name, epoch) = self.0.databases.place_slot(slot);
            let database = self.0.databases.store().database(&name)?;
            let result = backfill::index(&database, epoch, conversation, behind).await;
            let result = result.map_err(|error| error.report());
            let next = run.item("a conversation", slot, result)?.flatten();
            run.advance(&(conversation.encode(), next.map(|next| next.0)));
            // `reached` takes the slot after the batch.
            run.reached(Slot(slot.0 + 1), BATCH_PAUSE).await?;
            let Some(next) = next else { return Ok(()) };
            behind = next;
        }
    }
}
