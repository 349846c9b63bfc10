//! Command 98 without a login. `mailboxInfo` dedicates the connection to mailboxes, and it can never log in
//! afterwards.

use super::extension::Call;
use crate::connection::Connection;
use crate::refusal::Refusal;
use crate::session::frames;
use std::task::{Context, Poll};
use tim_core::time::Moment;
use tim_node_runtime::clock;
use tim_node_runtime::session::CloseReason;
use tim_node_service::mailboxes::{Client, Output};
use tim_node_service::policy::Route;
use tim_wire::extension::{COMMAND, response_frame};
use tim_wire::{ClientFrame, Command, Encoding};

/// The largest frame, which holds an entry in base64.
pub(crate) const FRAME_BYTES_MAX: u32 = 32 << 10;
/// How often an idle connection checks whether the client is silent or the node is out of service.
const CHECK_MS: u64 = 15_000;

/// A connection's use of mailboxes.
pub(crate) struct MailboxUse {
    client: Client<Call>,
    encoding: Encoding,
    last_frame: Moment,
}

impl MailboxUse {
    pub(crate) fn is_busy(&self) -> bool {
        self.client.is_busy()
    }

    /// Returns when the timer should next call [`check`].
    pub(crate) fn deadline(now: Moment) -> Moment {
        now.plus_ms(CHECK_MS)
    }
}

/// Handles the first frame of command 98.
pub(super) fn begin(connection: &mut Connection, frame: &ClientFrame) {
    let (call, request) = Call::decode(frame);
    let route = call.policy.route;
    if route != Route::MailboxInfo {
        return connection.out.close(CloseReason::Unauthenticated);
    }
    let mailboxes = &connection.edge.service.mailboxes;
    let client = if connection.edge.throttle.is_off(COMMAND) {
        Err(Refusal::switched_off(COMMAND))
    } else {
        Client::new(mailboxes, connection.address, &connection.mailbox).map_err(Refusal::from)
    };
    // Checked after the admission, so that a drain either finds the connection or is noticed here.
    if !connection.edge.runtime.takes_logins() {
        return connection.out.close(CloseReason::Restart);
    }
    match client {
        Ok(mut client) => {
            client.submit(call, route, request);
            connection.use_mailboxes(MailboxUse {
                client,
                encoding: frame.encoding,
                last_frame: clock::now(),
            });
        }
        Err(refusal) => {
            let reason = if refusal.passes() {
                CloseReason::TryLater
            } else {
                CloseReason::Unauthenticated
            };
            let response = call.finish(&connection.edge, Err(refusal), frame.encoding);
            connection.out.push(response);
            connection.out.close(reason);
        }
    }
}

/// Handles a later frame.
pub(super) fn handle(connection: &mut Connection, frame: &ClientFrame) {
    let Some(mailboxes) = &mut connection.mailboxes else {
        return;
    };
    mailboxes.last_frame = clock::now();
    if connection.edge.service.mailboxes.is_out_of_service() {
        connection.out.close(CloseReason::Restart);
    } else if frame.number == COMMAND {
        let (call, request) = Call::decode(frame);
        let route = call.policy.route;
        mailboxes.client.submit(call, route, request);
    } else if frame.command() == Some(Command::Ping) {
        connection.out.push(frames::ping());
    } else {
        connection.out.close(CloseReason::Unauthenticated);
    }
}

/// Closes the connection if its client is silent or the node is out of service.
pub(crate) fn check(connection: &mut Connection) {
    let Some(mailboxes) = &connection.mailboxes else {
        return;
    };
    let runtime = &connection.edge.runtime;
    if connection.edge.service.mailboxes.is_out_of_service() {
        connection.out.close(CloseReason::Restart);
    } else if clock::now().since_ms(mailboxes.last_frame)
        >= runtime.config.sessions.ping_timeout_seconds * 1_000
    {
        connection.out.close(CloseReason::Silent);
    }
}

/// Queues all responses and events that are ready, so that they share a write. Ready if there were any.
pub(crate) fn poll(connection: &mut Connection, context: &mut Context<'_>) -> Poll<()> {
    let out = &mut connection.out;
    let mut result = Poll::Pending;
    while let Some(MailboxUse { client, encoding, .. }) = connection.mailboxes.as_deref_mut()
        && let Poll::Ready(output) = client.poll(context, !out.is_behind())
    {
        match output {
            Output::Event(event) => out.push(response_frame(&event, *encoding)),
            Output::Response(call, response) => {
                let frame = response.map(|mut response| {
                    response.id = call.id;
                    response_frame(&response, *encoding)
                });
                out.push(call.finish(&connection.edge, frame.map_err(Refusal::from), *encoding));
            }
        }
        result = Poll::Ready(());
    }
    result
}
