//! The statements of the protocol specification, each with its check.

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
    /// The section of the specification.
    pub section: &'static str,
    /// The statement, which is part of the test's name.
    pub says: &'static str,
    /// Panics if the statement does not hold.
    pub check: for<'a> fn(&'a Stage) -> LocalBoxFuture<'a, ()>,
}

/// Defines `STATEMENTS` from rows of section, statement and check function.
macro_rules! statements {
    ($($section:literal $says:literal => $check:ident),+ $(,)?) => {
        pub(super) const STATEMENTS: &[super::Statement] = &[$(super::Statement {
            section: $section,
            says: $says,
            check: |stage| Box::pin($check(stage)),
        }),+];
    };
}
use statements;

/// Returns all statements.
pub fn all() -> impl Iterator<Item = Statement> {
    [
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
    .into_iter()
    .flatten()
    .copied()
}
