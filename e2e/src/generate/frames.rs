//! `docs/protocols/frames.md` from the codec: example frames byte for byte, and every command and struct.

use super::{cell, page_head};
use std::fmt::Write as _;
use tim_client::wire::extension::mailbox::{
    TimMailbox, TimMailboxEntry, TimMailboxInfo, TimMailboxRequest, TimMailboxTokens,
};
use tim_client::wire::extension::{
    self, TimAttachment, TimAttendedRoom, TimAuthor, TimConversation, TimDevice, TimDirectory, TimEvent,
    TimFetch, TimGrant, TimHistoryItem, TimHost, TimIce, TimIceServer, TimInvitation, TimKeyBox,
    TimKeyRecord, TimLimits, TimLinkPreview, TimMention, TimNetwork, TimOpenRoom, TimOutbox, TimOutboxEvent,
    TimPerson, TimPush, TimReaction, TimReactionCount, TimReceipt, TimRequest, TimResponse, TimSessionName,
};
use tim_client::wire::frame::{client_frame, confirmation_frame, server_frame};
use tim_client::wire::{
    Command, Encoding, Field, Tid, TimAck, TimAuth, TimError, TimMessage, TimMessageList, TimNodes,
    TimPresence, TimReq, TimRoomBean, TimStream, TimUserBean, WireStruct,
};

const LAYOUTS: &str = "\
## Frame layout
```
client to server   [command, +128 for JSON] [payload]
server to client   [command] [payload]
                   [command + 128] [sync id: 4 bytes] [payload]
```

**The high bit of the first byte has a different meaning in each direction.**

- From a client, it selects the encoding of this frame's payload: JSON if set, Thrift if clear.
- From the server, it means that a four-byte *sync id* follows. After storing or displaying the payload, the client confirms it by sending
  command 12 with the same four bytes. A frame that is not confirmed within 10 s is resent with a new sync id; confirm the new one.

The server uses the encoding of the login frame for the whole connection.

A JSON payload is one UTF-8 object with the field names below. `binary` fields are base64. `id` and `timestamp` can exceed 2^53, where JavaScript
numbers lose precision. A Thrift payload is a bare struct in the compact protocol (`TCompactProtocol`), without a message envelope.
In both encodings, omit unset fields and ignore unknown ones.

