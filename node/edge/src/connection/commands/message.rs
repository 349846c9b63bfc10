//! Commands 90, 92 and 93, and the path that all commands take into the session's send queue.

use super::outcome;
use crate::connection::Connection;
use crate::edge::Edge;
use crate::refusal::Refusal;
use crate::session::Pending;
use crate::session::moderation::Moderated;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tim_core::conversation::Operation;
use tim_core::id::MessageKey;
use tim_core::placement;
use tim_node_runtime::clock;
use tim_node_runtime::session::Receiver;
use tim_node_service::{self as service, Draft, Error, Prepared, Relay, Unmoderated, tim};
use tim_store::Priority;
use tim_telemetry::slow::{self, Ended, Unanswered};
use tim_telemetry::{Kind, OperationTrace, Span, Trace, TraceContext, attribute, names};
use tim_wire::extension::login::EXTENSIONS;
use tim_wire::extension::message::{EDIT, REACTION};
use tim_wire::{Command, TimMessage};
use tokio::time::Instant;

pub(super) fn begin(connection: &mut Connection, frame: Command, message: TimMessage) {
    let id = client_id(&message);
    let is_opted_in = connection.live.as_ref().is_some_and(|live| live.extensions);
    let command = match message.od_type {
        // The echo is an edit or a reaction too, which such a session would not receive.
        od_type @ (EDIT | REACTION) if !is_opted_in => Err(Error::Invalid(format!(
            "message.odType: {od_type}; edits and reactions require a login with {EXTENSIONS} = 1 in extend"
        ))),
        _ => tim::message_command(&connection.edge.runtime.ids, message),
    };
    send(connection, (frame, id), command);
}

/// Submits a message; an error names it by its frame type and client ID.
pub(super) fn send(
    connection: &mut Connection,
    (frame, id): (Command, Option<i64>),
    command: Result<service::Command, Error>,
) {
    submit(connection, frame, command, move |connection, error| {
        refuse(connection, frame.tim_type(), id, error.into())
    });
}

/// Authorises a command and queues or relays it. Later frames wait only if that needs a lookup.
pub(super) fn submit(
    connection: &mut Connection,
    frame: Command,
    command: Result<service::Command, Error>,
    fail: impl FnOnce(&mut Connection, Error) + Send + 'static,
) {
    let command = match command {
        Ok(command) => command,
        Err(error) => return fail(connection, error),
    };
    let began = connection.now().instant;
    let unanswered = Unanswered::new(&names::FRAME_MESSAGE, "message", began);
    let watched = match &command {
        service::Command::SendToRoom { room, .. } => connection.watched_room(room.as_str()).cloned(),
        _ => None,
    };
    connection.call(
        "message",
        |service, mut principal| {
            principal.watched = watched;
            Priority::Commit.scope(async move { service.send_path.prepare(&principal, command).await })
        },
        move |connection, prepared| {
            unanswered.answered();
            match prepared {
                Ok(Prepared::Store(draft)) => enqueue(connection, frame, began, draft),
                Ok(Prepared::Moderate(unmoderated)) => moderate(connection, frame, began, unmoderated),
                Ok(Prepared::Relay(transient)) => relay(connection, transient, fail),
                Err(error) => {
                    let ended = Ended {
                        server_error: error.is_server_error().then(|| error.name()),
                        ..Ended::new(&names::FRAME_MESSAGE, "message", began)
                    };
                    slow::observe(&ended, &mut Span::none());
                    fail(connection, error);
                }
            }
        },
    );
}

/// Relays along the session's cached route, or finds one first.
fn relay(
    connection: &mut Connection,
    relay: Relay,
    fail: impl FnOnce(&mut Connection, Error) + Send + 'static,
) {
    let Some(live) = &connection.live else { return };
    connection.typing.note_message(|| match &relay.to {
        Receiver::Account(to) => placement::direct_conversation(&live.account, to),
        Receiver::Room(room) => placement::room_conversation(room),
    });
    let cached = live.routes.get(&relay.to, clock::now());
    let cached = cached.filter(|route| route.vouched == relay.vouched);
    if let Some(route) = cached.as_ref().filter(|route| !relay.needs_lookup(route)) {
        return connection
            .edge
            .service
            .send_path
            .relay(&live.principal(), relay, route);
    }
    connection.call(
        "transientMessage",
        |service, principal| async move {
            Ok((service.send_path.route(&principal, &relay, cached).await?, relay))
        },
        |connection, routed| match (routed, &mut connection.live) {
            (Ok((route, relay)), Some(live)) => {
                let route = Arc::new(route);
                live.routes.remember(relay.to.clone(), Arc::clone(&route));
                connection
                    .edge
                    .service
                    .send_path
                    .relay(&live.principal(), relay, &route);
            }
            (Ok(_), None) => {}
            (Err(error), _) => fail(connection, error),
        },
    );
}

/// Returns the client's ID for a message. 0 means none.
fn client_id(message: &TimMessage) -> Option<i64> {
    message.id.filter(|id| *id != 0)
}

/// Rejects a message, identified by its client ID.
pub(super) fn refuse(connection: &mut Connection, tim_type: i8, id: Option<i64>, mut refusal: Refusal) {
    refusal.count_as_message(&connection.edge.runtime.metrics);
    refusal.of_message(id).answer(connection, tim_type);
}

