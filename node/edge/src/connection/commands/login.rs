//! Command 16: login. Later frames wait for its result.
//!
//! Existing clients treat an error response as final, and log out or exit, but they reconnect after a close.
//! So only errors that the user can fix get a response, and transient ones close the connection.

use super::guest::GuestSession;
use crate::connection::Connection;
use crate::edge::Edge;
use crate::refusal::Refusal;
use crate::session::{Live, frames};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tim_core::presence::{Registration, SessionEntry};
use tim_node_runtime::clock;
use tim_node_runtime::server_number;
use tim_node_runtime::session::{CloseReason, Sender};
use tim_node_service::Error;
use tim_node_service::accounts::guest_login::{self, Guest};
use tim_node_service::accounts::login;
use tim_node_service::accounts::login::LoggedIn;
use tim_store::Priority;
use tim_telemetry::slow::{self, Ended, Unanswered};
use tim_telemetry::{Kind, Span, attribute, names};
use tim_wire::{ClientFrame, Command, ConnectionId, Encoding, ErrorCode, Tid, TimAck, TimAuth, WireStruct};
use tokio::time::Instant;

/// A login that has no outcome yet.
struct Attempt {
    begun: Instant,
    span: Span,
    /// The `error.type` if the server has failed.
    server_error: Option<&'static str>,
    unanswered: Unanswered,
}

/// Starts a login.
pub(super) fn begin(connection: &mut Connection, frame: &ClientFrame) {
    let encoding = frame.encoding;
    let begun = clock::ordered_now();
    let attempt = Attempt {
        begun,
        span: Span::root(&names::FRAME_LOGIN, Kind::Server),
        server_error: None,
        unanswered: Unanswered::new(&names::FRAME_LOGIN, "login", begun),
    };
    if !connection.edge.runtime.takes_logins() {
        return elsewhere(connection, attempt);
    }
    let auth = match TimAuth::decode_payload(&frame.payload, encoding) {
        Ok(auth) => auth,
        Err(error) => {
            let refusal = Refusal::field(
                ErrorCode::Parameters,
                format!("cannot decode the login request: {error}"),
            );
            return refused(connection, refusal, encoding, attempt);
        }
    };
    if let Some(token) = guest_login::token_of(&auth) {
        let domain = auth.domain.clone().unwrap_or_default();
        return begin_guest(connection, token.to_owned(), domain, encoding, attempt);
    }
    let waiting = connection.edge.runtime.databases.waiting_logins();
    let retry_ms = connection.edge.logins.lock().retry_ms(waiting);
    if let Some(retry_ms) = retry_ms {
        // The SDKs parse the end of this text.
        let detail = format!("too many logins wait for the databases; try again in {retry_ms} ms");
        return refused(connection, Refusal::overloaded(&detail), encoding, attempt);
    }
    let frame = frame.clone();
    let accounts = Arc::clone(&connection.edge.service.accounts);
    let addresses = Arc::clone(&connection.edge.service.addresses);
    let from = connection.address;
    let kind = if auth.token.is_some() {
        "tokenLogin"
    } else {
        "login"
    };
    let has_left = Arc::clone(&connection.login_watch.insert(Box::default()).has_left);
    let work = async move {
        match login::log_in(&accounts, &auth, from, &has_left).await {
            Ok(logged_in) => Ok((!has_left.load(Ordering::Relaxed)).then_some((logged_in, auth))),
            Err(error) => Err(addresses.explain_refused_login(&auth, error).await),
        }
    };
    connection.wait(
        Priority::Login.scope(connection.edge.watch(kind, work)),
        move |connection, outcome| match outcome {
            Ok(None) => tracing::debug!("a client has disconnected during its login"),
            Ok(Some((logged_in, auth))) => {
                connection
                    .edge
                    .logins
                    .lock()
                    .accepted(attempt.begun.elapsed().as_millis() as u64);
                accepted(connection, logged_in, auth, encoding, attempt);
                if let Some(live) = &mut connection.live {
                    live.learn(&connection.edge, &frame);
                    if connection.is_tomcat && encoding == Encoding::Thrift {
                        live.use_atim_limits(&connection.edge);
                    }
                }
            }
            Err(error) => refused(connection, error.into(), encoding, attempt),
        },
    );
}

fn begin_guest(
    connection: &mut Connection,
    token: String,
    domain: String,
    encoding: Encoding,
    attempt: Attempt,
) {
    let accounts = Arc::clone(&connection.edge.service.accounts);
    let from = connection.address;
    let work = async move { guest_login::log_in(&accounts, &token, &domain, from).await };
    connection.wait(work, move |connection, outcome| match outcome {
        Ok(guest) => accept_guest(connection, guest, encoding, attempt),
        Err(error) => refused(connection, error.into(), encoding, attempt),
    });
}

fn accept_guest(connection: &mut Connection, guest: Guest, encoding: Encoding, attempt: Attempt) {
    let edge = Arc::clone(&connection.edge);
    let tenant_session = match edge.service.tenants.limits.open_session(&guest.domain) {
        Ok(session) => session,
        Err(error) => return refused(connection, error.into(), encoding, attempt),
    };
    let Ok(place) = Arc::clone(&edge.guests).try_acquire_owned() else {
        edge.runtime.metrics.limit_reached("limits.connections_max");
        let refusal =
            Refusal::overloaded("guests have nine tenths of limits.connections_max; try again later");
        return refused(connection, refusal, encoding, attempt);
    };
    let session = GuestSession::new(guest, encoding, place);
    edge.runtime
        .sessions
        .insert(session.id, Arc::clone(&connection.mailbox));
    // Checked after registering, so that a drain either finds the guest or is noticed here.
    if !edge.runtime.takes_logins() {
        edge.runtime.sessions.remove(session.id);
        return elsewhere(connection, attempt);
    }
    connection.tenant_session = tenant_session;
    connection.admit_guest(session);
    connection.acknowledge(&TimAck {
        t: Some(i64::from(server_number(&edge.runtime.name))),
        ..TimAck::success(Command::Auth)
    });
    record(connection, "accepted", attempt);
    edge.runtime.metrics.logins.count(false);
}

