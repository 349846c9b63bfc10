//! Who presents passwords and tokens, and what wrong ones cost.

use super::Accounts;
use crate::address_rate::network;
use crate::error::Error;
use std::net::IpAddr;

/// For whom a password or a token is looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Asker {
    /// A client, known by the network of its address.
    Client(IpAddr),
    /// A program of an administrator: it asks for many people, so that their wrong passwords are no guesses of its own.
    Administrator,
}

impl Asker {
    /// The client at an address.
    pub fn client(address: IpAddr) -> Self {
        Self::Client(network(address))
    }
}

impl Accounts {
    /// Whether whoever asks may be wrong once more.
    pub(super) fn may_guess(&self, asker: Asker) -> Result<(), Error> {
        match asker {
            Asker::Client(network) => self
                .address_rates
                .failed_logins
                .look(network, &self.runtime.metrics),
            Asker::Administrator => Ok(()),
        }
    }

    /// Counts what was wrong.
    pub(super) fn guessed_wrong(&self, asker: Asker) {
        if let Asker::Client(network) = asker {
            // Of those that were looked at together the last ones find no room, which counts as well.
            let _ = self
                .address_rates
                .failed_logins
                .take(network, &self.runtime.metrics);
        }
    }
}
