//! Erases what a cluster holds only for an address that it no longer hosts. Every step is safe to repeat.

use crate::accounts::revocation;
use crate::network::Addresses;
use std::time::Duration;
use tim_catalogue::Report;
use tim_federation::{Address, Conversation};
use tim_store::hosting_task::Kind;
use tim_store::peer::PushDelegation;
use tim_store::{Host, Owner, Removal};

/// The pause between two pieces of a conversation, so that other writers hardly wait.
const PAUSE: Duration = Duration::from_millis(5);

impl Addresses {
    /// Closes an address's sessions and revokes its login tokens.
    #[crate::boxed]
    pub async fn log_out_address(&self, address: &Address) -> Result<(), Report> {
        revocation::log_out(&self.accounts, &address.account())
            .await
            .map(drop)
    }

    /// Erases the address's vault, devices and unshared conversations, and ends its hosting. Returns `false`
    /// if a repartition or an unconfirmed rewind prevents that for now.
    #[crate::boxed]
    pub async fn erase_address(&self, address: Address) -> Result<bool, Report> {
        let databases = &self.runtime.databases;
        let account = address.account();
        let Some(hosting) = databases.host(&address).await?.and_then(|host| host.hosting) else {
            return Ok(true);
        };
        self.log_out_address(&address).await?;
        for scope in self.scopes_of(&address).await? {
            if !self
                .erase_unless_shared(address, scope.conversation(address))
                .await?
            {
                return Ok(false);
            }
        }
        if databases.remove_devices(&account).await? == Removal::Copying
            || databases.remove_reports_about(&account).await? == Removal::Copying
            || !databases.await_copied_deletions().await?
        {
            return Ok(false);
        }
        if let Some(keys) = databases.account_keys(&account).await? {
            // The public record stays as a cache for local contacts.
            databases.cache_key_record(&account, &keys.record).await?;
        }
        let end = |host: &mut Option<Host>| host.iter_mut().for_each(|host| host.hosting = None);
        if let Owner::Partner(guest) = &hosting.owner {
            databases
                .put_push_delegation(&address, &PushDelegation::default())
                .await?;
            databases.remove_guest(&guest.sponsor, address).await?;
        }
        databases.change_host(&address, &end).await?;
        if let Owner::Account(owner) = &hosting.owner {
            databases.release_address(owner, &address).await?;
        }
        Ok(true)
    }

    #[crate::boxed]
    async fn erase_unless_shared(
        &self,
        address: Address,
        conversation: Conversation,
    ) -> Result<bool, Report> {
        let databases = &self.runtime.databases;
        let id = conversation.id();
        let holders = databases.holders(&[conversation]).await?;
        let participants = holders.iter().flat_map(|holders| &holders.participants);
        let others: Vec<Address> = participants
            .map(|one| one.address)
            .filter(|one| *one != address)
            .collect();
        for host in databases.hosts(&others).await?.into_iter().flatten() {
            // Two addresses that leave at once must not keep the conversation for each other.
            if self.hosting_state(&host).is_some()
                && !self.has_task(host.record.address, &[Kind::Erase]).await?
            {
                return Ok(true);
            }
        }
        if !databases.trusts_absence() {
            return Ok(false);
        }
        for other in &others {
            if databases.remove_listing(&other.account(), &id).await? == Removal::Copying {
                return Ok(false);
            }
        }
        loop {
            match databases.remove_conversation(&id).await? {
                Removal::Done => break,
                Removal::Some => tokio::time::sleep(PAUSE).await,
                Removal::Copying => return Ok(false),
            }
        }
        // This entry goes last, because it leads an interrupted attempt back here.
        Ok(databases.remove_listing(&address.account(), &id).await? != Removal::Copying)
    }
}
