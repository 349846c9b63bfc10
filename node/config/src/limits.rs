//! Upper bounds of queues, sizes and batches.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// Section `[limits]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Connections of clients per node.
    pub connections_max: u32,
    /// Connections of clients per node that have not logged in, HTTP requests among them. Where there are as many, the one
    /// that came first is closed for the newcomer.
    pub unauthenticated_max: u32,
    /// Largest frame a client may send, in bytes.
    pub frame_bytes_max: u32,
    /// Largest frame of a client that has not logged in, and largest request to `/tim2`, in bytes. A login or registration needs
    /// a few hundred, one with a JSON Web Token some thousand.
    pub login_frame_bytes_max: u32,
    /// Bytes of frames that have not arrived whole, and of requests until their answer has been read, of all clients of a node
    /// together; small ones do not count. Beyond, the client whose frame or request began first is disconnected.
    pub inbound_bytes_per_node_max: u32,
    /// Messages of one session that may be without an outcome.
    pub submissions_per_session_max: u32,
    /// Bodies of messages without an outcome, in bytes, of all sessions of a node together; more are answered 5104. Of one session
    /// 1 MiB, and the last message whatever its size: then nothing more is read from its client.
    pub submitted_bytes_per_node_max: u32,
    /// Bytes that may wait to be written to one connection, beside one frame of any size.
    pub outbound_bytes_max: u32,
    /// The same for all connections of a node together. Beyond, frames of live streams that wait are dropped first; then the client
    /// that has been behind for longest is disconnected; what is stored it is given again.
    pub outbound_bytes_per_node_max: u32,
    /// Messages in one transaction of a home.
    pub batch_messages_max: u32,
    /// Messages that may wait for a transaction, per database.
    pub home_queue_max: u32,
    /// Conversations whose head and version a home keeps in memory.
    pub home_conversations_max: u32,
    /// Members of all rooms together that a home keeps in memory, about 60 bytes each; beyond, the rooms used longest ago are
    /// read again when they are used. One room may have more.
    pub home_room_members_max: u32,
    /// Messages and requests of one session per second, as many of them at once; more are answered 5104. 0: no limit.
    pub session_requests_per_second: u32,
    /// The same for all sessions that an account has on one node together.
    pub account_requests_per_second: u32,
    /// The same for all sessions of a node together, after the limits of session and account. 0: no limit.
    pub node_requests_per_second: u32,
    /// Wrong passwords that one client address may present per minute, as many of them at once; then its logins by password are
    /// told to come back, and its token requests and changes of passwords answered 5104. 0: no limit. An IPv6 address counts as
    /// its /64. Behind a load balancer that hides addresses all clients have one.
    pub failed_logins_per_address_per_minute: u32,
    /// Registrations by one client address per minute, as many of them at once; more are answered 5104. 0: no limit. What is
    /// said of addresses above holds here as well.
    pub registrations_per_address_per_minute: u32,
    /// Largest big-data frame (commands 95, 96, 97) that is put together from several messages, in bytes.
    pub big_data_bytes_max: u32,
    /// Largest frame to clients that are built as atim is, which closes the connection over a larger one, in bytes. They are known by
    /// the zeros that Java's buffers leave behind what they send. Raise it where yours reads into a larger buffer.
    pub atim_frame_bytes_max: u32,
    /// Members of one room; who wants to join a full one is answered 4111.
    pub room_members_max: u32,
    /// Virtual rooms that a node holds, as relay or as backup.
    pub virtual_rooms_max: u32,
    /// Of these the ones of one owner; whoever wants more is answered 5104. Rooms are spread over the nodes, so that in a cluster
    /// an owner may have more.
    pub virtual_rooms_per_owner_max: u32,
    /// Virtual rooms that one session may subscribe to.
    pub subscriptions_per_session_max: u32,
    /// Bytes of live streams, big data and other frames that are not stored that may wait for one session; beyond, the oldest are
    /// dropped. Files are sent so: one that is larger than this arrives with holes where the receiver is much slower than the
    /// sender. For live video alone a lower value keeps slow viewers closer to the present.
    pub stream_bytes_per_session_max: u32,
    /// Bytes of live streams that may wait in this node or for another one; beyond, new frames are dropped.
    pub stream_bytes_per_node_max: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 100_000,
            unauthenticated_max: 10_000,
            frame_bytes_max: 8 << 20,
            login_frame_bytes_max: 8 << 10,
            inbound_bytes_per_node_max: 64 << 20,
            submissions_per_session_max: 256,
            submitted_bytes_per_node_max: 128 << 20,
            outbound_bytes_max: 1 << 20,
            outbound_bytes_per_node_max: 256 << 20,
            batch_messages_max: 512,
            home_queue_max: 16_384,
            home_conversations_max: 200_000,
            home_room_members_max: 2_000_000,
            session_requests_per_second: 5_000,
            account_requests_per_second: 10_000,
            node_requests_per_second: 0,
            failed_logins_per_address_per_minute: 600,
            registrations_per_address_per_minute: 600,
            big_data_bytes_max: 8 << 20,
            atim_frame_bytes_max: 8 << 10,
            room_members_max: 100_000,
            virtual_rooms_max: 100_000,
            virtual_rooms_per_owner_max: 100,
            subscriptions_per_session_max: 64,
            stream_bytes_per_session_max: 16 << 20,
            stream_bytes_per_node_max: 16 << 20,
        }
    }
}

