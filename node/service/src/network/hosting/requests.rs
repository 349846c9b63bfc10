//! The requests that add or remove a host. Each returns once its work is durable.

use super::moving;
use super::retirement::keeps_copy;
use crate::error::{Error, NetworkError};
use crate::network::Addresses;
use tim_core::id::{AccountId, ConversationId};
use tim_federation::{Address, ClusterId, HostRecord, RoomName, Scope, Signed};
use tim_node_network::HostChange;
use tim_store::hosting_task::{Kind, Work};
use tim_store::{Host, Hosting, HostingState};

impl Addresses {
    /// Begins to host an address that has or had other hosts, or applies a newer record to one that is hosted
    /// already. The caller has verified the record and the proof, and has claimed the address for `owner`,
    /// which also takes a guest over.
    #[crate::boxed]
    pub(in crate::network) async fn join_as_new_host(
        &self,
        owner: &AccountId,
        record: Signed<HostRecord>,
        (contacts, rooms): (Vec<Address>, Vec<RoomName>),
        partner: Option<ClusterId>,
    ) -> Result<(), Error> {
        let address = record.address;
        let databases = &self.runtime.databases;
        let ending = || moving("this cluster is still erasing the address's earlier data; retry later");
        if self
            .has_task(address, &[Kind::Close, Kind::Withdraw, Kind::Erase])
            .await?
        {
            return Err(ending());
        }
        let copies = self.named_copies(address, contacts, rooms).await?;
        let join = |host: &mut Option<Host>| {
            let before = host
                .as_ref()
                .filter(|host| host.hosting.is_some() && !keeps_copy(host));
            let state = match before.map(|host| self.hosting_state(host)) {
                Some(None) => return Vec::new(),
                state => state.flatten(),
            };
            let is_outdated = |host: &Host| host.record != record && !record.supersedes(Some(&host.record));
            if host.as_ref().is_some_and(is_outdated) {
                return Vec::new();
            }
            let mut work = copies.clone();
            work.extend(
                (state.is_none() && record.hosts.len() > 1 && partner.is_none()).then_some(Work::Join),
            );
            // A move that is cancelled may have suspended copies.
            let is_copying = !work.is_empty() || state.is_some_and(|state| state != HostingState::Active);
            work.extend(is_copying.then_some(Work::Activate));
            let state = if is_copying {
                HostingState::Copying
            } else {
                HostingState::Active
            };
            let kept = before
                .and_then(Host::standby)
                .filter(|kept| record.hosts.contains(&kept.cluster));
            let standby = kept
                .cloned()
                .or_else(|| partner.map(|partner| self.new_standby(partner, true)));
            // The other host must learn that it is a standby, or that this cluster no longer is.
            work.extend((partner.is_some() || before.and_then(Host::guest).is_some()).then_some(Work::Sync));
            let record = record.clone();
            let hosting = Some(Hosting {
                standby,
                ..Hosting::owned(owner.clone(), state)
            });
            *host = Some(Host { record, hosting });
            work
        };
        let changed = databases.change_host_queuing(&address, &join).await?;
        if let Some(guest) = changed.before.as_ref().and_then(Host::guest)
            && changed.after.as_ref().and_then(Host::guest).is_none()
        {
            databases.remove_guest(&guest.sponsor, address).await?;
            // The other host's credentials are no longer accepted.
            self.log_out_address(&address).await?;
        }
        if changed.has_new_record() {
            self.require_network()?.notify(HostChange {
                previous: changed.before.map(|host| host.record),
                record: record.clone(),
            });
        }
        match changed.after {
            Some(host) if host.record == record && host.account() == Some(owner) => Ok(()),
            Some(host) if record.supersedes(Some(&host.record)) => Err(ending()),
            _ => Err(NetworkError::OutdatedRecord.into()),
        }
    }

    /// Returns the work that copies the conversations that a device has named. If this cluster hosts the
    /// address already, it goes on acting for it in those that it has.
    #[crate::boxed]
    async fn named_copies(
        &self,
        address: Address,
        mut contacts: Vec<Address>,
        rooms: Vec<RoomName>,
    ) -> Result<Vec<Work>, Error> {
        contacts.retain(|contact| *contact != address);
        let direct = contacts.iter().copied().map(Scope::Direct);
        let mut scopes: Vec<Scope> = direct.chain(rooms.into_iter().map(Scope::Room)).collect();
        if scopes.is_empty() {
            return Ok(Vec::new());
        }
        let pending = self.tasks_of(address, &[Kind::Copy], Self::TRANSFERS_MAX).await?;
        if pending.len() + scopes.len() > Self::TRANSFERS_MAX {
            return Err(moving(
                "too many conversations are waiting to be copied; retry later",
            ));
        }
        if self.current_host(&address).await?.is_some() {
            let id = |scope: &Scope| scope.conversation(address).id();
            let ids: Vec<ConversationId> = scopes.iter().map(id).collect();
            let logs = self.runtime.databases.signed_logs(&ids).await?;
            let missing = scopes.into_iter().zip(logs).filter(|(_, log)| log.is_none());
            scopes = missing.map(|(scope, _)| scope).collect();
        }
        let copy = |scope| {
            let members = match scope {
                Scope::Direct(_) => Vec::new(),
                Scope::Room(_) => contacts.clone(),
            };
            Work::Copy { scope, members }
        };
        Ok(scopes.into_iter().map(copy).collect())
    }

    /// Begins to hand the owner's address over to its other host. `record` takes effect once that host has
    /// everything.
    #[crate::boxed]
    pub async fn leave_network(&self, owner: &AccountId, record: &[u8]) -> Result<(), Error> {
        let network = self.require_network()?;
        let databases = &self.runtime.databases;
        let record = self.host_record(record)?;
        if record.hosts.contains(&network.id()) {
            return Err(invalid("expected only the remaining host, not this cluster"));
        }
        let owned = databases.owned_host(owner).await?;
        let owned = owned.filter(|host| host.record.address == record.address && self.is_named(host));
        let Some(host) = owned else {
            let stored = databases.host(&record.address).await?;
            return if stored.is_some_and(|stored| stored.record == record) {
                Ok(())
            } else {
                Err(NetworkError::NotJoined.into())
            };
        };
        if !record.supersedes(Some(&host.record)) {
            return Err(NetworkError::OutdatedRecord.into());
        }
        if self.other_host(&host).is_none_or(|other| record.hosts != [other]) {
            return Err(invalid(
                "expected only the address's other host; join that cluster first",
            ));
        }
        if host.standby().is_some() {
            return Err(invalid(
                "the other host is a standby, where you have no account; join it with one, or replace it first",
            ));
        }
        if self.has_task(record.address, &[Kind::Join]).await? {
            return Err(moving(
                "this cluster has not reached the other host yet; retry later, or join that host alone",
            ));
        }
        let leave = |stored: &mut Option<Host>| {
            let unchanged = stored.as_mut().filter(|stored| stored.record == host.record);
            let Some(hosting) = unchanged.and_then(|stored| stored.hosting.as_mut()) else {
                return Vec::new();
            };
            hosting.state = HostingState::Leaving;
            let record = record.bytes().clone();
            let is_planned = false;
            vec![Work::Leave { record, is_planned }]
        };
        let changed = databases.change_host_queuing(&record.address, &leave).await?;
        match changed.after {
            Some(after) if after.record != host.record && after.record != record => {
                Err(NetworkError::OutdatedRecord.into())
            }
            _ => Ok(()),
        }
    }
}

fn invalid(problem: &'static str) -> Error {
    let field = "record";
    let error = tim_federation::Error::Record(problem);
    NetworkError::Document { field, error }.into()
}
