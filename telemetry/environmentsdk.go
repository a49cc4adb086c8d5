package telemetry

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
)

// sdkVariables lists the variables that configure sampling, batching and the export of metrics.
var sdkVariables = []string{"OTEL_TRACES_SAMPLER", "OTEL_TRACES_SAMPLER_ARG", "OTEL_PROPAGATORS",
	"OTEL_BSP_SCHEDULE_DELAY", "OTEL_BSP_MAX_QUEUE_SIZE", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE",
	"OTEL_METRICS_EXPORTER", "OTEL_METRIC_EXPORT_INTERVAL", "OTEL_METRIC_EXPORT_TIMEOUT"}

func (e *environment) keyword(name string) string {
	return strings.ToLower(strings.TrimSpace(e.getenv(name)))
}

func (e *environment) sampler() {
	const name, arg = "OTEL_TRACES_SAMPLER", "OTEL_TRACES_SAMPLER_ARG"
	kind, parentBased := strings.CutPrefix(cmp.Or(e.keyword(name), "parentbased_always_on"), "parentbased_")
	s := headSampler{ignoreParent: !parentBased}
	switch kind {
	case "always_on":
	case "always_off":
		s.drop = 1
	case "traceidratio":
		if ratio, err := strconv.ParseFloat(cmp.Or(e.keyword(arg), "1"), 64); err == nil && ratio >= 0 && ratio <= 1 {
			s.drop = 1 - ratio
		} else {
			e.ignore(arg, e.getenv(arg), "a number from 0 to 1")
		}
	default:
		e.ignore(name, e.getenv(name), "always_on, always_off or traceidratio, with or without the prefix parentbased_")
		return
	}
	e.cfg.sampler = s
}

func (e *environment) propagators() {
	const name = "OTEL_PROPAGATORS"
	if list := e.keyword(name); list != "" && !strings.Contains(list, "tracecontext") {
		e.ignore(name, list, "a list that includes tracecontext, the only format that Remora propagates")
	}
}

func (e *environment) batching() {
	e.cfg.FlushEvery = time.Duration(e.number("OTEL_BSP_SCHEDULE_DELAY", math.MaxInt32)) * time.Millisecond
	e.cfg.RingSize = e.number("OTEL_BSP_MAX_QUEUE_SIZE", 1<<20)
	e.cfg.BatchSize = e.number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 1<<20)
}

// number returns the value of a numeric variable, or 0 if it is unset or invalid.
func (e *environment) number(name string, most int) int {
	text := e.keyword(name)
	if n, err := strconv.Atoi(text); err == nil && n > 0 && n <= most {
		return n
	} else if text != "" {
		e.ignore(name, text, fmt.Sprintf("a whole number from 1 to %d", most))
	}
	return 0
}

// metrics reads the destination of metrics. Unlike in the specification, the default exporter is
// none, because the metrics are usually scraped and many trace receivers reject them.
func (e *environment) metrics() {
	const name = "OTEL_METRICS_EXPORTER"
	push := false
	for exporter := range strings.SplitSeq(e.keyword(name), ",") {
		switch strings.TrimSpace(exporter) {
		case "otlp":
			push = true
		case "", "none", "prometheus":
		default:
			e.ignore(name, exporter, "otlp, prometheus or none")
		}
	}
	if !push || e.keyword("OTEL_SDK_DISABLED") == "true" {
		return
	}
	m := &environment{getenv: e.getenv, signal: otlpMetricsPrefix}
	m.destination()
	m.transport()
	m.number("OTEL_METRIC_EXPORT_INTERVAL", math.MaxInt32) // the SDK would ignore invalid values silently
	m.number("OTEL_METRIC_EXPORT_TIMEOUT", math.MaxInt32)
	for _, problem := range m.problems { // both signals read the variables without a signal's prefix
		if !slices.ContainsFunc(e.problems, func(other error) bool { return other.Error() == problem.Error() }) {
			e.problems = append(e.problems, problem)
		}
	}
	if _, err := m.cfg.target(); err != nil {
		e.problems = append(e.problems, fmt.Errorf("no metrics are exported: %s=otlp needs an endpoint such as "+
			"http://HOST:4318 or grpc://HOST:4317, not %q", name, endpointForLog(m.cfg.Endpoint)))
		return
	}
	e.cfg.Metrics = &m.cfg
}

// ForComponent returns the Config of a cluster component from its environment, and logs the invalid
// variables. build holds the labels of remora_build_info.
func ForComponent(service string, env []string, build map[string]string, log *slog.Logger) Config {
	getenv := getenvFrom(env)
	cfg, err := FromEnvironment(getenv)
	if err != nil {
		log.Warn("invalid OpenTelemetry environment variables", "err", err)
	}
	cfg.Service, cfg.Build, cfg.Logger = cmp.Or(cfg.Service, service), build, log
	pod := cmp.Or(getenv("POD_NAME"), getenv("HOSTNAME"))
	for _, a := range []attribute.KeyValue{semconv.ServiceInstanceID(pod), semconv.K8SPodName(pod),
		semconv.K8SNamespaceName(getenv("POD_NAMESPACE")), semconv.K8SNodeName(getenv("NODE_NAME"))} {
		if value := cmp.Or(cfg.Resource[string(a.Key)], a.Value.AsString()); value != "" {
			cfg.Resource[string(a.Key)] = value
		}
	}
	return cfg
}
