//! The result of an operation.

use crate::wire_struct::wire_struct;
use crate::{Command, ErrorCode};

wire_struct! {
    /// Why an operation failed.
    #[derive(Debug)]
    pub struct TimError {
        /// The reason, as a number of four digits.
        optional 1 "code" code: i32,
        /// A human-readable description.
        optional 2 "info" info: String,
    }
}

wire_struct! {
    /// The result of an operation. What `t`, `n`, `t2` and `n2` mean depends on the command.
    #[derive(Debug)]
    pub struct TimAck {
        /// Whether it succeeded.
        required 1 "ok" ok: bool,
        /// The command that it responds to.
        required 2 "timType" tim_type: i8,
        /// The reason for a failure.
        optional 3 "error" error: TimError,
        /// A first number.
        optional 4 "t" t: i64,
        /// A first text, mostly an account or a room.
        optional 5 "n" n: String,
        /// A second number.
        optional 6 "t2" t2: i64,
        /// A second text.
        optional 7 "n2" n2: String,
    }
}

impl TimAck {
    /// Returns a success ack.
    #[must_use]
    pub fn success(command: Command) -> Self {
        Self {
            ok: true,
            tim_type: command.tim_type(),
            ..Self::default()
        }
    }

    /// Returns a failure ack for a known command, with upstream tim's text.
    #[must_use]
    pub fn failure(command: Command, code: ErrorCode) -> Self {
        Self::failure_of(command.tim_type(), code.error())
    }

    /// Returns a failure ack for any command number, even an unknown one.
    #[must_use]
    pub fn failure_of(tim_type: i8, error: TimError) -> Self {
        Self {
            ok: false,
            tim_type,
            error: Some(error),
            ..Self::default()
        }
    }
}
