//! The source of a login attempt, and the rate limit on failed attempts.

use super::Accounts;
use crate::error::Error;
use crate::limits::address_rate::network;
use std::net::IpAddr;

/// The party that presents a password or token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Requester {
    /// A client, identified by the network of its IP address.
    Client(IpAddr),
    /// An admin API caller. It acts for many users, so their wrong passwords do not count against it.
    Administrator,
}

impl Requester {
    pub fn client(address: IpAddr) -> Self {
        Self::Client(network(address))
    }
}

impl Accounts {
    /// Fails if the requester has reached its limit of failed logins.
    pub(super) fn check_login_limit(&self, requester: Requester) -> Result<(), Error> {
        match requester {
            Requester::Client(network) => self
                .address_rates
                .failed_logins
                .look(network, &self.runtime.metrics),
            Requester::Administrator => Ok(()),
        }
    }

    /// Counts a failed login.
    pub(super) fn count_failed_login(&self, requester: Requester) {
        if let Requester::Client(network) = requester {
            // Concurrent attempts may have reached the limit already.
            let _ = self
                .address_rates
                .failed_logins
                .take(network, &self.runtime.metrics);
        }
    }
}
