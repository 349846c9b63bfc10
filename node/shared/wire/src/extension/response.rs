//! Responses and events of command 98.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::audience::{TimAttendedRoom, TimAuthor};
use super::directory::{TimDirectory, TimOpenRoom, TimPerson};
use super::mailbox::{TimMailbox, TimMailboxInfo, TimMailboxTokens};
use super::network::{TimNetwork, TimOutbox};
use super::{TimGrant, TimKeyRecord};
use crate::wire_struct::wire_struct;
use crate::{TimError, TimMessage};

wire_struct! {
    /// A frame of command 98 from the server: a response with an `id`, or an `event` without one.
    #[derive(Debug)]
    pub struct TimResponse {
        /// The `id` of the request.
        optional 1 "id" id: i64,
        /// Set if the request failed.
        optional 2 "error" error: TimError,
        /// An unsolicited notification.
        optional 3 "event" event: TimEvent,
        /// Whether another page follows.
        optional 4 "more" more: bool,
        /// The token for the next page, or for the next sync. `addressToken`, `deviceCredential`,
        /// `createLink`: the credential.
        optional 5 "token" token: String,
        /// `conversations`: those that are new or have changed.
        optional 6 "conversations" conversations: Vec<TimConversation>,
        /// `conversations`: the `key`s of those that are no longer listed. `continueRoom`: the room's former
        /// members.
        optional 7 "removed" removed: Vec<String>,
        /// `history`, `search`, `mentions`, `pins`: the page.
        optional 8 "messages" messages: Vec<TimHistoryItem>,
        /// `receipts`: the page.
        optional 9 "receipts" receipts: Vec<TimReceipt>,
        /// `upload`, `download`, `copyAttachment`: the attachment.
        optional 10 "attachment" attachment: TimAttachment,
        /// `devices`: the account's named devices.
        optional 11 "devices" devices: Vec<TimDevice>,
        /// `info`: the limits.
        optional 12 "limits" limits: TimLimits,
        /// `keys`, `records`, `grants`: the key records. Accounts without one are left out.
        optional 13 "records" records: Vec<TimKeyRecord>,
        /// `keys`: the encrypted vault.
        optional 14 "vault" vault: Bytes,
        /// `conversationKeys`: the key epoch, an opaque decimal number. Absent in a plain conversation.
        optional 15 "epoch" epoch: String,
        /// `conversationKeys`: the members of an encrypted conversation, including the caller.
        optional 16 "members" members: Vec<String>,
        /// `conversationKeys`: the founder's signed list.
        optional 17 "memberList" member_list: Bytes,
        /// `conversationKeys`: the room's founder.
        optional 18 "founder" founder: String,
        /// `grants`: the grants. Sessions without one for the caller are left out.
        optional 19 "grants" grants: Vec<TimGrant>,
        /// `info`: the push providers.
        optional 20 "push" push: TimPush,
        /// `network`, `findAddress`, `joinNetwork`, `leaveNetwork`: the network and the address.
        optional 21 "network" network: TimNetwork,
        /// `records`: the addresses whose record is left out because no host responded.
        optional 22 "unavailable" unavailable: Vec<String>,
        /// `findAccount`: the account's ID.
        optional 23 "account" account: String,
        /// `joinByLink`, `continueRoom`: the room.
        optional 24 "room" room: String,
        /// `createLink`, `deviceCredential`, `iceServers`: when the credential expires, in Unix nanoseconds.
        optional 25 "expiresAt" expires_at: i64,
        /// `finishMessage`, `abortMessage`: the stored message.
        optional 26 "mid" mid: i64,
        /// `fetch` and the event `mailbox`: the page.
        optional 27 "mailbox" mailbox: TimMailbox,
        /// `mailboxInfo`: the nonce and the limits.
        optional 28 "mailboxInfo" mailbox_info: TimMailboxInfo,
        /// `mailboxTokens`: the tokens.
        optional 29 "mailboxTokens" mailbox_tokens: TimMailboxTokens,
        /// `iceServers`: the servers and the policy.
        optional 30 "ice" ice: TimIce,
        /// `invitations`: the page.
        optional 31 "invitations" invitations: Vec<TimInvitation>,
        /// `previewLink`: the room.
        optional 32 "linkPreview" link_preview: TimLinkPreview,
        /// `conversations` with `allowPartial`: some conversations were skipped, so sync again later.
        /// `searchPeople`, `searchRooms`: some names are not indexed yet.
        optional 33 "partial" partial: bool,
        /// `conversations` with `shortToken`: stands for the new token in the next request, while this node
        /// has it cached.
        optional 34 "tokenHandle" token_handle: String,
        /// `conversations` with `shortToken`: the new token is the previous one, followed by this text.
        optional 35 "tokenSuffix" token_suffix: String,
        /// `info`: an administrator has set the password, and the user should replace it.
        optional 50 "temporaryPassword" temporary_password: bool,
        /// `directory`, `setUnlisted`: the settings.
        optional 40 "directory" directory: TimDirectory,
        /// `searchPeople`: the page.
        optional 41 "people" people: Vec<TimPerson>,
        /// `searchRooms`: the page.
        optional 42 "openRooms" open_rooms: Vec<TimOpenRoom>,
        /// `standbyCredential`: an opaque copy of the address's profile and preferences, for a forced move.
        optional 51 "settings" settings: String,
        /// `outbox`: the writes that the address's other host lacks.
        optional 70 "outbox" outbox: TimOutbox,
        /// `keys`: the tokens of up to 4 records and vaults that have lost to a concurrent write.
        optional 71 "displaced" displaced: Vec<String>,
        /// `reactions`: the page.
        optional 90 "reactions" reactions: Vec<TimReaction>,
        /// `attend`: the room.
        optional 100 "attended" attended: TimAttendedRoom,
        /// `authors`: the profiles.
        optional 101 "authors" authors: Vec<TimAuthor>,
    }
}

