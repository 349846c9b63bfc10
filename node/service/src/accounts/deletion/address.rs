//! The deletion of an account that owns an address in a network of clusters.

use tim_catalogue::Report;
use tim_node_runtime::Runtime;
use tim_store::hosting_task::Work;
use tim_store::{Deletion, Host, HostingState, Owner};

/// Ends the hosting of a deleted account's address, if it has one. Safe to repeat.
#[crate::boxed]
pub(super) async fn close_address_of(runtime: &Runtime, deletion: &Deletion) -> Result<(), Report> {
    let owner = &deletion.account;
    let databases = &runtime.databases;
    if !runtime.config.federation.is_enabled() {
        return Ok(());
    }
    let Some(host) = databases.owned_host(owner).await? else {
        return Ok(());
    };
    let close = |host: &mut Option<Host>| {
        let hosting = host.as_mut().and_then(|host| host.hosting.as_mut());
        let hosting = hosting.filter(|hosting| hosting.state != HostingState::Erasing);
        let Some(hosting) = hosting.filter(|hosting| hosting.owner == Owner::Account(owner.clone())) else {
            return Vec::new();
        };
        hosting.state = HostingState::Leaving;
        vec![Work::Close(deletion.sent)]
    };
    databases
        .change_host_queuing(&host.record.address, &close)
        .await?;
    // An external user system may give the ID to another person, who must not get the address.
    databases.release_address(owner, &host.record.address).await
}
