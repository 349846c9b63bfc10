//! Renders the model's rules as the documentation's permission tables.

use crate::model::action::{
    Action, Call, Chat, Device, OPEN, PRIVATE, Policy, Request, RoomNumber, RoomRequest, Setting, Text, User,
};
use crate::model::rules::least_role;
use crate::model::state::{Link, Model, Relation, Switch};
use std::fmt::Write as _;

/// The user whose permissions a column shows.
const CALLER: User = 2;
/// A member of both rooms, and the peer of the direct conversation.
const OTHER: User = 3;
/// The messages that the caller and the other user have sent.
const OWN: usize = 1;
/// This message has a file.
const OTHERS: usize = 3;
/// The founder's link to the room, and the step that is checked.
const LINK: usize = 4;
const NEXT: usize = 5;

type Column = (&'static str, fn(&mut Model, RoomNumber));

const ROOM_COLUMNS: [Column; 10] = [
    ("Founder", |model, room| model.rooms[room].founder = CALLER),
    ("Manager", |model, room| {
        _ = model.rooms[room].managers.insert(CALLER)
    }),
    ("Muted manager", |model, room| {
        model.rooms[room].managers.insert(CALLER);
        model.rooms[room].muted[CALLER] = Switch::ByLeader;
    }),
    ("Member", |_, _| {}),
    ("Muted member", |model, room| {
        model.rooms[room].muted[CALLER] = Switch::ByLeader
    }),
    ("Member of a closed room", |model, room| {
        model.rooms[room].settings[Setting::Closed as usize] = Switch::ByLeader
    }),
    ("Member of an announcement room", |model, room| {
        model.rooms[room].settings[Setting::Announcement as usize] = Switch::ByLeader
    }),
    ("Invitee", |model, room| {
        model.rooms[room].part(CALLER);
        model.rooms[room].invited.insert(CALLER, room);
    }),
    ("Non-member", |model, room| model.rooms[room].part(CALLER)),
    ("Banned", |model, room| {
        model.rooms[room].part(CALLER);
        model.rooms[room].banned.insert(CALLER);
    }),
];

const DIRECT_COLUMNS: [Column; 3] = [
    ("Friend", |_, _| {}),
    ("Non-friend", |model, _| model.relations = Default::default()),
    ("Blocked by the peer", |model, _| {
        model.relations[CALLER][OTHER] = Relation::None;
        model.relations[OTHER][CALLER] = Relation::Blocked;
    }),
];

fn message_rows(chat: Chat) -> Vec<(&'static str, Request)> {
    vec![
        ("Read history", Request::History(chat)),
        ("Search", Request::Search(Some(chat))),
        ("List the pinned messages", Request::Pins(chat)),
        ("Report a message", Request::Report(OTHERS)),
        ("Report the peer or the room", Request::ReportChat(chat)),
        ("Clear its history", Request::Clear(OTHERS)),
        ("Hide the conversation", Request::Hide(chat)),
        (
            "Forward a file from it",
            Request::Forward(OTHERS, Chat::Direct(CALLER, CALLER)),
        ),
        ("Send", Request::Send(chat, None)),
        ("Stream a message", Request::Start(chat, NEXT + 1)),
        ("Send a transient message", Request::Stream(chat, None)),
        ("Report typing", Request::Type(chat)),
        ("React", Request::React(OTHERS)),
        ("Pin a message", Request::Pin(OTHERS, true)),
        ("Edit its own message", Request::Edit(OWN)),
        ("Revoke its own message", Request::Revoke(OWN)),
        (
            "Revoke a message of another account without rank",
            Request::Revoke(OTHERS),
        ),
    ]
}

fn room_rows(room: RoomNumber) -> Vec<(&'static str, Request)> {
    let in_room = [
        (
            "Join, or request to join a private room",
            RoomRequest::Join(Text::Short),
        ),
        ("Accept an invitation", RoomRequest::Accept),
        ("Decline an invitation", RoomRequest::Decline),
        ("Join by a link", RoomRequest::Follow(LINK)),
        ("Add or invite a member", RoomRequest::Add(1 - room, Text::Short)),
        ("List the open invitations", RoomRequest::Invitations),
        ("Create a link", RoomRequest::CreateLink),
        ("Revoke the links", RoomRequest::RevokeLinks),
        ("Remove a member", RoomRequest::Remove(OTHER)),
        ("Ban a member", RoomRequest::Ban(OTHER)),
        ("Mute a member", RoomRequest::Mute(OTHER, true)),
        (
            "Close the room, hide its history or make it an announcement room",
            RoomRequest::Configure(Setting::Closed, true),
        ),
        ("Change the details", RoomRequest::Describe(true)),
        ("Appoint a manager", RoomRequest::SetManager(Some(OTHER))),
        ("Leave", RoomRequest::Leave),
        ("Block the room", RoomRequest::BlockRoom),
    ];
    let mut rows = message_rows(Chat::Room(room));
    rows.push((
        "Message a member privately",
        Request::Send(Chat::between(CALLER, OTHER), Some(room)),
    ));
    rows.push((
        "Remove the reaction of an account without rank",
        Request::RemoveReaction(OTHERS, OTHER),
    ));
    rows.extend(in_room.map(|(name, request)| (name, Request::In(room, request))));
    rows
}

/// Whether the caller may send a request after both users have written to `chat` and `column` has been
/// applied.
fn allows(chat: Chat, room: RoomNumber, column: &Column, request: Request) -> bool {
    let mut model = Model::new(Policy::Plain);
    model.rooms[room].members.extend([CALLER, OTHER]);
    model.relations[CALLER][OTHER] = Relation::Added;
    model.relations[OTHER][CALLER] = Relation::Added;
    for (marker, author) in [(OWN, CALLER), (OTHERS, OTHER)] {
        model = model
            .after(
                marker,
                Action::As(author, Device::Modern, Request::Send(chat, None)),
            )
            .unwrap();
    }
    column.1(&mut model, room);
    let creator = model.rooms[room].founder;
    model.links.insert(
        LINK,
        Link {
            room,
            creator,
            revocations: 0,
            logout: 0,
            has_ended: false,
        },
    );
    model
        .after(NEXT, Action::As(CALLER, Device::Modern, request))
        .is_ok()
}

fn table(columns: &[Column], rows: &[&str], cell: impl Fn(usize, &Column) -> &'static str) -> String {
    let names: Vec<_> = columns.iter().map(|column| column.0).collect();
    let mut text = format!(
        "| The caller can | {} |\n|{}\n",
        names.join(" | "),
        "---|".repeat(columns.len() + 1)
    );
    for (index, row) in rows.iter().enumerate() {
        let cells: Vec<_> = columns.iter().map(|column| cell(index, column)).collect();
        writeln!(text, "| {row} | {} |", cells.join(" | ")).unwrap();
    }
    text
}

fn direct_table() -> String {
    let chat = Chat::between(CALLER, OTHER);
    let mut rows = message_rows(chat);
    rows.extend([
        ("Burn a received message", Request::Burn(OTHERS)),
        ("Block the peer", Request::Block(OTHER)),
    ]);
    let cell = |row: usize, column: &Column| {
        if allows(chat, OPEN, column, rows[row].1) {
            "Yes"
        } else {
            "No"
        }
    };
    table(
        &DIRECT_COLUMNS,
        &Vec::from_iter(rows.iter().map(|row| row.0)),
        cell,
    )
}

fn room_table() -> String {
    let cell = |row: usize, column: &Column| match [OPEN, PRIVATE]
        .map(|room| allows(Chat::Room(room), room, column, room_rows(room)[row].1))
    {
        [true, true] => "Yes",
        [true, false] => "If open",
        [false, true] => "If private",
        [false, false] => "No",
    };
    table(
        &ROOM_COLUMNS,
        &Vec::from_iter(room_rows(OPEN).iter().map(|row| row.0)),
        cell,
    )
}

fn role_table() -> String {
    let mut text = "| Request | Lowest role |\n|---|---|\n".to_owned();
    for (name, call) in [
        ("Add a member to an open room", Call::AddMember(OPEN, OTHER)),
        ("Mute a member", Call::Silence(OPEN, OTHER, true)),
        ("Close or reopen a room", Call::Set(OPEN, Setting::Closed, false)),
        (
            "Hide a room's history",
            Call::Set(OPEN, Setting::HistoryHidden, true),
        ),
        (
            "Make a room an announcement room",
            Call::Set(OPEN, Setting::Announcement, true),
        ),
        ("Accept an account's invitation", Call::AcceptFor(PRIVATE, OTHER)),
        ("Create a link to an open room", Call::Link(OPEN)),
        ("Revoke a device's or a bot's credential", Call::RemoveBot(OTHER)),
        ("Log an account out", Call::LogOut(OTHER)),
        ("Delete a message", Call::DeleteMessage(OWN)),
        ("Delete a room", Call::DeleteRoom(OPEN)),
        ("Add a member to a private room", Call::AddMember(PRIVATE, OTHER)),
        ("Create a link to a private room", Call::Link(PRIVATE)),
        ("Change a room's founder or managers", Call::HandOver(OPEN, OTHER)),
        (
            "Reveal a room's history",
            Call::Set(OPEN, Setting::HistoryHidden, false),
        ),
        (
            "Add a text to a notice that is sent as an account",
            Call::Greet(CALLER, OTHER),
        ),
        (
            "Send a message as an account",
            Call::Post(CALLER, Chat::Room(OPEN)),
        ),
        (
            "Stream a message as an account",
            Call::Pipe(CALLER, Chat::Room(OPEN)),
        ),
        ("Issue a bot credential", Call::IssueBot(OTHER)),
        ("Reset a password", Call::ResetPassword(OTHER)),
        ("Search an account's messages", Call::SearchFor(OTHER)),
        ("Read messages", Call::ReadMessages(Chat::Room(OPEN))),
        ("Delete an account", Call::DeleteAccount(OTHER)),
    ] {
        writeln!(
            text,
            "| {name} | `{}` |",
            format!("{:?}", least_role(call)).to_lowercase()
        )
        .unwrap();
    }
    text
}

#[test]
fn documented_permissions_are_those_of_the_model() {
    let page = include_str!("../../../../docs/reference/permissions.md");
    let tables = [direct_table(), room_table(), role_table()];
    let is_current = tables
        .iter()
        .all(|table| page.contains(&format!("\n\n{table}\n")));
    assert!(
        is_current,
        "docs/reference/permissions.md must hold these tables:\n\n{}",
        tables.join("\n")
    );
}
