//! Measures delivery latency, from sending a frame to its confirmation, for metrics and traces.

use crate::edge::Edge;
use std::collections::VecDeque;
use std::time::SystemTime;
use tim_core::conversation::Entry;
use tim_core::id::MessageKey;
use tim_node_runtime::spare::{self, Spares};
use tim_telemetry::slow::{self, Delivery, Stage};
use tim_telemetry::{Kind, Span, TraceContext, attribute, names};
use tokio::time::Instant;

thread_local! {
    static BUFFERS: Spares<Box<UnderWay>> = const { Spares::new(Vec::new()) };
}

/// A delivery that waits for its confirmation.
#[derive(Debug)]
struct InFlight {
    sync_id: u32,
    key: MessageKey,
    /// The message's ID in the protocol.
    id: i64,
    since: Instant,
    span: Span,
}

impl InFlight {
    /// Records the delivery if it was slow. One that ends sooner without a confirmation is no failure: a
    /// client may disconnect at any time, and gets the message after its next login.
    fn end(&mut self, outcome: &'static str, now: Instant) {
        if slow::is_slow(now.saturating_duration_since(self.since)) {
            let delivery = Delivery {
                stage: Stage::Confirmation,
                place: "",
                since: self.since,
                error: (outcome != "confirmed").then_some("unconfirmed"),
                message: (self.key.0, self.id),
                parent: None,
            };
            slow::record_delivery(&delivery, &mut self.span);
        }
        if self.span.is_recording() {
            self.span.set(attribute(&names::DELIVER_OUTCOME, outcome));
        }
    }
}

/// A session's deliveries in flight. Boxed, because nearly all sessions are idle and have none.
#[derive(Debug, Default)]
pub(super) struct Deliveries(Option<Box<UnderWay>>);

#[derive(Debug, Default)]
struct UnderWay {
    in_flight: VecDeque<InFlight>,
    /// The trace contexts of messages that have arrived but are not written yet.
    traces: Vec<(MessageKey, TraceContext, SystemTime)>,
}

impl Deliveries {
    fn under_way(&mut self) -> &mut UnderWay {
        self.0.get_or_insert_with(|| spare::take(&BUFFERS))
    }

    /// Records the arrival of a sampled message. The list is bounded, because an entry may never be sent.
    #[allow(clippy::disallowed_methods, reason = "spans carry the real time")]
    pub(super) fn arrived(&mut self, edge: &Edge, key: MessageKey, context: TraceContext) {
        let traces = &mut self.under_way().traces;
        if traces.len() < edge.session_config.max_unconfirmed {
            traces.push((key, context, SystemTime::now()));
        }
    }

    /// Makes room for the deliveries of a batch.
    pub(super) fn reserve(&mut self, count: usize) {
        self.under_way().in_flight.reserve(count);
    }

    /// Records that a frame was sent under `sync_id`.
    pub(super) fn sent(&mut self, edge: &Edge, sync_id: u32, entry: &Entry, now: Instant) {
        let key = entry.key;
        let UnderWay { in_flight, traces } = self.under_way();
        let span = match traces.iter().position(|(traced, ..)| *traced == key) {
            None => Span::none(),
            Some(place) => {
                let (_, context, arrived) = traces.swap_remove(place);
                Span::child_since(&names::DELIVER, Kind::Internal, Some(context), arrived)
            }
        };
        let late = in_flight.front().is_some_and(|oldest| {
            now.saturating_duration_since(oldest.since).as_millis()
                >= u128::from(edge.runtime.config.sessions.confirm_timeout_millis)
        });
        if late {
            let before = in_flight.len();
            in_flight.retain_mut(|delivery| {
                if delivery.key == key {
                    delivery.end("timed_out", now);
                }
                delivery.key != key
            });
            if in_flight.len() < before {
                edge.runtime.metrics.redelivered.add(1, &[]);
            }
        }
        if in_flight.len() >= edge.session_config.max_unconfirmed {
            in_flight.pop_front();
        }
        in_flight.push_back(InFlight {
            sync_id,
            key,
            id: entry.wire_id(),
            since: now,
            span,
        });
    }

    /// Records the client's confirmations.
    pub(super) fn confirmed(&mut self, edge: &Edge, sync_ids: &[u32], now: Instant) {
        let Some(under_way) = &mut self.0 else { return };
        let metrics = &edge.runtime.metrics;
        let mut count = 0;
        for sync_id in sync_ids {
            let mut in_flight = under_way.in_flight.iter();
            if let Some(place) = in_flight.position(|delivery| delivery.sync_id == *sync_id)
                && let Some(mut delivery) = under_way.in_flight.remove(place)
            {
                count += 1;
                let latency = now.saturating_duration_since(delivery.since);
                delivery.end("confirmed", now);
                let trace = delivery.span.context();
                metrics.delivery_duration.record(latency, &[], trace);
            }
        }
        if count > 0 {
            metrics.delivered.add(count, &[]);
        }
        if under_way.in_flight.is_empty()
            && under_way.traces.is_empty()
            && let Some(mut empty) = self.0.take()
        {
            empty.traces = Vec::new();
            let bytes = empty.in_flight.capacity() * size_of::<InFlight>();
            spare::put(&BUFFERS, empty, bytes);
        }
    }
}

impl Drop for Deliveries {
    fn drop(&mut self) {
        if let Some(under_way) = &mut self.0 {
            for delivery in &mut under_way.in_flight {
                delivery.end("gone", Instant::now());
            }
        }
    }
}
