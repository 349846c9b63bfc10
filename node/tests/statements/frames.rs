//! Transport, frames, commands and encodings (`docs/protocols/frames.md#frame-layout`).

use super::stage::Stage;
use super::statements;
use crate::support::person::{direct, refusal};
use crate::support::raw::{self, Raw};
use crate::support::socket::Socket;
use crate::support::{eventually, http};
use bytes::Bytes;
use tim_wire::extension::{COMMAND, TimRequest, op};
use tim_wire::frame::{client_frame, confirmation_frame, empty_client_frame};
use tim_wire::structs::operation;
use tim_wire::{Command, Encoding, TimAck, TimMessage, WireStruct};

statements!(
    "frames":
    "the path / works like /tim" => the_root_is_taken,
    "another path gets 404" => another_path,
    "a WebSocket text message is handled like a binary one" => text_messages,
    "a fragmented WebSocket message is reassembled" => fragments,
    "a WebSocket ping gets a pong" => pings_of_the_websocket,
    "the server sends only binary, unfragmented messages" => whole_messages,
    "an ack on /tim2 never carries the JSON bit" => acks_over_http,
    "another command or an empty body on /tim2 gets an empty response" => other_commands_over_http,
    "a ping is echoed by one byte" => a_ping_is_echoed,
    "a connection may send both encodings and receives that of its login" => encodings_mix,
    "a confirmation may have the JSON bit and more bytes" => confirmations_of_both_kinds,
    "bytes after the end of a struct are ignored" => trailing_bytes,
    "an unknown command gets 4104 with its number" => unknown_commands,
    "register, token and logout on a logged-in WebSocket get 4104" => commands_of_the_other_channel,
    "before the login a ping is ignored and any other command closes" => before_the_login,
    "unknown and mistyped fields are skipped" => unknown_fields,
    "names in JSON match in any case, and null is unset" => json_names,
    "a lone UTF-16 surrogate is read as U+FFFD" => half_characters,
    "a message with malformed JSON gets 4113" => broken_json,
    "the refusal of a text that is not UTF-8 names its message or request" => broken_text,
    "the upgrade accepts any origin, and /tim2 any method" => any_origin,
);

async fn the_root_is_taken(stage: &Stage) {
    stage.register("alice").await;
    for path in ["/tim", "/"] {
        let mut client = Raw::connect_at(stage.near(), path).await;
        client.encoding = stage.encoding;
        assert!(client.login(&stage.name("alice"), "secret").await.ok);
    }
}

async fn another_path(stage: &Stage) {
    for path in ["/tim/", "/other"] {
        let (code, _) = http::request(stage.near(), "GET", path, b"").await.unwrap();
        assert_eq!(code, 404, "{path}");
    }
}

/// Returns a message frame of only ASCII bytes, which is valid as a WebSocket text message.
fn of_ascii(to: &str) -> Bytes {
    let mut message = TimMessage::direct(to, operation::NORMAL);
    message.data_string = Some("plain words".to_owned());
    let payload = message.encode_payload(Encoding::Thrift);
    client_frame(Command::Message, Encoding::Thrift, &payload)
}

async fn text_messages(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    alice.send_as_text(&of_ascii(&bob.id)).await;
    assert_eq!(bob.text().await, "plain words");
}

async fn fragments(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    alice.send_fragmented(&of_ascii(&bob.id), 7).await;
    assert_eq!(bob.text().await, "plain words");
    alice.has_nothing_of(Command::Ack).await;
}

async fn pings_of_the_websocket(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    assert_eq!(&alice.websocket_ping(b"there?").await[..], b"there?");
}

async fn whole_messages(stage: &Stage) {
    /// The FIN bit and the binary opcode.
    const WHOLE: u8 = 0x82;
    const LARGE: usize = 300_000;
    let (_alice, bob) = stage.friends().await;
    let mut socket = Socket::upgraded(stage.near()).await;
    let auth = raw::auth(&stage.name("alice"), "secret").encode_payload(stage.encoding);
    let login = client_frame(Command::Auth, stage.encoding, &auth);
    socket.send_message(&login).await;
    let mut message = TimMessage::direct(&bob.id, operation::NORMAL);
    message.data_string = Some("x".repeat(LARGE));
    let payload = message.encode_payload(stage.encoding);
    let message = client_frame(Command::Message, stage.encoding, &payload);
    socket.send_message(&message).await;
    // If the login's search already finds the message, it is backlog and waits for this request.
    let offline = empty_client_frame(Command::OfflineMessages, stage.encoding);
    socket.send_message(&offline).await;
    loop {
        let (first, payload) = socket.frame().await;
        assert_eq!(first, WHOLE);
        if payload.len() > LARGE {
            break;
        }
    }
}

