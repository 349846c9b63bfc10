//! Command 98: the requests, responses and events that TimCluster adds to the tim protocol.
//!
//! The number is not a [`Command`](crate::Command), which lists the commands of upstream tim. A client
//! receives this command only as a result of its own request, or after it has set [`login::EXTENSIONS`].

pub mod audience;
mod directory;
mod encryption;
mod fetch;
pub mod mailbox;
mod needle;
mod network;
mod request;
mod response;

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::{Encoding, WireStruct as _};

pub use audience::{TimAttendedRoom, TimAuthor};
pub use directory::{TimDirectory, TimOpenRoom, TimPerson};
pub use encryption::{TimGrant, TimKeyBox, TimKeyRecord, TimSessionName};
pub use fetch::TimFetch;
pub use needle::Needle;
pub use network::{TimHost, TimNetwork, TimOutbox, TimOutboxEvent, hosting, standby};
pub use request::{TimRequest, op, report};
pub use response::{
    TimAttachment, TimConversation, TimDevice, TimEvent, TimHistoryItem, TimIce, TimIceServer, TimInvitation,
    TimLimits, TimLinkPreview, TimMention, TimPush, TimReaction, TimReactionCount, TimReceipt, TimResponse,
    contact, event,
};

/// The command number.
pub const COMMAND: u8 = 98;

/// Builds the frame that carries a response or an event.
#[must_use]
pub fn response_frame(response: &TimResponse, encoding: Encoding) -> Bytes {
    let payload = response.encode_payload(encoding);
    let mut frame = BytesMut::with_capacity(1 + payload.len());
    frame.put_u8(COMMAND);
    frame.put_slice(&payload);
    frame.freeze()
}

/// `TimAck.n` of a forced logout, if another device or an administrator has removed the session's device.
pub const DEVICE_REMOVED: &str = "deviceRemoved";

pub mod login {
    //! Keys of `TimAuth.extend`.

    /// With the value `1`, the session receives edits, reactions and events.
    pub const EXTENSIONS: &str = "tim.extensions";
    /// With the value `1`, one `read` event may carry the positions of several members. It has no effect
    /// without [`EXTENSIONS`].
    pub const BATCHED_READS: &str = "tim.batchedReads";
    /// A stable device ID of 1 to 64 bytes. The device gets its own delivery cursor.
    pub const DEVICE: &str = "tim.device";
    /// With the value `1`, the device stores messages. It confirms every delivery itself, and its
    /// conversation list has `revision` and `expiredMid`. It needs [`EXTENSIONS`] and [`DEVICE`].
    pub const STORE: &str = "tim.store";
    /// With the value `1`, a [`GAP`](super::message::GAP) replaces all but the end of a long backlog. It has
    /// no effect without [`EXTENSIONS`].
    pub const GAPS: &str = "tim.gaps";
    /// The `token` from `deviceCredential`, in place of a name and password. It needs the same [`DEVICE`].
    pub const CREDENTIAL: &str = "tim.credential";
    /// The start of a [`CREDENTIAL`] for an address's standby.
    pub const STANDBY_PREFIX: &str = "tim-standby-";
    /// With the value `1`, the [`DEVICE`] has data from an earlier login. The login then fails with
    /// `TIM-P260` if another device or an administrator has removed it since.
    pub const RETURNING: &str = "tim.returning";
    /// In a token request: empty to get a challenge, or the proof that an address's recovery key has signed
    /// it. The response to a proof is a [`CREDENTIAL`] for the [`DEVICE`].
    pub const KEY_LOGIN: &str = "tim.keyLogin";
    /// In a registration: the invitation code, if the server needs one.
    pub const INVITATION_CODE: &str = "tim.invitationCode";
}

pub mod profile {
    //! Additions to `TimUserBean`.

    /// Key of `extend`, set by the server: the account has been deleted. Only sessions with
    /// [`EXTENSIONS`](super::login::EXTENSIONS) receive it.
    pub const DELETED: &str = "tim.deleted";
    /// Key of `extend`, set by the server: the person's handle at a sign-on provider, such as an email
    /// address.
    pub const HANDLE: &str = "tim.handle";
    /// Key of `extend`, set by the server: the name comes from a sign-on provider, and cannot be changed.
    pub const NAME_LOCKED: &str = "tim.nameLocked";
    /// Key of `extend`, set by the server: the person has lost access to the account.
    pub const DEACTIVATED: &str = "tim.deactivated";
    /// Key of `extend`, set by the server: the name under which a backend has declared the account.
    pub const DECLARED_NAME: &str = "tim.declaredName";
}

pub mod room {
    //! Additions to `TimRoomBean`.

