//! Upper bounds of queues, sizes and batches.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// Section `[limits]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Maximum client connections per node. A node accepts fewer if its open files or memory do not suffice.
    pub connections_max: u32,
    /// Maximum unauthenticated connections per node, including HTTP requests. At the limit, a new connection
    /// evicts the oldest one.
    pub unauthenticated_max: u32,
    /// Maximum size of a client frame, in bytes.
    pub frame_bytes_max: u32,
    /// Maximum size of a frame before login and of a `/tim2` request, in bytes. A login or registration takes
    /// a few hundred bytes, or a few thousand with a JSON Web Token.
    pub login_frame_bytes_max: u32,
    /// Per-node memory limit for partially received frames and for requests whose response is still unread,
    /// in bytes. Small ones are exempt. At the limit, the client with the oldest frame or request is
    /// disconnected.
    pub inbound_bytes_per_node_max: u32,
    /// Maximum in-flight messages (neither acknowledged nor rejected) per session.
    pub submissions_per_session_max: u32,
    /// Per-node memory limit for in-flight message bodies, in bytes. Further messages fail with 5104. Each
    /// session may also hold only 1 MiB plus one message of any size before the node stops reading from it.
    pub submitted_bytes_per_node_max: u32,
    /// Send buffer limit per connection, in bytes, plus one frame of any size.
    pub outbound_bytes_max: u32,
    /// Limit for all send buffers on a node, in bytes. At the limit, the node drops queued live-stream
    /// frames, then disconnects the client that has lagged longest. Stored messages are redelivered.
    pub outbound_bytes_per_node_max: u32,
    /// Maximum messages per transaction on a home (a conversation's owner node).
    pub batch_messages_max: u32,
    /// Longest time that a message waits to share its transaction, in milliseconds. A node that serves apps
    /// begins to wait at 150 conversations per second, and waits this long from 270. Other nodes wait at most
    /// half as long. Higher values save CPU time and add latency. 0 never waits.
    pub batch_interval_millis_max: u32,
    /// Maximum messages queued for commit on a node, across all databases.
    pub home_queue_max: u32,
    /// Maximum conversations whose head and version a home caches. The least recently used are evicted. If
    /// all are in use, messages to other conversations wait.
    pub home_conversations_max: u32,
    /// Maximum room members that a home caches across all rooms, at about 60 bytes each. The least recently
    /// used rooms are evicted and reloaded on demand. If all are in use, messages to other rooms wait. A room
    /// exceeds the limit only while it is the only one cached.
    pub home_room_members_max: u32,
    /// Rate limit and burst size for messages and requests per session, per second. Excess requests fail
    /// with 5104. 0 disables the limit.
    pub session_requests_per_second: u32,
    /// Like `session_requests_per_second`, but shared by an account's sessions on one node.
    pub account_requests_per_second: u32,
    /// Like `session_requests_per_second`, but shared by all sessions on a node. Applied after the session
    /// and account limits. 0 disables the limit.
    pub node_requests_per_second: u32,
    /// Rate limit and burst size for wrong passwords per client IP address, per minute. Above it, password
    /// logins are asked to retry, and token requests and password changes fail with 5104. 0 disables the
    /// limit. IPv6 addresses are grouped by /64. Behind a proxy, set `listeners.trusted_proxies`, or all
    /// clients share one limit. Wrong tokens and credentials are counted separately, with the same limit.
    pub failed_logins_per_address_per_minute: u32,
    /// Rate limit and burst size for wrong passwords per account, from any address, per node and hour. Above
    /// it, password logins are asked to retry, and other password checks fail with 5104. Each of the
    /// account's named devices, each address that it has logged in from, and the admin API may then fail as
    /// often again. Sessions, tokens and device credentials are not affected. 0 disables the limit.
    pub failed_logins_per_account_per_hour: u32,
    /// Rate limit and burst size for registrations per client IP address, per minute. Excess requests fail
    /// with 5104. 0 disables the limit. Addresses are grouped as for `failed_logins_per_address_per_minute`.
    pub registrations_per_address_per_minute: u32,
    /// Rate limit and burst size for one account's friend requests, blocks, joins and other changes towards
    /// one account or room, per node and minute. Excess requests fail with 5104. 0 disables the limit.
    pub relationship_changes_per_minute: u32,
    /// Rate limit and burst size for one account's lookups of login names, per node and minute. Excess
    /// requests fail with
    /// 5104. 0 disables the limit.
    pub account_lookups_per_minute: u32,
    /// Maximum unarchived rooms that an account is a member of. Creating, joining or being added to more
    /// fails with 4111. The admin APIs can exceed it.
    pub rooms_per_account_max: u32,
    /// A non-friend cannot add or invite an account to a room (4111) while the account is a member of, or
    /// invited to, this many. The account can still join by itself. 0 lets only friends add it. Once it has
    /// had this many rooms, a non-friend that shares 16 of those that it is not in can neither add it to a
    /// new room nor ban it from one.
    pub rooms_from_non_friends_max: u32,
    /// Once an account has had this many direct conversations, a block by an account outside them still takes
    /// effect, but the blocked account is not notified and its conversation list does not grow. Rooms beyond
    /// the first 1000 count too.
    pub blocks_from_non_friends_max: u32,
    /// Maximum open friend requests to one account. Further ones fail with 4111. Concurrent requests, and
    /// those through several nodes within a minute, can exceed it. The admin APIs can exceed it.
    pub friend_requests_max: u32,
    /// Storage budget of one account: the database space of the messages, edits, reactions, notices and keys
    /// that it has sent, in bytes. Further ones fail with 4111. Attachments have their own quota. 0 disables
    /// the limit.
    pub stored_bytes_per_account_max: u64,
    /// Daily storage budget of one user on one node, in bytes, for the same data as
    /// `stored_bytes_per_account_max`. It refills continuously. Further messages fail with 4111. The admin
    /// APIs, imports and bot accounts are exempt. 0 disables the limit.
    pub stored_bytes_per_account_per_day: u64,
    /// Maximum size of a stored message or edit from a user, with all its fields, in bytes. A larger one
    /// fails with 4104. The admin APIs, imports and bot accounts are exempt, and streamed messages have their
    /// own limit. 0 leaves only `frame_bytes_max`.
    pub message_bytes_max: u32,
    /// Maximum size of a big-data frame (commands 95, 96, 97) reassembled from several messages, in bytes.
    pub big_data_bytes_max: u32,
    /// Maximum size of a frame sent to atim-style clients, in bytes; atim disconnects on larger frames. These
    /// clients are detected by their handshake or by the trailing zeros from their Java buffers. Increase it
    /// if your client has a larger read buffer.
    pub atim_frame_bytes_max: u32,
    /// Maximum size of one text or binary field sent to a client with atim's handshake, in bytes; atim cannot
    /// decode longer ones. Increase it if your build of atim can.
    pub atim_field_bytes_max: u32,
    /// Maximum members per room. Joining a full room fails with 4111.
    pub room_members_max: u32,
    /// Maximum members of an end-to-end encrypted room, from 2 to 1000. A sender encrypts each session key
    /// once per member.
    pub encrypted_room_members_max: u32,
    /// Maximum virtual rooms that a node hosts as relay or backup.
    pub virtual_rooms_max: u32,
    /// Maximum virtual rooms per owner on one node. Creating more fails with 5104. Rooms are distributed
    /// across nodes, so an owner's cluster-wide total can be higher.
    pub virtual_rooms_per_owner_max: u32,
    /// Maximum virtual room subscriptions per session. A session can attend as many rooms.
    pub subscriptions_per_session_max: u32,
    /// Per-session queue limit for live streams, big data and other non-persistent frames, in bytes. At the
    /// limit, the oldest frames are dropped. File transfers use this queue, so a larger file can lose chunks
    /// if the receiver is much slower than the sender. If you only stream live video, a lower value reduces
    /// latency for slow viewers.
    pub stream_bytes_per_session_max: u32,
    /// Per-node limit for live-stream data queued locally or for peers, in bytes. At the limit, new frames
    /// are dropped.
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
            batch_interval_millis_max: 20,
            home_queue_max: 16_384,
            home_conversations_max: 200_000,
            home_room_members_max: 2_000_000,
            session_requests_per_second: 5_000,
            account_requests_per_second: 10_000,
            node_requests_per_second: 0,
            failed_logins_per_address_per_minute: 60,
            failed_logins_per_account_per_hour: 30,
            registrations_per_address_per_minute: 10,
            relationship_changes_per_minute: 100,
            account_lookups_per_minute: 30,
            rooms_per_account_max: 10_000,
            rooms_from_non_friends_max: 1_000,
            blocks_from_non_friends_max: 1_000,
            friend_requests_max: 1_000,
            stored_bytes_per_account_max: 0,
            stored_bytes_per_account_per_day: 100 << 20,
            message_bytes_max: 256 << 10,
            big_data_bytes_max: 8 << 20,
            atim_frame_bytes_max: 8 << 10,
            atim_field_bytes_max: 1 << 10,
            room_members_max: 100_000,
            encrypted_room_members_max: 256,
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
        let interval = u64::from(self.batch_interval_millis_max);
        LoadError::in_range("limits.batch_interval_millis_max", interval, 0..=100)?;
        let budget = self.stored_bytes_per_account_max;
        LoadError::in_range("limits.stored_bytes_per_account_max", budget, 0..=1 << 50)?;
        let daily = self.stored_bytes_per_account_per_day;
        LoadError::in_range("limits.stored_bytes_per_account_per_day", daily, 0..=1 << 50)?;
        self.validate_sizes()
    }

    fn validate_sizes(&self) -> Result<(), LoadError> {
        const MOST: u64 = u32::MAX as u64;
        /// Fits into a message between nodes, and is below any length that a short-form frame could appear to
        /// announce.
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
            // Batches and pages of messages are sized for this minimum.
            ("limits.atim_frame_bytes_max", self.atim_frame_bytes_max, 8_192),
            ("limits.atim_field_bytes_max", self.atim_field_bytes_max, 1_024),
            (
                "limits.inbound_bytes_per_node_max",
                self.inbound_bytes_per_node_max,
                // One frame and the big data that is assembled from it must both fit.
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
            ("limits.rooms_per_account_max", self.rooms_per_account_max, 1),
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
        let members = u64::from(self.encrypted_room_members_max);
        LoadError::in_range("limits.encrypted_room_members_max", members, 2..=1_000)?;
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
            (
                "limits.relationship_changes_per_minute",
                self.relationship_changes_per_minute,
            ),
            (
                "limits.account_lookups_per_minute",
                self.account_lookups_per_minute,
            ),
            ("limits.node_requests_per_second", self.node_requests_per_second),
            (
                "limits.failed_logins_per_address_per_minute",
                self.failed_logins_per_address_per_minute,
            ),
            (
                "limits.failed_logins_per_account_per_hour",
                self.failed_logins_per_account_per_hour,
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
