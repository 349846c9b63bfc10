//! The state that a stream's writer and task share. Events are relayed under its lock, which keeps them in
//! order.

use super::Start;
use super::audience::{Recipient, Recipients};
use super::registry::Stoppable;
use super::repeat::Repeated;
use crate::chat::Chat;
use crate::error::Error;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tim_catalogue::protocol::{STREAM_INTERRUPTED, STREAM_STOPPED};
use tim_core::id::AccountId;
use tim_core::streamed::{Config, Effect, Ending, Rejection, Stream};
use tim_core::time::Moment;
use tim_node_runtime::session::{Relayed, SessionLocations};
use tim_node_runtime::{Runtime, clock};
use tim_wire::extension::{TimEvent, event};
use tim_wire::{Encoding, ErrorCode, WireStruct as _};
use tokio::sync::Notify;

type Machine = Stream<Recipient>;
type Effects = Vec<Effect<Recipient>>;
/// The sessions of the other accounts, and those of the writer's account. They know a direct conversation by
/// different names.
type Route = [SessionLocations; 2];

struct State {
    stream: Machine,
    route: Route,
}

pub(super) struct Shared {
    runtime: Arc<Runtime>,
    /// The constant fields of the events, for each half of a [`Route`].
    templates: [TimEvent; 2],
    state: Mutex<State>,
    /// Notified when the stream ends or its deadline moves closer.
    rescheduled: Notify,
    /// Set before [`Ending::Forbidden`].
    refusal: OnceLock<Error>,
    /// The reader that has caused [`Ending::Stopped`].
    stopper: OnceLock<AccountId>,
    pub(super) repeated: Option<Repeated>,
    /// The member of a room that may stop the stream without being a leader.
    asker: Option<AccountId>,
}

fn route<'a>(recipients: impl Iterator<Item = &'a Recipient>) -> Route {
    let mut route = Route::default();
    for recipient in recipients {
        route[usize::from(recipient.is_own)].extend([recipient.session.clone()]);
    }
    route
}

impl Stoppable for Shared {
    fn stop(&self, reader: &AccountId, is_privileged: bool) -> bool {
        if !is_privileged && self.asker.as_ref() != Some(reader) {
            return false;
        }
        self.update(|stream, _, _| {
            if stream.ending().is_none() {
                self.stopper.get_or_init(|| reader.clone());
                stream.end(Ending::Stopped);
            }
        });
        true
    }
}

impl Shared {
    pub(super) fn new(
        runtime: Arc<Runtime>,
        writer: &AccountId,
        (start, repeated, asker): (&Start, Option<Repeated>, Option<AccountId>),
        config: Config,
    ) -> Self {
        let (peers, room) = match &start.chat {
            Chat::Peer(peer) => ([Some(writer), Some(peer)], None),
            Chat::Room(room) => ([None, None], Some(room)),
        };
        let template = |peer: Option<&AccountId>| TimEvent {
            peer: peer.map(|peer| peer.as_str().to_owned()),
            room: room.map(|room| room.as_str().to_owned()),
            account: Some(writer.as_str().to_owned()),
            message_id: Some(start.id),
            ..TimEvent::default()
        };
        Self {
            runtime,
            templates: peers.map(template),
            state: Mutex::new(State {
                stream: Stream::new(config, clock::now()),
                route: Route::default(),
            }),
            rescheduled: Notify::new(),
            refusal: OnceLock::new(),
            stopper: OnceLock::new(),
            repeated,
            asker,
        }
    }

    /// Calls the state machine and carries out its effects.
    pub(super) fn update<T>(&self, call: impl FnOnce(&mut Machine, Moment, &mut Effects) -> T) -> T {
        self.apply(&mut self.state.lock(), call)
    }

    pub(super) fn checked(&self, since: Moment, mut recipients: Recipients) {
        if self.repeated.is_some() {
            recipients.clear();
        }
        let mut state = self.state.lock();
        state.route = route(recipients.values());
        self.apply(&mut state, |stream, now, effects| {
            stream.checked(now, (since, recipients), effects);
        });
    }

    pub(super) fn forbid(&self, refusal: Error) {
        self.refusal.get_or_init(|| refusal);
        self.update(|stream, _, _| stream.end(Ending::Forbidden));
    }