/// Returns the error for a node whose limit on uncommitted bytes is reached.
pub(super) fn no_room(edge: &Edge) -> Refusal {
    const KEY: &str = "limits.submitted_bytes_per_node_max";
    edge.runtime.metrics.limit_reached(KEY);
    let most = edge.runtime.config.limits.submitted_bytes_per_node_max;
    Refusal::overloaded(&format!("{KEY} is {most}, and the write queue is full"))
}

/// Returns the root span of a message's trace, if it is sampled.
fn span(frame: Command, operation: Operation, key: MessageKey) -> Span {
    if matches!(frame, Command::Business | Command::Nodes) {
        return Span::none();
    }
    let mut span = OperationTrace::of_message(key.0).sampled_root(&names::FRAME_MESSAGE, Kind::Server);
    if span.is_recording() {
        let destination = if matches!(operation, Operation::Room(_)) {
            "room"
        } else {
            "direct"
        };
        span.set(attribute(&names::NETWORK_PROTOCOL_NAME, "websocket"));
        span.set(attribute(&names::FRAME_TYPE, i64::from(frame.number())));
        span.set(attribute(&names::MESSAGING_SYSTEM, "tim"));
        span.set(attribute(&names::MESSAGING_DESTINATION_TEMPLATE, destination));
    }
    span
}

/// Adds a draft to the session's lane, behind any that wait for the send hook.
fn enqueue(connection: &mut Connection, frame: Command, began: Instant, draft: Draft) {
    let (Some(Admitted { trace }), Some(live)) =
        (admit(connection, frame, began, &draft), &mut connection.live)
    else {
        return;
    };
    if live.pending.moderation.is_empty() {
        return connection
            .edge
            .runtime
            .engine
            .submit(live.id, draft.submission, trace);
    }
    let key = draft.submission.key;
    let draft = Ok(draft);
    let moderated = std::future::ready(Moderated { key, trace, draft });
    live.pending.moderation.push(Box::pin(moderated));
}

/// Queues a call to the send hook. Later frames do not wait for it.
fn moderate(connection: &mut Connection, frame: Command, began: Instant, unmoderated: Box<Unmoderated>) {
    let admitted = admit(connection, frame, began, unmoderated.draft());
    let (Some(Admitted { trace }), Some(live)) = (admitted, &mut connection.live) else {
        return;
    };
    let edge = Arc::clone(&connection.edge);
    let key = unmoderated.draft().submission.key;
    live.pending.moderation.push(Box::pin(async move {
        let draft = edge
            .watch(
                "moderation",
                edge.service
                    .send_path
                    .call_send_hook(unmoderated, trace.map(Trace::Recorded)),
            )
            .await;
        Moderated { key, trace, draft }
    }));
}

impl Connection {
    /// Submits or refuses moderated drafts in the order of their frames. Ready when none waits for the send
    /// hook.
    pub(crate) fn poll_moderation(&mut self, context: &mut Context<'_>) -> Poll<()> {
        while let Some(live) = &mut self.live
            && let Some(Moderated { key, trace, draft }) = ready!(live.pending.moderation.poll_next(context))
        {
            match draft {
                Ok(draft) => {
                    live.pending.note_submitted(key);
                    self.edge.runtime.engine.submit(live.id, draft.submission, trace);
                }
                Err(error) => {
                    if let Some(mut pending) = live.pending.take(key) {
                        pending.submitted = Instant::now();
                        outcome::answer(self, pending, error);
                    }
                }
            }
        }
        Poll::Ready(())
    }
}

/// A draft that is in the session's pending queue.
struct Admitted {
    trace: Option<TraceContext>,
}

/// Adds a draft to the pending queue, or rejects it if it does not fit.
fn admit(connection: &mut Connection, frame: Command, began: Instant, draft: &Draft) -> Option<Admitted> {
    let now = connection.now().instant;
    let live = connection.live.as_mut()?;
    let submission = &draft.submission;
    let tim_type = frame.tim_type();
    let client_id = submission.client_id;
    let operation = submission.operation;
    let mut span = span(frame, operation, submission.key);
    if let Err(error) = draft.check_size() {
        span.fail(error.name());
        refuse(connection, tim_type, client_id, error.into());
        return None;
    }
    if span.is_recording() {
        let bytes = i64::try_from(submission.body.len()).unwrap_or(i64::MAX);
        span.set(attribute(&names::MESSAGING_BODY_SIZE, bytes));
    }
    let trace = span.context();
    let pending = Pending {
        key: submission.key,
        tim_type,
        client_id,
        operation,
        peer: submission.peer.clone(),
        room: draft.room.clone(),
        bytes: submission.body.len(),
        began,
        since: now,
        submitted: now,
        span,
        server_error: None,
        is_observed: false,
    };
    if let Some(mut pending) = live.pending.push(pending) {
        let refusal = no_room(&connection.edge);
        pending.span.fail(refusal.error_type);
        refuse(connection, tim_type, client_id, refusal);
        return None;
    }
    connection.typing.note_message(|| submission.conversation);
    Some(Admitted { trace })
}
