//! Records the requests and deliveries that were slow or have failed, whatever the sampling ratio, within
//! a rate limit.
//!
//! Such a request gets a trace with a span for each of its [waits](crate::waits), a log line, and a place in
//! the node's status. All are built when it ends, so that a fast request costs one comparison.

use crate::names::{self, SpanName};
use crate::span::is_exporting;
use crate::waits::{self, Cause, Wait};
use crate::{Kind, OperationTrace, Span, TraceContext, attribute, with_trace};
use opentelemetry::KeyValue;
use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::runtime::Handle;
use tokio::time::Instant;

/// How many requests [`recent`] returns.
const RECENT_MAX: usize = 20;

/// Each has its own rate limit, so that the deliveries to a large room or to slow clients hide no request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Class {
    Request,
    Delivery,
    /// A delivery that has waited for its client. It says nothing about the node, so the status omits it.
    Confirmation,
}

impl Class {
    fn per_second_max(self) -> u32 {
        match self {
            Self::Request => 10,
            Self::Delivery => 5,
            Self::Confirmation => 2,
        }
    }
}

/// A request that has just ended.
#[derive(Debug, Clone, Copy)]
pub struct Ended {
    pub name: &'static SpanName,
    /// The operation, such as the `op` of a request. It is never text from a user.
    pub detail: &'static str,
    pub since: Instant,
    /// The `error.type` if the server has failed, but not if it has refused the request.
    pub server_error: Option<&'static str>,
    /// A message's key, and its ID in the protocol.
    pub message: Option<([u8; 16], i64)>,
    /// The ID of a message whose key the caller does not know.
    pub given_id: Option<i64>,
    /// The caller's span.
    pub parent: Option<TraceContext>,
}

impl Ended {
    pub fn new(name: &'static SpanName, detail: &'static str, since: Instant) -> Self {
        Self {
            name,
            detail,
            since,
            server_error: None,
            message: None,
            given_id: None,
            parent: None,
        }
    }

    fn message_id(&self) -> Option<i64> {
        self.message.map(|(_, id)| id).or(self.given_id)
    }
}

/// The stages of a delivery after the commit. Each is timed by the node on which it ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// On the home, until it knows the recipient's sessions.
    Lookup,
    /// From the home to the recipient's node.
    Transit,
    /// From there to the client's confirmation.
    Confirmation,
}

/// A stage of a message's delivery that has just ended.
#[derive(Debug, Clone, Copy)]
pub struct Delivery<'a> {
    pub stage: Stage,
    /// The node that it has waited for, or empty.
    pub place: &'a str,
    pub since: Instant,
    /// The `error.type` if it has failed.
    pub error: Option<&'static str>,
    /// The message's key, and its ID in the protocol.
    pub message: ([u8; 16], i64),
    /// Set if the message is sampled.
    pub parent: Option<TraceContext>,
}

/// A recorded request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlowRequest {
    /// The name of its root span.
    pub name: &'static str,
    pub detail: String,
    /// The time since it ended.
    pub age: Duration,
    pub duration: Duration,
    pub error: Option<&'static str>,
    /// Empty if the node exports no traces.
    pub trace_id: String,
    pub message_id: Option<String>,
    /// The longest comes first.
    pub waits: Vec<SlowWait>,
}

/// A request's total wait for one cause and place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlowWait {
    pub cause: &'static str,
    pub place: String,
    pub duration: Duration,
}

struct Recorder {
    threshold: Duration,
    state: Mutex<State>,
}

/// How many slow or failed requests the rate limit has let through, and how many not.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    pub recorded: u64,
    pub dropped: u64,
}

#[derive(Default)]
struct State {
    /// For each [`Class`], when the current second of its rate limit began, and how many it has had.
    seconds: [Option<(Instant, u32)>; 3],
    recent: VecDeque<(Instant, SlowRequest)>,
    counts: Counts,
}

