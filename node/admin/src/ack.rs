//! The responses of the tim 2.0 and 2.1 admin APIs. Each API encodes them in its own struct.

use crate::problem::Problem;
use std::fmt::Display;
use tim_core::id::AccountId;
use tim_wire::server_api::AdmAck;
use tim_wire::{Command, ErrorCode, LoginToken, TimAck};

/// A response that is not a list.
#[derive(Debug)]
pub(super) enum Ack {
    /// Success, or a positive answer.
    Done,
    /// Success, with the ID or name of its subject.
    Named(String),
    /// A login token of an account.
    Token(AccountId, LoginToken),
    /// The name and password match no account.
    WrongPassword,
    /// A negative answer.
    No,
    Refused(ErrorCode, String),
}

impl Ack {
    pub(super) fn named(name: &str) -> Self {
        Self::Named(name.to_owned())
    }

    /// Summarises a message to `count` accounts, of which `untold` failed. A retry with the same `message.id`
    /// creates no duplicates.
    pub(super) fn of_untold(count: usize, untold: &[(AccountId, Problem)]) -> Self {
        Self::of_each(count, untold, "told")
    }

    /// Summarises an operation on `count` accounts, of which `left` failed. `done` is the participle for the
    /// error text.
    pub(super) fn of_each(count: usize, left: &[(impl Display, Problem)], done: &str) -> Self {
        // Only one error fits. Transient errors have the higher status, and the caller must see them to
        // retry.
        let told = left.iter().max_by_key(|(_, problem)| problem.status());
        let Some((account, problem)) = told else {
            return Self::Done;
        };
        let (code, text) = problem.wire();
        let others = count - left.len();
        Self::Refused(
            code,
            format!("{text} ({account}; {others} of {count} accounts were {done})"),
        )
    }
}

impl From<&Problem> for Ack {
    fn from(problem: &Problem) -> Self {
        let (code, text) = problem.wire();
        Self::Refused(code, text)
    }
}

impl From<Ack> for AdmAck {
    fn from(ack: Ack) -> Self {
        let done = Self {
            ok: Some(true),
            ..Self::default()
        };
        let refused = |code: ErrorCode, text: Option<String>| Self {
            ok: Some(false),
            errcode: Some(code.number()),
            // The struct has no other field for text. On success it holds an ID.
            n2: text,
            ..Self::default()
        };
        match ack {
            Ack::Done => done,
            Ack::Named(name) => Self {
                n: Some(name),
                ..done
            },
            Ack::Token(account, token) => Self {
                tim_type: Some(Command::Token.tim_type()),
                t: Some(token.number()),
                n: Some(account.as_str().to_owned()),
                n2: Some(token.text()),
                ..done
            },
            Ack::WrongPassword => refused(ErrorCode::NoPass, Some(ErrorCode::NoPass.info().to_owned())),
            Ack::No => refused(ErrorCode::PermissionDenied, None),
            Ack::Refused(code, text) => refused(code, Some(text)),
        }
    }
}

impl From<Ack> for TimAck {
    fn from(ack: Ack) -> Self {
        let done = Self {
            ok: true,
            ..Self::default()
        };
        match ack {
            Ack::Done => done,
            Ack::Named(name) => Self {
                n: Some(name),
                ..done
            },
            Ack::Token(account, token) => Self {
                t: Some(token.number()),
                n: Some(account.as_str().to_owned()),
                n2: Some(token.text()),
                ..Self::success(Command::Token)
            },
            Ack::WrongPassword => Self::failure(Command::Token, ErrorCode::NoPass),
            Ack::No => Self::failure_of(0, ErrorCode::PermissionDenied.error()),
            Ack::Refused(code, text) => Self::failure_of(0, code.error_with(text)),
        }
    }
}
