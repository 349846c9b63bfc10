//! Measures delivery latency, from sending a frame to its confirmation, for metrics and traces.

use crate::edge::Edge;
use std::collections::VecDeque;
use std::time::SystemTime;
use tim_core::id::MessageKey;
use tim_telemetry::{Kind, Span, TraceContext, attribute, names};
use tokio::time::Instant;

/// A delivery that waits for its confirmation.
#[derive(Debug)]
struct InFlight {
    sync_id: u32,
    key: MessageKey,
    since: Instant,
    span: Span,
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
    /// Records the arrival of a sampled message. The list is bounded, because an entry may never be sent.
    #[allow(clippy::disallowed_methods, reason = "spans carry the real time")]
    pub(super) fn arrived(&mut self, edge: &Edge, key: MessageKey, context: TraceContext) {
        let traces = &mut self.0.get_or_insert_default().traces;
        if traces.len() < edge.session_config.max_unconfirmed {
            traces.push((key, context, SystemTime::now()));
        }
    }

    /// Makes room for the deliveries of a batch.
    pub(super) fn reserve(&mut self, count: usize) {
        self.0.get_or_insert_default().in_flight.reserve(count);
    }

    /// Records that a frame was sent under `sync_id`.
    pub(super) fn sent(&mut self, edge: &Edge, sync_id: u32, key: MessageKey, now: Instant) {
        let UnderWay { in_flight, traces } = &mut **self.0.get_or_insert_default();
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
            in_flight.retain(|delivery| delivery.key != key);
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
                metrics.delivery_duration.record(latency.as_secs_f64(), &[]);
                end(&mut delivery.span, "confirmed");
            }
        }
        if count > 0 {
            metrics.delivered.add(count, &[]);
        }
        if under_way.in_flight.is_empty() && under_way.traces.is_empty() {
            self.0 = None;
        }
    }
}

impl Drop for Deliveries {
    fn drop(&mut self) {
        if let Some(under_way) = &mut self.0 {
            for delivery in &mut under_way.in_flight {
                end(&mut delivery.span, "gone");
            }
        }
    }
}

fn end(span: &mut Span, outcome: &'static str) {
    if span.is_recording() {
        span.set(attribute(&names::DELIVER_OUTCOME, outcome));
    }
}
