//! Mailboxes. Each database runs one write and one read transaction for them at a time, so that requests
//! without a login cannot take the connections of other chat. Requests that arrive meanwhile share the next
//! one.

use super::Databases;
use super::forward::forward;
use crate::batcher::Batcher;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node};
use tim_core::id::{DataCenterNumber, DatabaseName};
use tim_core::mailbox::{Context, MailboxId, Operation, Page, Position, Refusal};
use tim_store::expiring_record::{self, Counter};
use tim_store::job::KeyCursor;
use tim_store::mailbox::{self, MailboxRead, MailboxScan};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// The most jobs in one transaction.
const JOBS_MAX: usize = super::SESSIONS_PER_QUERY_MAX;
/// The memory of the jobs that wait for one database.
const QUEUED_BYTES_MAX: usize = 32 << 20;
/// The memory of a job without its entry.
const JOB_BYTES: usize = 512;

type Outcome<T> = Result<Result<T, Refusal>, Report>;

#[derive(Debug)]
struct Job<I, T> {
    input: I,
    reply: oneshot::Sender<Outcome<T>>,
    _memory: OwnedSemaphorePermit,
}

type Write = Job<((MailboxId, Operation), Context), Position>;

/// The mailbox jobs that are queued for one database.
#[derive(Debug)]
pub(super) struct Queues {
    writes: Arc<Batcher<Write>>,
    reads: Arc<Batcher<Job<MailboxRead, Page>>>,
    memory: Arc<Semaphore>,
}

impl Default for Queues {
    fn default() -> Self {
        Self {
            writes: Arc::new(Batcher::new(1)),
            reads: Arc::new(Batcher::new(1)),
            memory: Arc::new(Semaphore::new(QUEUED_BYTES_MAX)),
        }
    }
}

impl Queues {
    /// Returns the job, unless the queues are full, and its outcome.
    fn job<I, T>(
        &self,
        input: I,
        bytes: usize,
    ) -> (Option<Job<I, T>>, impl Future<Output = Outcome<T>> + use<I, T>) {
        let (reply, outcome) = oneshot::channel();
        let memory = Arc::clone(&self.memory).try_acquire_many_owned((JOB_BYTES + bytes) as u32);
        let job = memory.ok().map(|_memory| Job {
            input,
            reply,
            _memory,
        });
        let full = |_| {
            Report::new(
                &node::OVERLOADED,
                "too many mailbox requests wait for the database",
            )
        };
        (job, async move { outcome.await.map_err(full)? })
    }
}

fn reply<I, T>(jobs: Vec<Job<I, T>>, result: Result<Vec<Result<T, Refusal>>, Report>) {
    match result {
        Ok(outcomes) => (jobs.into_iter().zip(outcomes)).for_each(|(job, one)| drop(job.reply.send(Ok(one)))),
        Err(report) => (jobs.into_iter()).for_each(|job| drop(job.reply.send(Err(report.clone())))),
    }
}

forward! {
    pub fn count_up(counter: Counter<'_>, amount: u32) -> u32
        => expiring_record::count_up, write(counter.id);
    // Bypasses the queue.
    pub fn read_mailboxes(reads: &[MailboxRead]) -> Vec<Result<Page, Refusal>>
        => mailbox::read, each(|(id, _)| &id.0[..]);
    pub fn scan_mailboxes(name: &DatabaseName, after: Option<&KeyCursor>) -> MailboxScan
        => mailbox::scan, read_database;
}

impl Databases {
    /// Queues an operation at once, behind earlier ones. The future ends after the commit.
    pub fn change_mailbox(
        self: &Arc<Self>,
        id: MailboxId,
        operation: Operation,
        context: Context,
    ) -> impl Future<Output = Outcome<Position>> + use<> {
        let bytes = match &operation {
            Operation::Put { data, .. } => data.len(),
            Operation::WithoutGrowth(inner) => match &**inner {
                Operation::Put { data, .. } => data.len(),
                _ => 0,
            },
            Operation::Trim(position) => position.stamps().count() * 16,
            _ => 0,
        };
        let queues = self.queues(&self.place(&id.0).0);
        let databases = Arc::clone(self);
        let (job, outcome) = queues.mailboxes.job(((id, operation), context), bytes);
        let run = move |jobs: Vec<Write>| {
            let databases = Arc::clone(&databases);
            async move {
                let changes: Vec<_> = jobs.iter().map(|job| job.input.0.clone()).collect();
                if let Some(context) = jobs.last().map(|job| job.input.1) {
                    let batch = databases.change_mailboxes(&changes, &context, None);
                    reply(jobs, databases.registry.watch_batch("changeMailbox", batch).await);
                }
            }
        };
        if let Some(job) = job {
            queues.mailboxes.writes.add(job, Duration::ZERO, JOBS_MAX, run);
        }
        outcome
    }

    /// Queues a read at once.
    pub fn read_mailbox(self: &Arc<Self>, read: MailboxRead) -> impl Future<Output = Outcome<Page>> + use<> {
        let queues = self.queues(&self.place(&read.0.0).0);
        let databases = Arc::clone(self);
        let bytes = read.1.stamps().count() * 16;
        let (job, outcome) = queues.mailboxes.job(read, bytes);
        let run = move |jobs: Vec<Job<MailboxRead, Page>>| {
            let databases = Arc::clone(&databases);
            async move {
                let reads: Vec<_> = jobs.iter().map(|job| job.input.clone()).collect();
                let batch = databases.read_mailboxes(&reads);
                reply(jobs, databases.registry.watch_batch("readMailbox", batch).await);
            }
        };
        if let Some(job) = job {
            queues.mailboxes.reads.add(job, Duration::ZERO, JOBS_MAX, run);
        }
        outcome
    }

    /// See [`tim_store::mailbox::change`]. It bypasses the queue.
    #[crate::boxed]
    pub async fn change_mailboxes(
        &self,
        changes: &[(MailboxId, Operation)],
        context: &Context,
        from: Option<DataCenterNumber>,
    ) -> Result<Vec<Result<Position, Refusal>>, Report> {
        let result = self
            .of_each(
                changes,
                |(id, _)| &id.0[..],
                |database, changes| async move { mailbox::change(&database, &changes, context, from).await },
            )
            .await;
        for (index, (id, operation)) in changes.iter().enumerate() {
            // After an error, the commit may have succeeded.
            let is_refused = result.as_ref().is_ok_and(|outcomes| outcomes[index].is_err());
            if !is_refused && operation.wakes_readers() {
                self.mailbox_changes.push(*id, |()| ());
            }
        }
        result
    }
}
