//! The queue of work for hosted addresses. See [`tim_store::hosting_task`].

use super::Databases;
use super::forward::forward;
use tim_catalogue::Report;
use tim_core::id::{AccountId, ConversationId, DatabaseName};
use tim_federation::Address;
use tim_store::hosting_task::{self, Kind, Next, Queued, Subject, Task, Work};
use tim_store::{HostChange, QueuingChange, Removal, erase, host};

/// The most hosted addresses whose named members count for one room at a time.
const COPYING_PER_ROOM_MAX: usize = 16;

forward! {
    pub fn remove_devices(account: &AccountId) -> Removal => erase::remove_devices, write(account.as_bytes());
    pub fn queue_hosting_task(task: &Task) -> () => hosting_task::queue, write_slot(task.subject().slot());
    pub fn settle_hosting_task(queued: &Queued, next: &Next) -> ()
        => hosting_task::settle, write_slot(queued.slot());
    pub fn next_hosting_tasks(name: &DatabaseName, limit: usize) -> Vec<Queued>
        => hosting_task::next, read_database;
    pub fn hosting_tasks(subject: Subject, kinds: &[Kind], limit: usize) -> Vec<Queued>
        => hosting_task::list, read_slot(subject.slot());
}

impl Databases {
    /// See [`tim_store::host::change_queuing`].
    #[crate::boxed]
    pub async fn change_host_queuing(
        &self,
        address: &Address,
        change: QueuingChange<'_>,
    ) -> Result<HostChange, Report> {
        let slot = Subject::Address(*address).slot();
        self.at_slot(slot, true, |database, epoch| async move {
            host::change_queuing(&database, epoch, address, change).await
        })
        .await
    }

    /// See [`tim_store::hosting_task::find_many`].
    #[crate::boxed]
    pub async fn find_hosting_tasks(&self, like: &[Task]) -> Result<Vec<Task>, Report> {
        let Some(first) = like.first() else {
            return Ok(Vec::new());
        };
        self.at_slot(first.subject().slot(), false, |database, epoch| async move {
            hosting_task::find_many(&database, epoch, like).await
        })
        .await
    }

    /// Returns the hosted addresses for which a room is being copied, and the members that their devices
    /// named.
    #[crate::boxed]
    pub async fn copy_members(&self, room: &ConversationId) -> Result<Vec<Address>, Report> {
        let subject = Subject::Conversation(*room);
        let mut addresses = Vec::new();
        let queued = self.hosting_tasks(subject, &[Kind::Accept], COPYING_PER_ROOM_MAX);
        for task in queued.await?.into_iter().filter_map(|queued| queued.task) {
            addresses.push(task.address);
            if let Work::Accept { members, .. } = task.work {
                addresses.extend(members);
            }
        }
        Ok(addresses)
    }
}
