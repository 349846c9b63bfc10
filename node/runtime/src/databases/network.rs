//! Addresses, their hosts and owners, and the other clusters of the network.

use super::Databases;
use super::forward::forward;
use bytes::Bytes;
use tim_catalogue::Report;
use tim_core::border::account::Provenance;
use tim_core::id::{AccountId, DatabaseName};
use tim_federation::{Address, ClusterId, ClusterRecord, HostRecord, Signed};
use tim_store::job::{KeyCursor, Scanned};
use tim_store::{
    ADDRESS_CREDENTIAL, Account, AccountRow, Claim, DIRECTORY_PEERS_ID, Host, HostChange, Peer, account,
    host, peer,
};

/// How long a claim excludes other addresses although its join has not finished, in milliseconds.
const CLAIM_TIMEOUT_MS: i64 = 60_000;

forward! {
    pub fn hosted_addresses(name: &DatabaseName, after: Option<KeyCursor>) -> Vec<Scanned<Host>>
        => host::hosted_addresses, read_database;
    pub fn count_hosted(name: &DatabaseName) -> u64 => host::count_hosted, read_database;
    pub fn cache_key_record(account: &AccountId, record: &Bytes) -> ()
        => account::cache_key_record, write(account.as_bytes());
    pub fn peer(cluster: &ClusterId) -> Peer => peer::find, read(&cluster.0);
    pub fn directory_peers() -> Vec<String> => peer::directory_peers, read(DIRECTORY_PEERS_ID);
    pub fn put_directory_peers(peers: &[String]) -> ()
        => peer::put_directory_peers, write(DIRECTORY_PEERS_ID);
    pub fn count_guests(partner: &ClusterId) -> usize => peer::count_guests, read(&peer::guests_id(partner));
    pub fn add_guest(partner: &ClusterId, address: Address, limit: usize) -> bool
        => peer::add_guest, write(&peer::guests_id(partner));
    pub fn remove_guest(partner: &ClusterId, address: Address) -> ()
        => peer::remove_guest, write(&peer::guests_id(partner));
    pub fn lowest_key_version(home: &ClusterId, address: &Address) -> i64
        => peer::lowest_key_version, read(&peer::deleted_guest_id(home, address));
    pub fn raise_lowest_key_version(home: &ClusterId, address: &Address, version: i64) -> ()
        => peer::raise_lowest_key_version, write(&peer::deleted_guest_id(home, address));
    pub fn push_delegation(address: &Address) -> peer::PushDelegation
        => peer::push_delegation, read(&peer::push_delegation_id(address));
    pub fn put_push_delegation(address: &Address, delegation: &peer::PushDelegation) -> ()
        => peer::put_push_delegation, write(&peer::push_delegation_id(address));
    fn claim(owner: &AccountId) -> Option<Claim> => host::claim, read(owner.as_bytes());
    fn replace_claim(owner: &AccountId, expected: Option<Claim>, claim: Option<Claim>) -> Option<Claim>
        => host::replace_claim, write(owner.as_bytes());
}

impl Databases {
    /// Returns an address's newest record and how it is hosted here.
    #[crate::boxed]
    pub async fn host(&self, address: &Address) -> Result<Option<Host>, Report> {
        Ok(self.hosts(std::slice::from_ref(address)).await?.pop().flatten())
    }

    /// [`Self::host`] for each address, with one query per database.
    #[crate::boxed]
    pub async fn hosts(&self, addresses: &[Address]) -> Result<Vec<Option<Host>>, Report> {
        let accounts: Vec<AccountId> = addresses.iter().map(Address::account).collect();
        self.of_each(&accounts, AccountId::as_bytes, |database, asked| async move {
            host::find_many(&database, &asked).await
        })
        .await
    }

    /// See [`tim_store::host::change`].
    #[crate::boxed]
    pub async fn change_host(
        &self,
        address: &Address,
        change: &(dyn Fn(&mut Option<Host>) + Send + Sync),
    ) -> Result<HostChange, Report> {
        let account = address.account();
        self.at(account.as_bytes(), true, |database, epoch| async move {
            host::change(&database, epoch, address, change).await
        })
        .await
    }

    /// Stores a host record unless a newer one is stored.
    #[crate::boxed]
    pub async fn put_host_record(&self, record: &Signed<HostRecord>) -> Result<HostChange, Report> {
        let replace = |host: &mut Option<Host>| {
            let hosting = host.take().and_then(|host| host.hosting);
            let record = record.clone();
            *host = Some(Host { record, hosting });
        };
        self.change_host(&record.address, &replace).await
    }

    /// Returns the address that this cluster hosts for a local account.
    #[crate::boxed]
    pub async fn owned_host(&self, owner: &AccountId) -> Result<Option<Host>, Report> {
        match self.claim(owner).await? {
            Some(claim) => self.host_owned_by(&claim.address, owner).await,
            None => Ok(None),
        }
    }

