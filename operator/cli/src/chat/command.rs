//! Parses slash commands. A line that begins with two slashes is text that begins with one.

/// Number of messages that `/history` shows by default.
const HISTORY_DEFAULT: u32 = 10;
/// Maximum number of messages that `/history` shows.
pub(super) const HISTORY_MAX: u32 = 100;

const ROOM_USAGE: &str = "/room new [--open|--encrypt] TOPIC, join ID, decline ID, add ACCOUNT, remove ACCOUNT, continue, leave, or list";

/// The lines of `/help`.
pub(super) const HELP: [&str; 29] = [
    "/back [NUMBER]        revoke one of your messages (default: the last one)",
    "/burn NUMBER          erase a received message on both sides, if its sender has marked it as burnable",
    "/history [COUNT]      show recent messages in this conversation (default: 10, at most 100)",
    "/archive [ID]         list the imported conversations, or show one's last 100 messages",
    "/friends              list your friends",
    "/requests             list the open friend requests and room invitations",
    "/chat ACCOUNT         chat with an account; this sends a friend request, or accepts one",
    "/decline ACCOUNT      decline a friend request, or withdraw yours and discard the waiting lines",
    "/block [ACCOUNT]      block an account",
    "/unblock ACCOUNT      remove a block",
    "/name [ACCOUNT] NAME  name a contact or room, for your devices only; the name - removes it",
    "/name                 list those names",
    "/status TEXT          send your status to online friends, for example: /status at lunch",
    "/room new TOPIC       create a private room and switch to it; --open lets anyone join, --encrypt encrypts it",
    "/room join ID         join a room and switch to it; /room alone returns to the direct chat",
    "/room decline ID      decline an invitation to a room; /room join ID accepts it",
    "/room add ACCOUNT     add an account to the current room",
    "/room remove ACCOUNT  remove an account from the current room",
    "/room continue        found a new room with the members of the current one, which spans clusters",
    "/room leave | list    leave the current room, or list your rooms",
    "/verify [ACCOUNT]     show your fingerprint and the contact's",
    "/verified [ACCOUNT]   record that you have compared the fingerprints",
    "/accept [ACCOUNT]     accept a contact's changed identity",
    "/devices              list the devices that can read your encrypted messages",
    "/devices remove N     remove one; needs the recovery key",
    "/password             change your password",
    "/delete-account       delete your account and the messages that you sent",
    "/quit                 exit",
    "//TEXT                send a message that starts with a slash",
];

/// A typed line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Line {
    /// A message to send.
    Text(String),
    /// Revoke a message, by default the last one.
    Back(Option<i64>),
    /// Burn a message.
    Burn(i64),
    /// Show this many messages.
    History(u32),
    /// List the imported conversations, or show one.
    Archive(Option<String>),
    /// Manage encryption keys.
    Keys(KeysLine),
    /// List or change private names.
    Name(NameLine),
    Password,
    DeleteAccount,
    /// List the friends.
    Friends,
    /// Manage requests and blocks, or change the peer.
    Contact(ContactLine),
    Room(RoomLine),
    /// Send a status to all friends.
    Status(String),
    Help,
    Quit,
    /// An invalid command, with the error message.
    Wrong(String),
}

impl Line {
    /// Whether the line applies to the peer.
    pub(super) fn needs_peer(&self, is_in_room: bool) -> bool {
        match self {
            Self::Text(_) | Self::Back(_) | Self::Burn(_) | Self::History(_) => !is_in_room,
            Self::Keys(KeysLine::Verify(None) | KeysLine::Verified(None) | KeysLine::Accept(None))
            | Self::Name(NameLine::Set { account: None, .. })
            | Self::Contact(ContactLine::Block(None))
            | Self::Room(RoomLine::Back) => true,
            _ => false,
        }
    }

    /// Returns whether the line sends to or changes the current room or peer.
    pub(super) fn acts_on_conversation(&self) -> bool {
        match self {
            Self::Room(line) => matches!(
                line,
                RoomLine::Add(_) | RoomLine::Remove(_) | RoomLine::Continue | RoomLine::Leave
            ),
            Self::History(_) => false,
            _ => self.needs_peer(false),
        }
    }
}

/// A command about another account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ContactLine {
    Requests,
    Chat(String),
    Decline(String),
    /// Without an account it applies to the peer.
    Block(Option<String>),
    Unblock(String),
}

