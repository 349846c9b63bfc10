//! The standby of a local user's address: the other host, at which the address is a guest.

use crate::error::Error;
use crate::network::Addresses;
use crate::principal::Principal;
use tim_catalogue::Report;
use tim_federation::ClusterId;
use tim_node_runtime::random;
use tim_store::hosting_task::Work;
use tim_store::{Host, HostingState, Standby, StandbyState};
use tim_wire::complete::standby;

impl Addresses {
    /// Returns the credential of the caller's device for its address's standby, if it has one.
    #[crate::boxed]
    pub(crate) async fn standby_credential(&self, principal: &Principal) -> Result<Option<String>, Error> {
        let Some(address) = self.address_of(&principal.account) else {
            let detail =
                "a local account has no standby; request the credential in the session of its address";
            return Err(Error::Invalid(detail.to_owned()));
        };
        match self
            .current_host(&address)
            .await?
            .as_ref()
            .and_then(Host::standby)
        {
            Some(standby) => self
                .accounts
                .issue_standby_credential(principal, standby)
                .await
                .map(Some),
            None => Ok(None),
        }
    }

    /// Checks an address's devices after a sync, and returns when that is due again in Unix milliseconds.
    #[crate::boxed]
    pub async fn check_devices(&self, host: &Host, is_synced: bool) -> Result<Option<i64>, Error> {
        self.accounts.check_devices(host, is_synced).await
    }

    /// Records the other host's response. `state` is `None` if the user has an account there. A host that has
    /// the address as a guest already becomes the standby, as when the user has replaced a lost host.
    #[crate::boxed]
    pub async fn observe_other_host(
        &self,
        host: &Host,
        other: ClusterId,
        (state, is_guest): (Option<StandbyState>, bool),
    ) -> Result<(), Report> {
        let known = host.standby().map(|standby| standby.state);
        let is_supported = self
            .network
            .as_ref()
            .is_some_and(|network| network.supports_partners());
        if known == state || (known.is_none() && !(is_guest && is_supported && host.account().is_some())) {
            return Ok(());
        }
        let change = |stored: &mut Option<Host>| {
            let unchanged = stored
                .as_mut()
                .filter(|stored| stored.record == host.record && stored.standby() == host.standby());
            let Some(hosting) = unchanged.and_then(|stored| stored.hosting.as_mut()) else {
                return Vec::new();
            };
            let adopted = || new_standby(other, false);
            hosting.standby = state.map(|state| Standby {
                state,
                ..host.standby().cloned().unwrap_or_else(adopted)
            });
            // It needs the new credential key.
            Vec::from_iter(known.is_none().then_some(Work::Sync))
        };
        let databases = &self.runtime.databases;
        databases
            .change_host_queuing(&host.record.address, &change)
            .await
            .map(drop)
    }

    /// Returns the host at which an address is a guest, and a value of [`standby`].
    pub(in crate::network) fn standby_of(&self, host: &Host) -> Option<(ClusterId, &'static str)> {
        let network = self.network.as_ref()?;
        if let Some(guest) = host.guest() {
            let state = match self.hosting_state(host) {
                _ if network.has_partnership_ended(guest.sponsor) == Some(true) => standby::ENDING,
                Some(HostingState::Active) => standby::ACTIVE,
                _ => standby::COPYING,
            };
            return Some((network.id(), state));
        }
        let own = host.standby()?;
        // Otherwise the partnership is another cluster's, and only the standby knows its state.
        let has_ended = network
            .has_partnership_ended(own.cluster)
            .filter(|_| own.is_requested);
        let state = match (has_ended, own.state) {
            (Some(true), _) | (None, StandbyState::Ending) => standby::ENDING,
            _ if network.is_partner_storage_full(own.cluster) => standby::FULL,
            (_, StandbyState::Full) => standby::FULL,
            (_, StandbyState::Active) => standby::ACTIVE,
            (_, StandbyState::Copying | StandbyState::Ending) => standby::COPYING,
        };
        Some((own.cluster, state))
    }
}

pub(super) fn new_standby(cluster: ClusterId, is_requested: bool) -> Standby {
    Standby {
        cluster,
        secret: random::bytes(),
        is_requested,
        state: StandbyState::Copying,
    }
}
