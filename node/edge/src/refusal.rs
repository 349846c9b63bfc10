//! Error responses of the tim protocol.

use bytes::Bytes;
use tim_catalogue::{Cause, protocol};
use tim_core::conversation;
use tim_node_service::{Error, Limit, tim};
use tim_wire::extension::{TimResponse, response_frame};
use tim_wire::{Encoding, ErrorCode, TimAck};

/// What a refused operation was about: a room, and an account.
#[derive(Debug, Clone)]
struct About {
    room: Option<String>,
    account: Option<String>,
}

/// Why an operation is refused.
#[derive(Debug, Clone)]
pub(crate) struct Refusal {
    /// What clients know.
    pub(crate) code: ErrorCode,
    /// What telemetry counts it under.
    pub(crate) error_type: &'static str,
    /// The rule of the conversation, if that is the cause.
    pub(crate) rule: Option<conversation::Refusal>,
    info: String,
    /// The operation within the command, where the answer names it.
    t: Option<i64>,
    /// What it was about, where the answer names it. Apart, as it is rare.
    about: Option<Box<About>>,
    /// The id that the client gave its message, by which it knows which one is meant.
    message_id: Option<i64>,
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let rule = match error {
            Error::Rule(rule) => Some(rule),
            _ => None,
        };
        Self {
            rule,
            info: tim::error_text(&error),
            ..Self::plain(tim::error_code(&error), error.name())
        }
    }
}

impl Refusal {
    /// An error with only upstream tim's text.
    pub(crate) fn plain(code: ErrorCode, error_type: &'static str) -> Self {
        Self {
            code,
            error_type,
            rule: None,
            info: code.info().to_owned(),
            t: None,
            about: None,
            message_id: None,
        }
    }

    fn of(code: ErrorCode, cause: &'static Cause, detail: &str) -> Self {
        Self {
            info: format!("{} {detail}", cause.code),
            ..Self::plain(code, cause.name)
        }
    }

    /// A field is outside its valid set; the detail names it.
    pub(crate) fn field(code: ErrorCode, detail: String) -> Self {
        Self::of(code, &protocol::INVALID_FIELD, &detail)
    }

    /// The same under another code of the wire.
    pub(crate) fn with_code(mut self, code: ErrorCode) -> Self {
        self.code = code;
        self
    }

    /// A command, or a kind of it, is not offered.
    pub(crate) fn not_supported(number: u8) -> Self {
        Self::of(
            ErrorCode::Parameters,
            &protocol::NOT_SUPPORTED,
            &format!("command {number} is not supported by this version"),
        )
    }

    /// An operation within a command is not offered.
    pub(crate) fn operation_not_supported(detail: &str) -> Self {
        Self::of(ErrorCode::Parameters, &protocol::NOT_SUPPORTED, detail)
    }

    /// A limit is reached.
    pub(crate) fn overloaded(detail: &str) -> Self {
        Error::overloaded(detail).into()
    }

    /// A command is switched off in this cluster.
    pub(crate) fn switched_off(number: u8) -> Self {
        let detail = format!("command {number} is disabled (sessions.commands_off)");
        Self::of(ErrorCode::Interface, &protocol::SWITCHED_OFF, &detail)
    }

    /// A frame is larger than it may be; which command it was is not known.
    pub(crate) fn frame_too_large(limit: &Limit) -> Self {
        let detail = format!("{} is {}", limit.key, limit.value);
        Self::of(ErrorCode::Parameters, &protocol::FRAME_TOO_LARGE, &detail)
    }

    /// A virtual room is gone, or the operation needs its owner's permission.
    pub(crate) fn not_the_owner(error_type: &'static str) -> Self {
        let detail = "the virtual room no longer exists, or the operation requires its owner's permission: \
            ask the owner for permission to publish: command 22 with rtype 3";
        Self {
            error_type,
            ..Self::of(ErrorCode::PermissionDenied, &protocol::NO_SUCH_OBJECT, detail)
        }
    }

    /// Whether the same may be allowed in a moment, without anybody doing anything.
    pub(crate) fn passes(&self) -> bool {
        self.code.is_temporary()
    }

    /// In one line: the code of the wire, and what is wrong.
    pub(crate) fn text(&self) -> String {
        format!("{} {}", self.code.number(), self.info)
    }

    /// Names the operation within the command.
    pub(crate) fn within(mut self, operation: i32) -> Self {
        self.t = Some(i64::from(operation));
        self
    }

    /// Names what the operation was about: a room, and the account that it concerned.
    pub(crate) fn about(mut self, room: Option<String>, account: Option<String>) -> Self {
        self.about = Some(Box::new(About { room, account }));
        self
    }

    /// Names the message that is refused, by the id its client gave it.
    pub(crate) fn of_message(mut self, id: Option<i64>) -> Self {
        self.message_id = id;
        self
    }

    /// The answer, as clients get it.
    pub(crate) fn ack(self, tim_type: i8) -> TimAck {
        let (n, n2) = self
            .about
            .map_or((None, None), |about| (about.room, about.account));
        TimAck {
            t: self.t,
            n,
            n2,
            t2: self.message_id,
            ..TimAck::failure_of(tim_type, self.code.error_with(self.info))
        }
    }

    /// The response to a request of command 98.
    pub(crate) fn response(self, id: Option<i64>, encoding: Encoding) -> Bytes {
        let response = TimResponse {
            id,
            error: Some(self.code.error_with(self.info)),
            ..TimResponse::default()
        };
        response_frame(&response, encoding)
    }

    /// Names the frame that holds an invalid field.
    pub(crate) fn in_frame(mut self, number: u64, tim_type: i8) -> Self {
        if self.error_type == protocol::INVALID_FIELD.name {
            self.info = format!("{} (frame {number}, type {tim_type})", self.info);
        }
        self
    }
}