wire_struct! {
    /// One item of an account's conversation list.
    #[derive(Debug)]
    pub struct TimConversation {
        /// An opaque name for `removed`.
        required 1 "key" key: String,
        /// The other account of a direct conversation, or the caller's own.
        optional 2 "peer" peer: String,
        /// The room.
        optional 3 "room" room: String,
        /// The time of the latest activity, in Unix nanoseconds.
        required 4 "timestamp" timestamp: i64,
        /// The newest message or the open friend request, with at most 256 bytes of text and no binary data.
        optional 5 "preview" preview: TimMessage,
        /// The number of unread messages, at most 100.
        required 6 "unread" unread: i32,
        /// The `mid` of the newest message that the caller has read.
        optional 7 "readMid" read_mid: i64,
        /// The `mid` of the newest message that the peer has read.
        optional 8 "peerReadMid" peer_read_mid: i64,
        /// Whether the caller has pinned it.
        required 9 "pinned" pinned: bool,
        /// Whether the caller has turned its notifications off.
        required 10 "muted" muted: bool,
        /// Direct conversations: `friend`, `incoming` or `outgoing` (an open request), `blocked` (by the
        /// caller), `self` or `none`.
        optional 11 "contact" contact: String,
        /// The room's topic.
        optional 12 "topic" topic: String,
        /// The room's number of members.
        optional 13 "members" members: i32,
        /// Whether the caller is the room's founder or a manager.
        optional 14 "moderator" moderator: bool,
        /// Whether the room is closed.
        optional 15 "closed" closed: bool,
        /// Whether the room hides earlier messages from new members.
        optional 16 "historyHidden" history_hidden: bool,
        /// When the caller may send to the room again after a mute, in Unix nanoseconds.
        optional 17 "mutedUntil" muted_until: i64,
        /// Set if the conversation is end-to-end encrypted.
        optional 18 "encrypted" encrypted: bool,
        /// The number of the caller's unseen mentions, at most 100. Absent if there is none.
        optional 19 "mentions" mentions: i32,
        /// Set if only the room's founder and managers can send.
        optional 20 "announcement" announcement: bool,
        /// Set if the caller is invited to the room and has not answered yet.
        optional 21 "invited" invited: bool,
        /// The account that has invited the caller.
        optional 22 "invitedBy" invited_by: String,
        /// The newest message that the caller has cleared. Clients delete their copies up to it.
        optional 23 "clearedMid" cleared_mid: i64,
        /// For a local store: changes whenever this device may have missed a change to a message.
        optional 24 "revision" revision: String,
        /// For a local store: the highest `mid` that retention has deleted.
        optional 25 "expiredMid" expired_mid: i64,
        /// The newest 100 mentions of the caller that its read position does not cover, oldest first. Absent
        /// if there is none.
        optional 26 "unseenMentions" unseen_mentions: Vec<TimMention>,
        /// Set if the caller has marked it as unread.
        optional 27 "markedUnread" marked_unread: bool,
        /// The pause that the room demands between two messages of a member who is no moderator.
        optional 28 "slowModeSeconds" slow_mode_seconds: i32,
        /// The backend's name for a declared room.
        optional 29 "name" name: String,
        /// The room's application-defined number.
        optional 30 "kind" kind: i64,
        /// The room's application-defined strings: the smallest entries that fit into 1 KiB.
        optional 31 "extend" extend: BTreeMap<String, String>,
        /// Set if `extend` lacks entries. The room's details have them all.
        optional 32 "extendTruncated" extend_truncated: bool,
        /// Set if the backend has archived the room.
        optional 33 "archived" archived: bool,
        /// With `markedUnread`: the `checkpoint` for a `preferences` that removes this mark, and no later
        /// one.
        optional 40 "checkpoint" checkpoint: String,
    }
}