impl State {
    fn admit(&mut self, class: Class, now: Instant) -> bool {
        let is_current = |(start, _): &(Instant, u32)| now.duration_since(*start) < Duration::from_secs(1);
        let second = &mut self.seconds[class as usize];
        let (start, count) = second.filter(is_current).unwrap_or((now, 0));
        *second = Some((start, count.saturating_add(1)));
        let is_admitted = count < class.per_second_max();
        if is_admitted {
            self.counts.recorded += 1;
        } else {
            self.counts.dropped += 1;
        }
        is_admitted
    }
}

static OF_PROCESS: OnceLock<Arc<Recorder>> = OnceLock::new();

thread_local! {
    /// For one of several nodes in a process.
    static OF_THREAD: OnceCell<Arc<Recorder>> = const { OnceCell::new() };
}

fn recorder(threshold: Duration) -> Arc<Recorder> {
    Arc::new(Recorder {
        threshold,
        state: Mutex::default(),
    })
}

pub(crate) fn start(threshold: Duration) {
    OF_PROCESS.get_or_init(|| recorder(threshold));
}

pub(crate) fn start_on_thread(threshold: Duration) {
    OF_THREAD.with(|own| drop(own.set(recorder(threshold))));
}

/// Returns `None` if nothing is recorded.
fn with<T>(work: impl FnOnce(&Recorder) -> T) -> Option<T> {
    OF_THREAD.with(|own| {
        let recorder = own.get().or_else(|| OF_PROCESS.get());
        recorder
            .filter(|recorder| !recorder.threshold.is_zero())
            .map(|recorder| work(recorder))
    })
}

/// Returns whether a part of a message's way is so long that its waits must be kept for the sender's node.
pub fn is_worth_explaining(duration: Duration) -> bool {
    with(|recorder| duration >= recorder.threshold / 4).unwrap_or(false)
}

/// Returns whether something that has taken this long is recorded.
pub fn is_slow(duration: Duration) -> bool {
    with(|recorder| duration >= recorder.threshold).unwrap_or(false)
}

/// Returns the latest recorded requests, newest first.
pub fn recent() -> Vec<SlowRequest> {
    let list = |recorder: &Recorder| {
        let state = recorder.state();
        let aged = |(ended, request): &(Instant, SlowRequest)| SlowRequest {
            age: ended.elapsed(),
            ..request.clone()
        };
        state.recent.iter().map(aged).collect()
    };
    with(list).unwrap_or_default()
}

pub fn counts() -> Counts {
    with(|recorder| recorder.state().counts).unwrap_or_default()
}

/// Records a request if it was slow or has failed. Call it in the task that has done the request's work.
/// `span` is its root span, which is replaced if it was not sampled.
pub fn observe(ended: &Ended, span: &mut Span) {
    with(|recorder| {
        let now = Instant::now();
        let duration = now.saturating_duration_since(ended.since);
        let mut waits = match ended.message {
            Some((key, _)) if duration >= recorder.threshold / 4 => waits::detach(key),
            _ => Vec::new(),
        };
        if duration < recorder.threshold && ended.server_error.is_none() {
            return;
        }
        // A message is never paced. Paced requests would otherwise use up the rate limit, and hide it.
        if ended.message.is_none() && ended.server_error.is_none() {
            let paced = waits::paced(&waits::of_task(ended.since), ended.since, now);
            if duration.saturating_sub(paced) < recorder.threshold {
                return;
            }
        }
        if !recorder.state().admit(Class::Request, now) {
            return;
        }
        waits.extend(waits::of_task(ended.since));
        waits.retain(|wait| wait.cause != Cause::Pacing || ended.message.is_none());
        recorder.record(Class::Request, ended, &longest(waits), now, span);
    });
}

