# Sends traces to Jaeger. Metrics and logs are only counted: Prometheus scrapes the pods, and `kubectl tim logs` has the logs.
receivers:
  otlp:
    protocols:
      grpc: {endpoint: "0.0.0.0:4317"}
exporters:
  otlp_grpc:
    endpoint: jaeger:4317
    tls: {insecure: true}
    sending_queue: {queue_size: 100}
  debug: {}
service:
  pipelines:
    traces: {receivers: [otlp], exporters: [otlp_grpc]}
    metrics: {receivers: [otlp], exporters: [debug]}
    logs: {receivers: [otlp], exporters: [debug]}
