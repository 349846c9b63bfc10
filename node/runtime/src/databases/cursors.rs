//! Advances delivery cursors: how long their updates wait, and what their sessions learn.

use super::Databases;
use super::reads::{commits_lost, notify};
use crate::session::{Input, Mailbox};
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::{AccountId, ConversationId, DatabaseName, DeviceClass, Seq};
use tim_core::session::Event;
use tim_core::time::Moment;
use tim_store::{Admitted, Advanced, CursorAdvance, PositionQuery};
use tokio::time::Instant;

/// How long confirmations are batched. A device that disconnects within this time gets its last messages
/// again, and deduplicates them by ID.
const GATHER: Duration = Duration::from_millis(50);
/// [`GATHER`] on a busy node, for each database of the cluster. The node thus has a constant budget of
/// transactions.
pub(super) const BUSY_GATHER: Duration = Duration::from_millis(250);
/// The longest gathering. A node that is busy with cursors withholds the results of updates for the rest of
/// this period. A session has one update in flight per conversation, so its next one covers all confirmations
/// since. A crash redelivers them; a session that ends saves them without this delay. Two periods fit into
/// the default `drain.confirmation_wait_millis`.
const BUSY_PERIOD: Duration = Duration::from_millis(850);
/// During cycles, a session learns of a saved cursor with its next input, or after this time. No update thus
/// misses a cycle that it needs to be durable within 2 s.
const QUIET_REPORT: Duration = Duration::from_millis(300);
/// For this long after a failed transaction, cursors are checked against their conversation's head. The
/// failure may have been a failover that lost the confirmed entries, and a cursor beyond the head would hide
/// the next messages.
const CHECK_HEADS_FOR: Duration = Duration::from_mins(1);

/// When a cursor transaction on one database last failed.
#[derive(Debug, Default)]
pub(super) struct LastFailure(parking_lot::Mutex<Option<Instant>>);

impl LastFailure {
    pub(super) fn record(&self) {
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
    pub(super) advance: CursorAdvance,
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
            advance: CursorAdvance {
                conversation,
                epoch,
                account,
                class,
                from,
                to,
            },
            rewind_epoch,
            last,
        };
        self.queue_positions(&name, |lanes| {
            if last {
                // Its client may reconnect at once.
                lanes.last_cursors.push(job, || GATHER)
            } else {
                lanes.cursors.push(job, || self.cursor_gather(&name))
            }
        });
    }

    /// Returns whether the node saves cursors less often because of its load.
    pub fn is_busy_with_cursors(&self, now: Moment) -> bool {
        self.pacer.handle().lock().is_busy_with_cursors(now)
    }

    /// Returns how long cursors wait from now on. During cycles they wait a little longer than the next
    /// cycle's read positions, whose transaction then takes them along.
    pub(super) fn cursor_gather(&self, name: &DatabaseName) -> Duration {
        let now = crate::clock::now();
        if self.pacer.is_busy() {
            let turn = self.pacer.turn(self.count(), name);
            let start = turn.unwrap_or_else(|| self.pacer.join(self.count()));
            Duration::from_millis(start.since_ms(now)) + GATHER
        } else if self.is_busy_with_cursors(now) {
            self.busy_gather()
        } else {
            GATHER
        }
    }

    fn busy_gather(&self) -> Duration {
        (BUSY_GATHER * self.count() as u32).min(BUSY_PERIOD)
    }

    /// Returns the jobs whose entries exist in the database, and fails the others.
    #[crate::boxed]
    async fn within_heads(&self, name: &DatabaseName, jobs: Vec<MoveJob>) -> Vec<MoveJob> {
        let query = |job: &MoveJob| PositionQuery {
            conversation: job.advance.conversation,
            epoch: job.advance.epoch,
            account: job.advance.account.clone(),
        };
        let queries: Vec<PositionQuery> = jobs.iter().map(query).collect();
        let positions = self.positions(name, &queries).await;
        if positions.is_none() {
            self.queues(name).cursor_failure.record();
        }
        let mut positions = positions.into_iter().flatten();
        let is_within = |job: &MoveJob| {
            let event = match positions.next() {
                Some(Ok(position)) if job.advance.to > position.head => {
                    self.note_missing_entries(name, &position);
                    commits_lost(name, job.advance.conversation)
                }
                // A fence that rejects the read rejects the move too.
                Some(_) => return true,
                None => Event::CursorFailed(job.advance.conversation),
            };
            notify(&job.mailbox, event);
            false
        };
        jobs.into_iter().filter(is_within).collect()
    }

    /// Returns the jobs that may be written under this rewind epoch.
    pub(super) async fn valid_moves(
        &self,
        name: &DatabaseName,
        mut jobs: Vec<MoveJob>,
        rewind_epoch: u64,
    ) -> Vec<MoveJob> {
        // These positions may name other entries by now. Their sessions have ended, or discard them.
        jobs.retain(|job| job.rewind_epoch == rewind_epoch);
        if !jobs.is_empty() && self.queues(name).cursor_failure.is_recent() {
            return self.within_heads(name, jobs).await;
        }
        jobs
    }

    /// Passes the results to the sessions. A job without one has failed.
    pub(super) fn finish_moves(
        self: &Arc<Self>,
        name: &DatabaseName,
        jobs: Vec<MoveJob>,
        answers: Vec<Admitted<Advanced>>,
    ) {
        let mut answers = answers.into_iter();
        let mut moved = Vec::with_capacity(jobs.len());
        for job in jobs {
            let CursorAdvance {
                conversation,
                from,
                to,
                ..
            } = job.advance;
            let event = match answers.next() {
                Some(Ok(Advanced::Moved)) => {
                    moved.push((job.mailbox, conversation, to));
                    continue;
                }
                Some(Ok(Advanced::Elsewhere(cursor))) if job.last && cursor > from => {
                    if cursor < to {
                        let CursorAdvance { account, class, .. } = job.advance;
                        let rest = (cursor, to, job.rewind_epoch);
                        self.move_cursor(&job.mailbox, account, class, conversation, rest, true);
                    }
                    continue;
                }
                // Cursors only move forward.
                Some(Ok(Advanced::Elsewhere(cursor))) if cursor < from => commits_lost(name, conversation),
                Some(Ok(Advanced::Elsewhere(cursor))) => Event::CursorMoved { conversation, cursor },
                Some(Err(_)) => {
                    self.need_map.notify_one();
                    Event::CursorFailed(conversation)
                }
                None => Event::CursorFailed(conversation),
            };
            notify(&job.mailbox, event);
        }
        let now = crate::clock::now();
        self.pacer
            .handle()
            .lock()
            .count_cursors(now, moved.len(), self.count());
        if self.is_busy_with_cursors(now) {
            let cycle = self.cycle();
            let is_quiet = !cycle.is_zero();
            let gather = if is_quiet { cycle } else { self.busy_gather() };
            tokio::spawn(report_later(moved, BUSY_PERIOD.saturating_sub(gather), is_quiet));
        } else {
            for (mailbox, conversation, cursor) in moved {
                notify(&mailbox, Event::CursorMoved { conversation, cursor });
            }
        }
    }
}

