//! The life of a hosted address after its first join: standby hosts, moves and the end of hosting.
//!
//! A request changes the address's row and queues [`tim_store::hosting_task`]s in one transaction. The border
//! runs them.

mod account;
mod confirmation;
mod erase;
mod events;
mod guests;
mod progress;
mod requests;
mod retirement;
mod standby;
mod unnamed;

pub use confirmation::{CredentialKey, Terms};
pub(super) use standby::is_reachable;

use super::Addresses;
use crate::error::Error;
use tim_catalogue::{Report, protocol};
use tim_core::id::AccountId;
use tim_federation::{Address, ClusterId, RoomName, Scope};
use tim_store::hosting_task::{FilesPass, Kind, Subject, Task, Work};
use tim_store::{Host, HostingState, Listed, ListedConversation};

impl Addresses {
    /// The most conversations that are copied or handed over for one address.
    pub const TRANSFERS_MAX: usize = 20_000;

    /// Returns the address's row if this cluster hosts it and its newest record agrees.
    #[crate::boxed]
    pub async fn current_host(&self, address: &Address) -> Result<Option<Host>, Report> {
        let host = self.runtime.databases.host(address).await?;
        Ok(host.filter(|host| self.hosting_state(host).is_some()))
    }

    /// Returns `None` unless this cluster hosts the address and its newest record agrees. Anyone can sign a
    /// record that names this cluster, so the address must also have an owner.
    pub fn hosting_state(&self, host: &Host) -> Option<HostingState> {
        let hosting = host.hosting.as_ref();
        hosting
            .filter(|hosting| hosting.state != HostingState::Erasing && self.is_named(host))
            .map(|hosting| hosting.state)
    }

    /// Returns the address's other host, if it has two.
    pub fn other_host(&self, host: &Host) -> Option<ClusterId> {
        let own = self.network.as_ref()?.id();
        host.record.hosts.iter().copied().find(|cluster| *cluster != own)
    }

    /// Checks that this cluster may sign the address's operations in a conversation. A new host must have
    /// copied the log first, because its first event logs the new record, after which the former hosts'
    /// events are void.
    #[crate::boxed]
    pub async fn acts_for(&self, host: &Host, scope: Scope) -> Result<(), Error> {
        let address = host.record.address;
        match self.hosting_state(host) {
            Some(HostingState::Active) => Ok(()),
            Some(HostingState::Copying) => {
                let members = Vec::new();
                let blockers = [Work::Join, Work::Copy { scope, members }].map(|work| work.of(address));
                let found = self.runtime.databases.find_hosting_tasks(&blockers).await?;
                if found.is_empty() {
                    Ok(())
                } else {
                    Err(moving(
                        "this cluster has not copied the conversation from its other hosts yet; retry later",
                    ))
                }
            }
            Some(HostingState::Leaving | HostingState::Erasing) | None => {
                Err(moving("the address is leaving this cluster; use its other host"))
            }
        }
    }

    /// Returns the conversations in an address's list.
    #[crate::boxed]
    pub async fn scopes_of(&self, address: &Address) -> Result<Vec<Scope>, Report> {
        let listed = self.runtime.databases.listed(&address.account()).await?;
        let scope = |listed: &ListedConversation| match &listed.what {
            Listed::Direct(peer) => Address::of(peer)
                .filter(|peer| peer != address)
                .map(Scope::Direct),
            Listed::Room(room) => RoomName::of(room).map(Scope::Room),
        };
        Ok(listed.iter().filter_map(scope).collect())
    }

    /// Adds conversations to an address's list.
    #[crate::boxed]
    pub async fn list_scopes(&self, address: Address, scopes: &[Scope]) -> Result<(), Report> {
        let entry = |scope: &Scope| {
            let conversation = scope.conversation(address).id();
            let what = match scope {
                Scope::Direct(peer) => Listed::Direct(peer.account()),
                Scope::Room(name) => Listed::Room(name.id()),
            };
            (address.account(), ListedConversation { conversation, what })
        };
        let entries: Vec<(AccountId, ListedConversation)> = scopes.iter().map(entry).collect();
        self.runtime.databases.list_all(&entries).await.map(drop)
    }

    /// Returns the state of the task that offers an address's attachments to its other host.
    #[crate::boxed]
    pub async fn files_pass(&self, address: Address) -> Result<Option<FilesPass>, Report> {
        let task = self.tasks_of(address, &[Kind::Files], 1).await?.pop();
        Ok(task.and_then(|task| match task.work {
            Work::Files(pass) => Some(*pass),
            _ => None,
        }))
    }

    /// Returns whether an address has a queued task of one of the kinds.
    #[crate::boxed]
    pub async fn has_task(&self, address: Address, kinds: &[Kind]) -> Result<bool, Report> {
        Ok(!self.tasks_of(address, kinds, 1).await?.is_empty())
    }

    /// Returns up to `limit` of an address's queued tasks of these kinds.
    #[crate::boxed]
    pub async fn tasks_of(
        &self,
        address: Address,
        kinds: &[Kind],
        limit: usize,
    ) -> Result<Vec<Task>, Report> {
        let databases = &self.runtime.databases;
        let queued = databases.hosting_tasks(Subject::Address(address), kinds, limit);
        Ok(queued.await?.into_iter().filter_map(|one| one.task).collect())
    }

    /// Changes the state of a hosted address if it is `from`.
    #[crate::boxed]
    pub async fn change_hosting_state(
        &self,
        address: &Address,
        from: HostingState,
        to: HostingState,
    ) -> Result<(), Report> {
        let change = |host: &mut Option<Host>| {
            let hosting = host.as_mut().and_then(|host| host.hosting.as_mut());
            if let Some(hosting) = hosting.filter(|hosting| hosting.state == from) {
                hosting.state = to;
            }
        };
        self.runtime
            .databases
            .change_host(address, &change)
            .await
            .map(drop)
    }

    fn is_named(&self, host: &Host) -> bool {
        let own = self.network.as_ref().map(|network| network.id());
        own.is_some_and(|own| host.record.hosts.contains(&own))
    }
}

fn moving(detail: &str) -> Error {
    Error::Unavailable(&protocol::ADDRESS_MOVING, detail.to_owned())
}