wire_struct! {
    /// A mention that the caller has not seen.
    #[derive(Debug)]
    pub struct TimMention {
        /// The message.
        required 1 "mid" mid: i64,
        /// A `read` up to here marks it as seen. It is later than `mid` if an edit has added the mention.
        required 2 "readMid" read_mid: i64,
    }
}

pub mod contact {
    //! Values of `TimConversation.contact`.

    /// The two accounts are friends.
    pub const FRIEND: &str = "friend";
    /// The peer has sent a friend request.
    pub const INCOMING: &str = "incoming";
    /// The caller has sent a friend request.
    pub const OUTGOING: &str = "outgoing";
    /// The caller has blocked the peer.
    pub const BLOCKED: &str = "blocked";
    /// The caller's conversation with itself.
    pub const SELF: &str = "self";
    /// None of the others.
    pub const NONE: &str = "none";
}

wire_struct! {
    /// A message in history.
    #[derive(Debug)]
    pub struct TimHistoryItem {
        /// The message, with its latest content.
        required 1 "message" message: TimMessage,
        /// The time of the latest edit, in Unix nanoseconds.
        optional 2 "editedAt" edited_at: i64,
        /// At most one per account.
        optional 3 "reactions" reactions: Vec<TimReaction>,
        /// `search`, `mentions`: the other account of the message's direct conversation.
        optional 4 "peer" peer: String,
        /// `search`, `mentions`: the message's room.
        optional 5 "room" room: String,
        /// `history` with `countReactions`: the reactions that `reactions` leaves out, most frequent first.
        optional 6 "moreReactions" more_reactions: Vec<TimReactionCount>,
    }
}

wire_struct! {
    /// The number of accounts that have the same reaction to a message.
    #[derive(Debug)]
    pub struct TimReactionCount {
        /// The reaction. An empty text stands for all that have no count of their own.
        required 1 "text" text: String,
        /// The number of accounts.
        required 2 "count" count: i32,
    }
}

