//! Advances delivery cursors. Confirmations are batched into one transaction per database.

use super::Databases;
use super::reads::{commits_lost, notify};
use crate::session::Mailbox;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::{AccountId, ConversationId, DatabaseName, DeviceClass, Epoch, Seq};
use tim_core::session::Event;
use tim_core::time::Moment;
use tim_store::{Advanced, CursorAdvance, PositionQuery, Priority, StoreError, cursor};
use tokio::time::Instant;

/// How long confirmations are batched. A device that disconnects within this time gets its last messages
/// again, and deduplicates them by ID.
const GATHER: Duration = Duration::from_millis(50);
/// [`GATHER`] on a busy node, for each database of the cluster. The node thus has a constant budget of
/// transactions.
const BUSY_GATHER: Duration = Duration::from_millis(250);
/// The longest gathering. A node that is busy with cursors withholds the results of updates for the rest of
/// this period. A session has one update in flight per conversation, so its next one covers all confirmations
/// since. A crash redelivers them; a session that ends saves them without this delay. Two periods fit into
/// the default `drain.confirmation_wait_millis`.
const BUSY_PERIOD: Duration = Duration::from_millis(850);
/// Most cursors in one transaction.
const CURSORS_PER_TRANSACTION: usize = 2_000;
/// For this long after a failed transaction, cursors are checked against their conversation's head. The
/// failure may have been a failover that lost the confirmed entries, and a cursor beyond the head would hide
/// the next messages.
const CHECK_HEADS_FOR: Duration = Duration::from_mins(1);

/// When a cursor transaction on one database last failed.
#[derive(Debug, Default)]
pub(super) struct LastFailure(parking_lot::Mutex<Option<Instant>>);

impl LastFailure {
    fn record(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    fn is_recent(&self) -> bool {
        self.0.lock().is_some_and(|at| at.elapsed() < CHECK_HEADS_FOR)
    }
}

/// A queued cursor update.
#[derive(Debug)]
pub(super) struct MoveJob {
    mailbox: Arc<Mailbox>,
    account: AccountId,
    class: DeviceClass,
    conversation: ConversationId,
    epoch: Epoch,
    from: Seq,
    to: Seq,
    /// The rewind epoch under which the session has read its positions.
    rewind_epoch: u64,
    /// The session has ended. If an earlier update of it has advanced the cursor, this one is retried from
    /// there.
    last: bool,
}

impl Databases {
    /// Advances a cursor if it is still at `from`, and posts the result to the session.
    pub fn move_cursor(
        self: &Arc<Self>,
        mailbox: &Arc<Mailbox>,
        account: AccountId,
        class: DeviceClass,
        conversation: ConversationId,
        (from, to, rewind_epoch): (Seq, Seq, u64),
        last: bool,
    ) {
        let (name, epoch) = self.place(&conversation.0);
        let job = MoveJob {
            mailbox: Arc::clone(mailbox),
            account,
            class,
            conversation,
            epoch,
            from,
            to,
            rewind_epoch,
            last,
        };
        let databases = Arc::clone(self);
        let queues = self.queues(&name);
        let queue = if last {
            &queues.last_cursors
        } else {
            &queues.cursors
        };
        queue.add(job, self.gather(last), CURSORS_PER_TRANSACTION, move |jobs| {
            let databases = Arc::clone(&databases);
            let name = name.clone();
            async move {
                let is_full = jobs.len() == CURSORS_PER_TRANSACTION;
                let batch = Priority::Cursor.scope(databases.move_cursors(&name, jobs));
                databases.registry.watch_batch("confirm", batch).await;
                // Lets confirmations accumulate for the next transaction.
                let pause = databases.gather(last);
                tokio::time::sleep(if is_full { pause.min(BUSY_GATHER) } else { pause }).await;
            }
        });
    }

    /// Returns whether the node saves cursors less often because of its load.
    pub fn is_busy_with_cursors(&self, now: Moment) -> bool {
        self.pacer.handle().lock().is_busy_with_cursors(now)
    }

    /// Returns the batching delay. It stays short for a session that has ended, whose client may reconnect at
    /// once.
    fn gather(&self, last: bool) -> Duration {
        if !last && (self.is_busy_with_cursors(crate::clock::now()) || self.pacer.is_busy()) {
            (BUSY_GATHER * self.count() as u32).min(BUSY_PERIOD)
        } else {
            GATHER
        }
    }

