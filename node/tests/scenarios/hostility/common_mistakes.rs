//! Common mistakes of client authors. Each error must state the cause and the remedy.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::TestCluster;
use crate::support::people::PRIVATE;
use crate::support::person::business_request;
use crate::support::raw::{self, Raw};
use bytes::Bytes;
use tim_wire::frame::client_frame;
use tim_wire::structs::{business, message_kind, operation};
use tim_wire::{Command, Encoding, Tid, TimAck, TimMessage, WireStruct};

/// Small, so that an oversized frame fits into a socket's buffers.
const FRAME_BYTES_MAX: usize = 4_096;

/// The expected error.
struct Answer {
    code: i32,
    /// The cause and the remedy, which the error text must contain.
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

fn thrift(command: Command, payload: &impl WireStruct) -> (Command, Bytes) {
    let payload = payload.encode_payload(Encoding::Thrift);
    (command, client_frame(command, Encoding::Thrift, &payload))
}

type Mistake = ((Command, Bytes), Answer);

/// Returns messages that are incomplete or have a forbidden recipient.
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
        // A name instead of an ID.
        (
            thrift(Command::Message, &to("bob")),
            answer(4106, ["use the account ID", "n in the registration"]),
        ),
        // A message to a non-friend.
        (
            thrift(Command::Message, &to(stranger)),
            answer(4105, ["not friends", "command 41 with rtype 4"]),
        ),
        // A room message from a non-member.
        (
            thrift(Command::Message, &into_room),
            answer(4105, ["not in the room", "command 41 with rtype 9"]),
        ),
        // `msType` left at 0.
        (
            thrift(Command::Message, &of_no_kind),
            answer(4104, ["message.msType: 0", "2 (to an account)"]),
        ),
    ]
}

/// Returns requests that are incomplete or wrongly encoded.
fn wrong_requests(bob: &str, stranger: &str) -> Vec<Mistake> {
    let by_id = TimMessage {
        id: Some(7),
        ..TimMessage::direct(bob, operation::REVOKE)
    };
    let json = client_frame(Command::Message, Encoding::Thrift, b"{\"msType\": 2}");
    let ended_as_text = [&[Command::BigBinary.number()][..], bob.as_bytes(), b"|data"].concat();
    vec![
        // A friend request without its text, which may be empty but not absent.
        (
            thrift(
                Command::Business,
                &business_request(business::ADD_ROSTER, stranger, None),
            ),
            answer(4104, ["request.reqStr: missing", "it may be empty"]),
        ),
        // A revocation by `id` instead of `mid`.
        (
            thrift(Command::RevokeMessage, &by_id),
            answer(4104, ["message.mid: missing", "number of the message"]),
        ),
        // JSON without the JSON bit.
        (
            (Command::Message, json),
            answer(4104, ["cannot decode the payload", "type 90"]),
        ),
        // Binary data with the target separator of text data.
        (
            (Command::BigBinary, ended_as_text.into()),
            answer(
                4114,
                ["frame.target: missing or invalid", "byte 131 in 96 and 97"],
            ),
        ),
    ]
}

#[tim_macros::scenario]
async fn errors_for_common_mistakes_state_cause_and_remedy() {
    let extra = format!("[limits]\nframe_bytes_max = {FRAME_BYTES_MAX}\n");
    let cluster = TestCluster::start_with(1, &["d0"], &extra).await;
    let port = cluster.port(0);
    let (_, bob) = cluster.friends("alice", "bob").await;
    let stranger = cluster.register(0, "carol").await;
    let mut founder = cluster.login(0, "carol").await;
    let room = founder.new_room(PRIVATE, &[]).await;
    let mut alice = cluster.login(0, "alice").await;
    let mistakes = wrong_messages(&bob, &stranger, &room)
        .into_iter()
        .chain(wrong_requests(&bob, &stranger));
    for ((command, frame), expected) in mistakes {
        alice.send(frame).await;
        says(&alice.ack(command).await, &expected);
    }
    alice.ping().await;

    // A frame above the limit.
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

    // A message before the login.
    let mut early = Raw::connect(port).await;
    early.say(&bob, "hello").await;
    let (code, text) = early.closed_because().await.unwrap();
    assert!(code == 1008 && text.contains("login missing"), "{code} {text}");
}
