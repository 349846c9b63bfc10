//! Requests of command 98.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use super::mailbox::TimMailboxRequest;
use super::{TimKeyBox, TimSessionName};
use crate::wire_struct::wire_struct;

wire_struct! {
    /// A request of command 98. `op` selects the operation, and either `peer` or `room` names its conversation.
    pub struct TimRequest {
        /// Chosen by the client and repeated in the response.
        required 1 "id" id: i64,
        /// The operation.
        required 2 "op" op: String,
        /// The other account of a direct conversation, or the caller's own.
        optional 3 "peer" peer: String,
        /// A room.
        optional 4 "room" room: String,
        /// `read`, `hide`, `clearHistory`: the newest message covered. `history`: only older messages are returned. Otherwise the message.
        optional 5 "mid" mid: i64,
        /// The maximum number of items in the page.
        optional 6 "limit" limit: i32,
        /// `conversations`, `receipts`, `search`: the token from the previous response. `putKeys`: the token from `keys`.
        /// `joinByLink`: the token from `createLink`.
        optional 7 "token" token: String,
        /// `preferences`: whether the conversation is listed first. `pinMessage`: whether the message is pinned.
        optional 8 "pinned" pinned: bool,
        /// `preferences`: whether notifications are off.
        optional 9 "muted" muted: bool,
        /// `muteMember`: the member. `removeReaction`: the reaction's author.
        optional 10 "account" account: String,
        /// `muteMember`: the duration in seconds. 0 ends the mute. `createLink`: how long the link is valid.
        optional 11 "seconds" seconds: i64,
        /// `configureRoom`: whether the room rejects messages and new members.
        optional 12 "closed" closed: bool,
        /// `configureRoom`: whether members see only the messages sent since they joined.
        optional 13 "historyHidden" history_hidden: bool,
        /// `upload`: the file name. `findAccount`: the login name.
        optional 14 "name" name: String,
        /// `upload`: the media type.
        optional 15 "mediaType" media_type: String,
        /// `upload`: the size in bytes.
        optional 16 "size" size: i64,
        /// `removeDevice`: the device ID.
        optional 17 "device" device: String,
        /// `records`: at most 256 accounts. `joinNetwork`: as many contacts, whose hosts restore conversations.
        optional 18 "accounts" accounts: Vec<String>,
        /// `putKeys`: the signed key record. `joinNetwork`, `leaveNetwork`: the signed host record.
        optional 19 "record" record: Bytes,
        /// `putKeys`: the encrypted vault.
        optional 20 "vault" vault: Bytes,
        /// `putKeys`: whether the record has a new reader, so that every encrypted conversation needs a new key epoch.
        optional 21 "rekey" rekey: bool,
        /// `putGrants`, `putMemberList`: the key epoch from `conversationKeys`.
        optional 22 "epoch" epoch: String,
        /// `putGrants`: the ID of the Megolm session.
        optional 23 "session" session: String,
        /// `putGrants`: the session's signed header.
        optional 24 "header" header: Bytes,
        /// `putGrants`: the session key for each of at most 256 accounts.
        optional 25 "boxes" boxes: Vec<TimKeyBox>,
        /// `grants`: at most 100 sessions.
        optional 26 "sessions" sessions: Vec<TimSessionName>,
        /// `putMemberList`: the signed list.
        optional 27 "memberList" member_list: Bytes,
        /// `putMemberList`: its version. The highest is kept.
        optional 28 "version" version: i64,
        /// `registerPush`: `web`, `apns` or `fcm`.
        optional 29 "provider" provider: String,
        /// `registerPush`: the Web Push endpoint, the APNs device token or the FCM registration.
        optional 30 "address" address: String,
        /// `deleteAccount`: the password, or a JSON Web Token if the account logs in with one.
        optional 31 "password" password: String,
        /// `joinNetwork`: the master key's signature over this cluster and the caller's account.
        optional 32 "proof" proof: Bytes,
        /// `joinNetwork`: at most 256 rooms to restore from other members' hosts.
        optional 33 "rooms" rooms: Vec<String>,
        /// `history`: only newer messages are returned, oldest first. 0 starts at the beginning.
        optional 34 "after" after: i64,
        /// `search`: the substring to find. `appendMessage`: the piece.
        optional 35 "text" text: String,
        /// `configureRoom`: whether only the founder and the managers can send.
        optional 36 "announcement" announcement: bool,
        /// `copyAttachment`: the other account of the conversation that the copy is for.
        optional 37 "toPeer" to_peer: String,
        /// `copyAttachment`: the room that the copy is for.
        optional 38 "toRoom" to_room: String,
        /// `startMessage`, `appendMessage`, `finishMessage`: the `id` of the streamed message, chosen by the client.
        optional 39 "messageId" message_id: i64,
        /// `appendMessage`: the length in UTF-8 bytes of the text before this piece. `finishMessage`: that of the whole text.
        optional 40 "offset" offset: i64,
        /// `startMessage`: the message's `extend`.
        optional 41 "extend" extend: BTreeMap<String, String>,
        /// `findAccount`: the account's domain, if it has one.
        optional 42 "domain" domain: String,
        /// The arguments of a mailbox operation.
        optional 43 "mailbox" mailbox: TimMailboxRequest,
        /// `conversations`: whether hidden conversations are listed too.
        optional 44 "includeHidden" include_hidden: bool,
    }
}