    /// Key of `extend`: who may mention [everyone](super::message::EVERYONE). An update without it keeps its
    /// value.
    pub const MENTION_EVERYONE: &str = "tim.mention_everyone";
    /// The default value of [`MENTION_EVERYONE`].
    pub const MEMBERS: &str = "members";
    /// The value of [`MENTION_EVERYONE`] for the founder and the managers.
    pub const LEADERS: &str = "leaders";
}

pub mod message {
    //! Additions to `TimMessage`.

    /// `odType`: replaces the content of the sender's message `mid`.
    pub const EDIT: i8 = 20;
    /// `odType`: sets the sender's reaction to the message `mid` to `dataString`. An empty one removes it.
    pub const REACTION: i8 = 21;
    /// `odType`, from the server only: messages and changes to messages were left out of this conversation.
    /// History has the result.
    pub const GAP: i8 = 22;
    /// The maximum length of a reaction in bytes.
    pub const REACTION_BYTES_MAX: usize = 64;

    /// Key of `extend`: the key epoch of an encrypted message, whose ciphertext is `dataBinary`.
    pub const KEY_EPOCH: &str = "e2";
    /// The `dataString` of an encrypted message, edit or reaction.
    pub const ENCRYPTED_PLACEHOLDER: &str = "[Encrypted message]";

    /// Key of `extend`: the decimal `mid` of the message that this one replies to.
    pub const REPLY_TO: &str = "tim.reply_to";
    /// Key of `extend`, set by the server: this edit has no content because the room hides its history. Read
    /// the message from history.
    pub const CONTENT_WITHHELD: &str = "tim.content_withheld";
    /// Key in `extend` of a message that was truncated for a client with small buffers. Its value is the
    /// original size in bytes.
    pub const TRUNCATED: &str = "tim.truncated";
    /// Key of `extend`: the IDs of the mentioned accounts separated by commas, or [`EVERYONE`].
    pub const MENTIONS: &str = "tim.mentions";
    /// Key of an edit's `extend`: the accounts that it mentions besides the message's [`MENTIONS`], in the
    /// same format. Each edit replaces it.
    pub const ADDED_MENTIONS: &str = "tim.added_mentions";
    /// The value of [`MENTIONS`] that mentions all members of a room.
    pub const EVERYONE: &str = "*";
    /// Key of `extend`: with the value `1`, the sender has copied this message from another conversation.
    pub const FORWARDED: &str = "tim.forwarded";
    /// Key of `extend`: with the value `1`, the sender allows the recipient to burn this direct message.
    pub const BURNABLE: &str = "tim.burnable";
    /// Key of `extend`, set by the server: the writer of this streamed message stopped before it had
    /// finished.
    pub const INCOMPLETE: &str = "tim.incomplete";
    /// Key of `extend`, set by the server: with the value `1`, the sender is a bot. A bot's profile has the
    /// same entry.
    pub const BOT: &str = "tim.bot";
    /// The sender of a message of the backend. No account has this ID, so it has no profile.
    pub const BACKEND: &str = "|system";
    /// Key of `extend`, set by the server in a message of the backend: the account to display as its author.
    pub const DISPLAYED_AUTHOR: &str = "tim.from";
    /// Key of `extend`, set by the server in a message of the backend: with the value `1`, it is never
    /// unread.
    pub const SILENT: &str = "tim.silent";
    /// Key of `extend`, set by the server in a message of the backend: the only member who can read it.
    pub const VISIBLE_TO: &str = "tim.visible_to";
    /// Key of `extend`, set by the server in history: the other `mid`s under which this encrypted message was
    /// edited or reacted to, separated by commas. A message that was sent to two hosts has two.
    pub const TWIN_MIDS: &str = "tim.twin_mids";
    /// Key of `extend`: the ID of an uploaded attachment.
    pub const ATTACHMENT: &str = "tim.attachment";
    /// Key of `extend`, set by the server: the attachment's file name.
    pub const ATTACHMENT_NAME: &str = "tim.attachment_name";
    /// Key of `extend`, set by the server: the attachment's media type, as its uploader declared it.
    pub const ATTACHMENT_TYPE: &str = "tim.attachment_type";
    /// Key of `extend`, set by the server: the attachment's decimal size in bytes.
    pub const ATTACHMENT_SIZE: &str = "tim.attachment_size";

    /// Key of `extend`: a call's signal or record, as JSON. It does not start with `tim.`, because an edit
    /// must replace it.
    pub const CALL: &str = "timcluster.call";
    /// Key of `extend`: with the value `1`, the message invites to a call that still rings. It stays readable
    /// in an encrypted conversation, so that the server wakes the recipient's devices promptly.
    pub const RING: &str = "timcluster.ring";
}
