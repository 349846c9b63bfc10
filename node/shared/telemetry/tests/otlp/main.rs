//! OTLP export to loopback collectors. Telemetry is set up once per process from its environment, so each
//! case starts this binary again as the exporting process.

#![allow(clippy::unwrap_used, reason = "tests")]

mod collector;

use collector::{Collector, Identity};
use libtest_mimic::{Arguments, Trial};
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};
use tim_telemetry::{Kind, OperationTrace, Settings, Span, counter, names};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

const EXPORT_ARGUMENT: &str = "--export-once";
const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
const PROTOCOL: &str = "OTEL_EXPORTER_OTLP_PROTOCOL";
const CERTIFICATE: &str = "OTEL_EXPORTER_OTLP_CERTIFICATE";
const HOST: &str = "127.0.0.1";
const FAR_FUTURE: i32 = 2999;
const OPERATION: &str = "4bf92f35-77b3-4da6-a3ce-929d0e0e4736";
/// Start and end of the operation, in Unix seconds.
const OPERATION_PERIOD: [u64; 2] = [1_000, 2_000];

const GRPC_PATHS: [&str; 3] = [
    "/opentelemetry.proto.collector.logs.v1.LogsService/Export",
    "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export",
    "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
];
const HTTP_PATHS: [&str; 3] = ["/v1/logs", "/v1/metrics", "/v1/traces"];
const PROTOCOLS: [(&str, [&str; 3]); 2] = [("grpc", GRPC_PATHS), ("http/protobuf", HTTP_PATHS)];

macro_rules! trials {
    ($($test:ident),+ $(,)?) => {
        vec![$(Trial::test(stringify!($test), || {
            Runtime::new().unwrap().block_on($test());
            Ok(())
        })),+]
    };
}

fn main() -> ExitCode {
    if std::env::args().any(|argument| argument == EXPORT_ARGUMENT) {
        Runtime::new().unwrap().block_on(emit_all_signals());
        return ExitCode::SUCCESS;
    }
    let trials = trials![
        all_signals_arrive_over_mutual_tls_with_headers_and_resource,
        system_roots_and_self_signed_certificates_are_trusted,
        tls_failures_are_logged_with_their_cause,
        an_operation_has_a_root_with_its_ids_and_times_and_only_sampled_steps,
        per_signal_variables_override_general_ones,
        unusable_settings_and_silent_collectors_do_not_stop_the_process,
    ];
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

async fn emit_all_signals() {
    let settings = Settings {
        trace_ratio: 1.0,
        ..Settings::new("tim-node", "0.0.0")
    };
    let telemetry = tim_telemetry::start(&settings).unwrap();
    Span::root(&names::FRAME_MESSAGE, Kind::Server).end();
    let trace = OperationTrace::of(OPERATION);
    for (is_sampled, name) in [(true, "tim.repartition copy"), (false, "tim.repartition verify")] {
        let step = async { tracing::info_span!("step", otel.name = name).in_scope(|| ()) };
        trace.scope(is_sampled, step).await;
    }
    let [start, end] = OPERATION_PERIOD.map(|seconds| UNIX_EPOCH + Duration::from_secs(seconds));
    trace.root(&names::OPERATOR_REPARTITION, start).end_at(end);
    counter(&names::MESSAGE_ACCEPTED).add(1, &[]);
    tracing::warn!("a log record");
    telemetry.shutdown(Duration::from_secs(60)).await;
}

/// Runs an exporting process with only these variables, requires it to succeed and returns its log.
async fn export(variables: &[(&str, &str)]) -> String {
    let output = tokio::process::Command::new(std::env::current_exe().unwrap())
        .arg(EXPORT_ARGUMENT)
        .env_clear()
        .envs(variables.iter().copied())
        .output()
        .await
        .unwrap();
    let log = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() && !log.contains("panicked"), "{log}");
    log
}

async fn all_signals_arrive_over_mutual_tls_with_headers_and_resource() {
    let authority = Identity::authority("authority", FAR_FUTURE);
    let server = authority.issue(HOST);
    let client = authority.issue("client");
    for (protocol, paths) in PROTOCOLS {
        let collector = Collector::start(Some(server.acceptor(Some(&authority)))).await;
        let log = export(&[
            (ENDPOINT, &collector.url),
            (PROTOCOL, protocol),
            (CERTIFICATE, authority.certificate_file()),
            ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", client.certificate_file()),
            ("OTEL_EXPORTER_OTLP_CLIENT_KEY", client.key_file()),
            (
                "OTEL_EXPORTER_OTLP_HEADERS",
                "Authorization=Basic%20YTpi==,tenant=7",
            ),
            ("OTEL_RESOURCE_ATTRIBUTES", "service.name=chat-eu"),
        ])
        .await;
        assert_eq!(collector.paths(), paths, "{log}");
        assert_eq!(log.lines().count(), 1, "only the test's own record: {log}");
        let contents = ["a log record", "tim.message.accepted", "tim.frame message"];
        for (request, content) in collector.requests().iter().zip(contents) {
            assert_eq!(request.headers["authorization"], "Basic YTpi==");
            assert_eq!(request.headers["tenant"], "7");
            let body = String::from_utf8_lossy(&request.body);
            assert!(body.contains(content) && body.contains("chat-eu"), "{body}");
        }
    }
}

