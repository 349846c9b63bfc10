//! The state machine of one connection, without I/O: bytes go in and steps come out, one call at a time.
//!
//! Before `Auth`, only `Ping` is answered, and any other call closes the connection.

use crate::ack::Ack;
use bytes::{Buf, Bytes, BytesMut};
use tim_wire::ErrorCode;
use tim_wire::server_api::{
    AdmAck, ApplicationErrorKind, AuthBean, Call, Message, MessageKind, ProtocolError, Scanner,
};

/// Maximum message size before authentication, enough for a name and password.
const UNAUTHENTICATED_BYTES_MAX: usize = 4 << 10;

/// The driver's next action.
#[derive(Debug, PartialEq)]
pub(super) enum Step {
    /// Wait for more input.
    Wait,
    Write(Bytes),
    WriteAndClose(Bytes),
    /// Verify the credentials, and pass the result to [`Machine::authenticated`].
    Authenticate(Message, AuthBean),
    /// Run an authenticated call. The response is built from the message.
    Do(Message, Box<Call>),
    /// Close the connection, because the input is not a valid call.
    Close(ProtocolError),
}

#[derive(Debug)]
pub(super) struct Machine {
    received: BytesMut,
    scanner: Scanner,
    limit: usize,
    /// The console user, once authenticated.
    caller: Option<String>,
}

impl Machine {
    /// `limit` is the maximum message size in bytes.
    pub(super) fn new(limit: usize) -> Self {
        Self {
            received: BytesMut::new(),
            scanner: Scanner::new(limit.min(UNAUTHENTICATED_BYTES_MAX)),
            limit,
            caller: None,
        }
    }

    pub(super) fn caller(&self) -> Option<&str> {
        self.caller.as_deref()
    }

    /// Buffers input. The buffer is bounded because the driver reads only after [`Step::Wait`].
    pub(super) fn received(&mut self, bytes: &[u8]) {
        self.received.extend_from_slice(bytes);
    }

    /// Records the result of authentication. Returns the response, which includes the number that identifies this node.
    pub(super) fn authenticated(
        &mut self,
        message: &Message,
        outcome: Result<String, (ErrorCode, String)>,
        server_mark: i32,
    ) -> Bytes {
        let ack = match outcome {
            Ok(name) => {
                self.caller = Some(name);
                self.scanner = Scanner::new(self.limit);
                Ack::Done
            }
            Err((code, text)) => Ack::Refused(code, text),
        };
        let ack = AdmAck {
            t: Some(i64::from(server_mark)),
            ..AdmAck::from(ack)
        };
        message.reply(&ack).to_bytes()
    }

    /// Returns the next action.
    pub(super) fn step(&mut self) -> Step {
        if self.received.is_empty() {
            return Step::Wait;
        }
        let length = match self.scanner.scan(&self.received) {
            Ok(None) => return Step::Wait,
            Ok(Some(length)) => length,
            Err(error) => return Step::Close(error),
        };
        let bytes = self
            .received
            .split_to(length.min(self.received.remaining()))
            .freeze();
        match Message::read(&bytes) {
            Ok(message) => self.message(message),
            Err(error) => Step::Close(error),
        }
    }

    fn message(&self, message: Message) -> Step {
        if message.kind != MessageKind::Call {
            let exception = message.exception(
                ApplicationErrorKind::InvalidMessageType,
                "only call messages are supported",
            );
            return Step::WriteAndClose(exception.to_bytes());
        }
        let call = match Call::read(&message.name, &message.body) {
            Ok(Some(call)) => call,
            Ok(None) if self.caller.is_none() => {
                let ack = Ack::Refused(ErrorCode::PermissionDenied, UNAUTHENTICATED.to_owned());
                return Step::WriteAndClose(message.reply(&AdmAck::from(ack)).to_bytes());
            }
            Ok(None) => {
                let told = format!("unknown method {}", message.name);
                let exception = message.exception(ApplicationErrorKind::UnknownMethod, told);
                return Step::Write(exception.to_bytes());
            }
            Err(error) => {
                let told = format!("cannot decode the arguments: {error}");
                let exception = message.exception(ApplicationErrorKind::ProtocolError, told);
                return Step::WriteAndClose(exception.to_bytes());
            }
        };
        match call {
            Call::Ping => {
                let alive = AdmAck::from(Ack::Done);
                Step::Write(message.reply(&alive).to_bytes())
            }
            Call::Auth(bean) => Step::Authenticate(message, bean),
            call if self.caller.is_none() => {
                let code = ErrorCode::PermissionDenied;
                Step::WriteAndClose(refused(&message, &call, code, UNAUTHENTICATED))
            }
            call => Step::Do(message, Box::new(call)),
        }
    }
}

/// Encodes an error: an ack, or a Thrift exception if the result type has no field for a code.
pub(super) fn refused(message: &Message, call: &Call, code: ErrorCode, text: &str) -> Bytes {
    let answer = match call {
        Call::OnlineUser(_)
        | Call::SysBlockList
        | Call::Roster(_)
        | Call::UserRoom(_)
        | Call::RoomUsers(_)
        | Call::BlockRosterList(_)
        | Call::BlockRoomList(_)
        | Call::BlockRoomMemberlist(_)
        | Call::PullUserMessage(_)
        | Call::PullRoomMessage(_)
        | Call::OfflineMsg(_) => {
            let told = format!("{} {text}", code.number());
            message.exception(ApplicationErrorKind::InternalError, told)
        }
        _ => message.reply(&AdmAck::from(Ack::Refused(code, text.to_owned()))),
    };
    answer.to_bytes()
}

const UNAUTHENTICATED: &str =
    "the first call on a connection must be Auth, with a console user's name and password";

#[cfg(test)]
mod tests {
    use super::*;
    use tim_wire::server_api::{ByNode, ToNode, result};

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
}