/// A command that needs encryption keys. Without an account it applies to the peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum KeysLine {
    /// Show the fingerprints.
    Verify(Option<String>),
    /// Mark the shown fingerprint as verified.
    Verified(Option<String>),
    /// Accept the shown fingerprint in place of the pinned one.
    Accept(Option<String>),
    Devices,
    /// Remove the device with this number in the list.
    RemoveDevice(i64),
}

/// A `/name` command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NameLine {
    List,
    /// Without an account it applies to the peer. An empty name removes the current one.
    Set {
        account: Option<String>,
        name: String,
    },
}

/// A `/room` command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RoomLine {
    /// Create a private room with this topic.
    New(String),
    /// Create a room with this topic that any account can join.
    NewOpen(String),
    /// Create an encrypted room with this topic.
    NewEncrypted(String),
    /// Remove this account.
    Remove(String),
    /// Join this room and switch to it.
    Join(String),
    /// Decline the invitation to this room.
    Decline(String),
    /// Add this account.
    Add(String),
    /// Continue the current room in a new one, and switch to it.
    Continue,
    /// Leave the current room.
    Leave,
    /// List the user's rooms.
    List,
    /// Return to the chat with the peer.
    Back,
}

/// Parses a typed line.
pub(super) fn read(line: &str) -> Line {
    let Some(command) = line.strip_prefix('/') else {
        return Line::Text(line.to_owned());
    };
    if command.starts_with('/') {
        return Line::Text(command.to_owned());
    }
    let (verb, rest) = command
        .split_once(char::is_whitespace)
        .map_or((command, ""), |(verb, rest)| (verb, rest.trim()));
    if rest.split_whitespace().any(tim_client::private::is_invitation) {
        return Line::Wrong("accept a private invitation with tim chat --private".to_owned());
    }
    let argument = (!rest.is_empty()).then(|| rest.to_owned());
    match (verb, rest) {
        ("back", "") => Line::Back(None),
        ("back", number) => with_number(number, "/back 12", |number| Line::Back(Some(number))),
        ("burn", number) => with_number(number, "/burn 12", Line::Burn),
        ("history", "") => Line::History(HISTORY_DEFAULT),
        ("history", count) => with_number(count, "/history 20", |count| {
            Line::History(u32::try_from(count).unwrap_or(HISTORY_MAX).min(HISTORY_MAX))
        }),
        ("archive", _) => Line::Archive(argument),
        ("verify", _) => Line::Keys(KeysLine::Verify(argument)),
        ("verified", _) => Line::Keys(KeysLine::Verified(argument)),
        ("accept", _) => Line::Keys(KeysLine::Accept(argument)),
        ("devices", "") => Line::Keys(KeysLine::Devices),
        ("devices", rest) => {
            let number = rest.strip_prefix("remove").unwrap_or_default().trim();
            with_number(number, "/devices remove 2", |number| {
                Line::Keys(KeysLine::RemoveDevice(number))
            })
        }
        ("name", rest) => Line::Name(name(rest)),
        ("password", "") => Line::Password,
        ("delete-account", "") => Line::DeleteAccount,
        ("friends", "") => Line::Friends,
        ("requests", "") => Line::Contact(ContactLine::Requests),
        ("block", _) => Line::Contact(ContactLine::Block(argument)),
        ("chat" | "decline" | "unblock", "") => {
            Line::Wrong(format!("/{verb} requires an account, for example: /{verb} bob"))
        }
        ("chat", account) => Line::Contact(ContactLine::Chat(account.to_owned())),
        ("decline", account) => Line::Contact(ContactLine::Decline(account.to_owned())),
        ("unblock", account) => Line::Contact(ContactLine::Unblock(account.to_owned())),
        ("room", rest) => room(rest),
        ("status", "") => Line::Wrong("/status requires text, for example: /status at lunch".to_owned()),
        ("status", text) => Line::Status(text.to_owned()),
        ("help", _) => Line::Help,
        ("quit", "") => Line::Quit,
        _ => Line::Wrong(format!(
            "unknown command /{verb}; see /help, or use // to send a leading slash"
        )),
    }
}

fn name(rest: &str) -> NameLine {
    let (account, name) = match rest.split_once(char::is_whitespace) {
        Some((account, name)) => (Some(account.to_owned()), name.trim()),
        None if rest.is_empty() => return NameLine::List,
        None => (None, rest),
    };
    let name = if name == "-" { "" } else { name }.to_owned();
    NameLine::Set { account, name }
}

