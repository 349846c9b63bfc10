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
pub const UNAUTHENTICATED_BYTES_MAX: usize = 4 << 10;

/// The driver's next action.
#[derive(Debug, PartialEq)]
pub enum Step {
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
pub struct Machine {
    received: BytesMut,
    scanner: Scanner,
    limit: usize,
    /// The console user, once authenticated.
    caller: Option<String>,
}

impl Machine {
    /// `limit` is the maximum message size in bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            received: BytesMut::new(),
            scanner: Scanner::new(limit.min(UNAUTHENTICATED_BYTES_MAX)),
            limit,
            caller: None,
        }
    }

    pub fn caller(&self) -> Option<&str> {
        self.caller.as_deref()
    }

    /// Buffers input. The buffer is bounded because the driver reads only after [`Step::Wait`].
    pub fn received(&mut self, bytes: &[u8]) {
        self.received.extend_from_slice(bytes);
    }

    /// Records the result of authentication. Returns the response, which includes the number that identifies
    /// this node.
    pub fn authenticated(
        &mut self,
        message: &Message,
        outcome: Result<String, (ErrorCode, String)>,
        server_number: i32,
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
            t: Some(i64::from(server_number)),
            ..AdmAck::from(ack)
        };
        message.reply(&ack).to_bytes()
    }

    /// Returns the next action.
    pub fn step(&mut self) -> Step {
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