The body of a POST to `/tim2` (commands 14 and 15) is also a client frame. The response is command 12 with a `TimAck`, in the request's encoding.
Command 98 with a `TimFetch` is a [read without a session](accounts.md#fetch-without-a-session), and gets command 98 with a `TimResponse`.

";

const EXAMPLE: &str = "\
## Example
Dave logs in and sends Carol a message. Bytes are shown in hexadecimal and JSON payloads as text. Real server frames have more
fields, such as `timestamp`.

```
";

const THRIFT: &str = "\
```

In the first Thrift frame, `10` is command 16. `18` is a field header: field ID delta 1, type 8 (string). `04` is the string's length,
followed by the four bytes of `dave`. The password is encoded the same way, and `00` ends the struct.

";

pub(super) fn render() -> String {
    let mut page = page_head(
        "Protocol frames",
        "This page specifies the wire format. Each frame is one binary WebSocket message. \
         [Writing clients](wire.md) covers request semantics, login and reconnecting.",
    );
    page.push_str(LAYOUTS);
    page.push_str(EXAMPLE);
    for (thrift, json) in example(Encoding::Thrift).into_iter().zip(example(Encoding::Json)) {
        let _ = writeln!(page, "{}", thrift.what);
        let _ = writeln!(page, "  JSON    {}", json.in_json());
        let _ = writeln!(page, "  thrift  {}", hexadecimal(&thrift.frame));
    }
    page.push_str(THRIFT);
    write_commands(&mut page);
    write_structs(&mut page);
    page
}

/// A frame of the example.
struct Shown {
    what: &'static str,
    header_bytes: usize,
    frame: Vec<u8>,
}

impl Shown {
    fn new(what: &'static str, header_bytes: usize, frame: &[u8]) -> Self {
        Self {
            what,
            header_bytes,
            frame: frame.to_vec(),
        }
    }

    fn in_json(&self) -> String {
        let (header, payload) = self.frame.split_at(self.header_bytes);
        let line = format!("{} {}", hexadecimal(header), String::from_utf8_lossy(payload));
        line.trim_end().to_owned()
    }
}

fn hexadecimal(bytes: &[u8]) -> String {
    let bytes: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    bytes.join(" ")
}

fn example(encoding: Encoding) -> Vec<Shown> {
    const SYNC_ID: i32 = 7;
    let login = TimAuth {
        name: Some("dave".to_owned()),
        pwd: Some("secret".to_owned()),
        ..TimAuth::default()
    };
    let answer = TimAck {
        n: Some("DAVE".to_owned()),
        ..TimAck::success(Command::Auth)
    };
    let written = TimMessage {
        id: Some(5),
        data_string: Some("hello".to_owned()),
        ..TimMessage::direct("CAROL", 1)
    };
    let stored = TimMessage {
        mid: Some(21),
        from_tid: Some(Tid::of("DAVE")),
        ..written.clone()
    };
    let login = login.encode_payload(encoding);
    let answer = answer.encode_payload(encoding);
    let written = written.encode_payload(encoding);
    let stored = stored.encode_payload(encoding);
    vec![
        Shown::new(
            "Dave to server: login",
            1,
            &client_frame(Command::Auth, encoding, &login),
        ),
        Shown::new(
            "server to Dave: login accepted, with his account ID",
            1,
            &server_frame(Command::Ack, None, &answer),
        ),
        Shown::new(
            "Dave to server: message for Carol",
            1,
            &client_frame(Command::Message, encoding, &written),
        ),
        Shown::new(
            "server to Dave: echo (stored with mid 21)",
            1,
            &server_frame(Command::Message, None, &stored),
        ),
        Shown::new(
            "server to Carol: message with sync id 00 00 00 07",
            5,
            &server_frame(Command::Message, Some(SYNC_ID), &stored),
        ),
        Shown::new(
            "Carol to server: confirmation",
            5,
            &confirmation_frame(SYNC_ID, encoding),
        ),
    ]
}

fn write_commands(page: &mut String) {
    page.push_str("## Commands\nA dash means that the command is not used in that direction. Confirm every frame that has a sync id.\n\n");
    page.push_str("| Number | Name | Client payload | Server payload | Purpose |\n|---|---|---|---|---|\n");
    for command in Command::ALL {
        let _ = writeln!(
            page,
            "| {} | {} | {} |",
            command.number(),
            name(command),
            described(command)
        );
    }
    let _ = writeln!(
        page,
        "| {} | extension | `TimRequest` | `TimResponse` | Carries the requests and events of the [messenger extension](messenger.md) |\n",
        extension::COMMAND
    );
}

/// Converts `OfflineEnd` to "offline end".
fn name(command: Command) -> String {
    let mut name = String::new();
    for letter in format!("{command:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push(' ');
        }
        name.extend(letter.to_lowercase());
    }
    name
}

/// Describes a command: the client's payload, the server's payload and its purpose.
fn described(command: Command) -> &'static str {
    match command {
        Command::Ack => "the sync id | `TimAck` | Confirms a delivery, or returns a request's result",
        Command::Ping => "nothing | nothing | Keepalive, sent every 15 s and echoed by the server",
        Command::Register => "`TimAuth`, to `/tim2` | - | Registers an account",
        Command::Token => "`TimAuth`, to `/tim2` | - | Issues a login token for one session",
        Command::Auth => "`TimAuth` | - | Logs in",
        Command::OfflineMessages => {
            "nothing | `TimMessageList` with a sync id | Requests offline messages, or delivers a batch"
        }
        Command::OfflineEnd => "- | nothing | Marks the end of the offline messages",
        Command::BroadcastPresence => "`TimPresence` | - | Sends presence to all friends, as command 91",
        Command::Logout => {
            "- | - | Forced logout, used only as `timType` in a `TimAck`. Do not reconnect automatically"
        }
        Command::PullMessages => "`TimReq` | `TimMessageList` | Fetches history",
        Command::VirtualRoom => "`TimReq` | - | Creates, removes and subscribes to virtual rooms",
        Command::Business => "`TimReq` | - | Manages friends, rooms and the password",
        Command::Nodes => "`TimNodes` | `TimNodes` | Carries profiles, room details and lists",
        Command::Message => {
            "`TimMessage` | `TimMessage` with a sync id, except echoes and odType 5 | Carries a message or notice"
        }
        Command::Presence => "`TimPresence` | `TimPresence` | Sends presence to specific accounts",
        Command::RevokeMessage => {
            "`TimMessage` | - | Revokes a message; recipients get command 90 with odType 2"
        }
        Command::BurnMessage => {
            "`TimMessage` | - | Burns a message after reading; both sides get command 90 with odType 3"
        }
        Command::Stream => "`TimStream` | `TimStream` | Carries a live-stream frame",
        Command::BigString => "[bytes](wire.md#big-data) | bytes | Sends text to online devices",
        Command::BigBinary => "[bytes](wire.md#big-data) | bytes | Sends binary data to online devices",
        Command::BigBinaryStream => "[bytes](wire.md#big-data) | bytes | Carries a live-stream frame",
    }
}