wire_struct! {
    /// One account's reaction to a message.
    #[derive(Debug)]
    pub struct TimReaction {
        /// The account.
        required 1 "account" account: String,
        /// The reaction, usually an emoji. Empty if it was removed.
        required 2 "text" text: String,
        /// When it was set, in Unix nanoseconds. The later one wins.
        required 3 "timestamp" timestamp: i64,
        /// In an encrypted conversation, the ciphertext. `text` is then a placeholder.
        optional 4 "data" data: Bytes,
    }
}

wire_struct! {
    /// One member's read position.
    #[derive(Debug)]
    pub struct TimReceipt {
        /// The member.
        required 1 "account" account: String,
        /// The newest message that it has read.
        required 2 "mid" mid: i64,
    }
}

wire_struct! {
    /// A file, and temporary access to its content.
    #[derive(Debug)]
    pub struct TimAttachment {
        /// The value for `extend["tim.attachment"]`.
        required 1 "id" id: String,
        /// The file name.
        required 2 "name" name: String,
        /// The media type that the uploader declared.
        required 3 "mediaType" media_type: String,
        /// The size in bytes.
        required 4 "size" size: i64,
        /// The path and query on the client port of any node in this data centre. It includes the credential.
        required 5 "path" path: String,
        /// When the path expires, in Unix nanoseconds.
        required 6 "expiresAt" expires_at: i64,
        /// Set for an upload whose path accepts `HEAD` and `PATCH` as in tus 1.0.
        optional 7 "resumable" resumable: bool,
    }
}

wire_struct! {
    /// A device that has logged in with an ID.
    #[derive(Debug)]
    pub struct TimDevice {
        /// Its ID.
        required 1 "id" id: String,
        /// The `resource` of its login.
        optional 2 "resource" resource: String,
        /// Its latest login, in Unix nanoseconds. Updated at most once a day.
        required 3 "lastLogin" last_login: i64,
        /// Whether it is the caller.
        required 4 "current" current: bool,
    }
}

wire_struct! {
    /// The limits that a client can check before it sends.
    #[derive(Debug)]
    pub struct TimLimits {
        /// The maximum size of an attachment in bytes. 0 if attachments are not configured.
        required 1 "attachmentBytesMax" attachment_bytes_max: i64,
        /// The total size of one account's attachments in bytes.
        required 2 "attachmentQuotaBytes" attachment_quota_bytes: i64,
        /// How much of the quota the caller uses, in bytes.
        required 3 "attachmentUsedBytes" attachment_used_bytes: i64,
    }
}

wire_struct! {
    /// The push providers that the cluster is configured for.
    #[derive(Debug)]
    pub struct TimPush {
        /// Any of `web`, `apns` and `fcm`.
        required 1 "providers" providers: Vec<String>,
        /// The `applicationServerKey` for Web Push, in base64url.
        optional 2 "vapidKey" vapid_key: String,
    }
}

wire_struct! {
    /// Two fields of an `RTCConfiguration`, and the server's clock.
    #[derive(Debug)]
    pub struct TimIce {
        /// Empty if the cluster has none.
        required 1 "iceServers" servers: Vec<TimIceServer>,
        /// `all` or `relay`.
        required 2 "iceTransportPolicy" transport_policy: String,
        /// In Unix milliseconds.
        required 3 "serverTime" server_time_ms: i64,
    }
}

wire_struct! {
    /// A STUN or TURN server.
    #[derive(Debug)]
    pub struct TimIceServer {
        /// Its URLs.
        required 1 "urls" urls: Vec<String>,
        /// The user name for a TURN server.
        optional 2 "username" username: String,
        /// Its short-lived password.
        optional 3 "credential" credential: String,
    }
}

wire_struct! {
    /// An open invitation to a room.
    #[derive(Debug)]
    pub struct TimInvitation {
        /// The invitee.
        required 1 "account" account: String,
        /// The inviter, unless the server no longer knows it.
        optional 2 "invitedBy" invited_by: String,
        /// When it was made, in Unix nanoseconds. 0 if that is unknown.
        required 3 "timestamp" timestamp: i64,
    }
}

