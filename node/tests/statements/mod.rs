//! Statements about the client protocol of `docs/protocols/wire.md`, each with its check.

mod accounts;
mod delivery;
mod frames;
mod messages;
mod presence;
mod room_members;
mod room_messages;
mod room_requests;
mod rooms;
mod roster;
pub mod stage;
mod streams;

use futures::future::LocalBoxFuture;
use stage::Stage;

#[derive(Clone, Copy)]
pub struct Statement {
    /// The part of the protocol, by which tests can be filtered.
    pub topic: &'static str,
    /// The statement, which is part of the test's name.
    pub says: &'static str,
    /// The check spends seconds waiting for a timer of the node.
    pub waits: bool,
    /// Panics if the statement does not hold.
    pub check: for<'a> fn(&'a Stage) -> LocalBoxFuture<'a, ()>,
}

/// Defines `STATEMENTS` from a topic and rows of statement and check function, optionally followed by
/// `[waits]`.
macro_rules! statements {
    ($topic:literal: $($says:literal => $check:ident $([$flag:ident])?),+ $(,)?) => {
        pub(super) const STATEMENTS: &[super::Statement] = &[$(super::Statement {
            topic: $topic,
            says: $says,
            waits: matches!(stringify!($($flag)?).as_bytes(), b"waits"),
            check: |stage| Box::pin($check(stage)),
        }),+];
    };
}
use statements;

/// Returns all statements. Those that wait come first, so that the others run in the meantime.
pub fn all() -> Vec<Statement> {
    let mut all = [
        frames::STATEMENTS,
        accounts::STATEMENTS,
        delivery::STATEMENTS,
        messages::STATEMENTS,
        roster::STATEMENTS,
        room_messages::STATEMENTS,
        room_members::STATEMENTS,
        rooms::STATEMENTS,
        presence::STATEMENTS,
        streams::STATEMENTS,
    ]
    .concat();
    all.sort_by_key(|statement| !statement.waits);
    all
}
