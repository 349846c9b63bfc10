//! The tasks that follow a new host record: announcing it, logging it, and restating registers.

use super::{Attempt, Followers, Retry};
use std::collections::BTreeSet;
use tim_federation::{Address, ClusterId, Conversation, Scope};
use tim_store::Host;
use tim_store::HostingState::{Active, Copying};
use tim_store::hosting_task::Work;

/// Conversations whose participants are read at a time.
const HOLDERS_PER_READ: usize = 64;

impl Attempt<'_> {
    /// Publishes the newest record, and plans the rest. A dropped host announces it too, because it may know
    /// contacts that the new host does not.
    #[crate::boxed]
    pub(super) async fn spread_change(&self, former: &[ClusterId]) -> Followers {
        let service = &self.federation.service;
        let network = &self.federation.network;
        let databases = &self.federation.runtime.databases;
        let Some(host) = databases
            .host(&self.address)
            .await?
            .filter(|host| host.hosting.is_some())
        else {
            return Ok(Vec::new());
        };
        network.publish(&host.record);
        let scopes = service.addresses.scopes_of(&self.address).await?;
        let mut clusters: BTreeSet<ClusterId> = former.iter().chain(&host.record.hosts).copied().collect();
        for chunk in scopes.chunks(HOLDERS_PER_READ) {
            let conversations: Vec<Conversation> =
                chunk.iter().map(|scope| self.conversation(*scope)).collect();
            for holders in databases.holders(&conversations).await? {
                clusters.extend(holders.clusters());
            }
        }
        clusters.remove(&network.id());
        let mut work: Vec<Work> = clusters.into_iter().map(Work::Announce).collect();
        if service.addresses.hosting_state(&host).is_none() {
            work.push(if host.guest().is_some() {
                Work::Retire
            } else {
                Work::Erase
            });
            return Ok(work);
        }
        work.extend(host.is_retired().then_some(Work::Retire));
        if host.account().is_some() {
            service.addresses.notify_standby_change(self.address).await;
        }
        if let Some(other) = service.addresses.other_host(&host) {
            network.mark_known(other);
            work.push(Work::Sync);
        }
        // Until a log has the record, it accepts the events of a dropped host.
        if former.iter().any(|cluster| !host.record.hosts.contains(cluster)) {
            work.extend(scopes.into_iter().map(Work::Log));
        }
        Ok(work)
    }

    #[crate::boxed]
    pub(super) async fn announce(&self, cluster: ClusterId) -> Followers {
        let network = &self.federation.network;
        let host = self.federation.runtime.databases.host(&self.address).await?;
        if let Some(host) = host.filter(|_| network.permits(cluster)) {
            network.announce(cluster, &[host.record]).await?;
        }
        Ok(Vec::new())
    }

    #[crate::boxed]
    pub(super) async fn log(&self, scope: Scope) -> Followers {
        if let Some(host) = self.acting_host(scope).await? {
            self.federation.service.addresses.log_record(&host, scope).await?;
        }
        Ok(Vec::new())
    }

    /// Restates the registers of every hosted participant that owns any. The task's own address need not be
    /// one of them.
    #[crate::boxed]
    pub(super) async fn restate(&self, scope: Scope) -> Followers {
        let owners = match scope {
            Scope::Direct(peer) => vec![(self.address, scope), (peer, Scope::Direct(self.address))],
            Scope::Room(name) => vec![(name.founder, scope)],
        };
        let databases = &self.federation.runtime.databases;
        for (address, scope) in owners {
            let Some(host) = Self { address, ..*self }.acting_host(scope).await? else {
                continue;
            };
            let holders = databases.holders(&[scope.conversation(address)]).await?;
            let participants = holders.iter().flat_map(|holders| &holders.participants);
            let members: Vec<Address> = participants.map(|one| one.address).collect();
            self.federation
                .service
                .addresses
                .restate(&host, scope, &members)
                .await?;
        }
        Ok(Vec::new())
    }

    /// Returns the address's row once this cluster may sign for it in the conversation, or `None` if it will
    /// not.
    ///
    /// The event may log a record that drops a host. So this first fetches that host's last events from the
    /// other holders.
    async fn acting_host(&self, scope: Scope) -> Result<Option<Host>, Retry> {
        let Some(host) = self.host_in(&[Copying, Active]).await? else {
            return Ok(None);
        };
        self.federation.service.addresses.acts_for(&host, scope).await?;
        self.catch_up(scope).await?;
        Ok(Some(host))
    }

    pub(super) fn conversation(&self, scope: Scope) -> Conversation {
        scope.conversation(self.address)
    }
}
