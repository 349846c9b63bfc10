//! The node's latest slow and failed requests.

use crate::convert_all;
use serde::{Deserialize, Serialize};
use tim_proto::control::v1 as api;

/// A request that was slow or has failed. [`api::SlowRequest`] describes the fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SlowRequest {
    pub name: String,
    pub detail: String,
    pub age_seconds: u64,
    pub duration_milliseconds: u64,
    pub error: Option<String>,
    pub trace_id: String,
    pub message_id: Option<String>,
    pub waits: Vec<SlowWait>,
}

impl From<SlowRequest> for api::SlowRequest {
    fn from(request: SlowRequest) -> Self {
        Self {
            name: request.name,
            detail: request.detail,
            age_seconds: request.age_seconds,
            duration_milliseconds: request.duration_milliseconds,
            error: request.error,
            trace_id: request.trace_id,
            message_id: request.message_id,
            waits: convert_all(request.waits),
        }
    }
}

/// A part of a request's time.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SlowWait {
    pub cause: String,
    pub place: String,
    pub duration_milliseconds: u64,
}

impl From<SlowWait> for api::SlowWait {
    fn from(wait: SlowWait) -> Self {
        Self {
            cause: wait.cause,
            place: wait.place,
            duration_milliseconds: wait.duration_milliseconds,
        }
    }
}
