//! The durable queue of work that follows from hosting an address: copying, announcing, restating and
//! erasing.
//!
//! A task is stored in the slot of its subject, so it can be queued in the transaction that causes it.
//! Queuing a task again replaces it, and a worker that has read the older row cannot remove the newer one.

mod task;

use std::collections::BTreeMap;

use sea_orm::Value;
use tim_core::id::{Epoch, Slot};
use tim_federation::{Conversation, Scope};

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::contents::Fields;
use crate::sql::entity::{self, HOSTING_TASK};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::model::Model;
use crate::sql::param::params;
use crate::sql::seal::place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

pub use task::{FileTally, FilesPass, Kind, Subject, Task, Work};

/// The `kind` of a finished task in a range that is being copied, where rows cannot be deleted.
const FINISHED: i16 = 0;
/// When the deletion of such a row is attempted again.
const DELETE_AFTER_MS: i64 = 60_000;

type TaskKey = <entity::HostingTask as Model>::Key;

/// A task as it was read from the queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queued {
    /// `None` if the row is finished or damaged. It only needs [`Next::Done`].
    pub task: Option<Task>,
    /// When it was queued, in Unix milliseconds.
    pub since_ms: i64,
    /// When it should run, in Unix milliseconds.
    pub due_ms: i64,
    /// Whether an attempt has ended with [`Next::WaitUntil`] since it was queued.
    pub is_waiting: bool,
    row: entity::HostingTask,
}

impl Queued {
    /// Returns the slot of its subject.
    #[must_use]
    pub fn slot(&self) -> Slot {
        self.row.slot.0
    }

    /// Returns bytes that identify the task, also after it has been replaced.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.row.task.0
    }
}

/// The next step of a task after an attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// It is removed, and these tasks of the same subject are queued. They may include its own successor.
    Done(Vec<Task>),
    /// It is retried at this time, in Unix milliseconds.
    RetryAt(i64),
    /// As [`Self::RetryAt`], and marks it as waiting for a cluster that may never return.
    WaitUntil(i64),
    /// It has succeeded and runs again at this time, as if it were queued then.
    RepeatAt(i64),
    /// As [`Self::RepeatAt`], with a new state. The task must have the same identity.
    ContinueAt(Box<Task>, i64),
}

/// Queues a task, due at once. Safe to repeat.
pub async fn queue(database: &Database, epoch: Epoch, task: &Task) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_slot(task.subject().slot(), epoch, Access::Write)
                .await?;
            queue_in(transaction, std::slice::from_ref(task)).await
        })
        .await
}

/// Records the result of an attempt. It has no effect if the task has been replaced or finished since it was
/// read. Safe to repeat.
pub async fn settle(
    database: &Database,
    epoch: Epoch,
    queued: &Queued,
    next: &Next,
) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_slot(queued.slot(), epoch, Access::Write)
                .await?;
            settle_in(transaction, queued, next).await
        })
        .await
}

/// Returns the tasks that are due first, including those that are not due yet.
pub async fn next(database: &Database, limit: usize) -> Result<Vec<Queued>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let mut values = Vec::new();
            let served = transaction.and_served(&mut values).await?;
            transaction.order_by_index().await?;
            let condition = format!("due_ms >= 0{served} ORDER BY due_ms, task LIMIT {limit}");
            tasks_where(transaction, &condition, values).await
        })
        .await
}

/// Returns up to `limit` tasks of a subject that have one of the kinds.
pub async fn list(
    database: &Database,
    epoch: Epoch,
    subject: Subject,
    kinds: &[Kind],
    limit: usize,
) -> Result<Vec<Queued>, StoreError> {
    let kinds: Vec<String> = kinds.iter().map(|kind| (*kind as i16).to_string()).collect();
    let condition = &format!(
        "slot = ? AND subject = ? AND kind IN ({}) LIMIT {limit}",
        kinds.join(", ")
    );
    database
        .read(async |transaction| {
            let slot = subject.slot();
            transaction.admit_slot(slot, epoch, Access::Read).await?;
            let values = params![slot, task_subject_key(database, subject)];
            tasks_where(transaction, condition, values).await
        })
        .await
}

/// Returns the queued tasks that would be replaced by `like`, which all have the same subject.
pub async fn find_many(database: &Database, epoch: Epoch, like: &[Task]) -> Result<Vec<Task>, StoreError> {
    let Some(first) = like.first() else {
        return Ok(Vec::new());
    };
    let keys: &Vec<TaskKey> = &like.iter().map(|task| task_key(database, task)).collect();
    database
        .read(async |transaction| {
            transaction
                .admit_slot(first.subject().slot(), epoch, Access::Read)
                .await?;
            let rows = transaction.find_all::<entity::HostingTask>(keys).await?;
            let found = keys.iter().filter_map(|key| rows.get(key).cloned());
            let tasks = found.filter_map(|row| decode(database, row).task).collect();
            Ok(tasks)
        })
        .await
}

fn task_subject_key(database: &Database, subject: Subject) -> RowKey {
    match subject {
        Subject::Address(address) => database.keys().account(&address.account()),
        Subject::Conversation(id) => database.keys().conversation(&id),
    }
}

