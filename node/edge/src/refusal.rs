//! Error responses of the tim protocol.

use bytes::Bytes;
use tim_catalogue::{Cause, protocol};
use tim_config::NodeConfig;
use tim_core::conversation;
use tim_node_runtime::metrics::Metrics;
use tim_node_service::{Error, Limit, tim};
use tim_wire::extension::{TimResponse, response_frame};
use tim_wire::{Encoding, ErrorCode, TimAck};

/// The room and account that a rejected operation concerned.
#[derive(Debug, Clone)]
struct About {
    room: Option<String>,
    account: Option<String>,
}

/// Why an operation is refused.
#[derive(Debug, Clone)]
pub(crate) struct Refusal {
    /// The wire error code.
    pub(crate) code: ErrorCode,
    /// The `error.type` in telemetry.
    pub(crate) error_type: &'static str,
    /// The rule of the conversation, if that is the cause.
    pub(crate) rule: Option<conversation::Refusal>,
    /// Whether it is a [server error](Error::is_server_error) that has yet to be counted.
    is_uncounted: bool,
    info: String,
    /// The operation within the command, if the response includes it.
    t: Option<i64>,
    /// The room and account, if the response includes them. Boxed, because that is rare.
    about: Option<Box<About>>,
    /// The client's ID of the rejected message.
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
            is_uncounted: error.is_server_error(),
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
            is_uncounted: false,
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

    /// Replaces the wire error code.
    pub(crate) fn with_code(mut self, code: ErrorCode) -> Self {
        self.code = code;
        self
    }

    /// A command, or a variant of it, is not supported.
    pub(crate) fn not_supported(number: u8) -> Self {
        Self::of(
            ErrorCode::Parameters,
            &protocol::NOT_SUPPORTED,
            &format!("command {number} is not supported by this version"),
        )
    }

    /// An operation within a command is not supported.
    pub(crate) fn operation_not_supported(detail: &str) -> Self {
        Self::of(ErrorCode::Parameters, &protocol::NOT_SUPPORTED, detail)
    }

    /// A limit is reached.
    pub(crate) fn overloaded(detail: &str) -> Self {
        Error::overloaded(detail).into()
    }

    /// A command is disabled in this cluster.
    pub(crate) fn switched_off(number: u8) -> Self {
        let detail = format!("command {number} is disabled (sessions.commands_off)");
        Self::of(ErrorCode::Interface, &protocol::SWITCHED_OFF, &detail)
    }

    /// A frame exceeds the size limit, so its command is unknown.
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

    /// Returns whether the error is transient, so that a retry may succeed.
    pub(crate) fn passes(&self) -> bool {
        self.code.is_temporary()
    }

    /// Returns whether this is a server error, but only once, so that it is counted once.
    pub(crate) fn take_server_error(&mut self) -> bool {
        std::mem::take(&mut self.is_uncounted)
    }

    /// Returns the `error.type` of a server error that has yet to be counted.
    pub(crate) fn server_error(&self) -> Option<&'static str> {
        self.is_uncounted.then_some(self.error_type)
    }

    /// Counts the rejection of a message.
    pub(crate) fn count_as_message(&mut self, metrics: &Metrics) {
        let is_server_error = self.take_server_error();
        metrics.rejected_with(self.error_type, is_server_error);
    }

    /// Returns the wire code and the description on one line.
    pub(crate) fn text(&self) -> String {
        format!("{} {}", self.code.number(), self.info)
    }

    /// Replaces a remedy that the cluster's configuration forbids.
    pub(crate) fn advised(mut self, config: &NodeConfig) -> Self {
        if let Some(text) = tim::error_text_within(config.accounts.reach, self.error_type) {
            self.info = text;
        }
        self
    }

    /// Names the operation within the command.
    pub(crate) fn within(mut self, operation: i32) -> Self {
        self.t = Some(i64::from(operation));
        self
    }

    /// Adds the room and account that the operation concerned.
    pub(crate) fn about(mut self, room: Option<String>, account: Option<String>) -> Self {
        self.about = Some(Box::new(About { room, account }));
        self
    }

    /// Adds the client's ID of the rejected message.
    pub(crate) fn of_message(mut self, id: Option<i64>) -> Self {
        self.message_id = id;
        self
    }

    /// Converts the error into an ack.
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
