//! A guest whose user has chosen another standby. This cluster no longer serves it, but keeps its copy until
//! the new standby has one, because the home can fail in between.

use crate::network::Addresses;
use tim_catalogue::Report;
use tim_federation::Address;
use tim_node_runtime::random;
use tim_store::hosting_task::Work;
use tim_store::{Guest, Host, Hosting, HostingState, Owner};

/// Returns whether an address is retired, and is not being erased yet. Its user may then return to this
/// cluster as to a new host.
pub(super) fn keeps_copy(host: &Host) -> bool {
    let state = host.hosting.as_ref().map(|hosting| hosting.state);
    host.is_retired() && state != Some(HostingState::Erasing)
}

impl Addresses {
    /// Ends the logins of a guest whose record has dropped this cluster. Its home sends no more revocations.
    #[crate::boxed]
    pub async fn retire_guest(&self, address: Address) -> Result<(), Report> {
        let unknown_key = random::bytes();
        let retire = |guest: &mut Guest, state: &mut HostingState| {
            guest.confirmation.is_retired = true;
            guest.credential_key = unknown_key;
            *state = HostingState::Copying;
            Vec::new()
        };
        self.change_kept_guest(address, false, &retire).await?;
        self.log_out_address(&address).await
    }

    /// Serves a guest again whose record names this cluster again. It first copies what it has missed.
    #[crate::boxed]
    pub async fn reinstate_guest(&self, address: Address) -> Result<(), Report> {
        let reinstate = |guest: &mut Guest, state: &mut HostingState| {
            guest.confirmation.is_retired = false;
            *state = HostingState::Copying;
            vec![Work::Join, Work::Activate]
        };
        self.change_kept_guest(address, true, &reinstate).await
    }

    /// Begins to erase a guest, unless its user has returned in the meantime.
    #[crate::boxed]
    pub async fn erase_dropped_guest(&self, address: Address) -> Result<(), Report> {
        let erase = |_: &mut Guest, state: &mut HostingState| {
            *state = HostingState::Erasing;
            vec![Work::Erase]
        };
        self.change_kept_guest(address, false, &erase).await
    }

    /// Changes a guest that is not being erased, if its record does or does not name this cluster.
    async fn change_kept_guest(
        &self,
        address: Address,
        is_named: bool,
        change: &(dyn Fn(&mut Guest, &mut HostingState) -> Vec<Work> + Send + Sync),
    ) -> Result<(), Report> {
        let change = |host: &mut Option<Host>| {
            let host = host.as_mut().filter(|host| self.is_named(host) == is_named);
            match host.and_then(|host| host.hosting.as_mut()) {
                Some(Hosting {
                    owner: Owner::Partner(guest),
                    state,
                    ..
                }) if *state != HostingState::Erasing => change(guest, state),
                _ => Vec::new(),
            }
        };
        let databases = &self.runtime.databases;
        databases.change_host_queuing(&address, &change).await.map(drop)
    }
}