/// The name, purpose and fields of each struct, the most used first.
const STRUCTS: &[(&str, &str, &[Field])] = &[
    (
        "TimAuth",
        "Credentials for registration or login: a name and password, or a token.",
        TimAuth::FIELDS,
    ),
    (
        "TimAck",
        "The result of a request. The meaning of `t`, `n`, `t2` and `n2` [depends on the request](wire.md#direct-messages-and-friends).",
        TimAck::FIELDS,
    ),
    (
        "TimError",
        "The reason for a rejection. See the [error codes](../reference/errors.md#wire-protocol-codes).",
        TimError::FIELDS,
    ),
    ("TimMessage", "A message or a notice.", TimMessage::FIELDS),
    (
        "TimMessageList",
        "A batch of offline messages, or a page of history.",
        TimMessageList::FIELDS,
    ),
    (
        "Tid",
        "Identifies an account, one of its devices, or a room. Clients only need to set `node`.",
        Tid::FIELDS,
    ),
    (
        "TimReq",
        "A request. For the values of `rtype`, see the [request tables](wire.md#direct-messages-and-friends).",
        TimReq::FIELDS,
    ),
    (
        "TimNodes",
        "A query, update or response about accounts or rooms.",
        TimNodes::FIELDS,
    ),
    ("TimUserBean", "A profile.", TimUserBean::FIELDS),
    ("TimRoomBean", "A room's details.", TimRoomBean::FIELDS),
    (
        "TimPresence",
        "An account's presence status. It is not stored.",
        TimPresence::FIELDS,
    ),
    (
        "TimStream",
        "A live-stream frame. Clients send `id` 0 and an empty `fromNode`.",
        TimStream::FIELDS,
    ),
    (
        "TimRequest",
        "A request of command 98. See the [messenger extension](messenger.md#requests-and-responses).",
        TimRequest::FIELDS,
    ),
    (
        "TimFetch",
        "A [read without a session](accounts.md#fetch-without-a-session).",
        TimFetch::FIELDS,
    ),
    (
        "TimResponse",
        "A response or an event of command 98.",
        TimResponse::FIELDS,
    ),
    (
        "TimConversation",
        "An item of the conversation list.",
        TimConversation::FIELDS,
    ),
    (
        "TimHistoryItem",
        "A message with its edit time and reactions.",
        TimHistoryItem::FIELDS,
    ),
    (
        "TimReaction",
        "An account's reaction to a message.",
        TimReaction::FIELDS,
    ),
    (
        "TimReactionCount",
        "The number of accounts with the same reaction.",
        TimReactionCount::FIELDS,
    ),
    ("TimReceipt", "A member's read position.", TimReceipt::FIELDS),
    (
        "TimAttachment",
        "A file, and temporary access to its content.",
        TimAttachment::FIELDS,
    ),
    (
        "TimDevice",
        "A device that has logged in with an ID.",
        TimDevice::FIELDS,
    ),
    (
        "TimLimits",
        "The limits that a client can check before it sends.",
        TimLimits::FIELDS,
    ),
    (
        "TimEvent",
        "A notification that is neither stored nor confirmed.",
        TimEvent::FIELDS,
    ),
    (
        "TimPush",
        "The push providers that the cluster is configured for.",
        TimPush::FIELDS,
    ),
    (
        "TimIce",
        "The [STUN and TURN servers](calls.md#stun-and-turn-servers) for a call.",
        TimIce::FIELDS,
    ),
    ("TimIceServer", "A STUN or TURN server.", TimIceServer::FIELDS),
    (
        "TimDirectory",
        "The settings of the [directory](directory.md).",
        TimDirectory::FIELDS,
    ),
    ("TimPerson", "A person in the directory.", TimPerson::FIELDS),
    ("TimOpenRoom", "A room in the directory.", TimOpenRoom::FIELDS),
    (
        "TimInvitation",
        "An open invitation to a room.",
        TimInvitation::FIELDS,
    ),
    (
        "TimLinkPreview",
        "The room that a link leads to.",
        TimLinkPreview::FIELDS,
    ),
    (
        "TimMention",
        "A mention that the caller has not seen.",
        TimMention::FIELDS,
    ),
    (
        "TimAttendedRoom",
        "A room that the session attends.",
        TimAttendedRoom::FIELDS,
    ),
    (
        "TimAuthor",
        "The profile of an author in such a room.",
        TimAuthor::FIELDS,
    ),
    ("TimKeyRecord", "An account's public keys.", TimKeyRecord::FIELDS),
    (
        "TimKeyBox",
        "A session key, encrypted for one account.",
        TimKeyBox::FIELDS,
    ),
    (
        "TimSessionName",
        "The name of a Megolm session in a conversation.",
        TimSessionName::FIELDS,
    ),
    (
        "TimGrant",
        "The data that decrypts the messages of one session.",
        TimGrant::FIELDS,
    ),
    (
        "TimNetwork",
        "The network, and one address in it.",
        TimNetwork::FIELDS,
    ),
    ("TimHost", "A cluster in the network.", TimHost::FIELDS),
    (
        "TimOutbox",
        "The writes that an address's [other host](network.md#the-outbox) lacks.",
        TimOutbox::FIELDS,
    ),
    (
        "TimOutboxEvent",
        "A signed event of a conversation.",
        TimOutboxEvent::FIELDS,
    ),
    (
        "TimMailboxRequest",
        "The arguments of a [mailbox](private-contacts.md#mailboxes) operation.",
        TimMailboxRequest::FIELDS,
    ),
    ("TimMailbox", "A page of a mailbox.", TimMailbox::FIELDS),
    (
        "TimMailboxEntry",
        "One entry of a mailbox.",
        TimMailboxEntry::FIELDS,
    ),
    (
        "TimMailboxInfo",
        "What a connection needs to use mailboxes.",
        TimMailboxInfo::FIELDS,
    ),
    (
        "TimMailboxTokens",
        "Blind tokens, each of which allows the creation of one mailbox.",
        TimMailboxTokens::FIELDS,
    ),
];

