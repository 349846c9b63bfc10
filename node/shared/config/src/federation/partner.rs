//! The clusters with which this one shares its users' addresses.

use super::is_cluster_id;
use crate::LoadError;
use crate::data_center::is_host_and_port;
use serde::{Deserialize, Serialize};

const PARTNERS_MAX: u64 = 8;
/// A partner's addresses are listed in one row.
const ADDRESSES_MAX: u64 = 20_000;

/// An entry of `federation.partners`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct FederationPartner {
    /// The partner's cluster ID.
    pub id: String,
    /// `HOST:PORT` of its border listener. If empty, the directory supplies it.
    pub border: String,
    /// The most addresses that this cluster hosts for the partner: 0 to 20,000. With 0 it is no standby.
    pub addresses_max: u32,
    /// The port on which the directory node accepts other clusters' connections for the partner, if that has
    /// no public port. 0 disables the relay.
    pub relay_port: u16,
    /// Receives other clusters' connections through the partner's relay, and advertises its address.
    pub use_relay: bool,
}

impl Default for FederationPartner {
    fn default() -> Self {
        Self {
            id: String::new(),
            border: String::new(),
            addresses_max: 1_000,
            relay_port: 0,
            use_relay: false,
        }
    }
}

pub(super) fn validate(partners: &[FederationPartner]) -> Result<(), LoadError> {
    let count = partners.len() as u64;
    LoadError::in_range("the length of federation.partners", count, 0..=PARTNERS_MAX)?;
    for (index, partner) in partners.iter().enumerate() {
        let key = |name| format!("federation.partners[{index}].{name}");
        let earlier = &partners[..index];
        let FederationPartner { id, border, .. } = partner;
        if !is_cluster_id(id) {
            let valid = "a cluster ID as `tim status` shows it: 52 characters that start with 12D3KooW";
            return Err(LoadError::invalid(&key("id"), id, valid));
        }
        if earlier.iter().any(|other| other.id == *id) {
            return Err(LoadError::invalid(
                &key("id"),
                id,
                "a cluster that is listed once",
            ));
        }
        if !border.is_empty() && !is_host_and_port(border) {
            return Err(LoadError::invalid(&key("border"), border, "HOST:PORT"));
        }
        let addresses = partner.addresses_max.into();
        LoadError::in_range(&key("addresses_max"), addresses, 0..=ADDRESSES_MAX)?;
        let port = partner.relay_port;
        let is_taken = earlier.iter().any(|other| other.relay_port == port);
        if port != 0 && (is_taken || partners.iter().any(|other| other.use_relay)) {
            let valid = "a port that no other partner has, on a cluster that uses no relay itself";
            return Err(LoadError::invalid(&key("relay_port"), &port.to_string(), valid));
        }
    }
    Ok(())
}