/// Like [`observe`], for a message that is still on its way when its sender leaves. The record ends now, but
/// is written once the waits that are still running have been filed.
#[allow(clippy::disallowed_methods, reason = "spans carry the real time")]
pub fn observe_abandoned(ended: &Ended, span: &mut Span) {
    let now = Instant::now();
    let message = ended.message.filter(|_| is_slow(ended.since.elapsed()));
    let (Some((key, _)), Ok(runtime)) = (message, Handle::try_current()) else {
        return observe(ended, span);
    };
    if with(|recorder| recorder.state().admit(Class::Request, now)) != Some(true) {
        return;
    }
    let mut found = waits::of_task(ended.since);
    found.retain(|wait| wait.cause != Cause::Pacing);
    let reported = waits::await_message(key);
    let ended = *ended;
    let mut span = std::mem::take(span);
    runtime.spawn(async move {
        let mut later = reported.await;
        later.retain(|wait| wait.from < now);
        found.extend(later);
        with(|recorder| recorder.record(Class::Request, &ended, &longest(found), now, &mut span));
        span.end_at(SystemTime::now() - now.elapsed());
    });
}

fn longest(mut waits: Vec<Wait>) -> Vec<Wait> {
    waits.sort_by_key(|wait| Reverse(wait.duration()));
    waits.truncate(waits::PER_REQUEST_MAX);
    waits
}

/// [Observes](observe) a request that is dropped without a response, as when its client disconnects. It must
/// be dropped after the request's work, which files its waits.
#[derive(Debug)]
pub struct Unanswered {
    name: &'static SpanName,
    detail: &'static str,
    since: Instant,
}

impl Unanswered {
    pub fn new(name: &'static SpanName, detail: &'static str, since: Instant) -> Self {
        Self { name, detail, since }
    }

    /// Leaves it to the caller to observe the request.
    pub fn answered(self) {
        std::mem::forget(self);
    }
}

impl Drop for Unanswered {
    fn drop(&mut self) {
        observe(&Ended::new(self.name, self.detail, self.since), &mut Span::none());
    }
}

/// Records a delivery that was [slow](is_slow) or has failed, in the trace of its message. `span` is its
/// span, which is replaced if it was not sampled.
pub fn record_delivery(delivery: &Delivery<'_>, span: &mut Span) {
    let (class, detail, cause) = match delivery.stage {
        Stage::Lookup => (Class::Delivery, "lookup", Cause::Presence),
        Stage::Transit => (Class::Delivery, "transit", Cause::Peer),
        Stage::Confirmation => (Class::Confirmation, "confirmation", Cause::Client),
    };
    with(|recorder| {
        let now = Instant::now();
        if !recorder.state().admit(class, now) {
            return;
        }
        let root = is_exporting().then(|| OperationTrace::of_message(delivery.message.0).context());
        let ended = Ended {
            server_error: delivery.error,
            message: Some(delivery.message),
            parent: delivery.parent.or(root),
            ..Ended::new(&names::DELIVER, detail, delivery.since)
        };
        let wait = Wait::new(cause, delivery.place, delivery.since, now);
        recorder.record(class, &ended, &[wait], now, span);
    });
}

impl Recorder {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record(&self, class: Class, ended: &Ended, waits: &[Wait], now: Instant, span: &mut Span) {
        let timeline = waits::timeline(waits, ended.since, now);
        trace(class, ended, &timeline, span);
        let request = SlowRequest {
            name: ended.name.name,
            detail: ended.detail.to_owned(),
            age: Duration::ZERO,
            duration: now.saturating_duration_since(ended.since),
            error: ended.server_error,
            trace_id: span
                .context()
                .map(|context| context.trace_id_text())
                .unwrap_or_default(),
            message_id: ended.message_id().map(|id| id.to_string()),
            waits: totals(timeline),
        };
        with_trace(span.context(), || log(class, &request));
        if class != Class::Confirmation {
            let recent = &mut self.state().recent;
            recent.push_front((now, request));
            recent.truncate(RECENT_MAX);
        }
    }
}

