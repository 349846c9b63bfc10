//! The structs of command 98 that describe addresses and their hosts.

use bytes::Bytes;

use crate::wire_struct::wire_struct;

wire_struct! {
    /// The network, and one address in it.
    #[derive(Debug)]
    pub struct TimNetwork {
        /// The network's name, which is part of every signature.
        required 1 "name" name: String,
        /// The cluster that responds.
        required 2 "cluster" cluster: TimHost,
        /// The address. Absent if the caller has not joined.
        optional 3 "address" address: String,
        /// Its newest host record, signed by its master key.
        optional 4 "record" record: Bytes,
        /// The clusters that the record names.
        optional 5 "hosts" hosts: Vec<TimHost>,
        /// The caller's address with a route to this cluster, which needs no directory lookup.
        optional 6 "invitation" invitation: String,
        /// How this cluster hosts the caller's address: `copying`, `active` or `leaving`.
        optional 7 "state" state: String,
        /// The number of conversations to transfer.
        optional 8 "conversations" conversations: i32,
        /// How many of them have been transferred.
        optional 9 "copied" copied: i32,
        /// The number of the address's attachments on this host, if it has another host.
        optional 10 "files" files: i32,
        /// How many of them the other host has.
        optional 11 "filesCopied" files_copied: i32,
        /// Why the others cannot be copied: an error code, the cause and the remedy.
        optional 12 "filesObstacle" files_obstacle: String,
        /// Up to 256 contacts and rooms that cannot be used until one of their hosts returns.
        optional 13 "waiting" waiting: Vec<String>,
        /// The partners that accept another address, the preferred one first. Only in a local account's
        /// session.
        optional 14 "partners" partners: Vec<TimHost>,
        /// The host that has the caller's address without an account for its user.
        optional 15 "standby" standby: TimHost,
        /// The state of that host: `copying`, `active`, `full` or `ending`.
        optional 16 "standbyState" standby_state: String,
        /// `findAddress` in a local account's session: the IDs of the hosts that do not respond, if the
        /// address has two. `network`, with a standby: the other host's ID, while it does not respond.
        optional 17 "unreachable" unreachable: Vec<String>,
    }
}

wire_struct! {
    /// A cluster in the network.
    #[derive(Debug)]
    pub struct TimHost {
        /// Its ID, for display.
        required 1 "id" id: String,
        /// Its Ed25519 public key, as in host records.
        required 2 "key" key: Bytes,
        /// The WebSocket URL that it advertises for its users.
        optional 3 "clientUrl" client_url: String,
    }
}

wire_struct! {
    /// The writes that an address's other host lacks, in one conversation or in the account.
    #[derive(Debug)]
    pub struct TimOutbox {
        /// The events after the request's `position` that this host has signed, up to the caller's latest.
        required 1 "events" events: Vec<TimOutboxEvent>,
        /// The other host has the events before this position. Absent if it has all.
        optional 2 "first" first: i64,
        /// Whether it lacks a change of the caller's read position or preferences in the conversation.
        /// Without a conversation, a change of the profile or the devices.
        required 3 "lacksState" lacks_state: bool,
        /// Names the writes that the other host lacks, for the next request. It is opaque.
        optional 4 "checkpoint" checkpoint: String,
        /// This host has lost a write of the request's `checkpoint`. The other fields are then meaningless.
        optional 5 "lost" lost: bool,
    }
}

wire_struct! {
    /// A signed event of a conversation.
    #[derive(Debug)]
    pub struct TimOutboxEvent {
        /// Its position in this host's log. It is valid until the next rewind.
        required 1 "position" position: i64,
        /// Its `mid`.
        required 2 "mid" mid: i64,
        /// An item for the request's `events`. Without it, this entry stands for events that exceed the
        /// response's limits.
        optional 3 "data" data: Bytes,
    }
}

pub mod hosting {
    //! Values of `TimNetwork.state`.

    /// The cluster is copying the address's keys and conversations.
    pub const COPYING: &str = "copying";
    /// The cluster acts for the address, except in the conversations that are `waiting`.
    pub const ACTIVE: &str = "active";
    /// The cluster accepts no new messages from the address, and is waiting for the remaining host to catch
    /// up.
    pub const LEAVING: &str = "leaving";
}

pub mod standby {
    //! Values of `TimNetwork.standbyState`.

    /// The standby lacks conversations or files that it is going to copy, or does not respond.
    pub const COPYING: &str = "copying";
    /// Devices can fail over to it.
    pub const ACTIVE: &str = "active";
    /// Its quota for this cluster's users is used up, so it lacks the address, its newest messages or files.
    pub const FULL: &str = "full";
    /// The partnership has ended. The standby deletes its copy after 30 days.
    pub const ENDING: &str = "ending";
}