wire_struct! {
    /// The room that a link leads to.
    #[derive(Debug)]
    pub struct TimLinkPreview {
        /// The room.
        required 1 "room" room: String,
        /// The first 256 bytes of its topic.
        optional 2 "topic" topic: String,
        /// Its number of members.
        required 3 "members" members: i32,
        /// The account that has created the link.
        required 4 "invitedBy" invited_by: String,
    }
}

wire_struct! {
    /// A notification that is neither stored nor confirmed. A sync recovers what a lost one announced.
    #[derive(Debug)]
    pub struct TimEvent {
        /// `changed`, `read`, `typing`, `piece`, `discarded`, `stopped`, `pins`, `profile`, `keys`,
        /// `mailbox`, `rewind`, `viewers`, `lagged` or `attendanceEnded`.
        required 1 "kind" kind: String,
        /// The other account of a direct conversation, from the receiver's point of view.
        optional 2 "peer" peer: String,
        /// The room.
        optional 3 "room" room: String,
        /// The account that reads, types, streams a message, has stopped one or has changed its profile.
        optional 4 "account" account: String,
        /// `read`: the new read position.
        optional 5 "mid" mid: i64,
        /// `piece`, `discarded`, `stopped`: the `id` of the streamed message.
        optional 6 "messageId" message_id: i64,
        /// `piece`: the length in UTF-8 bytes of the text before this piece.
        optional 7 "offset" offset: i64,
        /// `piece`: the text.
        optional 8 "text" text: String,
        /// `rewind`: the new rewind epoch.
        optional 9 "rewindEpoch" rewind_epoch: i64,
        /// `read`: several positions, in place of `account` and `mid`. Only after a login with
        /// `tim.batchedReads`.
        optional 10 "receipts" receipts: Vec<TimReceipt>,
        /// `viewers`: the number of sessions that attend the room.
        optional 20 "viewers" viewers: i32,
        /// `attendanceEnded`: `withdrawn`, `banned` or `unavailable`.
        optional 21 "reason" reason: String,
    }
}

impl TimEvent {
    /// Returns one response for each of the event's `receipts`, as a session without batches receives them.
    pub fn single_reads(&self) -> impl Iterator<Item = TimResponse> {
        self.receipts.iter().flatten().map(|receipt| TimResponse {
            event: Some(Self {
                kind: self.kind.clone(),
                peer: self.peer.clone(),
                room: self.room.clone(),
                account: Some(receipt.account.clone()),
                mid: Some(receipt.mid),
                ..Self::default()
            }),
            ..TimResponse::default()
        })
    }
}

pub mod event {
    //! Values of `TimEvent.kind`.

    /// A friendship, a room or the account's preferences have changed.
    pub const CHANGED: &str = "changed";
    /// An account has advanced its read position.
    pub const READ: &str = "read";
    /// An account is typing.
    pub const TYPING: &str = "typing";
    /// A streamed message has grown.
    pub const PIECE: &str = "piece";
    /// A streamed message has ended without being stored.
    pub const DISCARDED: &str = "discarded";
    /// A reader has stopped a message that this connection was streaming.
    pub const STOPPED: &str = "stopped";
    /// A conversation's pinned messages have changed.
    pub const PINS: &str = "pins";
    /// An account has changed its profile.
    pub const PROFILE: &str = "profile";
    /// Another session of the account has stored its keys.
    pub const KEYS: &str = "keys";
    /// A subscribed mailbox has new entries or is gone.
    pub const MAILBOX: &str = "mailbox";
    /// A database has gone back in time. Messages may be lost, and their `mid` values are assigned again.
    pub const REWIND: &str = "rewind";
    /// The number of sessions that attend a room has changed.
    pub const VIEWERS: &str = "viewers";
    /// This session may have missed something in a room that it attends, and must reload the newest page.
    pub const LAGGED: &str = "lagged";
    /// This session no longer attends a room.
    pub const ATTENDANCE_ENDED: &str = "attendanceEnded";
}
