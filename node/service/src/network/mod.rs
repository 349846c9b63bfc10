//! Addresses: accounts that are the same on every cluster of a network. See `docs/protocols/network.md`.
//!
//! A local account *owns* an address that this cluster hosts, and logs in as it with a token. A *guest*
//! is hosted for a partner cluster instead. Addresses of other clusters are *foreign*: their rows cache a
//! profile and a key record.

pub(crate) mod checkpoint;
mod contacts;
mod foreign;
pub mod hosting;
mod join;
mod outbox;
mod rekey;
mod rooms;
mod rules;
mod saved_key;
mod settings;
mod signal_queue;
mod signals;
mod status;

pub use foreign::{FETCH_ADDRESSES_MAX, Part};
pub use hosting::{CredentialKey, Terms};
pub use outbox::EventSink;
pub(crate) use outbox::OutboxRequest;
pub(crate) use settings::Settings;

use crate::access::AccessControl;
use crate::accounts::Accounts;
use crate::error::{Error, NetworkError};
use signal_queue::Signals;
use std::sync::{Arc, OnceLock, Weak};
use tim_core::id::{AccountId, DataCenterNumber};
use tim_federation::Address;
use tim_node_network::Network;
use tim_node_runtime::Runtime;

/// The source of a merge. It only keeps the change from being sent back.
const OTHER_HOST: DataCenterNumber = DataCenterNumber(0);

/// Hosts addresses, and fetches those of other clusters.
#[derive(Debug)]
pub struct Addresses {
    runtime: Arc<Runtime>,
    accounts: Arc<Accounts>,
    access: Arc<AccessControl>,
    /// Present with the section `[federation]`.
    network: Option<Arc<Network>>,
    signals: Signals,
    event_sink: OnceLock<Weak<dyn EventSink>>,
}

impl Addresses {
    pub(crate) fn new(
        runtime: &Arc<Runtime>,
        accounts: &Arc<Accounts>,
        access: &Arc<AccessControl>,
        network: Option<Arc<Network>>,
    ) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            accounts: Arc::clone(accounts),
            access: Arc::clone(access),
            network,
            signals: Signals::default(),
            event_sink: OnceLock::new(),
        }
    }

    /// Fails unless federation is configured. It does no I/O.
    pub fn require_network(&self) -> Result<&Arc<Network>, Error> {
        Ok(self.network.as_ref().ok_or(NetworkError::Disabled)?)
    }

    /// Returns the address that an account is. Without federation no account is one, whatever its name.
    pub fn address_of(&self, account: &AccountId) -> Option<Address> {
        self.network.as_ref().and_then(|_| Address::of(account))
    }
}
