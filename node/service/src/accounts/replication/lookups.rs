//! Reads accounts from other data centres, so that no request is refused for good because replication is
//! behind.

use super::{Replication, decode, proposals, registrar};
use crate::accounts::features::replicates;
use crate::error::Error;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::error::Error as _;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::border::account::AccountRecord;
use tim_core::id::{AccountId, DataCenterNumber};
use tim_node_runtime::datacenters::DataCenters;
use tim_proto::border::v1::{FetchAccountRequest, FetchAccountResponse};
use tim_store::Account;

/// The longest delay that a lookup adds to a request.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Concurrent lookups per node.
pub(in crate::accounts) const LOOKUPS_MAX: usize = 64;

/// A data centre's response to a lookup.
enum Found {
    Account(Box<AccountRecord>),
    /// It has voted for an owner, but lacks the account.
    Claim,
    Nothing,
}

/// Why a lookup has failed.
enum NoResponse {
    Disconnected,
    /// The data centre is connected, but slow or unable to read the record.
    Failed,
}

impl Replication {
    /// Finds an account, even if another data centre has created it a moment ago.
    pub(in crate::accounts) async fn find(&self, id: &AccountId) -> Result<Option<Account>, Report> {
        match self.runtime.databases.find_account(id).await? {
            None if replicates(&self.runtime) => self.fetch(id).await,
            found => Ok(found),
        }
    }

    /// Fetches an account that is missing here from the other data centres, and stores it. Fails if too few
    /// of them respond to confirm that the account does not exist.
    #[crate::boxed]
    pub(in crate::accounts) async fn fetch(&self, id: &AccountId) -> Result<Option<Account>, Report> {
        let Some(data_centers) = self.replicating() else {
            return Ok(None);
        };
        // An external user system decides which accounts exist.
        let is_known = self.fetch_from_quorum(data_centers, id).await?
            || self.users.are_external()
            || !self.runtime.ids.is_valid(id.as_str())
            || self.runtime.databases.is_deleted(id).await?;
        if !is_known {
            let observed = "the account is unknown here, and too few data centres respond; try again later";
            return Err(Report::new(&causes::REGISTRAR_UNAVAILABLE, observed));
        }
        self.runtime.databases.find_account(id).await
    }

    /// Returns true if the account is now stored here, or does not exist.
    #[crate::boxed]
    async fn fetch_from_quorum(&self, data_centers: &DataCenters, id: &AccountId) -> Result<bool, Report> {
        let own = data_centers.number();
        let quorum = data_centers.quorum();
        let mut is_claimed = quorum.needs_votes() && self.runtime.databases.is_claimed(id).await?;
        let mut responded = BTreeSet::from([own]);
        let mut lookups = FuturesUnordered::new();
        for peer in quorum.voters().into_iter().filter(|voter| *voter != own) {
            lookups.push(async move { (peer, self.look_up(data_centers, peer, id).await) });
        }
        while (is_claimed || !quorum.is_met_by(&responded))
            && let Some((peer, found)) = lookups.next().await
        {
            match found {
                Ok(Found::Account(record)) => return self.merge(&record, peer).await.map(|()| true),
                Ok(Found::Claim) => is_claimed = true,
                Ok(Found::Nothing) => {}
                Err(_) => continue,
            }
            responded.insert(peer);
        }
        if !is_claimed {
            return Ok(quorum.is_met_by(&responded));
        }
        // The proposer may have confirmed the registration just before it became unreachable.
        Ok(proposals::is_proposer(data_centers) && self.decide(data_centers, id, None).await.is_ok())
    }

    /// Responds to another data centre's lookup.
    #[crate::boxed]
    pub async fn look_up_for_peer(&self, id: &AccountId) -> Result<FetchAccountResponse, Report> {
        // In this order, because the account replaces the vote.
        let claimed = self.runtime.databases.is_claimed(id).await?;
        let record = self.runtime.databases.account_record(id).await?;
        Ok(FetchAccountResponse {
            additions: record
                .as_ref()
                .map(AccountRecord::encode_additions)
                .unwrap_or_default()
                .into(),
            record: record.map(|record| record.encode().into()),
            claimed,
        })
    }

    /// Merges the account's records from all reachable data centres. Fails if one of them does not respond,
    /// or none is reachable: the local record may then be outdated.
    #[crate::boxed]
    pub(in crate::accounts) async fn refresh(&self, id: &AccountId) -> Result<(), Error> {
        let Some(data_centers) = self.replicating() else {
            return Ok(());
        };
        let mut peers = data_centers.peers();
        let mut has_response = peers.is_empty();
        let mut has_failure = false;
        peers.retain(|peer| data_centers.is_reachable(peer.number));
        let lookups = peers
            .iter()
            .map(|peer| self.look_up(data_centers, peer.number, id));
        let records = futures::future::join_all(lookups).await;
        for (peer, record) in peers.iter().zip(records) {
            has_response |= record.is_ok();
            match record {
                Ok(Found::Account(record)) => self.merge(&record, peer.number).await?,
                Ok(Found::Claim | Found::Nothing) | Err(NoResponse::Disconnected) => {}
                Err(NoResponse::Failed) => has_failure = true,
            }
        }
        (has_response && !has_failure).then_some(()).ok_or_else(|| {
            let detail = "the password is wrong here, and other data centres cannot be asked for a newer one; \
                check it, or try again later";
            Error::Unavailable(&causes::DATA_CENTER_UNREACHABLE, detail.to_owned())
        })
    }

    /// Returns whether another data centre has an account that is missing here, and stores it. Fails unless
    /// all of them respond.
    #[crate::boxed]
    pub(in crate::accounts) async fn exists_elsewhere(&self, id: &AccountId) -> Result<bool, Report> {
        let Some(data_centers) = self.replicating() else {
            return Ok(false);
        };
        let mut silent = None;
        for peer in data_centers.peers() {
            match self.look_up(data_centers, peer.number, id).await {
                Ok(Found::Account(record)) => return self.merge(&record, peer.number).await.map(|()| true),
                Ok(Found::Claim | Found::Nothing) => {}
                Err(_) => silent = Some(peer.name),
            }
        }
        silent.map_or(Ok(false), |name| {
            let observed = format!("data centre {name} may have an account that is missing here");
            Err(Report::new(&causes::DATA_CENTER_UNREACHABLE, observed))
        })
    }

    pub(in crate::accounts) fn replicating(&self) -> Option<&DataCenters> {
        self.runtime
            .data_centers
            .as_deref()
            .filter(|_| replicates(&self.runtime))
    }

    async fn look_up(
        &self,
        data_centers: &DataCenters,
        peer: DataCenterNumber,
        id: &AccountId,
    ) -> Result<Found, NoResponse> {
        let mut client = registrar::client(data_centers.channel(peer).ok_or(NoResponse::Disconnected)?);
        let request = async {
            let _permit = self.lookups.acquire().await;
            let account = id.as_str().to_owned();
            client.fetch_account(FetchAccountRequest { account }).await
        };
        let response = match tokio::time::timeout(LOOKUP_TIMEOUT, request).await {
            Ok(Ok(response)) => response.into_inner(),
            // Only a transport error has a source.
            Ok(Err(status)) if status.source().is_some() => return Err(NoResponse::Disconnected),
            Ok(Err(_)) | Err(_) => return Err(NoResponse::Failed),
        };
        let record = response.record.map(|record| decode(&record, &response.additions));
        Ok(match record.transpose().map_err(|_| NoResponse::Failed)? {
            Some(record) => Found::Account(Box::new(record)),
            None if response.claimed => Found::Claim,
            None => Found::Nothing,
        })
    }
}