fn record(connection: &Connection, outcome: &'static str, mut attempt: Attempt) {
    let ended = Ended {
        server_error: attempt.server_error,
        ..Ended::new(&names::FRAME_LOGIN, "login", attempt.begun)
    };
    attempt.unanswered.answered();
    slow::observe(&ended, &mut attempt.span);
    attempt.span.set(attribute(&names::LOGIN_OUTCOME, outcome));
    connection.edge.runtime.metrics.login_duration.record(
        attempt.begun.elapsed(),
        &[attribute(&names::LOGIN_OUTCOME, outcome)],
        attempt.span.context(),
    );
}

/// Closes the connection because this node is leaving. The client reconnects to another node, or to this one
/// later.
fn elsewhere(connection: &mut Connection, attempt: Attempt) {
    record(connection, "busy", attempt);
    connection.out.close(CloseReason::Restart);
}

/// Responds in the frame's own encoding, because no login has chosen one.
fn refused(connection: &mut Connection, mut refusal: Refusal, encoding: Encoding, mut attempt: Attempt) {
    attempt.span.fail(refusal.error_type);
    attempt.server_error = refusal.server_error();
    let outcome = match refusal.code {
        ErrorCode::Overload => "busy",
        ErrorCode::Database => "failed",
        _ => "refused",
    };
    record(connection, outcome, attempt);
    let is_server_error = refusal.take_server_error();
    connection.edge.runtime.metrics.logins.count(is_server_error);
    if refusal.passes() {
        return connection.turn_away(refusal.text());
    }
    let answer = refusal.ack(Command::Auth.tim_type());
    connection.out.push(frames::ack(&answer, encoding));
}

fn accepted(
    connection: &mut Connection,
    logged_in: LoggedIn,
    auth: TimAuth,
    encoding: Encoding,
    attempt: Attempt,
) {
    let edge = Arc::clone(&connection.edge);
    let id = logged_in.grant.session();
    let begun = attempt.begun;
    let account = logged_in.account;
    let sender = Sender::new(Tid {
        domain: logged_in.domain,
        resource: auth.resource,
        termtyp: auth.termtyp,
        extend: logged_in.extend,
        ..Tid::of(account.as_str())
    });
    let live = Live::new(&edge, id, account.clone(), (sender, logged_in.class), encoding);
    let mut live = live.with_extensions(auth.extend.as_ref(), logged_in.local_store);
    live.tenant = logged_in.tenant;
    live.is_bot = logged_in.is_bot;
    live.is_local = connection.is_local;
    live.is_resumed = logged_in.is_resumed;
    let registration = Registration {
        account: account.clone(),
        entry: SessionEntry {
            session: id,
            node: edge.runtime.name.clone(),
            class: live.class,
            generation: edge.runtime.engine.next_generation(),
            logged_in_ms: logged_in.logged_in_ms,
            sessions_max: logged_in.sessions_max,
            foreign: None,
        },
    };
    edge.runtime.sessions.insert(id, Arc::clone(&connection.mailbox));
    // Checked after registering, so that a drain either finds the session or is noticed here.
    if !edge.runtime.takes_logins() {
        live.forget(&edge);
        return elsewhere(connection, attempt);
    }
    // Likewise, a block either finds the session or is noticed here.
    if let Some(until_ms) = edge.service.accounts.endings.block_notices.until(&account, begun) {
        live.forget(&edge);
        return refused(connection, Error::Banned { until_ms }.into(), encoding, attempt);
    }
    // Likewise for a revocation. The credential may still be valid, which the client's next attempt shows.
    let checked = logged_in.stamp_read.unwrap_or(begun);
    if edge.service.accounts.grants.was_revoked_since(&account, checked) {
        live.forget(&edge);
        let refusal = Refusal::overloaded("the account was logged out during this login; log in again");
        return refused(connection, refusal, encoding, attempt);
    }
    match edge.service.tenants.limits.open_session(&live.tenant) {
        Ok(session) => connection.tenant_session = session,
        Err(error) => {
            live.forget(&edge);
            return refused(connection, error.into(), encoding, attempt);
        }
    }
    let answer = success(&edge, &live);
    connection.out.push(frames::ack(&answer, encoding));
    edge.service.default_rooms.logged_in(&live.principal());
    connection.live = Some(Box::new(live));
    connection.grant = Some(logged_in.grant);
    connection.logged_in();
    let entry = &registration.entry;
    edge.presence_notifier
        .logged_in(&account, (entry.logged_in_ms, entry.session));
    edge.runtime.session_opened(registration);
    let outcome = if logged_in.is_resumed {
        "resumed"
    } else {
        "accepted"
    };
    record(connection, outcome, attempt);
    edge.runtime.metrics.logins.count(false);
    tracing::debug!(tim.session.id = id.0, "session opened");
}

fn success(edge: &Edge, live: &Live) -> TimAck {
    TimAck {
        t: Some(i64::from(server_number(&edge.runtime.name))),
        n: Some(live.account.as_str().to_owned()),
        t2: (live.extensions && live.rewind_epoch > 0).then_some(live.rewind_epoch.cast_signed()),
        n2: Some(ConnectionId(live.id.0).to_string()),
        ..TimAck::success(Command::Auth)
    }
}
