# shellcheck shell=bash
# An OpenTelemetry collector beside the cluster: OTLP in at $HOST_IP, JSON lines out, one per batch.

collector() {
  require_running
  write_collector_config
  if ! is_started collector; then
    start collector "$BIN/collector" --config "$STATE/collector.yaml"
    wait_for collector inside bash -c ": >/dev/tcp/$HOST_IP/$OTLP_GRPC_PORT"
  fi
  echo "http://$HOST_IP:$OTLP_GRPC_PORT"
}

write_collector_config() {
  cat >"$STATE/collector.yaml" <<Y
receivers:
  otlp:
    protocols:
      grpc: {endpoint: "$HOST_IP:$OTLP_GRPC_PORT"}
      http: {endpoint: "$HOST_IP:$OTLP_HTTP_PORT"}
exporters:
  file: {path: "$SPANS", flush_interval: 200ms}
service:
  telemetry: {metrics: {level: none}}
  pipelines:
    traces: {receivers: [otlp], exporters: [file]}
    metrics: {receivers: [otlp], exporters: [file]}
    logs: {receivers: [otlp], exporters: [file]}
Y
}
