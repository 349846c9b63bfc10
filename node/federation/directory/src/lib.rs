//! A directory of signed, versioned records on Kademlia (`libp2p-kad`), for networks whose peers may lie.
//!
//! Records are opaque: the caller's [`Validator`] checks them and returns their version. No bootstrap address
//! is built in.
//!
//! ```no_run
//! # use tim_directory::*;
//! # async fn run(validator: Validator, filter: AddressFilter, peer: Multiaddr, signed: Vec<u8>)
//! # -> Result<(), Box<dyn std::error::Error>> {
//! let mut config = Config::new("example", Keypair::generate_ed25519(), validator, filter);
//! config.bootstrap = vec![peer];
//! let directory = Directory::start(config)?;
//! directory.status().wait_for(|status| status.refreshes > 0).await?;
//! directory.publish(b"key", signed).await?;
//! let newest = directory.find(b"key").await?;
//! # Ok(()) }
//! ```
//!
//! # Design
//!
//! Peers speak `/tim/NETWORK/kad/1.0.0` over TCP, TLS and Yamux. Numbers that [`Limits`] has are defaults.
//!
//! | Part | Rule |
//! |---|---|
//! | Lookup | Follows 8 disjoint paths to their end, for at most 5 s. The highest valid version wins, then the lower SHA-256 of the value. If responses disagree about addresses and a peer was unreachable, it runs once more within the same 5 s. At most 32 run at once. |
//! | Publication | Sends the record to the k = 20 closest peers and reads it back, because Kademlia acknowledges discarded puts. A quarter of them must return it; otherwise it is retried after 2 s, doubling to 10 min. It is repeated every 4 h. At most 10 start per second and 4 run at once, changes first. |
//! | Storage | A put must pass the sender's rate limit, the size limits, the validator, the version check and the sender's quota. A full store evicts the oldest record of the largest sender. Records are in memory and expire after 24 h. |
//! | Routing table | Holds only peers that were dialled successfully, with one address each, and two per public /24 or /48 in a bucket. Inbound servers are dialled back. A peer is evicted when a dial fails while another connection is open. The table is refreshed every 10 min. |
//! | Dials | Every dial passes the [`AddressFilter`] in the transport. Only IP addresses with a TCP port are dialled. |
//! | Connections | 256 inbound, 32 of them per public subnet; 512 outbound; 4 per peer. Idle ones close after 10 s. |
//!
//! # Limits
//!
//! - DNS names are not resolved; the caller resolves those of bootstrap peers.
//! - Peer IDs cost nothing. An attacker who surrounds a key with chosen IDs can hide its record, and a denied
//!   peer can return under a new ID. Only an allow list prevents both, and it also refuses clients with
//!   temporary keys.
//! - Subnet quotas need the real source address. Behind a proxy that hides it, quotas apply per peer ID.
//! - Gets are not rate-limited. A connection may have 96 streams, each with a receive window of 256 KiB or
//!   more, so hostile connections can buffer far more than the record store's 100 MB or so.
//! - Connections are not evicted at the limit, so eight hostile subnets can occupy all inbound ones.
//! - Holders do not hand records to new peers. After churn, only republication restores the 20 copies.
//! - A peer that accepts connections but never responds stays in the routing table and delays lookups by 2 s.
//! - Holders and peers on the path see the keys that are published and looked up.
//! - libp2p binds with `SO_REUSEPORT`, so a second directory of the same user on the same port starts without
//!   an error.
//!
//! # Lookup success
//!
//! One run among 200 in-process swarms, without network delay or TLS. Stopped peers refuse connections at
//! once, and liars do not choose their IDs.
//!
//! | Network | Disjoint paths | One path | Target |
//! |---|---|---|---|
//! | honest | 1,000 of 1,000 | 200 of 200 | 99.9 % |
//! | 30 % lying | 200 of 200 | 200 of 200 | 99 % |
//! | half replaced since publication | 200 of 200 | 200 of 200 | 99 % |
//!
//! At this size disjoint paths show no benefit, and lookups take three to four times as long. The run needs
//! 103 s of CPU time with the command below, and several times that unoptimised.
//!
//! ```sh
//! crates="tim-directory libp2p-kad libp2p-swarm libp2p-identify libp2p-core
//!     multiaddr multistream-select yamux"
//! cargo test $(printf -- '--config profile.dev.package.%s.opt-level=2 ' $crates) \
//!     -p tim-directory --lib full_ -- --ignored --nocapture
//! ```

#![allow(missing_docs, reason = "internal crate")]

mod address;
mod behaviour;
mod config;
mod connections;
mod directory;
mod driver;
mod error;
mod hints;
mod operations;
mod record;
mod records;
mod schedule;
mod store;
mod table;
#[cfg(test)]
mod tests;
mod transport;

pub use address::{AddressFilter, Scope};
pub use config::{Access, Config, Limits, Mode};
pub use directory::{Directory, Status};
pub use error::{Error, StartError};
pub use libp2p_core::Multiaddr;
pub use libp2p_core::multiaddr::Protocol;
pub use libp2p_identity::{Keypair, PeerId};
pub use record::{KEY_BYTES_MAX, Record, VALUE_BYTES_MAX, Validator};

/// The bucket size and the number of copies of a record.
const K: usize = libp2p_kad::K_VALUE.get();
