//! What who writes a client gets wrong at first, and whether the answer alone tells what it was and what to do.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::TestCluster;
use crate::support::raw::{self, Raw};
use bytes::Bytes;
use tim_wire::frame::client_frame;
use tim_wire::structs::{business, message_kind, operation};
use tim_wire::{Command, Encoding, Tid, TimAck, TimMessage, TimReq, WireStruct};

/// Small, so that what is too large fits into the buffers of a socket.
const FRAME_BYTES_MAX: usize = 4_096;

/// What a frame is answered with.
struct Answer {
    code: i32,
    /// What has to be in the text: the cause, and the way out.
    told: [&'static str; 2],
}

const fn answer(code: i32, told: [&'static str; 2]) -> Answer {
    Answer { code, told }
}

fn says(ack: &TimAck, expected: &Answer) {
    let error = ack.error.clone().unwrap_or_default();
    let text = error.info.unwrap_or_default();
    assert_eq!(error.code, Some(expected.code), "{text}");
    assert!(!ack.ok && text.starts_with("TIM-"), "{text}");
    for told in expected.told {
        assert!(text.contains(told), "{told:?} is not in {text:?}");
    }
}

fn business(rtype: i32, node: &str) -> TimReq {
    TimReq {
        rtype: Some(rtype),
        node: Some(node.to_owned()),
        ..TimReq::default()
    }
}

fn thrift(command: Command, payload: &impl WireStruct) -> (Command, Bytes) {
    let payload = payload.encode_payload(Encoding::Thrift);
    (command, client_frame(command, Encoding::Thrift, &payload))
}

type Mistake = ((Command, Bytes), Answer);

/// Messages that say too little, or go where they may not.
fn wrong_messages(bob: &str, stranger: &str, room: &str) -> Vec<Mistake> {
    let to = |account: &str| TimMessage::direct(account, operation::NORMAL);
    let into_room = TimMessage {
        ms_type: message_kind::ROOM,
        to_tid: None,
        room_tid: Some(Tid::of(room)),
        ..to(bob)
    };
    let of_no_kind = TimMessage {
        ms_type: 0,
        ..to(bob)
    };
    vec![
        // A name in place of an id.
        (
            thrift(Command::Message, &to("bob")),
            answer(4106, ["use the account ID", "n in the registration"]),
        ),
        // Writing to somebody before the two are friends.
        (
            thrift(Command::Message, &to(stranger)),
            answer(4105, ["not friends", "command 41 with rtype 4"]),
        ),
        // Writing into a room without being in it.
        (
            thrift(Command::Message, &into_room),
            answer(4105, ["not in the room", "command 41 with rtype 9"]),
        ),
        // The kind of message left at 0.
        (
            thrift(Command::Message, &of_no_kind),
            answer(4104, ["message.msType: 0", "2 (to an account)"]),
        ),
    ]
}

/// Requests that leave something out.
fn wrong_requests(bob: &str, stranger: &str) -> Vec<Mistake> {
    let by_id = TimMessage {
        id: Some(7),
        ..TimMessage::direct(bob, operation::REVOKE)
    };
    let json = client_frame(Command::Message, Encoding::Thrift, b"{\"msType\": 2}");
    let ended_as_text = [&[Command::BigBinary.number()][..], bob.as_bytes(), b"|data"].concat();
    vec![
        // Asking to be friends without the text, which may be empty and not absent.
        (
            thrift(Command::Business, &business(business::ADD_ROSTER, stranger)),
            answer(4104, ["request.reqStr: missing", "it may be empty"]),
        ),
        // Taking a message back by its id in place of its number.
        (
            thrift(Command::RevokeMessage, &by_id),
            answer(4104, ["message.mid: missing", "number of the message"]),
        ),
        // JSON without the bit that says so.
        (
            (Command::Message, json),
            answer(4104, ["cannot decode the payload", "type 90"]),
        ),
        // Bytes whose target ends as that of a text does.
        (
            (Command::BigBinary, ended_as_text.into()),
            answer(
                4114,
                ["frame.target: missing or invalid", "byte 131 in 96 and 97"],
            ),
        ),
    ]
}

#[tokio::test(start_paused = true)]
async fn common_mistakes_are_understood_from_their_answers_alone() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = format!("[limits]\nframe_bytes_max = {FRAME_BYTES_MAX}\n");
    cluster.run_all().await;
    let port = cluster.nodes[0].client_port;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let stranger = cluster.register(0, "carol").await;
    let mut founder = cluster.login(0, "carol").await;
    let topic = TimReq {
        req_int: Some(1),
        ..business(business::NEW_ROOM, "the topic")
    };
    founder.send_struct(Command::Business, &topic).await;
    let room = founder.ack(Command::Business).await.n.unwrap();
    let mut alice = cluster.login(0, "alice").await;
    let mistakes = wrong_messages(&bob, &stranger, &room)
        .into_iter()
        .chain(wrong_requests(&bob, &stranger));
    for ((command, frame), expected) in mistakes {
        alice.send(frame).await;
        says(&alice.ack(command).await, &expected);
    }
    alice.ping().await;

    // A frame that is larger than the server takes.
    alice.send(vec![0; FRAME_BYTES_MAX + 1].into()).await;
    let frame = alice.frame(Command::Ack).await;
    let ack = TimAck::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
    says(
        &ack,
        &answer(4104, ["TIM-P107", "limits.frame_bytes_max is 4096"]),
    );
    let (code, text) = alice.closed_because().await.unwrap();
    assert!(
        code == 1009 && text.contains("do not send it again"),
        "{code} {text}"
    );

    // Registering at every start.
    let taken = raw::post(
        port,
        Command::Register,
        Encoding::Json,
        &raw::auth("bob", "secret"),
    )
    .await;
    says(&taken, &answer(4101, ["the name is taken", "log in"]));

    // Speaking before logging in.
    let mut early = Raw::connect(port).await;
    early.say(&bob, "hello").await;
    let (code, text) = early.closed_because().await.unwrap();
    assert!(code == 1008 && text.contains("login missing"), "{code} {text}");
}