async fn acks_over_http(stage: &Stage) {
    let auth = raw::auth(&stage.name("alice"), "secret");
    let frame = client_frame(
        Command::Register,
        stage.encoding,
        &auth.encode_payload(stage.encoding),
    );
    let (code, body) = http::request(stage.near(), "POST", "/tim2", &frame)
        .await
        .unwrap();
    assert_eq!((code, body[0]), (200, 0x0C));
    let ack = TimAck::decode_payload(&Bytes::copy_from_slice(&body[1..]), stage.encoding).unwrap();
    assert!(ack.ok && ack.tim_type == 14, "{ack:?}");
}

async fn other_commands_over_http(stage: &Stage) {
    let ping = empty_client_frame(Command::Ping, stage.encoding);
    for frame in [&ping[..], b""] {
        let (code, body) = http::request(stage.near(), "POST", "/tim2", frame).await.unwrap();
        assert_eq!((code, body.len()), (200, 0));
    }
}

async fn a_ping_is_echoed(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    alice
        .send(empty_client_frame(Command::Ping, stage.encoding))
        .await;
    let frame = alice.frame(Command::Ping).await;
    assert_eq!((frame.sync_id, frame.payload.len()), (None, 0));
}

async fn encodings_mix(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let mut tablet = stage.login_in_other_encoding(stage.near(), "bob").await;
    for encoding in Encoding::ALL {
        let message = direct(&bob.id, operation::NORMAL, None, "either way 哈");
        let frame = client_frame(Command::Message, encoding, &message.encode_payload(encoding));
        alice.send(frame).await;
        // The echo has the encoding of the login.
        let echo = alice.message().await;
        assert_eq!(echo.data_string, message.data_string);
        for device in [&mut *bob, &mut tablet] {
            let delivered = device.message().await;
            assert_eq!(delivered.data_string, message.data_string);
            assert_eq!((delivered.id, delivered.mid), (echo.id, echo.mid));
        }
    }
}

async fn confirmations_of_both_kinds(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    for encoding in Encoding::ALL {
        alice.says(&bob.id, "confirm").await;
        let (_, sync_id) = bob.unconfirmed_message().await;
        let mut frame = confirmation_frame(sync_id.unwrap(), encoding).to_vec();
        frame.extend_from_slice(b"more");
        bob.send(frame.into()).await;
    }
    bob.ping().await;
    bob.close().await;
    // No offline message remains if both confirmations counted. The check itself confirms nothing.
    eventually("both confirmations count", || async {
        let mut bob = stage.returning(stage.far(), "bob").await;
        let has_missed_something = bob.has_missed_something().await;
        bob.close().await;
        !has_missed_something
    })
    .await;
}

async fn trailing_bytes(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let message = direct(&bob.id, operation::NORMAL, None, "a long buffer");
    let mut payload = message.encode_payload(stage.encoding).to_vec();
    match stage.encoding {
        Encoding::Thrift => payload.extend_from_slice(&[0, 0, 0, 0x19, 0xff]),
        // Only white space may follow in JSON.
        Encoding::Json => payload.extend_from_slice(b" \n"),
    }
    alice
        .send(client_frame(Command::Message, stage.encoding, &payload))
        .await;
    assert_eq!(bob.text().await, "a long buffer");
}

async fn unknown_commands(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    for number in [1_u8, 77, 127] {
        alice.send(vec![number, 0].into()).await;
        let frame = alice.frame(Command::Ack).await;
        let ack = TimAck::decode_payload(&frame.payload, stage.encoding).unwrap();
        assert_eq!((ack.tim_type, refusal(&ack)), (number.cast_signed(), 4104));
    }
}

async fn commands_of_the_other_channel(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let auth = raw::auth(&stage.name("alice"), "secret");
    for command in [Command::Register, Command::Token, Command::Logout] {
        assert_eq!(alice.is_refused(command, &auth).await, 4104, "{command:?}");
    }
    for command in [Command::Register, Command::Token] {
        alice.send(client_frame(command, stage.encoding, b"{")).await;
        assert_eq!(
            refusal(&alice.ack(command).await),
            4104,
            "{command:?}, unreadable"
        );
    }
}

