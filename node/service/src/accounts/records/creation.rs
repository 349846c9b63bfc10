//! Chooses who must agree to a new account: a majority of the data centres, the registrar, or only this data
//! centre.

use super::{Records, recorded};
use crate::accounts::replication::is_proposer;
use crate::accounts::{LoginName, contested};
use crate::error::Error;
use crate::tenants::limits::require_listed;
use tim_catalogue::node as causes;
use tim_core::border::account::Provenance;
use tim_core::id::AccountId;
use tim_node_runtime::datacenters::DataCenters;
use tim_node_runtime::{Runtime, clock};
use tim_store::{Account, Created};

impl Records {
    /// Creates an account, unless any data centre has given out its ID. The account that has the ID is stored
    /// here when this returns.
    #[crate::boxed]
    pub(in crate::accounts) async fn create_account(&self, account: &Account) -> Result<Created, Error> {
        require_listed(
            &self.runtime.config,
            account.domain.as_deref().unwrap_or_default(),
        )?;
        let created = match self.runtime.data_centers.as_deref() {
            None => contested::create_recorded(&self.runtime, account).await,
            Some(data_centers) if is_proposer(data_centers) => {
                self.replication.propose(data_centers, account).await
            }
            Some(data_centers) => self.replication.create_at_registrar(data_centers, account).await,
        };
        created.map_err(|report| {
            if *report.cause() != causes::REGISTRAR_UNAVAILABLE {
                return report.into();
            }
            self.registrar_failures.warn(&report);
            let detail = "accounts cannot be created now; try again later";
            Error::Unavailable(&causes::REGISTRAR_UNAVAILABLE, detail.to_owned())
        })
    }

    /// Creates the account of a user whom an issuer or an external user system has identified, even if this
    /// data centre is cut off.
    #[crate::boxed]
    async fn create_proven(&self, account: &Account) -> Result<Created, Error> {
        let domain = account.domain.as_deref().unwrap_or_default();
        require_listed(&self.runtime.config, domain)?;
        let is_active = self
            .replication
            .replicating()
            .is_some_and(DataCenters::admits_clients);
        let clients_register = self.needs_invitation_code(domain, false).is_ok();
        if !is_active || clients_register {
            return self.create_account(account).await;
        }
        // An administrator, or another name with the same ID, may compete for it. A decision rules that out,
        // so it is tried first.
        if account.name.is_some() || !self.users.are_external() {
            match self.create_account(account).await {
                Err(Error::Unavailable(cause, _)) if *cause == causes::REGISTRAR_UNAVAILABLE => {}
                decided => return decided,
            }
        }
        Ok(contested::create_recorded(&self.runtime, account).await?)
    }

    /// Creates an external user's row before its first login. Returns whether it has one.
    #[crate::boxed]
    pub async fn introduce(&self, account: &AccountId) -> Result<bool, Error> {
        Ok(self.is_external_user(account).await? && self.ensure(account).await?)
    }

    /// Creates a row without a password unless one exists. Returns `false` for a deleted account.
    pub(in crate::accounts) async fn ensure(&self, account: &AccountId) -> Result<bool, Error> {
        self.ensure_named(&account.clone().into()).await
    }

    /// Like [`Self::ensure`], and binds a new row to the name.
    pub(in crate::accounts) async fn ensure_named(&self, name: &LoginName) -> Result<bool, Error> {
        let account = &name.id;
        if self.has_row(account).await? {
            return Ok(true);
        }
        let row = Account {
            name: name.binding(),
            domain: name.domain().map(str::to_owned),
            ..without_password(&self.runtime, account, Provenance::Issuer)
        };
        match self.create_proven(&row).await? {
            Created::New => Ok(true),
            // Another request created it first, or it has been deleted.
            Created::Exists => self.has_row(account).await,
        }
    }
}

/// Returns a new account that no password matches.
pub(in crate::accounts) fn without_password(
    runtime: &Runtime,
    id: &AccountId,
    provenance: Provenance,
) -> Account {
    Account {
        id: id.clone(),
        password_hash: String::new(),
        created_ns: clock::wall_ns(),
        profile: Vec::new(),
        revoked_ms: 0,
        name: None,
        domain: None,
        provenance: recorded(runtime, provenance),
    }
}
