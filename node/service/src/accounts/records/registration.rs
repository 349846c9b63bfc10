//! Decides from the configuration whether clients may register.

use super::Records;
use crate::error::Error;
use crate::tenants::limits::require_listed;
use tim_catalogue::protocol::REGISTRATION_CLOSED;
use tim_config::{JsonWebTokens, Registration};
use tim_wire::ErrorCode;

/// Clients could take the names of an issuer's users.
fn allows_registration(jwt: &JsonWebTokens) -> bool {
    jwt.issuer.is_empty() || jwt.allow_registration
}

impl Records {
    /// Refuses if other systems give out the names of every domain.
    pub(in crate::accounts) fn refuse_registration(&self) -> Result<(), Error> {
        self.users.refuse_changes()?;
        let config = &self.runtime.config;
        let mut of_tenants = config.tenants.list.iter().filter_map(|entry| entry.jwt.as_ref());
        if allows_registration(&config.accounts.jwt) || of_tenants.any(allows_registration) {
            Ok(())
        } else {
            Err(Error::RegistrationDisabled)
        }
    }

    /// Returns whether a client needs an invitation code to register in a domain. Fails if clients cannot
    /// register there.
    pub fn needs_invitation_code(&self, domain: &str) -> Result<bool, Error> {
        let config = &self.runtime.config;
        self.users.refuse_changes()?;
        require_listed(config, domain)?;
        if !allows_registration(config.own_issuer(domain).unwrap_or(&config.accounts.jwt)) {
            return Err(Error::RegistrationDisabled);
        }
        let own = config.tenants.find(domain).and_then(|entry| entry.registration);
        match own.unwrap_or(config.accounts.registration) {
            Registration::Open => Ok(false),
            Registration::Invitation => Ok(true),
            Registration::Closed => Err(Error::refused(
                ErrorCode::Interface,
                &REGISTRATION_CLOSED,
                format!(
                    "registration is closed ({}): ask an administrator for an account",
                    own.map_or("accounts.registration", |_| "tenants.list.registration")
                ),
            )),
        }
    }
}
