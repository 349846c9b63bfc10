//! Chooses who must agree to a new account: a majority of the data centres, the registrar, or only this data
//! centre.

use super::{Accounts, contested};
use crate::error::Error;
use crate::tenants::limits::require_listed;
use tim_catalogue::{Report, node as causes};
use tim_core::border::account::{AccountRecord, LiveAccount};
use tim_core::feature::Feature;
use tim_node_runtime::datacenters::DataCenters;
use tim_store::{Account, Created};

pub(super) fn record_of(account: &Account) -> AccountRecord {
    let hash = account.password_hash.clone();
    let profile = account.profile.clone();
    AccountRecord::new(account.id.clone(), account.created_ns, hash, profile)
        .with_name(account.name)
        .with_domain(account.domain.clone())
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
pub(super) fn is_proposer(data_centers: &DataCenters) -> bool {
    data_centers.quorum().proposer() == data_centers.number() && data_centers.admits_clients()
}

impl Accounts {
    /// Creates an account, unless any data centre has given out its ID. The account that has the ID is stored
    /// here when this returns.
    #[crate::boxed]
    pub(super) async fn create_account(&self, account: &Account) -> Result<Created, Error> {
        require_listed(
            &self.runtime.config,
            account.domain.as_deref().unwrap_or_default(),
        )?;
        let created = match self.runtime.data_centers.as_deref() {
            None => contested::create_recorded(&self.runtime, account).await,
            Some(data_centers) if is_proposer(data_centers) => self.propose(data_centers, account).await,
            Some(data_centers) => self.create_at_registrar(data_centers, account).await,
        };
        created.map_err(|report| {
            if *report.cause() != causes::REGISTRAR_UNAVAILABLE {
                return report.into();
            }
            self.lookups.log.warn(&report);
            let detail = "accounts cannot be created now; try again later";
            Error::Unavailable(&causes::REGISTRAR_UNAVAILABLE, detail.to_owned())
        })
    }

    /// Creates the account of a user whom an issuer or an external user system has identified, even if this
    /// data centre is cut off.
    #[crate::boxed]
    pub(super) async fn create_proven(&self, account: &Account) -> Result<Created, Error> {
        let domain = account.domain.as_deref().unwrap_or_default();
        require_listed(&self.runtime.config, domain)?;
        let is_active = self.replicating().is_some_and(DataCenters::admits_clients);
        let clients_register = self.needs_invitation_code(domain).is_ok();
        if !is_active || clients_register {
            return self.create_account(account).await;
        }
        // An administrator, or another name with the same ID, may compete for it. A decision rules that out,
        // so it is tried first.
        if account.name.is_some() || !self.users.are_external() {
            let blocks_collisions = self
                .runtime
                .databases
                .store()
                .features()
                .enables(Feature::NameVotes);
            match self.create_account(account).await {
                Err(Error::Unavailable(cause, _))
                    if *cause == causes::REGISTRAR_UNAVAILABLE && blocks_collisions => {}
                decided => return decided,
            }
        }
        Ok(contested::create_recorded(&self.runtime, account).await?)
    }

    /// Creates an account in a data centre for which [`is_proposer`] holds.
    #[crate::boxed]
    pub(super) async fn propose(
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