fn write_structs(page: &mut String) {
    page.push_str("## Structs\nID is the Thrift field ID. An asterisk marks a required field.\n");
    for &(name, about, fields) in STRUCTS {
        let _ = writeln!(
            page,
            "\n### {name}\n{about}\n\n| ID | Name | Type | Description |\n|---|---|---|---|"
        );
        for field in fields {
            let star = if field.is_required { " *" } else { "" };
            let kind = kind(field.rust_type);
            let about = cell(field.about.trim());
            let _ = writeln!(
                page,
                "| {} | `{}`{star} | {kind} | {about} |",
                field.id, field.member
            );
        }
    }
}

/// Returns the Thrift name of a Rust type.
fn kind(rust_type: &str) -> String {
    const PUNCTUATION: [char; 3] = ['<', ',', '>'];
    let compact: String = rust_type.split_whitespace().collect();
    let parts = compact.split_inclusive(PUNCTUATION).flat_map(|part| {
        let name = part.trim_end_matches(PUNCTUATION);
        let thrift = match name {
            "BTreeMap" => "map",
            "Vec" => "list",
            "String" => "string",
            "Bytes" => "binary",
            "Token" => "string` or `i64",
            other => other,
        };
        [thrift, &part[name.len()..]]
    });
    format!("`{}`", parts.collect::<String>().replace(',', ", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_client::wire::ClientFrame;

    #[test]
    fn every_field_has_a_thrift_type_or_a_listed_struct() {
        let words = [
            "", "or", "map", "list", "string", "binary", "bool", "i8", "i16", "i32", "i64",
        ];
        for field in STRUCTS.iter().flat_map(|(_, _, fields)| *fields) {
            for word in kind(field.rust_type).split(|letter: char| !letter.is_alphanumeric()) {
                let is_listed = STRUCTS.iter().any(|(name, ..)| *name == word);
                assert!(is_listed || words.contains(&word), "{}: {word}", field.member);
            }
        }
    }

    #[test]
    fn clients_send_what_the_server_reads() {
        for command in Command::ALL {
            // An empty struct, or a sync id.
            let frame = client_frame(command, Encoding::Thrift, &[0; 4]);
            let read = format!("{:?}", ClientFrame::parse(frame).unwrap().request().unwrap());
            let (from_client, _) = described(command).split_once(" | ").unwrap();
            let expected = match from_client {
                "-" => "Unknown".to_owned(),
                "the sync id" => "sync_id".to_owned(),
                "nothing" => format!("{command:?}"),
                bytes if bytes.starts_with('[') => "BigData".to_owned(),
                payload => payload.split('`').nth(1).unwrap().to_owned(),
            };
            assert!(read.contains(&expected), "{command:?}: {from_client}, but {read}");
        }
    }
}
