//! An OTLP collector that records spans.
//!
//! If `TIM_TEST_COLLECTOR` names the binary of an OpenTelemetry Collector, the spans pass through that first.

use super::{eventually, free_port};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::sync::{Arc, Mutex};
use tempfile::NamedTempFile;
use tokio::process::{Child, Command};
use tonic::{Request, Response, Status};

/// The fields of a span that tests check.
#[derive(Debug, Clone)]
pub struct Span {
    pub trace: Vec<u8>,
    pub id: Vec<u8>,
    pub parent: Vec<u8>,
    pub tracestate: String,
    /// The IDs of the linked spans.
    pub links: Vec<Vec<u8>>,
    pub name: String,
    pub node: String,
    pub begin_ns: u64,
    pub end_ns: u64,
    pub attributes: BTreeMap<String, String>,
}

impl Span {
    pub fn trace_id(&self) -> String {
        hex(&self.trace)
    }

    /// Returns the header that names this span as the parent.
    pub fn traceparent(&self) -> String {
        format!("00-{}-{}-01", self.trace_id(), hex(&self.id))
    }

    pub fn has(&self, attribute: &str, value: &str) -> bool {
        self.attributes.get(attribute).is_some_and(|own| own == value)
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[derive(Debug, Clone, Default)]
pub struct Collector {
    spans: Arc<Mutex<Vec<Span>>>,
    /// The process in front of this one, which ends with the test.
    real: Option<Arc<Child>>,
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let mut spans = self.spans.lock().unwrap();
        for resource in request.into_inner().resource_spans {
            let attributes = resource
                .resource
                .map(|resource| resource.attributes)
                .unwrap_or_default();
            let node = texts(attributes)
                .remove("service.instance.id")
                .unwrap_or_default();
            for span in resource.scope_spans.into_iter().flat_map(|scope| scope.spans) {
                spans.push(Span {
                    trace: span.trace_id,
                    id: span.span_id,
                    parent: span.parent_span_id,
                    tracestate: span.trace_state,
                    links: span.links.into_iter().map(|link| link.span_id).collect(),
                    name: span.name,
                    node: node.clone(),
                    begin_ns: span.start_time_unix_nano,
                    end_ns: span.end_time_unix_nano,
                    attributes: texts(span.attributes),
                });
            }
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

fn texts(attributes: Vec<opentelemetry_proto::tonic::common::v1::KeyValue>) -> BTreeMap<String, String> {
    attributes
        .into_iter()
        .map(|attribute| {
            let value = match attribute.value.and_then(|value| value.value) {
                Some(Value::StringValue(text)) => text,
                other => format!("{other:?}"),
            };
            (attribute.key, value)
        })
        .collect()
}

/// Starts an OpenTelemetry Collector that forwards spans to `target`, and returns its endpoint.
async fn start_real(binary: &OsStr, target: &str) -> (Child, String) {
    let address = format!("127.0.0.1:{}", free_port().unwrap());
    let pipeline = |exporter| serde_json::json!({"receivers": ["otlp"], "exporters": [exporter]});
    let config = serde_json::json!({
        "receivers": {"otlp": {"protocols": {"grpc": {"endpoint": address}}}},
        "exporters": {"otlp_grpc": {"endpoint": target, "compression": "none", "tls": {"insecure": true}}, "debug": {}},
        "service": {
            "telemetry": {"metrics": {"level": "none"}, "logs": {"level": "warn"}},
            "pipelines": {"traces": pipeline("otlp_grpc"), "metrics": pipeline("debug"), "logs": pipeline("debug")},
        },
    });
    let file = NamedTempFile::new().unwrap();
    std::fs::write(file.path(), config.to_string()).unwrap();
    let mut command = Command::new(binary);
    let process = command
        .arg("--config")
        .arg(file.path())
        .kill_on_drop(true)
        .spawn();
    let process = process.unwrap();
    let is_listening = async || tokio::net::TcpStream::connect(&address).await.is_ok();
    eventually("the collector", is_listening).await;
    (process, format!("http://{address}"))
}

impl Collector {
    /// Listens on a free port. Also returns the value for `OTEL_EXPORTER_OTLP_ENDPOINT`.
    pub async fn start() -> (Self, String) {
        let mut collector = Self::default();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let server = tonic::transport::Server::builder()
            .add_service(TraceServiceServer::new(collector.clone()))
            .serve_with_incoming(tokio_stream::wrappers::TcpListenerStream::new(listener));
        tokio::spawn(server);
        let Some(binary) = std::env::var_os("TIM_TEST_COLLECTOR") else {
            return (collector, address);
        };
        let (process, endpoint) = start_real(&binary, &address).await;
        collector.real = Some(Arc::new(process));
        (collector, endpoint)
    }

    /// Waits for a span of this name that fits.
    pub async fn span(&self, name: &str, fits: impl Fn(&Span) -> bool) -> Span {
        let mut wait = super::Wait::start();
        loop {
            let mut spans = self.spans();
            spans.retain(|span| span.name == name);
            if let Some(span) = spans.iter().find(|span| fits(span)) {
                return span.clone();
            }
            assert!(wait.continues(), "no fitting {name} among {spans:?}");
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    }

    /// Returns all spans received so far.
    pub fn spans(&self) -> Vec<Span> {
        self.spans.lock().unwrap().clone()
    }
}
