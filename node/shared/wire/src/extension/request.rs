//! Requests of command 98.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use super::mailbox::TimMailboxRequest;
use super::{TimKeyBox, TimSessionName};
use crate::wire_struct::wire_struct;

wire_struct! {
    /// A request of command 98. `op` selects the operation, and either `peer` or `room` names its
    /// conversation.
    pub struct TimRequest {
        /// Chosen by the client and repeated in the response.
        required 1 "id" id: i64,
        /// The operation.
        required 2 "op" op: String,
        /// The other account of a direct conversation, or the caller's own.
        optional 3 "peer" peer: String,
        /// A room.
        optional 4 "room" room: String,
        /// `read`, `hide`, `clearHistory`: the newest message covered. `history`: only older messages are
        /// returned. Otherwise the message.
        optional 5 "mid" mid: i64,
        /// The maximum number of items in the page.
        optional 6 "limit" limit: i32,
        /// `conversations`, `invitations`, `receipts`, `reactions`, `mentions` and searches: the token from
        /// the previous response. `putKeys`: the token from `keys`. `keys`: one of its `displaced`.
        /// `joinByLink`, `previewLink`: that from `createLink`.
        optional 7 "token" token: String,
        /// `preferences`: whether the conversation is listed first. `pinMessage`: whether the message is
        /// pinned.
        optional 8 "pinned" pinned: bool,
        /// `preferences`: whether notifications are off.
        optional 9 "muted" muted: bool,
        /// `muteMember`: the member. `removeReaction`: the reaction's author. `stopMessage`: the writer.
        optional 10 "account" account: String,
        /// `muteMember`: the duration in seconds. 0 ends the mute. `createLink`: how long the link is valid.
        optional 11 "seconds" seconds: i64,
        /// `configureRoom`: whether the room rejects messages and new members.
        optional 12 "closed" closed: bool,
        /// `configureRoom`: whether members see only the messages sent since they joined.
        optional 13 "historyHidden" history_hidden: bool,
        /// `upload`: the file name. `findAccount`: the login name. `attend`: the backend's name for the room,
        /// in place of `room`.
        optional 14 "name" name: String,
        /// `upload`: the media type.
        optional 15 "mediaType" media_type: String,
        /// `upload`: the size in bytes.
        optional 16 "size" size: i64,
        /// `removeDevice`: the device ID.
        optional 17 "device" device: String,
        /// `records`: at most 256 accounts. `joinNetwork`: as many contacts, whose hosts restore
        /// conversations. `watchPresence`, `authors`: at most 100.
        optional 18 "accounts" accounts: Vec<String>,
        /// `putKeys`: the signed key record. `joinNetwork`, `leaveNetwork`: the signed host record.
        optional 19 "record" record: Bytes,
        /// `putKeys`: the encrypted vault.
        optional 20 "vault" vault: Bytes,
        /// `putKeys`: whether the record has a new reader, so that every encrypted conversation needs a new
        /// key epoch.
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
        /// `search`, `searchPeople`, `searchRooms`: the words to find. `appendMessage`: the piece.
        optional 35 "text" text: String,
        /// `configureRoom`: whether only the founder and the managers can send.
        optional 36 "announcement" announcement: bool,
        /// `copyAttachment`: the other account of the conversation that the copy is for.
        optional 37 "toPeer" to_peer: String,
        /// `copyAttachment`: the room that the copy is for.
        optional 38 "toRoom" to_room: String,
        /// `startMessage`, `appendMessage`, `finishMessage`, `abortMessage`, `stopMessage`: the `id` of the
        /// streamed message, chosen by its writer.
        optional 39 "messageId" message_id: i64,
        /// `appendMessage`: the length in UTF-8 bytes of the text before this piece. `finishMessage`: that of
        /// the whole text.
        optional 40 "offset" offset: i64,
        /// `startMessage`: the message's `extend`.
        optional 41 "extend" extend: BTreeMap<String, String>,
        /// `findAccount`: the account's domain, if it has one.
        optional 42 "domain" domain: String,
        /// The arguments of a mailbox operation.
        optional 43 "mailbox" mailbox: TimMailboxRequest,
        /// `conversations`: whether hidden conversations are listed too.
        optional 44 "includeHidden" include_hidden: bool,
        /// `configureRoom`: who may mention everyone, `members` or `leaders`.
        optional 45 "mentionEveryone" mention_everyone: String,
        /// `conversations`: whether to skip the conversations of a failed database instead of failing.
        optional 46 "allowPartial" allow_partial: bool,
        /// `report`: `spam`, `harassment`, `violence`, `sexual`, `illegal` or `other`.
        optional 47 "reason" reason: String,
        /// `report`: the reporter's own words, at most 2,000 bytes.
        optional 48 "comment" comment: String,
        /// `report`: the text of an encrypted message that the reporter discloses, at most 16,384 bytes.
        optional 49 "disclosedText" disclosed_text: String,
        /// `conversations`: whether the response may have a `tokenHandle`, and a `tokenSuffix` in place of
        /// its `token`.
        optional 50 "shortToken" short_token: bool,
        /// `report`: the text of a plain message as the reporter saw it, at most 16,384 bytes. It is kept if
        /// the message has been edited or deleted.
        optional 60 "seenText" seen_text: String,
        /// `setUnlisted`: whether searches of the directory omit the caller.
        optional 55 "unlisted" unlisted: bool,
        /// `joinNetwork`: whether the record's other host is a partner that should become the standby.
        optional 61 "withStandby" with_standby: bool,
        /// `joinNetwork`: the `settings` that a former host has returned. A new host applies them.
        optional 62 "settings" settings: String,
        /// `outbox`: at most 64 events that one of the address's hosts has returned, for this host to store.
        optional 70 "events" events: Vec<Bytes>,
        /// `outbox`: only the events after this position are returned.
        optional 71 "position" position: i64,
        /// `preferences`: whether the conversation is marked as unread.
        optional 72 "markedUnread" marked_unread: bool,
        /// `outbox`: the `checkpoint` of the latest response for the same conversation. `read`,
        /// `preferences`, `hide`: the one that followed the original of this request, which then yields to
        /// later changes. An empty one precedes all changes.
        optional 73 "checkpoint" checkpoint: String,
        /// `putKeys`: those of `displaced` whose vaults the new one includes.
        optional 74 "merged" merged: Vec<String>,
        /// `conversations`: whether to list the archived rooms in place of all other conversations.
        optional 80 "archived" archived: bool,
        /// `history`: whether a message with many reactions may list only a few, and have `moreReactions`.
        optional 90 "countReactions" count_reactions: bool,
    }
}

