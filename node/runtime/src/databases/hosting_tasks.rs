//! The queue of work for hosted addresses. See [`tim_store::hosting_task`].

use super::Databases;
use tim_catalogue::Report;
use tim_core::id::{AccountId, ConversationId, DatabaseName};
use tim_federation::Address;
use tim_store::hosting_task::{Kind, Next, Queued, Subject, Task, Work};
use tim_store::{HostChange, QueuingChange, Removal};

/// The most hosted addresses whose named members count for one room at a time.
const COPYING_PER_ROOM_MAX: usize = 16;

impl Databases {
    /// See [`tim_store::Database::change_host_queuing`].
    pub async fn change_host_queuing(
        &self,
        address: &Address,
        change: QueuingChange<'_>,
    ) -> Result<HostChange, Report> {
        let slot = Subject::Address(*address).slot();
        self.at_slot(slot, true, |database, epoch| async move {
            database.change_host_queuing(epoch, address, change).await
        })
        .await
    }

    /// See [`tim_store::Database::remove_devices`].
    #[crate::boxed]
    pub async fn remove_devices(&self, account: &AccountId) -> Result<Removal, Report> {
        self.at(account.as_bytes(), true, |database, epoch| async move {
            database.remove_devices(epoch, account).await
        })
        .await
    }

    /// Queues a task, due at once.
    #[crate::boxed]
    pub async fn queue_hosting_task(&self, task: &Task) -> Result<(), Report> {
        self.at_slot(task.subject().slot(), true, |database, epoch| async move {
            database.queue_hosting_task(epoch, task).await
        })
        .await
    }

    /// See [`tim_store::Database::settle_hosting_task`].
    #[crate::boxed]
    pub async fn settle_hosting_task(&self, queued: &Queued, next: &Next) -> Result<(), Report> {
        self.at_slot(queued.slot(), true, |database, epoch| async move {
            database.settle_hosting_task(epoch, queued, next).await
        })
        .await
    }

    /// See [`tim_store::Database::next_hosting_tasks`].
    #[crate::boxed]
    pub async fn next_hosting_tasks(&self, name: &DatabaseName, limit: usize) -> Result<Vec<Queued>, Report> {
        let result = self.database(name)?.next_hosting_tasks(limit).await;
        self.note(name, &result, false);
        result.map_err(|error| error.report())
    }

    /// See [`tim_store::Database::hosting_tasks`].
    #[crate::boxed]
    pub async fn hosting_tasks(
        &self,
        subject: Subject,
        kinds: &[Kind],
        limit: usize,
    ) -> Result<Vec<Task>, Report> {
        self.at_slot(subject.slot(), false, |database, epoch| async move {
            database.hosting_tasks(epoch, subject, kinds, limit).await
        })
        .await
    }

    /// See [`tim_store::Database::find_hosting_tasks`].
    #[crate::boxed]
    pub async fn find_hosting_tasks(&self, like: &[Task]) -> Result<Vec<Task>, Report> {
        let Some(first) = like.first() else {
            return Ok(Vec::new());
        };
        self.at_slot(first.subject().slot(), false, |database, epoch| async move {
            database.find_hosting_tasks(epoch, like).await
        })
        .await
    }

    /// Returns the hosted addresses for which a room is being copied, and the members that their devices named.
    #[crate::boxed]
    pub async fn copy_members(&self, room: &ConversationId) -> Result<Vec<Address>, Report> {
        let (subject, mut addresses) = (Subject::Conversation(*room), Vec::new());
        for task in self
            .hosting_tasks(subject, &[Kind::Accept], COPYING_PER_ROOM_MAX)
            .await?
        {
            addresses.push(task.address);
            if let Work::Accept { members, .. } = task.work {
                addresses.extend(members);
            }
        }
        Ok(addresses)
    }
}