async fn system_roots_and_self_signed_certificates_are_trusted() {
    let authority = Identity::authority(HOST, FAR_FUTURE);
    let issued = authority.issue(HOST);
    for (protocol, paths) in PROTOCOLS {
        for (server, variable) in [(&issued, "SSL_CERT_FILE"), (&authority, CERTIFICATE)] {
            let collector = Collector::start(Some(server.acceptor(None))).await;
            let trust = (variable, authority.certificate_file());
            let log = export(&[(ENDPOINT, &collector.url), (PROTOCOL, protocol), trust]).await;
            assert_eq!(collector.paths(), paths, "{variable}: {log}");
        }
    }
}

async fn tls_failures_are_logged_with_their_cause() {
    let authority = Identity::authority(HOST, FAR_FUTURE);
    let other_name = Identity::authority("other.example", FAR_FUTURE);
    let expired = Identity::authority(HOST, 2001);
    let issued = authority.issue(HOST);
    // Concurrent, because a failing export mostly waits.
    let mut cases = JoinSet::new();
    for (protocol, _) in PROTOCOLS {
        for (server, trusted, cause) in [
            (&issued, other_name.certificate_file(), "invalid peer certificate"),
            (
                &authority,
                other_name.certificate_file(),
                "invalid peer certificate",
            ),
            (&other_name, other_name.certificate_file(), "not valid for name"),
            (&expired, expired.certificate_file(), "certificate expired"),
            (&issued, "/missing/ca.pem", "/missing/ca.pem"),
            (&issued, authority.key_file(), "contains no PEM certificate"),
        ] {
            let collector = Collector::start(Some(server.acceptor(None))).await;
            let trusted = trusted.to_owned();
            cases.spawn(async move {
                let log = export(&[
                    ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", collector.url.as_str()),
                    (PROTOCOL, protocol),
                    (CERTIFICATE, trusted.as_str()),
                ])
                .await;
                assert!(collector.paths().is_empty(), "{protocol}: {cause}");
                assert!(log.contains(cause), "{protocol}: {cause}: {log}");
            });
        }
    }
    cases.join_all().await;
}

async fn an_operation_has_a_root_with_its_ids_and_times_and_only_sampled_steps() {
    let collector = Collector::start(None).await;
    export(&[(ENDPOINT, &collector.url)]).await;
    let body = collector.requests().pop().unwrap().body;
    let count = |part: &[u8]| body.windows(part.len()).filter(|window| *window == part).count();
    assert_eq!(count(b"tim.repartition copy"), 1);
    assert_eq!(count(b"tim.repartition verify"), 0);
    // Once in the root span, and once in its child.
    let root = OperationTrace::of(OPERATION).context();
    assert_eq!([count(&root.trace_id()), count(&root.span_id())], [2, 2]);
    for seconds in OPERATION_PERIOD {
        assert_eq!(count(&(seconds * 1_000_000_000).to_le_bytes()), 1);
    }
}

async fn per_signal_variables_override_general_ones() {
    let general = Collector::start(None).await;
    let logs = Collector::start(None).await;
    export(&[
        (ENDPOINT, &general.url),
        ("OTEL_EXPORTER_OTLP_HEADERS", "tenant=general"),
        ("OTEL_METRICS_EXPORTER", "none"),
        (
            "OTEL_EXPORTER_OTLP_LOGS_ENDPOINT",
            &format!("{}/ingest", logs.url),
        ),
        ("OTEL_EXPORTER_OTLP_LOGS_PROTOCOL", "http/protobuf"),
        ("OTEL_EXPORTER_OTLP_LOGS_HEADERS", "tenant=logs"),
        ("OTEL_EXPORTER_OTLP_LOGS_COMPRESSION", "gzip"),
    ])
    .await;
    assert_eq!(general.paths(), [GRPC_PATHS[2]]);
    assert_eq!(general.requests()[0].headers["tenant"], "general");
    assert_eq!(logs.paths(), ["/ingest"]);
    let request = logs.requests().remove(0);
    assert_eq!(request.headers["tenant"], "logs");
    assert_eq!(request.headers["content-encoding"], "gzip");
    assert!(request.body.starts_with(b"\x1f\x8b"));
}

async fn unusable_settings_and_silent_collectors_do_not_stop_the_process() {
    let log = export(&[(ENDPOINT, "http://not a host"), ("RUST_LOG", "warning")]).await;
    assert!(log.contains("TIM-C110") && log.contains(ENDPOINT), "{log}");
    assert!(log.contains("a log record"), "{log}");

    let silent = std::net::TcpListener::bind((HOST, 0)).unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    for (protocol, _) in PROTOCOLS {
        let timeout = ("OTEL_EXPORTER_OTLP_TIMEOUT", "100");
        let log = export(&[(ENDPOINT, &url), (PROTOCOL, protocol), timeout]).await;
        assert!(
            log.contains("BatchSpanProcessor.ExportError"),
            "{protocol}: {log}"
        );
    }
}