async fn before_the_login(stage: &Stage) {
    let mut stranger = stage.connect(stage.near()).await;
    stranger
        .send(empty_client_frame(Command::Ping, stage.encoding))
        .await;
    stranger.ask_offline().await;
    assert_eq!(stranger.next().await, None, "closed without a frame");
}

async fn unknown_fields(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let payload = match stage.encoding {
        Encoding::Thrift => {
            let id = bob.id.as_bytes();
            let length = u8::try_from(id.len()).unwrap();
            // msType, odType, toTid and dataString; then the flag field 11 as a string, and the unknown
            // field 30.
            let head = [0x13, 2, 0x13, 1, 0x5C, 0x18, length];
            let tail = b"\x00\x38\x02hi\x18\x01x\x08\x3C\x03new\x00";
            [&head[..], id, tail].concat()
        }
        Encoding::Json => format!(
            r#"{{"msType":2,"odType":1,"toTid":{{"node":"{}"}},"dataString":"hi","udtype":"text","news":[1,{{"a":null}}]}}"#,
            bob.id
        )
        .into_bytes(),
    };
    alice
        .send(client_frame(Command::Message, stage.encoding, &payload))
        .await;
    let message = bob.message().await;
    assert_eq!(
        (message.data_string.as_deref(), message.udtype),
        (Some("hi"), None)
    );
}

async fn json_names(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let payload = format!(
        r#"{{"MSTYPE":2,"odtype":1,"totid":{{"NODE":"{}","domain":null}},"datastring":"any case","extend":null}}"#,
        bob.id
    );
    alice
        .send(client_frame(Command::Message, Encoding::Json, payload.as_bytes()))
        .await;
    assert_eq!(bob.text().await, "any case");
}

async fn half_characters(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let payload = format!(
        r#"{{"msType":2,"odType":1,"toTid":{{"node":"{}"}},"dataString":"cut \ud83d"}}"#,
        bob.id
    );
    alice
        .send(client_frame(Command::Message, Encoding::Json, payload.as_bytes()))
        .await;
    assert_eq!(bob.text().await, "cut \u{FFFD}");
}

async fn any_origin(stage: &Stage) {
    let auth = raw::auth(&stage.name("alice"), "secret");
    let frame = client_frame(
        Command::Register,
        stage.encoding,
        &auth.encode_payload(stage.encoding),
    );
    let (code, answer) = http::request(stage.near(), "PUT", "/tim2", &frame).await.unwrap();
    assert_eq!((code, answer.first()), (200, Some(&Command::Ack.number())));
    Socket::upgraded(stage.near()).await;
}

async fn broken_json(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    alice
        .send(client_frame(Command::Message, Encoding::Json, b"{\"msType\":2,"))
        .await;
    assert_eq!(refusal(&alice.ack(Command::Message).await), 4113);
    alice.ping().await;
}

async fn broken_text(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    // Ends the text with the first byte of a character.
    let broken = |payload: Bytes| -> Vec<u8> {
        let cut = |byte: &u8| if *byte == b'~' { 0xE5 } else { *byte };
        payload.iter().map(cut).collect()
    };
    let message = TimMessage {
        id: Some(8),
        ..direct("bob", operation::NORMAL, None, "cut ~")
    };
    let payload = broken(message.encode_payload(stage.encoding));
    let mut frame = client_frame(Command::Message, stage.encoding, &payload).to_vec();
    alice.send(frame.clone().into()).await;
    let ack = alice.ack(Command::Message).await;
    assert_eq!((ack.ok, ack.t2), (false, Some(8)));

    let request = TimRequest {
        id: 9,
        op: op::SEARCH.to_owned(),
        text: Some("cut ~".to_owned()),
        ..TimRequest::default()
    };
    // The header keeps its encoding bit.
    frame = vec![frame[0] ^ Command::Message.number() ^ COMMAND];
    frame.extend(broken(request.encode_payload(stage.encoding)));
    alice.send(frame.into()).await;
    let response = alice.response_where(|response| response.error.is_some()).await;
    assert_eq!(response.id, Some(9));
}
