//! The cluster as part of a network.

use crate::convert_all;
use serde::{Deserialize, Serialize};
use tim_proto::control::v1 as api;

/// Only the directory node knows `peers`, `hosted` and most of `unpublished`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Federation {
    pub id: String,
    /// Empty until the cluster has a record.
    pub bootstrap_address: String,
    /// The public signing key that this node uses, once the key has been rotated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signing_key: Option<String>,
    /// The public root key that has certified it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub root_key: Option<String>,
    pub serves_directory: bool,
    pub peers: u64,
    pub hosted: u64,
    pub unpublished: u64,
    /// This node's share of the backlog.
    pub owed: u64,
    pub oldest_owed_seconds: u64,
    /// Whether a peer has connected to the advertised border. Only the directory node knows it, once a peer
    /// has tried.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reachable: Option<bool>,
    /// The address of the relay that the cluster advertises.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relay: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub partners: Vec<Partner>,
}

impl From<Federation> for api::FederationStatus {
    fn from(federation: Federation) -> Self {
        Self {
            id: federation.id,
            bootstrap_address: federation.bootstrap_address,
            serves_directory: federation.serves_directory,
            peers: federation.peers,
            hosted: federation.hosted,
            unpublished: federation.unpublished,
            owed: federation.owed,
            oldest_owed_seconds: federation.oldest_owed_seconds,
            reachable: federation.reachable,
            relay: federation.relay,
            partners: convert_all(federation.partners),
        }
    }
}

/// A partner cluster, as one node sees it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Partner {
    pub id: String,
    pub state: String,
    /// The cause and the remedy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// This cluster's addresses at the partner.
    pub addresses: u64,
    /// The partner's addresses here.
    pub guests: u64,
}

impl From<Partner> for api::PartnerStatus {
    fn from(partner: Partner) -> Self {
        Self {
            id: partner.id,
            state: partner.state,
            problem: partner.problem.unwrap_or_default(),
            addresses: partner.addresses,
            guests: partner.guests,
        }
    }
}
