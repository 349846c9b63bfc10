//! What is told of a call: a span while it lasts, a count when it ends.

use std::net::IpAddr;
use tim_node_service::Service;
use tim_telemetry::{Kind, Span, attribute, names};

/// By which of the interfaces somebody calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interface {
    /// HTTP under `/api/v1`.
    Api,
    /// The HTTP API of tim 2.0.
    Tim20,
    /// The server API of tim 2.1, thrift over TCP.
    ServerApi,
    /// The administrators' WebSocket of tim 2.1.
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

/// A call that is being answered. Whoever gives it up before its end leaves a span without an outcome, and no count.
#[derive(Debug)]
pub(crate) struct Observed {
    operation: &'static str,
    span: Span,
}

impl Observed {
    /// Begins now.
    pub(crate) fn begin(interface: Interface, operation: &'static str) -> Self {
        let mut span = Span::root(&names::ADMIN_CALL, Kind::Server);
        if span.is_recording() {
            span.set(attribute(&names::ADMIN_INTERFACE, interface.name()));
            span.set(attribute(&names::ADMIN_OPERATION, operation));
        }
        Self { operation, span }
    }

    /// Somebody was refused at once: who, where that is certain, and from which address.
    pub(crate) fn refused(
        interface: Interface,
        service: &Service,
        (administrator, address): (Option<&str>, IpAddr),
        cause: &'static str,
    ) {
        let operation = "authenticate";
        Self::begin(interface, operation).end(service, Some(cause));
        tracing::info!(
            administrator,
            %address,
            operation,
            interface = interface.name(),
            result = cause,
            "an administrator was refused"
        );
    }

    /// Ends now: answered, or refused for a cause.
    pub(crate) fn end(mut self, service: &Service, cause: Option<&'static str>) {
        service.runtime.metrics.administered(self.operation, cause);
        let outcome = if cause.is_some() { "refused" } else { "done" };
        self.span.set(attribute(&names::ADMIN_OUTCOME, outcome));
        if let Some(cause) = cause {
            self.span.fail(cause);
        }
    }
}
