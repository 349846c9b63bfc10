//! Telemetry of an admin call: a span while it runs, and a counter when it ends.

use axum::extract::Request;
use axum::http::HeaderMap;
use axum::middleware::Next;
use axum::response::Response;
use std::net::IpAddr;
use tim_node_service::Service;
use tim_telemetry::slow::{self, Ended};
use tim_telemetry::{Kind, RemoteParent, Span, TRACEPARENT, TRACESTATE, Trace, attribute, names};
use tokio::time::Instant;

tokio::task_local! {
    /// The request's `traceparent` and `tracestate`. They are parsed only once the caller is authenticated.
    static CALLER: (String, String);
}

/// Makes the span of an HTTP request continue the trace in its `traceparent` header.
pub(crate) async fn continue_trace(request: Request, next: Next) -> Response {
    let headers = request.headers();
    let caller = (joined(headers, TRACEPARENT), joined(headers, TRACESTATE));
    CALLER.scope(caller, next.run(request)).await
}

/// Returns the values of a repeated header as one list.
fn joined(headers: &HeaderMap, name: &'static str) -> String {
    let values = headers.get_all(name).into_iter();
    let values: Vec<&str> = values.filter_map(|value| value.to_str().ok()).collect();
    values.join(",")
}

/// The API through which a call arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interface {
    /// HTTP under `/api/v1`.
    Api,
    /// The HTTP API of tim 2.0.
    Tim20,
    /// The server API of tim 2.1, Thrift over TCP.
    ServerApi,
    /// The admin WebSocket of tim 2.1.
    WebSocket,
}

impl Interface {
    fn name(self) -> &'static str {
        match self {
            Self::Api => "api_v1",
            Self::Tim20 => "tim_2_0",
            Self::ServerApi => "server_api",
            Self::WebSocket => "websocket",
        }
    }
}

/// A call in progress. If it is dropped early, as when its caller disconnects, its span has no outcome and it
/// is not counted.
#[derive(Debug)]
pub(crate) struct Observed {
    operation: &'static str,
    span: Span,
    ended: Ended,
    is_observed: bool,
    /// The trace that the call's messages, hooks and webhooks continue.
    pub(crate) trace: Option<Trace>,
}

impl Observed {
    /// Begins the call of an authenticated caller.
    pub(crate) fn begin(interface: Interface, operation: &'static str) -> Self {
        let caller = CALLER.try_with(|(parent, state)| RemoteParent::extract(parent, state));
        Self::below(caller.ok().flatten(), interface, operation)
    }

    fn below(caller: Option<RemoteParent>, interface: Interface, operation: &'static str) -> Self {
        let parent = caller.map(|caller| caller.context);
        let sampled = caller.filter(|caller| caller.is_sampled);
        let passed_on = sampled.map(|caller| Trace::PassedOn(caller.context));
        let mut span = Span::sampled(&names::ADMIN_CALL, Kind::Server, caller);
        if span.is_recording() {
            span.set(attribute(&names::ADMIN_INTERFACE, interface.name()));
            span.set(attribute(&names::ADMIN_OPERATION, operation));
        }
        let ended = Ended {
            parent,
            ..Ended::new(&names::ADMIN_CALL, operation, Instant::now())
        };
        Self {
            operation,
            trace: span.context().map(Trace::Recorded).or(passed_on),
            span,
            ended,
            is_observed: false,
        }
    }

    /// Lets the call's trace and log line be found by the ID of the message that it sends, if any.
    pub(crate) fn note_message(&mut self, id: Option<i64>) {
        self.ended.given_id = id;
        if let Some(id) = id.filter(|_| self.span.is_recording()) {
            self.span.set(slow::message_id(id));
        }
    }

    /// Notes that the call has failed with a server error, if it has.
    pub(crate) fn note_server_error(&mut self, error_type: Option<&'static str>) {
        self.ended.server_error = error_type;
    }

    /// Records a rejected authentication, with the address and, if it is certain, the administrator's name.
    pub(crate) fn refused(
        interface: Interface,
        service: &Service,
        (administrator, address): (Option<&str>, IpAddr),
        cause: &'static str,
    ) {
        let operation = "authenticate";
        // An unauthenticated caller has no influence on sampling.
        Self::below(None, interface, operation).end(service, Some(cause));
        tracing::info!(
            administrator,
            %address,
            operation,
            interface = interface.name(),
            result = cause,
            "an administrator was refused"
        );
    }

    /// Ends the span and counts the call. `cause` is set if it was rejected.
    pub(crate) fn end(mut self, service: &Service, cause: Option<&'static str>) {
        service.runtime.metrics.administered(self.operation, cause);
        self.observe();
        let outcome = if cause.is_some() { "refused" } else { "done" };
        self.span.set(attribute(&names::ADMIN_OUTCOME, outcome));
        if let Some(cause) = cause {
            self.span.fail(cause);
        }
    }

    /// Records the call once if it was slow or has failed.
    fn observe(&mut self) {
        if !std::mem::replace(&mut self.is_observed, true) {
            slow::observe(&self.ended, &mut self.span);
        }
    }
}

impl Drop for Observed {
    fn drop(&mut self) {
        self.observe();
    }
}
