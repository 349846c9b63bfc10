//! The latest slow and failed requests.

use std::time::Duration;
use tim_status::{SlowRequest, SlowWait};
use tim_telemetry::slow;

pub(super) fn recent() -> Vec<SlowRequest> {
    slow::recent().into_iter().map(describe).collect()
}

fn describe(request: slow::SlowRequest) -> SlowRequest {
    let waits = request.waits.into_iter().map(|wait| SlowWait {
        cause: wait.cause.to_owned(),
        place: wait.place,
        duration_milliseconds: milliseconds(wait.duration),
    });
    SlowRequest {
        name: request.name.to_owned(),
        detail: request.detail,
        age_seconds: request.age.as_secs(),
        duration_milliseconds: milliseconds(request.duration),
        error: request.error.map(str::to_owned),
        trace_id: request.trace_id,
        message_id: request.message_id,
        waits: waits.collect(),
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
