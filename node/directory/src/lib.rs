//! The Kademlia directory.
