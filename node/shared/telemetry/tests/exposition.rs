//! Checks the output of `/metrics`, and that an unreachable collector blocks nothing. A process can install
//! only one subscriber, so this is a single test.

use std::time::Duration;
use tim_telemetry::{
    Kind, Settings, Span, attribute, counter, histogram, latency_histogram, names, open_metrics, start,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_render_and_dead_collector_does_not_block_shutdown() {
    let settings = Settings {
        service_instance_id: String::from("chat-0"),
        // Nothing listens on the discard port.
        otlp_endpoint: String::from("http://127.0.0.1:9"),
        trace_ratio: 1.0,
        ..Settings::new("tim-node", "0.0.0")
    };
    let telemetry = start(&settings).unwrap();
    counter(&names::MESSAGE_ACCEPTED).add(3, &[attribute(&names::MESSAGING_DESTINATION_TEMPLATE, "direct")]);
    histogram(&names::MESSAGE_ACK_DURATION).record(0.004, &[]);
    // Far more spans than the queue holds. The excess must be dropped without blocking.
    for _ in 0..20_000 {
        let root = Span::root(&names::FRAME_MESSAGE, Kind::Server);
        assert!(root.is_recording());
        Span::child(&names::HOME_APPEND, Kind::Internal, root.context()).end();
    }
    let trace = Span::root(&names::FRAME_REQUEST, Kind::Server).context();
    let labels = [
        attribute(&names::REQUEST_OP, "history"),
        attribute(&names::ERROR_TYPE, "overloaded"),
    ];
    let latency = latency_histogram(&names::REQUEST_DURATION);
    let measured = [(1_000, trace), (1_000, None), (2_000, None), (100_000, trace)];
    for (millis, trace) in measured {
        latency.record(Duration::from_millis(millis), &labels, trace);
    }
    let text = telemetry.prometheus_text();
    for accept in ["*/*", "text/plain, application/openmetrics-text; q=0"] {
        assert_eq!(open_metrics(&text, accept), None);
    }
    let scrape = open_metrics(&text, "application/openmetrics-text;version=1.0.0,*/*;q=0.1").unwrap();
    let exemplar = format!(" # {{trace_id=\"{}\"", trace.unwrap().trace_id_text());
    let buckets = scrape
        .lines()
        .filter_map(|line| Some(line.split_once(&exemplar)?.0));
    let bucket = "tim_request_duration_seconds_bucket{error_type=\"overloaded\",tim_request_op=\"history\"";
    assert_eq!(
        Vec::from_iter(buckets),
        [
            format!("{bucket},le=\"1\"}} 2"),
            format!("{bucket},le=\"+Inf\"}} 4")
        ]
    );
    assert!(
        text.contains("tim_message_accepted_total{messaging_destination_template=\"direct\"} 3"),
        "{text}"
    );
    assert!(
        text.contains("tim_message_ack_duration_seconds_bucket{le=\"0.005\"} 1"),
        "{text}"
    );
    assert!(text.contains("service_instance_id=\"chat-0\""), "{text}");
    telemetry.shutdown(Duration::from_millis(500)).await;
}