pub mod report {
    //! The limits of the operation `report`.

    /// The values of `TimRequest.reason`.
    pub const REASONS: &[&str] = &["spam", "harassment", "violence", "sexual", "illegal", "other"];
    /// The longest `comment`.
    pub const COMMENT_BYTES_MAX: usize = 2_000;
    /// The longest `disclosedText` or `seenText`, and the most that a report keeps of any message.
    pub const TEXT_BYTES_MAX: usize = 16_384;
}

pub mod op {
    //! Values of `TimRequest.op`.

    /// The writes that are no events, which a device's outbox therefore repeats at its address's other host.
    pub const REPEATED: [&str; 5] = [READ, PREFERENCES, HIDE, CLEAR_HISTORY, REMOVE_DEVICE];

    /// Declares a constant for each operation, and the list of all.
    macro_rules! operations {
        ($($(#[$doc:meta])* $constant:ident = $name:literal;)*) => {
            $($(#[$doc])* pub const $constant: &str = $name;)*

            /// Every operation, in the order in which the error for an unknown one lists them.
            pub const ALL: &[&str] = &[$($constant),*];
        };
    }

    operations! {
        /// Returns the server's `limits` and `push` providers.
        INFO = "info";
        /// Returns the `conversations` that the `token` does not cover, pinned first and then by latest
        /// activity.
        CONVERSATIONS = "conversations";
        /// Returns `messages`, newest first, with their edits and reactions.
        HISTORY = "history";
        /// Advances the caller's read position to `mid`.
        READ = "read";
        /// Returns the read positions of a conversation's members.
        RECEIPTS = "receipts";
        /// Sets `pinned`, `muted` or `markedUnread` for the caller.
        PREFERENCES = "preferences";
        /// Sends a `typing` event to the other members.
        TYPING = "typing";
        /// Stops an `account` from sending to a `room` for `seconds`.
        MUTE_MEMBER = "muteMember";
        /// Sets `closed`, `historyHidden`, `announcement` or `mentionEveryone` of a `room`.
        CONFIGURE_ROOM = "configureRoom";
        /// Returns an `attachment` with the path to `PUT` its content to.
        UPLOAD = "upload";
        /// Returns the `attachment` of the message `mid`, with the path to `GET` its content from.
        DOWNLOAD = "download";
        /// Returns the caller's named `devices`.
        DEVICES = "devices";
        /// Deletes a named `device` and ends its session.
        REMOVE_DEVICE = "removeDevice";
        /// Returns the caller's key record in `records`, its `vault`, and a `token` for `putKeys`.
        KEYS = "keys";
        /// Replaces the caller's `record` and `vault` if they are unchanged since `token`, and returns the
        /// new `token`.
        PUT_KEYS = "putKeys";
        /// Returns the key `records` of `accounts`.
        RECORDS = "records";
        /// Makes a conversation encrypted, which is final.
        ENCRYPT = "encrypt";
        /// Returns a conversation's key `epoch` and `members`, and a room's `founder` and `memberList`.
        CONVERSATION_KEYS = "conversationKeys";
        /// Stores the founder's signed `memberList` of a `room`.
        PUT_MEMBER_LIST = "putMemberList";
        /// Stores the `header` and `boxes` of one of the caller's sessions.
        PUT_GRANTS = "putGrants";
        /// Returns the caller's `grants` for `sessions`, and the `records` of their senders.
        GRANTS = "grants";
        /// Deletes the caller's account.
        DELETE_ACCOUNT = "deleteAccount";
        /// Registers or renews this device for push notifications.
        REGISTER_PUSH = "registerPush";
        /// Deletes this device's push registration.
        UNREGISTER_PUSH = "unregisterPush";
        /// Returns `ice`, the STUN and TURN servers for a call. Its credential is valid until `expiresAt`.
        ICE_SERVERS = "iceServers";
        /// Returns the `network`, with the caller's address if it has one.
        NETWORK = "network";
        /// Returns the hosts of the address or invitation in `peer`.
        FIND_ADDRESS = "findAddress";
        /// Makes this cluster a host of the address in `record`, owned by the caller.
        JOIN_NETWORK = "joinNetwork";
        /// Hands the caller's address over to the remaining host in `record`.
        LEAVE_NETWORK = "leaveNetwork";
        /// Returns a single-use login `token` for the caller's address.
        ADDRESS_TOKEN = "addressToken";
        /// Returns the `messages` that contain the words of `text`, newest first, from one conversation or
        /// from all of the caller's.
        SEARCH = "search";
        /// Removes a conversation from the caller's list until it has a message after `mid`.
        HIDE = "hide";
        /// Hides the messages up to `mid` from the caller, which is final.
        CLEAR_HISTORY = "clearHistory";
        /// Pins or unpins the message `mid` for all members of the conversation.
        PIN_MESSAGE = "pinMessage";
        /// Returns a conversation's pinned `messages`.
        PINS = "pins";
        /// Removes the reaction of an `account` from the message `mid` of a `room`.
        REMOVE_REACTION = "removeReaction";
        /// Joins a `room` that the caller is invited to.
        ACCEPT_INVITATION = "acceptInvitation";
        /// Discards the caller's invitation to a `room`.
        DECLINE_INVITATION = "declineInvitation";
        /// Returns the open `invitations` to a `room`.
        INVITATIONS = "invitations";
        /// Returns a `token` that admits its holders to a `room` until `expiresAt`.
        CREATE_LINK = "createLink";
        /// Invalidates every link to a `room`.
        REVOKE_LINKS = "revokeLinks";
        /// Joins the room of a link's `token`, and returns the `room`.
        JOIN_BY_LINK = "joinByLink";
        /// Returns the `linkPreview` of a link's `token`, without joining its room.
        PREVIEW_LINK = "previewLink";
        /// Returns the `account` whose login name is exactly `name`.
        FIND_ACCOUNT = "findAccount";
        /// Returns a `token` with which the caller's named device can log in until `expiresAt`, or until it
        /// is removed.
        DEVICE_CREDENTIAL = "deviceCredential";
        /// Returns an `attachment` for `toPeer` or `toRoom` that has the content of the message `mid` and
        /// needs no upload.
        COPY_ATTACHMENT = "copyAttachment";
        /// Starts the streamed message `messageId` in a conversation.
        START_MESSAGE = "startMessage";
        /// Adds `text` at `offset` to the streamed message `messageId`. With the request `id` 0, only an
        /// error gets a response.
        APPEND_MESSAGE = "appendMessage";
        /// Stores the streamed message `messageId`, and returns its `mid`.
        FINISH_MESSAGE = "finishMessage";
        /// Stores the text so far of the caller's streamed message `messageId` as incomplete, and returns its
        /// `mid` if there is any.
        ABORT_MESSAGE = "abortMessage";
        /// Ends the streamed message `messageId` that an `account` is writing to a conversation of the
        /// caller.
        STOP_MESSAGE = "stopMessage";
        /// Returns `mailboxTokens` for the `blinded` IDs. The only mailbox operation that needs a login.
        MAILBOX_TOKENS = "mailboxTokens";
        /// Returns `mailboxInfo`, and dedicates a connection without a login to mailboxes.
        MAILBOX_INFO = "mailboxInfo";
        /// Creates a mailbox with a `token`.
        CREATE_MAILBOX = "createMailbox";
        /// Appends `data` to a mailbox.
        PUT = "put";
        /// Returns the `mailbox` with its entries after `position`.
        FETCH = "fetch";
        /// Deletes a mailbox's entries up to `position`.
        TRIM = "trim";
        /// Deletes a mailbox, which is final.
        DELETE_MAILBOX = "deleteMailbox";
        /// Reports the message `mid`, or without it the `peer` or the `room`, to the administrators.
        REPORT = "report";
        /// Returns the settings of the `directory` for the caller.
        DIRECTORY = "directory";
        /// Sets whether the caller is `unlisted`, and returns the settings of the `directory`.
        SET_UNLISTED = "setUnlisted";
        /// Returns the `people` whose display names have words that start with those of `text`.
        SEARCH_PEOPLE = "searchPeople";
        /// Returns the `openRooms` whose topics have words that start with those of `text`.
        SEARCH_ROOMS = "searchRooms";
        /// Returns the `network`, the `settings` of the caller's address and, if that has a standby, a
        /// `token` with which the caller's named device can log in there.
        STANDBY_CREDENTIAL = "standbyCredential";
        /// Creates the caller's continuation of a `room` across clusters, and returns it as `room`. The
        /// caller can add the earlier room's members to it without friendship.
        CONTINUE_ROOM = "continueRoom";
        /// Sends this session the presence of the colleagues in `accounts`, and its changes for two minutes.
        /// It replaces the session's earlier list.
        WATCH_PRESENCE = "watchPresence";
        /// Stores `events`, and returns as `outbox` the caller's writes that its address's other host lacks.
        OUTBOX = "outbox";
        /// Returns the `messages` that mention the caller, newest first, from one conversation or from all.
        MENTIONS = "mentions";
        /// Limits this session's `typing` and `read` events of other accounts to direct conversations and
        /// the `room`, if there is one.
        WATCH = "watch";
        /// Returns a page of the `reactions` to the message `mid`.
        REACTIONS = "reactions";
        /// Subscribes this session to a `room` with an audience, and returns it as `attended`.
        ATTEND = "attend";
        /// Ends this session's subscription to a `room`.
        STOP_ATTENDING = "stopAttending";
        /// Returns the `authors` among `accounts` of a `room` that this session attends.
        AUTHORS = "authors";
    }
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
