//! The source of a login attempt, and the rate limit on failed attempts.

use crate::error::Error;
use crate::limits::address_rate::{AddressRate, AddressRates, network};
use std::net::IpAddr;
use std::sync::Arc;
use tim_node_runtime::Runtime;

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

/// What a requester presents. Each kind has its own limit, so that the mistyped passwords of one office do
/// not lock out its devices.
#[derive(Debug, Clone, Copy)]
pub(super) enum Secret {
    /// A person has chosen it, so the limit slows down guessing.
    Password,
    /// A credential, JWT, sign-on or invitation code. The limit only bounds the work that they cause.
    Token,
}

/// The rate limits on failed logins and on registrations, per client address.
#[derive(Debug)]
pub(super) struct LoginLimits {
    pub(super) runtime: Arc<Runtime>,
    pub(super) address_rates: AddressRates,
}

impl LoginLimits {
    /// Fails if the requester has reached its limit of failed logins.
    pub(super) fn check_login_limit(&self, requester: Requester, secret: Secret) -> Result<(), Error> {
        match requester {
            Requester::Client(network) => self.failures(secret).look(network, &self.runtime.metrics),
            Requester::Administrator => Ok(()),
        }
    }

    /// Counts a failed login.
    pub(super) fn count_failed_login(&self, requester: Requester, secret: Secret) {
        if let Requester::Client(network) = requester {
            // Concurrent attempts may have reached the limit already.
            let _ = self.failures(secret).take(network, &self.runtime.metrics);
        }
    }

    fn failures(&self, secret: Secret) -> &AddressRate {
        match secret {
            Secret::Password => &self.address_rates.wrong_passwords,
            Secret::Token => &self.address_rates.wrong_tokens,
        }
    }
}
