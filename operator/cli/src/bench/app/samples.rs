//! The latencies and request counts of the measurement, or of one phase.

use super::behaviour::Request;
use crate::arguments::BenchPhase;
use crate::bench::measured::Times;
use crate::bench::report::{PhaseFigures, RequestFigures};
use std::time::Duration;
use tim_client::RequestError;

#[derive(Debug, Default)]
pub(super) struct Samples {
    pub(super) echo: Times,
    pub(super) delivery: Times,
    pub(super) stored: u64,
    pub(super) refused: u64,
    pub(super) delivered: u64,
    pub(super) events: u64,
    typing: Requests,
    read: Requests,
    sync: Requests,
    watch: Requests,
}

/// The requests of one kind.
#[derive(Debug, Default)]
struct Requests {
    count: u64,
    /// Of those that succeeded.
    times: Times,
    last_error: Option<RequestError>,
}

impl Samples {
    pub(super) fn record_request(&mut self, request: Request, outcome: &Result<Duration, RequestError>) {
        let requests = match request {
            Request::Typing(_) => &mut self.typing,
            Request::Read(..) => &mut self.read,
            Request::Sync => &mut self.sync,
            Request::Watch { .. } => &mut self.watch,
        };
        requests.count += 1;
        match outcome {
            Ok(time) => requests.times.record(*time),
            Err(error) => requests.last_error = Some(error.clone()),
        }
    }

    pub(super) fn figures(&self, phase: BenchPhase) -> PhaseFigures {
        PhaseFigures {
            rate: phase.rate,
            seconds: phase.duration.as_secs_f64(),
            stored: self.stored,
            refused: self.refused,
            delivered: self.delivered,
            events: self.events,
            delivery: self.delivery.percentiles(),
            requests: self.requests(self.stored),
        }
    }

    pub(super) fn requests(&self, messages: u64) -> Vec<RequestFigures> {
        let figures = |(kind, requests): (&str, &Requests)| {
            let latency = requests.times.percentiles();
            RequestFigures {
                kind: kind.to_owned(),
                count: requests.count,
                per_message: requests.count as f64 / messages.max(1) as f64,
                errors: requests.count - latency.map_or(0, |latency| latency.count),
                last_error: requests.last_error.as_ref().map(ToString::to_string),
                latency,
            }
        };
        [
            ("typing", &self.typing),
            ("read", &self.read),
            ("sync", &self.sync),
            ("watch", &self.watch),
        ]
        .map(figures)
        .into()
    }
}
