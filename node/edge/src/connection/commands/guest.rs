//! The allow-list of guests. Every frame of a guest's connection comes here, and goes nowhere else.

use super::extension::Call;
use super::{audience, frame_id};
use crate::connection::Connection;
use crate::edge::Edge;
use crate::refusal::Refusal;
use crate::session::frames::{self, Form};
use std::sync::Arc;
use tim_core::id::SessionId;
use tim_core::rate::{Meter, Rate};
use tim_core::time::Moment;
use tim_node_runtime::session::CloseReason;
use tim_node_runtime::{clock, random};
use tim_node_service::accounts::guest_login::Guest;
use tim_node_service::{Error, Limit};
use tim_wire::extension::COMMAND;
use tim_wire::{ClientFrame, Command, Encoding};
use tokio::sync::OwnedSemaphorePermit;

/// The largest frame, which holds a full request for authors.
pub(crate) const FRAME_BYTES_MAX: u32 = 16 << 10;
/// All guests share one turn at the databases, and nobody can ban the one that uses it up. The burst suffices
/// to open all the rooms of a token.
const REQUESTS: Limit = Limit {
    key: "the limit of a guest's requests per minute",
    value: 600,
};

/// What a guest's connection has in place of a session.
#[derive(Debug)]
pub(crate) struct GuestSession {
    pub(crate) id: SessionId,
    pub(crate) form: Form,
    pub(super) claims: Arc<Guest>,
    last_ping: Moment,
    /// When its token expires.
    ends: Moment,
    meter: Meter,
    /// Counts against [`REQUESTS`].
    guest_meter: Meter,
    _place: OwnedSemaphorePermit,
}

impl GuestSession {
    pub(super) fn new(guest: Guest, encoding: Encoding, place: OwnedSemaphorePermit) -> Self {
        let now = clock::now();
        let left_ms = guest.ends_ms.saturating_sub(clock::wall_ms()).max(0);
        Self {
            id: random::session_id(),
            form: Form {
                encoding,
                frame_bytes_max: usize::MAX,
                field_bytes_max: usize::MAX,
            },
            claims: Arc::new(guest),
            last_ping: now,
            ends: now.plus_ms(left_ms.cast_unsigned()),
            meter: Meter::default(),
            guest_meter: Meter::default(),
            _place: place,
        }
    }

    /// Returns when the client must have pinged again, or its token expires.
    pub(crate) fn deadline(&self, edge: &Edge) -> Moment {
        let timeout_ms = edge.runtime.config.sessions.ping_timeout_seconds * 1_000;
        self.last_ping.plus_ms(timeout_ms).min(self.ends)
    }
}

pub(super) fn handle(connection: &mut Connection, frame: &ClientFrame) {
    let now = connection.now().moment;
    let Some(guest) = &mut connection.guest else {
        return;
    };
    if frame.command() == Some(Command::Ping) {
        guest.last_ping = now;
        return connection.out.push(frames::ping());
    }
    if frame.number != COMMAND {
        let refusal = Refusal::from(not_for_guests()).of_message(frame_id::of(frame));
        return refusal.answer(connection, frame.tim_type());
    }
    let admitted = throttle(&connection.edge, guest, now);
    let (call, request) = Call::decode(frame);
    let request = admitted.and_then(|()| match request {
        Ok(request) if audience::is_for_watchers(call.policy) => Ok(request),
        Ok(_) => Err(not_for_guests().into()),
        Err(error) => Err(error.into()),
    });
    match request {
        Ok(request) => audience::begin(connection, call, request, frame.payload.len()),
        Err(refusal) => call.respond_in_order(connection, Err(refusal)),
    }
}

/// Applies the limits of a guest, of a session and of the node.
fn throttle(edge: &Edge, guest: &mut GuestSession, now: Moment) -> Result<(), Refusal> {
    if edge.throttle.is_off(COMMAND) {
        edge.runtime.metrics.limit_reached("sessions.commands_off");
        return Err(Refusal::switched_off(COMMAND));
    }
    let own = Rate::per_minute(REQUESTS.value).map_or(Ok(()), |rate| guest.guest_meter.take(&rate, now));
    let taken = own.map_err(|too_fast| (&REQUESTS, too_fast));
    let taken = taken.and_then(|()| edge.throttle.take(&mut guest.meter, &mut Meter::default(), now));
    let Err((limit, too_fast)) = taken else {
        return Ok(());
    };
    edge.runtime.metrics.limit_reached(limit.key);
    let limit = *limit;
    let wait_ms = too_fast.wait_ms;
    Err(Error::RateLimited { limit, wait_ms }.into())
}

fn not_for_guests() -> Error {
    Error::not_for_guests("a guest can only attend and read the rooms of its token: log in with an account")
}

/// Closes the connection if the client has not pinged in time, or must log in with a new token.
pub(crate) fn check_deadline(connection: &mut Connection) {
    let now = connection.now().moment;
    let Some(guest) = &connection.guest else { return };
    if guest.ends <= now {
        connection.out.close(CloseReason::TryLater);
    } else if guest.deadline(&connection.edge) <= now {
        connection.out.close(CloseReason::Silent);
    }
}