    /// Reserves an address as the only one of a local account. Returns the address that has the reservation
    /// afterwards.
    #[crate::boxed]
    pub async fn claim_address(&self, owner: &AccountId, address: &Address) -> Result<Address, Report> {
        let current = self.claim(owner).await?;
        let since_ms = crate::clock::wall_ms();
        if let Some(other) = current.filter(|claim| claim.address != *address)
            && (since_ms - other.since_ms < CLAIM_TIMEOUT_MS
                || self.host_owned_by(&other.address, owner).await?.is_some())
        {
            return Ok(other.address);
        }
        let claim = Some(Claim {
            address: *address,
            since_ms,
        });
        let mut expected = current;
        // Only a concurrent release leaves no claim, and the second attempt expects that.
        for _ in 0..2 {
            if let Some(stored) = self.replace_claim(owner, expected, claim).await? {
                return Ok(stored.address);
            }
            expected = None;
        }
        Ok(*address)
    }

    /// Ends a local account's reservation of an address.
    #[crate::boxed]
    pub async fn release_address(&self, owner: &AccountId, address: &Address) -> Result<(), Report> {
        if let Some(claim) = self.claim(owner).await?.filter(|claim| claim.address == *address) {
            self.replace_claim(owner, Some(claim), None).await?;
        }
        Ok(())
    }

    /// Creates the account rows that addresses lack. They have no password.
    #[crate::boxed]
    pub async fn create_address_accounts(&self, addresses: &[Address]) -> Result<(), Report> {
        let accounts: Vec<AccountId> = addresses.iter().map(Address::account).collect();
        let rows = self.find_accounts(&accounts).await?;
        for (id, row) in accounts.into_iter().zip(rows) {
            if row == AccountRow::Missing {
                let account = Account {
                    id,
                    password_hash: ADDRESS_CREDENTIAL.to_owned(),
                    created_ns: crate::clock::wall_ns(),
                    profile: Vec::new(),
                    revoked_ms: 0,
                    provenance: Provenance::Unknown,
                    name: None,
                    domain: None,
                };
                self.create_account(&account).await?;
            }
        }
        Ok(())
    }

    /// Returns whether a local account has a name that is reserved for addresses. It scans every database.
    #[crate::boxed]
    pub async fn has_address_like_account(&self) -> Result<bool, Report> {
        let map = self.map();
        for name in map.databases() {
            let result = account::has_address_like_account(&self.database(name)?).await;
            self.note(name, &result, false);
            if result.map_err(|error| error.report())? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Stores this cluster's own record unless a newer one is stored. Returns the cluster's row afterwards.
    #[crate::boxed]
    pub async fn put_cluster_record(&self, record: &Signed<ClusterRecord>) -> Result<Peer, Report> {
        let learnt = Peer {
            record: Some(record.clone()),
            ..Peer::default()
        };
        self.merge_peer(&record.cluster, &learnt).await
    }

    /// See [`tim_store::peer::change`]. No row is added while the storage for other clusters is full.
    #[crate::boxed]
    pub async fn change_peer(
        &self,
        cluster: &ClusterId,
        change: &(dyn Fn(&mut Peer) + Send + Sync),
    ) -> Result<Peer, Report> {
        if self.remote_storage.is_full() && self.peer(cluster).await? == Peer::default() {
            let mut unstored = Peer::default();
            change(&mut unstored);
            return Ok(unstored);
        }
        self.at(&cluster.0, true, |database, epoch| async move {
            peer::change(&database, epoch, cluster, change).await
        })
        .await
    }

    /// Records that a cluster hosts a contact of a local address.
    #[crate::boxed]
    pub async fn mark_known(&self, cluster: &ClusterId) -> Result<(), Report> {
        if !self.peer(cluster).await?.is_known {
            let learnt = Peer {
                is_known: true,
                ..Peer::default()
            };
            self.merge_peer(cluster, &learnt).await?;
        }
        Ok(())
    }

    async fn merge_peer(&self, cluster: &ClusterId, learnt: &Peer) -> Result<Peer, Report> {
        if self.remote_storage.is_full() && self.peer(cluster).await? == Peer::default() {
            return Ok(learnt.clone());
        }
        self.at(&cluster.0, true, |database, epoch| async move {
            peer::merge(&database, epoch, cluster, learnt).await
        })
        .await
    }

    async fn host_owned_by(&self, address: &Address, owner: &AccountId) -> Result<Option<Host>, Report> {
        let is_owned = |host: &Host| host.account() == Some(owner);
        Ok(self.host(address).await?.filter(is_owned))
    }
}
