//! The standby of a local user's address: the other host, at which the address is a guest.

use crate::error::Error;
use crate::network::Addresses;
use crate::principal::Principal;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::AccountId;
use tim_federation::{Address, ClusterId};
use tim_node_network::Network;
use tim_node_runtime::random;
use tim_node_runtime::session::Relayed;
use tim_store::attachment::Obstacle;
use tim_store::hosting_task::{FileTally, FilesPass, Work};
use tim_store::{Epochs, Host, HostingState, Standby, StandbyState};
use tim_wire::extension::{TimEvent, event, standby};
use tim_wire::{Encoding, WireStruct as _};

/// How long a request waits for a link to a host.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether a standby could take over now.
#[derive(Debug, Clone, Copy)]
pub(in crate::network) struct Readiness {
    pub(in crate::network) cluster: ClusterId,
    /// A value of [`standby`]. Released clients know no others.
    pub(in crate::network) state: &'static str,
    /// The address's other host, while it does not respond: the standby at the home, and the reverse.
    pub(in crate::network) unreachable: Option<ClusterId>,
}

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
        if known == state || (known.is_none() && !(is_guest && host.account().is_some())) {
            return Ok(());
        }
        let change = |stored: &mut Option<Host>| {
            let unchanged = stored
                .as_mut()
                .filter(|stored| stored.record == host.record && stored.standby() == host.standby());
            let Some(hosting) = unchanged.and_then(|stored| stored.hosting.as_mut()) else {
                return Vec::new();
            };
            let adopted = || self.new_standby(other, false);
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
            .await?;
        if known.is_none() {
            self.notify_standby_change(host.record.address).await;
        }
        Ok(())
    }

    /// Records a standby's response to a sync, which it has given under a rewind epoch.
    #[crate::boxed]
    pub async fn note_standby_epoch(&self, host: &Host, epoch: u64) -> Result<(), Report> {
        let Some(noted) = host.standby().filter(|noted| noted.epochs.standby != epoch) else {
            return Ok(());
        };
        let note = |stored: &mut Option<Host>| {
            let standby = stored
                .as_mut()
                .and_then(|stored| stored.hosting.as_mut()?.standby.as_mut());
            if let Some(standby) = standby.filter(|standby| standby.cluster == noted.cluster) {
                standby.epochs.standby = epoch;
            }
        };
        let databases = &self.runtime.databases;
        databases.change_host(&host.record.address, &note).await.map(drop)
    }

    /// Queues a sync if an account is an address with a standby. A local account costs no query.
    #[crate::boxed]
    pub(crate) async fn sync_standby(&self, account: &AccountId) -> Result<(), Report> {
        let Some(address) = self.address_of(account) else {
            return Ok(());
        };
        let databases = &self.runtime.databases;
        if databases
            .host(&address)
            .await?
            .as_ref()
            .and_then(Host::standby)
            .is_some()
        {
            databases.queue_hosting_task(&Work::Sync.of(address)).await?;
        }
        Ok(())
    }

    /// Makes an address's open devices request the credential for its present standby, with a `changed` event
    /// that names no conversation. It is best effort.
    #[crate::boxed]
    pub async fn notify_standby_change(&self, address: Address) {
        let event = TimEvent {
            kind: event::CHANGED.to_owned(),
            ..TimEvent::default()
        };
        let sessions = self.runtime.look_up(&address.account()).await;
        let relayed = Relayed::Event(event.encode_payload(Encoding::Thrift));
        self.runtime
            .relay(&sessions.into_iter().collect(), &[], &Arc::new(relayed));
    }

    /// Returns the state of the host at which an address is a guest. `files` is this cluster's task that
    /// offers the address's files to its other host.
    #[crate::boxed]
    pub(in crate::network) async fn standby_of(
        &self,
        host: &Host,
        files: Option<&FilesPass>,
    ) -> Result<Option<Readiness>, Report> {
        let network = self.network.as_ref();
        if let Some((network, guest)) = network.zip(host.guest()) {
            let unreachable = match self.other_host(host) {
                Some(home) => is_down(network, home).await.then_some(home),
                None => None,
            };
            let state = match self.hosting_state(host) {
                _ if network.has_partnership_ended(guest.sponsor) == Some(true) => standby::ENDING,
                Some(HostingState::Active) if !self.is_recovering(host).await? => standby::ACTIVE,
                _ => standby::COPYING,
            };
            return Ok(Some(Readiness {
                cluster: network.id(),
                state,
                unreachable,
            }));
        }
        let Some((network, own)) = network.zip(host.standby()) else {
            return Ok(None);
        };
        // Otherwise the partnership is another cluster's, and only the standby knows its state.
        let has_ended = network
            .has_partnership_ended(own.cluster)
            .filter(|_| own.is_requested);
        let is_unreachable = is_down(network, own.cluster).await;
        let is_restored = network
            .partner_contact(own.cluster)
            .is_some_and(|contact| contact.rewind_epoch > own.epochs.standby);
        let state = match (has_ended, own.state) {
            (Some(true), _) | (None, StandbyState::Ending) => standby::ENDING,
            _ if network.is_partner_storage_full(own.cluster) => standby::FULL,
            (_, StandbyState::Full) => standby::FULL,
            _ if is_unreachable || is_restored => standby::COPYING,
            (_, StandbyState::Active) => files.map_or(standby::ACTIVE, state_of_files),
            (_, StandbyState::Copying | StandbyState::Ending) => standby::COPYING,
        };
        Ok(Some(Readiness {
            cluster: own.cluster,
            state,
            unreachable: is_unreachable.then_some(own.cluster),
        }))
    }

    pub(super) fn new_standby(&self, cluster: ClusterId, is_requested: bool) -> Standby {
        Standby {
            cluster,
            secret: random::bytes(),
            is_requested,
            state: StandbyState::Copying,
            epochs: Epochs {
                home: self.runtime.databases.rewind_epoch(),
                standby: 0,
            },
        }
    }
}

/// Returns the value of [`standby`] for a standby that has every conversation.
fn state_of_files(pass: &FilesPass) -> &'static str {
    match pass.last {
        Some(tally) if tally.copied == tally.files => standby::ACTIVE,
        Some(FileTally {
            stalled: Some((Obstacle::NoStore | Obstacle::OverQuota, ..)),
            ..
        }) => standby::FULL,
        _ => standby::COPYING,
    }
}

/// Returns whether a cluster does not respond. A partner is called regularly, so it needs no probe.
async fn is_down(network: &Network, id: ClusterId) -> bool {
    match network.partner_contact(id) {
        Some(contact) => contact.has_failed,
        None => !is_reachable(network, id).await,
    }
}

/// Returns whether a cluster has a link or accepts one.
#[crate::boxed]
pub(in crate::network) async fn is_reachable(network: &Network, id: ClusterId) -> bool {
    matches!(
        tokio::time::timeout(PROBE_TIMEOUT, network.channel(id)).await,
        Ok(Ok(_))
    )
}
