//! The account record that a creation proposes to the other data centres.

use super::Replication;
use crate::accounts::contested;
use tim_catalogue::{Report, node as causes};
use tim_core::border::account::{AccountRecord, LiveAccount};
use tim_node_runtime::datacenters::DataCenters;
use tim_store::{Account, Created};

pub(super) fn record_of(account: &Account) -> AccountRecord {
    let hash = account.password_hash.clone();
    let profile = account.profile.clone();
    AccountRecord::new(account.id.clone(), account.created_ns, hash, profile)
        .with_name(account.name)
        .with_domain(account.domain.clone())
        .with_provenance(account.provenance)
}

pub(super) fn account_of(record: &AccountRecord) -> Result<Account, Report> {
    let malformed = || Report::new(&causes::ACCOUNT_RECORD_MALFORMED, "not a new account");
    let new = record.live().ok_or_else(malformed)?;
    Ok(Account {
        id: record.id.clone(),
        password_hash: new.password_hash.clone(),
        created_ns: new.stamps.created_ns(),
        profile: new.profile.clone(),
        revoked_ms: 0,
        name: new.name,
        domain: new.domain.clone(),
        provenance: new.provenance,
    })
}

/// Returns whether `record` stems from the request for `account`. The time and the salted hash identify a
/// request.
pub(super) fn stems_from(record: &AccountRecord, account: &Account) -> bool {
    record.live().is_some_and(|found: &LiveAccount| {
        found.stamps.created_ns() == account.created_ns && found.password_hash == account.password_hash
    })
}

/// A data centre that is catching up does not know all names yet.
pub(in crate::accounts) fn is_proposer(data_centers: &DataCenters) -> bool {
    data_centers.quorum().proposer() == data_centers.number() && data_centers.admits_clients()
}

impl Replication {
    /// Creates an account in a data centre for which [`is_proposer`] holds.
    #[crate::boxed]
    pub(in crate::accounts) async fn propose(
        &self,
        data_centers: &DataCenters,
        account: &Account,
    ) -> Result<Created, Report> {
        let databases = &self.runtime.databases;
        if !data_centers.quorum().needs_votes() {
            return contested::create_recorded(&self.runtime, account).await;
        }
        // Checked first, because any data centre may complete a claim.
        if !account.password_hash.is_empty() && databases.has_reservation(&account.id).await? {
            return Ok(Created::Exists);
        }
        let claim = record_of(account).to_claim();
        self.decide(data_centers, &account.id, Some(claim)).await?;
        let owner = databases.account_record(&account.id).await?;
        let is_new = owner.is_some_and(|owner| stems_from(&owner, account));
        Ok(if is_new { Created::New } else { Created::Exists })
    }
}
