//! Every path on which a user's content reaches other users, and what stops it.
//!
//! Each operation and command names its path here, so a new one does not compile without a decision. The
//! reference model tries each path after each [`Ending`] on a real node, and `docs/reference/access.md` shows
//! the table.

use Ending::{Ban, Block, Closing, Mute, Removal};
use Hook::{NoText, OwnSetting, Seen, Unseen};
use tim_wire::Command;

/// A way in which a user's right to write ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Mute,
    /// An administrator closes the room. A leader's closing leaves the leaders their pins, details, member
    /// list and notes, because any of them can undo it.
    Closing,
    Removal,
    /// The room bans the user.
    Ban,
    /// The only recipient blocks the user.
    Block,
}

impl Ending {
    pub const ALL: &[Self] = &[Mute, Closing, Removal, Ban, Block];
}

/// Whether the send hook reads a path's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hook {
    Seen,
    /// The user chooses no text.
    NoText,
    /// While a hook is configured, the path needs `accounts.allow_unmoderated_messages`.
    Unseen,
    /// The hook does not read it, and this key or section turns the path on and off.
    OwnSetting(&'static str),
}

/// The rules of one path.
#[derive(Debug, Clone, Copy)]
pub struct Rules {
    pub name: &'static str,
    /// A room's endings apply to the room, and to a direct conversation that only this room allows.
    pub stopped_by: &'static [Ending],
    pub hook: Hook,
}

macro_rules! write_paths {
    ($($path:ident: $name:literal, $stopped_by:expr, $hook:expr;)*) => {
        /// A path on which a user's content reaches other users.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum WritePath {
            $($path,)*
        }

        impl WritePath {
            pub const ALL: &[Self] = &[$(Self::$path,)*];

            pub fn rules(self) -> Rules {
                match self {
                    $(Self::$path => Rules { name: $name, stopped_by: $stopped_by, hook: $hook },)*
                }
            }
        }
    };
}

const ENCRYPTION: Hook = OwnSetting("accounts.allow_encryption");

// Only a founder signs a member list, and no founder is removed or banned. A removed member may ask to join
// again, like any outsider.
write_paths! {
    Message: "message", Ending::ALL, Seen;
    Signal: "application message or call signal", Ending::ALL, Seen;
    Edit: "edit", Ending::ALL, Seen;
    Reaction: "reaction", Ending::ALL, Seen;
    Streamed: "streamed message", Ending::ALL, Seen;
    Transient: "transient message or big data", Ending::ALL, Unseen;
    Typing: "typing", Ending::ALL, NoText;
    Upload: "attachment", Ending::ALL, OwnSetting("attachments");
    Forward: "forwarded attachment", Ending::ALL, OwnSetting("attachments");
    Pin: "pin", Ending::ALL, NoText;
    Grants: "keys of an encrypted conversation", Ending::ALL, ENCRYPTION;
    MemberList: "signed member list", &[Mute, Closing], ENCRYPTION;
    RoomDetails: "topic and other details of a room", &[Mute, Closing, Removal, Ban], Seen;
    MembershipNote: "note with an invitation, rejection or removal", Ending::ALL, Seen;
    JoinNote: "note with a join request", &[Mute, Closing, Ban, Block], Seen;
    FriendNote: "note with a friend request", &[Block], Seen;
    PresenceText: "text of a presence", &[Block], Seen;
    Profile: "profile", &[], OwnSetting("accounts.editable_profile_fields");
    KeyRecord: "public keys", &[], ENCRYPTION;
    LiveStream: "data of a virtual room", &[], OwnSetting("sessions.commands_off");
    Mailbox: "message to a private contact", &[], OwnSetting("mailboxes.enabled");
}

impl WritePath {
    /// Returns the commands of upstream tim that have this path.
    pub fn commands(self) -> impl Iterator<Item = Command> {
        let all = Command::ALL.into_iter();
        all.filter(move |command| Self::of_command(*command).contains(&self))
    }

    fn of_command(command: Command) -> &'static [Self] {
        match command {
            // The field `odType` selects the operation, whichever of these frames carries it.
            Command::Message | Command::RevokeMessage | Command::BurnMessage => &[
                Self::Message,
                Self::Signal,
                Self::Edit,
                Self::Reaction,
                Self::Transient,
            ],
            Command::BigString | Command::BigBinary => &[Self::Transient],
            Command::Presence | Command::BroadcastPresence => &[Self::PresenceText],
            Command::Business => &[
                Self::RoomDetails,
                Self::MembershipNote,
                Self::JoinNote,
                Self::FriendNote,
            ],
            Command::Nodes => &[Self::RoomDetails, Self::Profile],
            Command::Stream | Command::BigBinaryStream => &[Self::LiveStream],
            Command::Ack
            | Command::Ping
            | Command::Register
            | Command::Token
            | Command::Auth
            | Command::OfflineMessages
            | Command::OfflineEnd
            | Command::Logout
            | Command::PullMessages
            | Command::VirtualRoom => &[],
        }
    }
}