    /// Returns the event for the writer, if a reader has stopped the stream.
    pub(super) fn stop_event(&self) -> Option<TimEvent> {
        let [_, own] = &self.templates;
        let reader = self.stopper.get()?;
        Some(TimEvent {
            kind: event::STOPPED.to_owned(),
            account: Some(reader.as_str().to_owned()),
            ..own.clone()
        })
    }

    pub(super) fn close(&self, is_stored: bool) {
        let mut state = self.state.lock();
        state.route = Route::default();
        self.apply(&mut state, |stream, _, effects| stream.close(is_stored, effects));
    }

    /// Runs the timers until the stream has ended.
    pub(super) async fn until_ended(&self) -> Ending {
        loop {
            let (ending, wait_ms) = self.update(|stream, now, effects| {
                stream.timer(now, effects);
                (stream.ending(), stream.deadline().unwrap_or(now).since_ms(now))
            });
            if let Some(ending) = ending {
                return ending;
            }
            let _ = tokio::time::timeout(Duration::from_millis(wait_ms), self.rescheduled.notified()).await;
        }
    }

    fn apply<T>(&self, state: &mut State, call: impl FnOnce(&mut Machine, Moment, &mut Effects) -> T) -> T {
        let deadline = state.stream.deadline();
        let mut effects = Vec::new();
        let result = call(&mut state.stream, clock::now(), &mut effects);
        // An ended stream has no deadline, which sorts first.
        if state.stream.deadline() < deadline {
            self.rescheduled.notify_one();
        }
        for effect in effects {
            match effect {
                Effect::Piece { to, offset, text } => {
                    let only = to.map(|recipients| route(recipients.iter()));
                    self.relay(
                        only.as_ref().unwrap_or(&state.route),
                        event::PIECE,
                        Some((offset, &text)),
                    );
                }
                Effect::Discard(recipients) => self.relay(&route(recipients.iter()), event::DISCARDED, None),
            }
        }
        result
    }

    fn relay(&self, route: &Route, kind: &'static str, piece: Option<(usize, &str)>) {
        let halves = route.iter().zip(&self.templates);
        for (sessions, template) in halves.filter(|(sessions, _)| **sessions != SessionLocations::default()) {
            let event = TimEvent {
                kind: kind.to_owned(),
                offset: piece.and_then(|(offset, _)| i64::try_from(offset).ok()),
                text: piece.map(|(_, text)| text.to_owned()),
                ..template.clone()
            };
            let relayed = Relayed::Event(event.encode_payload(Encoding::Thrift));
            self.runtime.relay(sessions, &[], &Arc::new(relayed));
        }
        self.runtime.metrics.client_events(1, kind, "sent");
    }

    /// Explains a rejection to the writer.
    pub(super) fn error(&self, rejection: Rejection) -> Error {
        let config = &self.runtime.config.streamed_messages;
        let limit = |key: &str, value: u32| format!("streamed_messages.{key} is {value}");
        let cause = match (rejection, self.refusal.get()) {
            (Rejection::Mismatch(length), _) => {
                let detail = format!(
                    "request.offset: the request does not continue the text; continue at offset {length}"
                );
                return Error::refused(ErrorCode::Parameters, &STREAM_INTERRUPTED, detail);
            }
            (Rejection::Ended(Ending::Stopped), _) => {
                let detail = "a reader has stopped the streamed message; do not send the remaining text";
                return Error::refused(ErrorCode::OverEntry, &STREAM_STOPPED, detail);
            }
            (_, Some(refusal)) => return refusal.clone(),
            (Rejection::Ended(Ending::Idle), _) => limit("idle_timeout_seconds", config.idle_timeout_seconds),
            (Rejection::Ended(Ending::TooLarge), _) => limit("message_bytes_max", config.message_bytes_max),
            (Rejection::Ended(Ending::TooLong), _) => {
                limit("duration_seconds_max", config.duration_seconds_max)
            }
            (Rejection::Ended(Ending::Drain), _) => "the node is shutting down".to_owned(),
            (
                Rejection::Ended(
                    Ending::Finished | Ending::Aborted | Ending::Disconnected | Ending::Forbidden,
                ),
                _,
            ) => "its writer has closed it".to_owned(),
        };
        let detail =
            format!("the streamed message has ended ({cause}); send the remaining text as a new message");
        Error::refused(ErrorCode::OverEntry, &STREAM_INTERRUPTED, detail)
    }
}
