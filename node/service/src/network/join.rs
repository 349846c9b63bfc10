//! Joining the network, and logging in as the own address.

use super::{Addresses, Settings};
use crate::error::{Error, NetworkError};
use crate::principal::Principal;
use tim_core::id::AccountId;
use tim_federation::{Address, ClusterId, HostRecord, JoinProof, RoomName, Signed};
use tim_node_network::HostChange;
use tim_store::{Host, Hosting, HostingState};

impl Addresses {
    /// Makes this cluster a host of the record's address, owned by a local account. `contacts` and `rooms`
    /// name the conversations to restore if no other host remains. `with_standby` makes the
    /// record's other host, a partner, the standby. Only a new host applies `settings`. Repeating it is safe.
    #[crate::boxed]
    pub(crate) async fn join_network(
        &self,
        owner: &AccountId,
        (record, proof): (&[u8], &[u8]),
        (contacts, rooms): (Vec<Address>, Vec<RoomName>),
        with_standby: bool,
        settings: Option<Settings>,
    ) -> Result<(), Error> {
        let record = self.verify_join(owner, record, proof)?;
        let partner = with_standby.then(|| self.partner_in(&record)).transpose()?;
        let databases = &self.runtime.databases;
        let address = record.address;
        let stored = databases.host(&address).await?;
        if let Some(stored) = &stored {
            check_stored(stored, owner, &record)?;
        }
        if databases.claim_address(owner, &address).await? != address {
            return Err(NetworkError::OtherAddress.into());
        }
        databases.create_address_accounts(&[address]).await?;
        if let Some(settings) = settings.filter(|_| stored.as_ref().is_none_or(|host| host.hosting.is_none()))
        {
            self.restore_settings(address, settings).await?;
        }
        let is_first = stored.is_none() && record.hosts.len() == 1 && contacts.is_empty() && rooms.is_empty();
        if is_first && self.join_first(owner, &record).await? {
            return Ok(());
        }
        self.join_as_new_host(owner, record, (contacts, rooms), partner)
            .await
    }

    /// Returns a single-use login token for the address that the caller's local account owns.
    pub(crate) async fn address_token(&self, principal: &Principal) -> Result<String, Error> {
        let host = self.runtime.databases.owned_host(&principal.account).await?;
        let host = host.filter(|host| self.hosting_state(host).is_some());
        let address = host.ok_or(NetworkError::NotJoined)?.record.address.account();
        let origin = self.accounts.origins.login_of(principal).await?;
        let token = self.accounts.login_tokens.make_address_token(&address, origin);
        Ok(token.await?.text())
    }

    /// Verifies the host record in a request.
    pub(super) fn host_record(&self, bytes: &[u8]) -> Result<Signed<HostRecord>, Error> {
        let record = self.require_network()?.verify(bytes);
        record.map_err(|error| invalid("record", error))
    }

    fn partner_in(&self, record: &HostRecord) -> Result<ClusterId, Error> {
        let network = self.require_network()?;
        let partner = record
            .hosts
            .iter()
            .copied()
            .find(|host| network.guest_limit(*host).is_some());
        let error = tim_federation::Error::Record("expected one of this cluster's partners among the hosts");
        partner.ok_or_else(|| invalid("record", error))
    }

    fn verify_join(
        &self,
        owner: &AccountId,
        record: &[u8],
        proof: &[u8],
    ) -> Result<Signed<HostRecord>, Error> {
        let network = self.require_network()?;
        let record = self.host_record(record)?;
        if !record.hosts.contains(&network.id()) {
            let error = tim_federation::Error::Record("expected this cluster among the hosts");
            return Err(invalid("record", error));
        }
        JoinProof::verify(
            network.scheme(),
            proof,
            &record.address,
            network.id(),
            owner.as_str(),
        )
        .map_err(|error| invalid("proof", error))?;
        Ok(record)
    }

    /// Hosts an address that has nothing to copy. Returns `false` if the address has become known in the
    /// meantime.
    async fn join_first(&self, owner: &AccountId, record: &Signed<HostRecord>) -> Result<bool, Error> {
        let network = self.require_network()?;
        let hosted = Host {
            record: record.clone(),
            hosting: Some(Hosting::owned(owner.clone(), HostingState::Active)),
        };
        let insert = |host: &mut Option<Host>| {
            host.get_or_insert_with(|| hosted.clone());
        };
        let change = self
            .runtime
            .databases
            .change_host(&record.address, &insert)
            .await?;
        if let Some(stored) = &change.before {
            return check_stored(stored, owner, record).map(|()| false);
        }
        network.notify(HostChange {
            previous: None,
            record: record.clone(),
        });
        network.publish(record);
        tracing::info!("an account has joined the network");
        Ok(true)
    }
}

fn invalid(field: &'static str, error: tim_federation::Error) -> Error {
    NetworkError::Document { field, error }.into()
}

fn check_stored(stored: &Host, owner: &AccountId, record: &Signed<HostRecord>) -> Result<(), Error> {
    if stored.account().is_some_and(|account| account != owner) {
        return Err(NetworkError::OtherOwner.into());
    }
    if stored.record.supersedes(Some(record)) {
        return Err(NetworkError::OutdatedRecord.into());
    }
    Ok(())
}
