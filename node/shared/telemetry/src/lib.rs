//! Telemetry for all TimCluster processes: the names of metrics, spans and attributes, and their export.
//!
//! [`start`] sets up `tracing` for logs, OTLP export of traces, metrics and logs if an endpoint is
//! configured, and a registry that [`Telemetry::prometheus_text`] renders for `/metrics`. Exporters run on
//! their own threads behind bounded queues that drop data when full, so a collector outage neither blocks the
//! process nor grows its memory.
//!
//! All names are declared in [`names`], and [`reference_markdown`] generates the reference page from them. No
//! signal carries message content, an account name or a client's address.
//!
//! The message path uses [`Span`], which is a null pointer for traces that are not sampled. The sampling
//! decision is made once, at the sender's frame, and propagates with [`TraceContext`]. A request that
//! turns out [`slow`] gets its spans afterwards.

#![allow(missing_docs, reason = "internal crate")]

mod context;
mod continued;
mod environment;
mod exemplars;
mod exporters;
mod instruments;
mod ledger;
mod logs;
pub mod names;
mod operation;
mod otlp;
mod propagation;
mod reference;
mod resource;
mod settings;
pub mod slow;
mod span;
mod start;
mod trace_state;
pub mod waits;

pub use context::TraceContext;
pub use continued::{BatchCall, Trace};
pub use exemplars::{Latency, OPEN_METRICS, latency_histogram, open_metrics};
pub use instruments::{
    Counter, Gauge, Histogram, UpDownCounter, attribute, counter, gauge, histogram, observe_f64,
    observe_f64_counter, observe_i64, observe_u64, observe_u64_counter, up_down_counter,
};
pub use opentelemetry::KeyValue;
pub use operation::{OperationTrace, RepeatSampler, current_trace, in_trace, with_trace};
pub use propagation::{RemoteParent, TRACEPARENT, TRACESTATE};
pub use reference::reference_markdown;
pub use settings::Settings;
pub use span::{Kind, Span};
pub use start::{StartError, Telemetry, start, start_on_thread};