fn task_key(database: &Database, task: &Task) -> TaskKey {
    let subject = task_subject_key(database, task.subject());
    let id = database.keys().hosting_task(&subject, &task.identity());
    (task.subject().slot(), subject, id)
}

fn task_row(
    database: &Database,
    (slot, subject, id): TaskKey,
    task: Option<&Task>,
    (since_ms, due_ms): (i64, i64),
    is_waiting: bool,
    version: i64,
) -> Result<entity::HostingTask, StoreError> {
    let fields = (task, since_ms, is_waiting);
    Ok(entity::HostingTask {
        slot: RowSlot(slot),
        subject: KeyedId(subject),
        task: KeyedId(id),
        kind: task.map_or(FINISHED, |task| task.work.kind() as i16),
        due_ms,
        sealed: database.encrypt(place(&HOSTING_TASK, &[&subject, &id]), &fields)?,
        version,
    })
}

/// A damaged row counts as finished, so that it blocks no other task.
fn decode(database: &Database, row: entity::HostingTask) -> Queued {
    let keys = [&row.subject.0, &row.task.0];
    let plain = database.open_sealed(place(&HOSTING_TASK, &keys), row.sealed.clone());
    let contents = plain.ok().and_then(|plain| read_fields(&plain).ok());
    let (task, since_ms, is_waiting) = contents.unwrap_or_default();
    Queued {
        task,
        since_ms,
        due_ms: row.due_ms,
        is_waiting,
        row,
    }
}

fn read_fields(plain: &[u8]) -> postcard::Result<(Option<Task>, i64, bool)> {
    let mut fields = Fields(plain);
    Ok((fields.required()?, fields.required()?, fields.added()?))
}

pub(crate) fn now_ms() -> i64 {
    let now = tim_environment::clock::unix_time();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

/// Queues tasks, due at once. The caller holds the fences of their subjects.
pub(crate) async fn queue_in(transaction: &mut Transaction, tasks: &[Task]) -> Result<(), StoreError> {
    let keyed: BTreeMap<TaskKey, &Task> = tasks
        .iter()
        .map(|task| (task_key(&transaction.database, task), task))
        .collect();
    let keys = Vec::from_iter(keyed.keys().copied());
    let stored = transaction.lock_all::<entity::HostingTask>(&keys).await?;
    let mut rows = Vec::with_capacity(keyed.len());
    let now_ms = now_ms();
    for (key, task) in keyed {
        let version = stored.get(&key).map_or(0, |row| row.version);
        rows.push(task_row(
            &transaction.database,
            key,
            Some(task),
            (now_ms, now_ms),
            false,
            version,
        )?);
    }
    transaction.update(rows).await
}

/// Queues the restatement of the hosted participants' registers.
pub(crate) async fn queue_restatement(
    transaction: &mut Transaction,
    conversation: Conversation,
) -> Result<(), StoreError> {
    let task = match conversation {
        Conversation::Direct(one, other) => Work::Restate(Scope::Direct(other)).of(one),
        Conversation::Room(name) => Work::Restate(Scope::Room(name)).of(name.founder),
    };
    queue_in(transaction, &[task]).await
}

async fn tasks_where(
    transaction: &Transaction,
    condition: &str,
    values: Vec<Value>,
) -> Result<Vec<Queued>, StoreError> {
    let rows = transaction.find_where(condition, values).await?;
    Ok(rows
        .into_iter()
        .map(|row| decode(&transaction.database, row))
        .collect())
}

async fn settle_in(transaction: &mut Transaction, queued: &Queued, next: &Next) -> Result<(), StoreError> {
    let stored = transaction.lock::<entity::HostingTask>(queued.row.key()).await?;
    // The due time distinguishes a new row from a deleted one that had the same version.
    let expected = (queued.row.due_ms, queued.row.version);
    let Some(row) = stored.filter(|row| (row.due_ms, row.version) == expected) else {
        return Ok(());
    };
    let (task, times) = match next {
        Next::Done(_) => (None, (0, now_ms() + DELETE_AFTER_MS)),
        Next::RetryAt(due_ms) | Next::WaitUntil(due_ms) => (queued.task.as_ref(), (queued.since_ms, *due_ms)),
        Next::RepeatAt(due_ms) => (queued.task.as_ref(), (*due_ms, *due_ms)),
        Next::ContinueAt(task, due_ms) => (Some(&**task), (*due_ms, *due_ms)),
    };
    if task.is_none() && transaction.may_delete(queued.slot()) {
        transaction.delete_all(vec![row]).await?;
    } else {
        let is_waiting = queued.is_waiting || matches!(next, Next::WaitUntil(_));
        let row = task_row(
            &transaction.database,
            row.key(),
            task,
            times,
            is_waiting,
            row.version,
        )?;
        transaction.update(vec![row]).await?;
    }
    match next {
        Next::Done(followers) => queue_in(transaction, followers).await,
        Next::RetryAt(_) | Next::WaitUntil(_) | Next::RepeatAt(_) | Next::ContinueAt(..) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_without_the_waiting_mark_is_read_as_not_waiting() {
        let task = Some(Work::Join.of(tim_federation::Address([1; 32])));
        let released = postcard::to_stdvec(&(&task, 7_i64)).unwrap();
        assert_eq!(read_fields(&released), Ok((task, 7, false)));
    }
}