impl Limits {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        const MOST: u64 = u32::MAX as u64;
        /// What fits into a message between nodes, and below any length that a short frame could seem to announce.
        const BIG_DATA_MOST: u64 = 8 << 20;
        LoadError::in_range(
            "limits.big_data_bytes_max",
            u64::from(self.big_data_bytes_max),
            1_024..=BIG_DATA_MOST,
        )?;
        let limits = [
            ("limits.connections_max", self.connections_max, 1),
            ("limits.unauthenticated_max", self.unauthenticated_max, 1),
            ("limits.frame_bytes_max", self.frame_bytes_max, 1_024),
            ("limits.login_frame_bytes_max", self.login_frame_bytes_max, 1_024),
            // Batches and pages of messages are made for it.
            ("limits.atim_frame_bytes_max", self.atim_frame_bytes_max, 8_192),
            (
                "limits.inbound_bytes_per_node_max",
                self.inbound_bytes_per_node_max,
                // One frame and what it is put together from have to fit.
                u64::from(self.frame_bytes_max) + u64::from(self.big_data_bytes_max),
            ),
            (
                "limits.submissions_per_session_max",
                self.submissions_per_session_max,
                1,
            ),
            (
                "limits.submitted_bytes_per_node_max",
                self.submitted_bytes_per_node_max,
                1 << 20,
            ),
            ("limits.outbound_bytes_max", self.outbound_bytes_max, 65_536),
            (
                "limits.outbound_bytes_per_node_max",
                self.outbound_bytes_per_node_max,
                u64::from(self.outbound_bytes_max),
            ),
            ("limits.batch_messages_max", self.batch_messages_max, 1),
            ("limits.home_queue_max", self.home_queue_max, 16),
            ("limits.home_conversations_max", self.home_conversations_max, 16),
            ("limits.home_room_members_max", self.home_room_members_max, 1_024),
            ("limits.room_members_max", self.room_members_max, 2),
            ("limits.virtual_rooms_max", self.virtual_rooms_max, 1),
            (
                "limits.virtual_rooms_per_owner_max",
                self.virtual_rooms_per_owner_max,
                1,
            ),
            (
                "limits.subscriptions_per_session_max",
                self.subscriptions_per_session_max,
                1,
            ),
            (
                "limits.stream_bytes_per_session_max",
                self.stream_bytes_per_session_max,
                1_024,
            ),
            (
                "limits.stream_bytes_per_node_max",
                self.stream_bytes_per_node_max,
                65_536,
            ),
        ];
        self.validate_rates()?;
        limits
            .into_iter()
            .try_for_each(|(key, value, least)| LoadError::in_range(key, u64::from(value), least..=MOST))
    }

    fn validate_rates(&self) -> Result<(), LoadError> {
        let rates = [
            (
                "limits.session_requests_per_second",
                self.session_requests_per_second,
            ),
            (
                "limits.account_requests_per_second",
                self.account_requests_per_second,
            ),
            ("limits.node_requests_per_second", self.node_requests_per_second),
            (
                "limits.failed_logins_per_address_per_minute",
                self.failed_logins_per_address_per_minute,
            ),
            (
                "limits.registrations_per_address_per_minute",
                self.registrations_per_address_per_minute,
            ),
        ];
        rates
            .into_iter()
            .try_for_each(|(key, value)| LoadError::in_range(key, u64::from(value), 0..=1_000_000))
    }
}
