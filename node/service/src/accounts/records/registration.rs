//! Turns the terms of [`tim_config::Admission`] into the response to a client's registration.

use super::Records;
use crate::error::Error;
use crate::tenants::limits::require_listed;
use tim_catalogue::protocol::REGISTRATION_CLOSED;
use tim_config::{Admission, JsonWebTokens};
use tim_wire::ErrorCode;

/// Clients could take the names of an issuer's users.
fn allows_registration(jwt: &JsonWebTokens) -> bool {
    jwt.issuer.is_empty() || jwt.allow_registration
}

fn closed(detail: String) -> Error {
    Error::refused(ErrorCode::Interface, &REGISTRATION_CLOSED, detail)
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
    /// register there. `is_local` is whether the client runs on the node's machine.
    pub fn needs_invitation_code(&self, domain: &str, is_local: bool) -> Result<bool, Error> {
        let config = &self.runtime.config;
        self.users.refuse_changes()?;
        require_listed(config, domain)?;
        match config.admission(domain) {
            Admission::Open => Ok(false),
            Admission::LocalOrInvitation => Ok(!is_local),
            Admission::Invitation => Ok(true),
            Admission::Closed(key) => Err(closed(format!(
                "registration is closed ({key}): ask an administrator for an account"
            ))),
            Admission::ClosedByDefault(key) => Err(closed(format!(
                "registration is closed because {key} decides who the users are: log in that way, \
                 or ask an administrator for an account or to set accounts.registration"
            ))),
            Admission::Issuer => Err(Error::RegistrationDisabled),
            Admission::External => Err(Error::ManagedExternally),
        }
    }
}