fn room(rest: &str) -> Line {
    let (verb, what) = rest
        .split_once(char::is_whitespace)
        .map_or((rest, ""), |(verb, what)| (verb, what.trim()));
    let what = what.to_owned();
    match (verb, what.is_empty()) {
        ("", _) => Line::Room(RoomLine::Back),
        ("new", false) => new_room(&what),
        ("remove", false) => Line::Room(RoomLine::Remove(what)),
        ("join", false) => Line::Room(RoomLine::Join(what)),
        ("decline", false) => Line::Room(RoomLine::Decline(what)),
        ("add", false) => Line::Room(RoomLine::Add(what)),
        ("continue", true) => Line::Room(RoomLine::Continue),
        ("leave", true) => Line::Room(RoomLine::Leave),
        ("list", true) => Line::Room(RoomLine::List),
        _ => Line::Wrong(ROOM_USAGE.to_owned()),
    }
}

/// A mistyped option must not create an unencrypted room.
fn new_room(rest: &str) -> Line {
    let (options, words): (Vec<&str>, Vec<&str>) = rest
        .split_whitespace()
        .partition(|word| word.starts_with("--") && word.len() > 2);
    match options[..] {
        [] => Line::Room(RoomLine::New(rest.to_owned())),
        ["--open"] if !words.is_empty() => Line::Room(RoomLine::NewOpen(words.join(" "))),
        ["--encrypt"] if !words.is_empty() => Line::Room(RoomLine::NewEncrypted(words.join(" "))),
        _ => Line::Wrong(ROOM_USAGE.to_owned()),
    }
}

fn with_number(text: &str, example: &str, line: impl Fn(i64) -> Line) -> Line {
    match text.trim_start_matches('#').parse::<i64>() {
        Ok(number) if number > 0 => line(number),
        _ => Line::Wrong(format!("expected a number, for example: {example}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn double_slash_escapes_a_command() {
        assert_eq!(read("hello /there"), Line::Text("hello /there".into()));
        assert_eq!(read("//etc/passwd"), Line::Text("/etc/passwd".into()));
    }

    #[test]
    fn commands_parse_or_report_their_error() {
        assert_eq!(read("/back"), Line::Back(None));
        assert_eq!(read("/back #12"), Line::Back(Some(12)));
        assert_eq!(read("/burn 7"), Line::Burn(7));
        assert_eq!(read("/history"), Line::History(10));
        assert_eq!(read("/history 5000"), Line::History(100));
        assert_eq!(read("/status at lunch"), Line::Status("at lunch".into()));
        let account = Some("bob".into());
        let name = "Bob B".into();
        assert_eq!(
            read("/name bob  Bob B"),
            Line::Name(NameLine::Set { account, name })
        );
        let account = None;
        let name = String::new();
        assert_eq!(read("/name -"), Line::Name(NameLine::Set { account, name }));
        assert_eq!(read("/quit"), Line::Quit);
        assert_eq!(
            read("/room new the garden"),
            Line::Room(RoomLine::New("the garden".into()))
        );
        assert_eq!(
            read("/room new --open hall"),
            Line::Room(RoomLine::NewOpen("hall".into()))
        );
        assert_eq!(read("/room join 5pTh"), Line::Room(RoomLine::Join("5pTh".into())));
        assert_eq!(read("/room"), Line::Room(RoomLine::Back));
        assert_eq!(read("/room list"), Line::Room(RoomLine::List));
        for line in ["/room new --encrypt the plan", "/room new the plan --encrypt"] {
            assert_eq!(read(line), Line::Room(RoomLine::NewEncrypted("the plan".into())));
        }
        assert_eq!(read("/devices remove 2"), Line::Keys(KeysLine::RemoveDevice(2)));
        for wrong in [
            "/room new --encrypt",
            "/room new --encrpyt plan",
            "/room new --open --encrypt plan",
            "/devices 2",
            "/burn",
            "/burn x",
            "/back 0",
            "/history -1",
            "/status",
            "/bakc",
            "/chat tim-private:secret",
            "/friends of",
            "/room new",
            "/room leave now",
            "/room dance",
        ] {
            assert!(matches!(read(wrong), Line::Wrong(_)), "{wrong}");
        }
    }
}