pub mod op {
    //! Values of `TimRequest.op`.

    /// Returns the server's `limits` and `push` providers.
    pub const INFO: &str = "info";
    /// Returns the `conversations` that the `token` does not cover, pinned first and then by latest activity.
    pub const CONVERSATIONS: &str = "conversations";
    /// Returns `messages`, newest first, with their edits and reactions.
    pub const HISTORY: &str = "history";
    /// Advances the caller's read position to `mid`.
    pub const READ: &str = "read";
    /// Returns the read positions of a conversation's members.
    pub const RECEIPTS: &str = "receipts";
    /// Sets `pinned` or `muted` for the caller.
    pub const PREFERENCES: &str = "preferences";
    /// Sends a `typing` event to the other members.
    pub const TYPING: &str = "typing";
    /// Stops an `account` from sending to a `room` for `seconds`.
    pub const MUTE_MEMBER: &str = "muteMember";
    /// Sets `closed`, `historyHidden` or `announcement` of a `room`.
    pub const CONFIGURE_ROOM: &str = "configureRoom";
    /// Returns an `attachment` with the path to `PUT` its content to.
    pub const UPLOAD: &str = "upload";
    /// Returns the `attachment` of the message `mid`, with the path to `GET` its content from.
    pub const DOWNLOAD: &str = "download";
    /// Returns the caller's named `devices`.
    pub const DEVICES: &str = "devices";
    /// Deletes a named `device` and ends its session.
    pub const REMOVE_DEVICE: &str = "removeDevice";
    /// Returns the caller's key record in `records`, its `vault`, and a `token` for `putKeys`.
    pub const KEYS: &str = "keys";
    /// Replaces the caller's `record` and `vault` if they are unchanged since `token`, and returns the new `token`.
    pub const PUT_KEYS: &str = "putKeys";
    /// Returns the key `records` of `accounts`.
    pub const RECORDS: &str = "records";
    /// Makes a conversation encrypted, which is final.
    pub const ENCRYPT: &str = "encrypt";
    /// Returns a conversation's key `epoch` and `members`, and a room's `founder` and `memberList`.
    pub const CONVERSATION_KEYS: &str = "conversationKeys";
    /// Stores the founder's signed `memberList` of a `room`.
    pub const PUT_MEMBER_LIST: &str = "putMemberList";
    /// Stores the `header` and `boxes` of one of the caller's sessions.
    pub const PUT_GRANTS: &str = "putGrants";
    /// Returns the caller's `grants` for `sessions`, and the `records` of their senders.
    pub const GRANTS: &str = "grants";
    /// Registers or renews this device for push notifications.
    pub const REGISTER_PUSH: &str = "registerPush";
    /// Deletes this device's push registration.
    pub const UNREGISTER_PUSH: &str = "unregisterPush";
    /// Deletes the caller's account.
    pub const DELETE_ACCOUNT: &str = "deleteAccount";
    /// Returns the `network`, with the caller's address if it has one.
    pub const NETWORK: &str = "network";
    /// Returns the hosts of the address or invitation in `peer`.
    pub const FIND_ADDRESS: &str = "findAddress";
    /// Makes this cluster a host of the address in `record`, owned by the caller.
    pub const JOIN_NETWORK: &str = "joinNetwork";
    /// Hands the caller's address over to the remaining host in `record`.
    pub const LEAVE_NETWORK: &str = "leaveNetwork";
    /// Returns a single-use login `token` for the caller's address.
    pub const ADDRESS_TOKEN: &str = "addressToken";
    /// Returns the `messages` that contain `text`, newest first, from one conversation or from all of the caller's.
    pub const SEARCH: &str = "search";
    /// Removes a conversation from the caller's list until it has a message after `mid`.
    pub const HIDE: &str = "hide";
    /// Hides the messages up to `mid` from the caller, which is final.
    pub const CLEAR_HISTORY: &str = "clearHistory";
    /// Pins or unpins the message `mid` for all members of the conversation.
    pub const PIN_MESSAGE: &str = "pinMessage";
    /// Returns a conversation's pinned `messages`.
    pub const PINS: &str = "pins";
    /// Removes the reaction of an `account` from the message `mid` of a `room`.
    pub const REMOVE_REACTION: &str = "removeReaction";
    /// Joins a `room` that the caller is invited to.
    pub const ACCEPT_INVITATION: &str = "acceptInvitation";
    /// Discards the caller's invitation to a `room`.
    pub const DECLINE_INVITATION: &str = "declineInvitation";
    /// Returns a `token` that admits its holders to a `room` until `expiresAt`.
    pub const CREATE_LINK: &str = "createLink";
    /// Invalidates every link to a `room`.
    pub const REVOKE_LINKS: &str = "revokeLinks";
    /// Joins the room of a link's `token`, and returns the `room`.
    pub const JOIN_BY_LINK: &str = "joinByLink";
    /// Returns the `account` whose login name is exactly `name`.
    pub const FIND_ACCOUNT: &str = "findAccount";
    /// Returns a `token` with which the caller's named device can log in until `expiresAt`, or until it is removed.
    pub const DEVICE_CREDENTIAL: &str = "deviceCredential";
    /// Returns an `attachment` for `toPeer` or `toRoom` that has the content of the message `mid` and needs no upload.
    pub const COPY_ATTACHMENT: &str = "copyAttachment";
    /// Starts the streamed message `messageId` in a conversation.
    pub const START_MESSAGE: &str = "startMessage";
    /// Adds `text` at `offset` to the streamed message `messageId`. With the request `id` 0, only an error gets a response.
    pub const APPEND_MESSAGE: &str = "appendMessage";
    /// Stores the streamed message `messageId`, and returns its `mid`.
    pub const FINISH_MESSAGE: &str = "finishMessage";
    /// Returns `mailboxTokens` for the `blinded` IDs. The only mailbox operation that needs a login.
    pub const MAILBOX_TOKENS: &str = "mailboxTokens";
    /// Returns `mailboxInfo`, and dedicates a connection without a login to mailboxes.
    pub const MAILBOX_INFO: &str = "mailboxInfo";
    /// Creates a mailbox with a `token`.
    pub const CREATE_MAILBOX: &str = "createMailbox";
    /// Appends `data` to a mailbox.
    pub const PUT: &str = "put";
    /// Returns the `mailbox` with its entries after `position`.
    pub const FETCH: &str = "fetch";
    /// Deletes a mailbox's entries up to `position`.
    pub const TRIM: &str = "trim";
    /// Deletes a mailbox, which is final.
    pub const DELETE_MAILBOX: &str = "deleteMailbox";
}

/// Omits every field that names an account or holds users' text.
impl fmt::Debug for TimRequest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("TimRequest")
            .field("id", &self.id)
            .field("mid", &self.mid)
            .finish_non_exhaustive()
    }
}