/// Tells sessions after a delay that their cursors are durable. A quiet report wakes only the sessions that
/// get no other input within [`QUIET_REPORT`].
async fn report_later(moved: Vec<(Arc<Mailbox>, ConversationId, Seq)>, delay: Duration, is_quiet: bool) {
    tokio::time::sleep(delay).await;
    for &(ref mailbox, conversation, cursor) in &moved {
        mailbox.post_quiet(Input::Core(Box::new(Event::CursorMoved { conversation, cursor })));
    }
    if is_quiet {
        tokio::time::sleep(QUIET_REPORT).await;
    }
    for (mailbox, ..) in moved {
        mailbox.flush_quiet();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;

    #[tokio::test(start_paused = true)]
    async fn quiet_report_arrives_with_the_next_input_or_at_its_limit() {
        let [active, idle] = [(); 2].map(|()| Arc::new(Mailbox::default()));
        let moved = [&active, &idle].map(|mailbox| (Arc::clone(mailbox), ConversationId([1; 16]), Seq(1)));
        let start = Instant::now();
        tokio::spawn(report_later(moved.into(), GATHER, true));
        tokio::time::sleep(GATHER / 2).await;
        assert_eq!(active.length(), 0);
        tokio::time::sleep(GATHER).await;
        notify(&active, Event::Frame);
        let mut inputs = Vec::new();
        poll_fn(|context| active.poll_take(context, &mut inputs)).await;
        assert_eq!(inputs.len(), 2);
        poll_fn(|context| idle.poll_take(context, &mut inputs)).await;
        assert_eq!(inputs.len(), 3);
        assert_eq!(start.elapsed(), GATHER + QUIET_REPORT);
    }

    #[tokio::test(start_paused = true)]
    async fn report_to_a_settling_session_is_not_quiet() {
        let mailbox = Arc::new(Mailbox::default());
        let (settled, _) = tokio::sync::oneshot::channel();
        assert!(mailbox.post(Input::Settle(settled)).is_ok());
        let mut inputs = Vec::new();
        poll_fn(|context| mailbox.poll_take(context, &mut inputs)).await;
        let moved = vec![(Arc::clone(&mailbox), ConversationId([1; 16]), Seq(1))];
        let start = Instant::now();
        tokio::spawn(report_later(moved, GATHER, true));
        poll_fn(|context| mailbox.poll_take(context, &mut inputs)).await;
        assert_eq!((inputs.len(), start.elapsed()), (2, GATHER));
    }
}
