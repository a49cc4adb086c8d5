# Helm values that send traces and metrics to an OpenTelemetry Collector (docs/operate/tracing.md).
otlpEndpoint: http://collector.observability:4318
otelEnv:
  OTEL_METRICS_EXPORTER: otlp
  OTEL_METRIC_EXPORT_INTERVAL: "30000"
  OTEL_RESOURCE_ATTRIBUTES: k8s.cluster.name=production