    /// Returns the jobs whose entries exist in the database, and fails the others.
    #[crate::boxed]
    async fn within_heads(&self, name: &DatabaseName, jobs: Vec<MoveJob>) -> Vec<MoveJob> {
        let query = |job: &MoveJob| PositionQuery {
            conversation: job.conversation,
            epoch: job.epoch,
            account: job.account.clone(),
        };
        let queries: Vec<PositionQuery> = jobs.iter().map(query).collect();
        let positions = self.positions(name, &queries).await;
        if positions.is_none() {
            self.queues(name).cursor_failure.record();
        }
        let mut positions = positions.into_iter().flatten();
        let is_within = |job: &MoveJob| {
            let event = match positions.next() {
                Some(Ok(position)) if job.to > position.head => {
                    self.note_missing_entries(name, &position);
                    commits_lost(name, job.conversation)
                }
                // A fence that rejects the read rejects the move too.
                Some(_) => return true,
                None => Event::CursorFailed(job.conversation),
            };
            notify(&job.mailbox, event);
            false
        };
        jobs.into_iter().filter(is_within).collect()
    }

    #[crate::boxed]
    async fn move_cursors(self: &Arc<Self>, name: &DatabaseName, mut jobs: Vec<MoveJob>) {
        // These positions may name other entries by now. Their sessions have ended, or discard them.
        let rewind_epoch = self.rewind_epoch();
        jobs.retain(|job| job.rewind_epoch == rewind_epoch);
        if self.queues(name).cursor_failure.is_recent() {
            jobs = self.within_heads(name, jobs).await;
        }
        if jobs.is_empty() {
            return;
        }
        let advances: Vec<CursorAdvance> = jobs
            .iter()
            .map(|job| CursorAdvance {
                conversation: job.conversation,
                epoch: job.epoch,
                account: job.account.clone(),
                class: job.class,
                from: job.from,
                to: job.to,
            })
            .collect();
        let answers = match self.store.database(name) {
            Ok(database) => {
                let result = self
                    .timed(name, cursor::advance_as_of(&database, rewind_epoch, &advances))
                    .await;
                self.note(name, &result, true);
                result
            }
            Err(error) => Err(error),
        };
        if !matches!(answers, Ok(_) | Err(StoreError::Overloaded { .. })) {
            self.queues(name).cursor_failure.record();
        }
        let mut answers = answers.into_iter().flatten();
        let mut moved = Vec::with_capacity(jobs.len());
        for job in jobs {
            let answer = answers.next();
            if let (true, Some(Ok(Advanced::Elsewhere(cursor)))) = (job.last, &answer)
                && *cursor > job.from
            {
                self.move_on(job, *cursor);
                continue;
            }
            let event = match answer {
                Some(Ok(Advanced::Moved)) => {
                    moved.push((job.mailbox, job.conversation, job.to));
                    continue;
                }
                // Cursors only move forward.
                Some(Ok(Advanced::Elsewhere(cursor))) if cursor < job.from => {
                    commits_lost(name, job.conversation)
                }
                Some(Ok(Advanced::Elsewhere(cursor))) => Event::CursorMoved {
                    conversation: job.conversation,
                    cursor,
                },
                Some(Err(_)) => {
                    self.need_map.notify_one();
                    Event::CursorFailed(job.conversation)
                }
                None => Event::CursorFailed(job.conversation),
            };
            notify(&job.mailbox, event);
        }
        let now = crate::clock::now();
        self.pacer
            .handle()
            .lock()
            .count_cursors(now, moved.len(), self.count());
        let delay = self
            .is_busy_with_cursors(now)
            .then(|| BUSY_PERIOD - self.gather(false));
        report_moved(moved, delay);
    }

    /// Retries a session's last update from the current cursor.
    fn move_on(self: &Arc<Self>, job: MoveJob, cursor: Seq) {
        if cursor < job.to {
            self.move_cursor(
                &job.mailbox,
                job.account,
                job.class,
                job.conversation,
                (cursor, job.to, job.rewind_epoch),
                true,
            );
        }
    }
}

/// Notifies sessions that their cursors are durable, at once or after a delay.
fn report_moved(moved: Vec<(Arc<Mailbox>, ConversationId, Seq)>, delay: Option<Duration>) {
    let report = move || {
        for (mailbox, conversation, cursor) in moved {
            notify(&mailbox, Event::CursorMoved { conversation, cursor });
        }
    };
    if let Some(delay) = delay {
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            report();
        });
    } else {
        report();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;

    #[tokio::test]
    async fn results_are_delayed_only_on_a_busy_node() {
        let mailbox = Arc::new(Mailbox::default());
        let moved = |count| vec![(Arc::clone(&mailbox), ConversationId([1; 16]), Seq(1)); count];
        report_moved(moved(2), None);
        assert_eq!(mailbox.length(), 2);
        let mut inputs = Vec::new();
        poll_fn(|context| mailbox.poll_take(context, &mut inputs)).await;

        let start = Instant::now();
        report_moved(moved(3), Some(GATHER));
        inputs.clear();
        poll_fn(|context| mailbox.poll_take(context, &mut inputs)).await;
        assert_eq!(inputs.len(), 3);
        assert!(start.elapsed() >= GATHER);
    }
}
