//! Account registration.

use super::verification::credentials;
use super::{Accounts, Requester, password_cache};
use crate::error::Error;
use std::net::IpAddr;
use tim_core::id::AccountId;
use tim_node_runtime::clock;
use tim_store::{Account, Created};
use tim_wire::TimAuth;

impl Accounts {
    /// Refuses if clients may not register. With an issuer, they could take its users' names.
    pub fn refuse_registration(&self) -> Result<(), Error> {
        self.users.refuse_changes()?;
        match &self.tokens {
            Some(tokens) if !tokens.allows_registration() => Err(Error::RegistrationDisabled),
            _ => Ok(()),
        }
    }

    #[crate::boxed]
    pub async fn register(&self, auth: &TimAuth, from: IpAddr) -> Result<AccountId, Error> {
        self.refuse_registration()?;
        // Validates first, so that a malformed request does not count against the rate limit.
        credentials(&self.runtime, auth)?;
        self.address_rates
            .registrations
            .take(from, &self.runtime.metrics)?;
        self.create(auth, Requester::client(from)).await
    }

    /// Creates an account without applying the registration rate limit.
    #[crate::boxed]
    pub async fn create(&self, auth: &TimAuth, requester: Requester) -> Result<AccountId, Error> {
        self.users.refuse_changes()?;
        let (name, password) = credentials(&self.runtime, auth)?;
        let id = name.id.clone();
        if self.has_row(&id).await? {
            return Err(Error::AccountExists);
        }
        let account = Account {
            id: id.clone(),
            password_hash: self.workers.hash(requester, password.to_owned()).await?,
            created_ns: clock::wall_ns(),
            profile: Vec::new(),
            revoked_ms: 0,
            name: name.binding(),
        };
        match self.create_account(&account).await? {
            Created::New => {
                // The user is likely to log in with this password next.
                let tag = self.password_cache.tag(&id, &account.password_hash, password);
                password_cache::publish(self, &id, tag);
                Ok(id)
            }
            Created::Exists => Err(Error::AccountExists),
        }
    }
}
