//! The state machine and the conversions of tim 2.1's server API.

use bytes::Bytes;
use tim_node_admin::internals::{self, Machine, Step, UNAUTHENTICATED_BYTES_MAX, listed};
use tim_wire::ErrorCode;
use tim_wire::server_api::{
    AdmAck, AdmMessage, AuthBean, ByNode, Call, Message, MessageKind, ProtocolError, ToNode, result,
};

fn message(call: &Call) -> Message {
    Message {
        kind: MessageKind::Call,
        sequence: 7,
        name: call.name().to_owned(),
        body: call.arguments(),
    }
}

fn asked(machine: &mut Machine, call: &Call) -> Step {
    machine.received(&message(call).to_bytes());
    machine.step()
}

fn ack(bytes: &Bytes) -> AdmAck {
    result(&Message::read(bytes).unwrap().body).unwrap().unwrap()
}

#[test]
fn only_pings_are_answered_before_auth() {
    let mut machine = Machine::new(1 << 20);
    let Step::Write(pong) = asked(&mut machine, &Call::Ping) else {
        panic!("not answered");
    };
    assert_eq!(ack(&pong).ok, Some(true));
    let leave = Call::LeaveRoom(ToNode::default());
    let Step::WriteAndClose(refused) = asked(&mut machine, &leave) else {
        panic!("not refused");
    };
    assert_eq!(ack(&refused).errcode, Some(4105));
    // A list has no field for an error code.
    let Step::WriteAndClose(refused) = asked(&mut machine, &Call::Roster(ByNode::default())) else {
        panic!("not refused");
    };
    let refused = Message::read(&refused).unwrap();
    assert_eq!(refused.kind, MessageKind::Exception);
    assert!(refused.body.windows(4).any(|part| part == b"4105"));
}

#[test]
fn authenticated_calls_are_served_one_at_a_time() {
    let mut machine = Machine::new(1 << 20);
    let auth = Call::Auth(AuthBean::default());
    let Step::Authenticate(asking, _) = asked(&mut machine, &auth) else {
        panic!("not asked");
    };
    let refused = machine.authenticated(&asking, Err((ErrorCode::PermissionDenied, String::new())), 7);
    assert_eq!((ack(&refused).ok, machine.caller()), (Some(false), None));
    machine.authenticated(&asking, Ok("root".to_owned()), 7);
    let calls = [Call::SysBlockList, Call::Roster(ByNode::default())];
    let bytes: Vec<u8> = calls.iter().flat_map(|call| message(call).to_bytes()).collect();
    let (first, rest) = bytes.split_at(9);
    machine.received(first);
    assert_eq!(machine.step(), Step::Wait);
    machine.received(rest);
    for call in calls {
        assert_eq!(machine.step(), Step::Do(message(&call), Box::new(call)));
    }
    assert_eq!(machine.step(), Step::Wait);
}

#[test]
fn unauthenticated_messages_have_a_small_size_limit() {
    let large = Call::Auth(AuthBean {
        username: Some("x".repeat(UNAUTHENTICATED_BYTES_MAX)),
        ..AuthBean::default()
    });
    let mut machine = Machine::new(1 << 20);
    assert!(matches!(
        asked(&mut machine, &large),
        Step::Close(ProtocolError::TooLarge { .. })
    ));
    let mut machine = Machine::new(1 << 20);
    machine.authenticated(&message(&large), Ok("root".to_owned()), 7);
    assert!(matches!(asked(&mut machine, &large), Step::Authenticate(..)));
}

#[test]
fn invalid_calls_get_an_exception_or_close_the_connection() {
    let mut machine = Machine::new(1 << 20);
    machine.authenticated(&message(&Call::Ping), Ok("root".to_owned()), 7);
    let unknown = Message {
        name: "Nothing".to_owned(),
        ..message(&Call::Ping)
    };
    machine.received(&unknown.to_bytes());
    let Step::Write(told) = machine.step() else {
        panic!("not told");
    };
    assert_eq!(Message::read(&told).unwrap().kind, MessageKind::Exception);
    let one_way = Message {
        kind: MessageKind::OneWay,
        ..message(&Call::Ping)
    };
    machine.received(&one_way.to_bytes());
    assert!(matches!(machine.step(), Step::WriteAndClose(_)));
    machine.received(b"GET / HTTP/1.1\r\n");
    assert!(matches!(machine.step(), Step::Close(ProtocolError::Form { .. })));
}

#[test]
fn message_conversion_round_trips() {
    let sent = AdmMessage {
        ms_type: 3,
        od_type: 1,
        room_node: Some("room".to_owned()),
        data_string: Some("hello".to_owned()),
        ..AdmMessage::default()
    };
    assert_eq!(listed(internals::message(sent.clone())), sent);
    // Some languages send an empty string for an absent field.
    let empty = AdmMessage {
        to_node: Some(String::new()),
        ..AdmMessage::default()
    };
    assert_eq!(internals::message(empty).to_tid, None);
}