#[allow(clippy::disallowed_methods, reason = "spans carry the real time")]
fn trace(class: Class, ended: &Ended, timeline: &[Wait], span: &mut Span) {
    let wall = SystemTime::now();
    let now = Instant::now();
    let wall_time = |moment: Instant| wall - now.saturating_duration_since(moment);
    if !span.is_recording() {
        let start = wall_time(ended.since);
        let kind = match class {
            Class::Request => Kind::Server,
            Class::Delivery | Class::Confirmation => Kind::Internal,
        };
        let root = || Span::root_since(ended.name, kind, start);
        *span = match (ended.parent, ended.message) {
            (Some(parent), _) => Span::child_since(ended.name, kind, Some(parent), start),
            (None, Some((key, _))) => OperationTrace::of_message(key).as_root(root),
            (None, None) => root(),
        };
    }
    if let Some(error) = ended.server_error {
        span.fail(error);
    }
    span.set(attribute(&names::SLOW_OPERATION, ended.detail));
    if let Some(id) = ended.message_id() {
        span.set(message_id(id));
    }
    for wait in timeline {
        let mut child = Span::child_since(&names::WAIT, Kind::Internal, span.context(), wall_time(wait.from));
        child.rename(format!("tim.wait {}", wait.cause.name()));
        if !wait.place.is_empty() {
            child.set(attribute(&names::WAIT_PLACE, wait.place.clone()));
        }
        child.end_at(wall_time(wait.until));
    }
}

/// Returns the attribute by which a message's trace is found.
pub fn message_id(id: i64) -> KeyValue {
    attribute(&names::MESSAGING_MESSAGE_ID, id.to_string())
}

fn totals(timeline: Vec<Wait>) -> Vec<SlowWait> {
    let mut totals: Vec<SlowWait> = Vec::new();
    for wait in timeline {
        let cause = wait.cause.name();
        let duration = wait.duration();
        let is_same = |total: &&mut SlowWait| total.cause == cause && total.place == wait.place;
        match totals.iter_mut().find(is_same) {
            Some(total) => total.duration += duration,
            None => totals.push(SlowWait {
                cause,
                place: wait.place,
                duration,
            }),
        }
    }
    totals.sort_by_key(|total| Reverse(total.duration));
    totals
}

fn log(class: Class, request: &SlowRequest) {
    let longest = request.waits.first();
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    tracing::info!(
        request = request.name,
        operation = request.detail,
        duration_ms = millis(request.duration),
        error.type = request.error,
        waited_for = longest.map(|wait| wait.cause),
        waited_at = longest.map(|wait| wait.place.as_str()),
        waited_ms = longest.map(|wait| millis(wait.duration)),
        message_id = request.message_id,
        trace_id = request.trace_id,
        "{}",
        match (class, request.error) {
            (Class::Request, Some(_)) => "a request has failed",
            (Class::Request, None) => "a request was slow",
            (_, Some(_)) => "a delivery has failed",
            (_, None) => "a delivery was slow",
        }
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_slow_and_failed_requests_are_recorded() {
        let hour = Duration::from_secs(3_600);
        start_on_thread(hour);
        let mut ended = Ended::new(&names::FRAME_REQUEST, "history", Instant::now());
        observe(&ended, &mut Span::none());
        assert_eq!(recent(), []);
        ended.server_error = Some("unreachable");
        observe(&ended, &mut Span::none());
        assert_eq!(recent()[0].error, Some("unreachable"));
    }

    #[test]
    fn rate_limit_admits_the_first_of_each_class_in_each_second() {
        let start = Instant::now();
        let mut state = State::default();
        let mut admitted = [0; 3];
        for now in (0..60_000).map(|millis| start + Duration::from_millis(millis)) {
            for class in [Class::Confirmation, Class::Delivery, Class::Request] {
                admitted[class as usize] += u32::from(state.admit(class, now));
            }
        }
        assert_eq!(admitted, [600, 300, 120]);
        assert_eq!((state.counts.recorded, state.counts.dropped), (1_020, 178_980));
    }
}
