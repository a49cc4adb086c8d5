package telemetry

import (
	"errors"
	"fmt"
	"math"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// exporterVariables lists the suffixes of the OpenTelemetry exporter variables. Each can follow
// OTEL_EXPORTER_OTLP_, or the prefix of one signal, which takes precedence.
var exporterVariables = []string{"ENDPOINT", "PROTOCOL", "HEADERS", "TIMEOUT", "COMPRESSION", "INSECURE", "CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"}

const (
	otlpPrefix        = "OTEL_EXPORTER_OTLP_"
	otlpTracesPrefix  = "OTEL_EXPORTER_OTLP_TRACES_"
	otlpMetricsPrefix = "OTEL_EXPORTER_OTLP_METRICS_"
)

// Variables returns the names of the environment variables that FromEnvironment reads.
func Variables() []string {
	names := []string{"OTEL_SDK_DISABLED", "OTEL_TRACES_EXPORTER", "OTEL_SERVICE_NAME", "OTEL_RESOURCE_ATTRIBUTES"}
	for _, v := range exporterVariables {
		names = append(names, otlpPrefix+v, otlpTracesPrefix+v, otlpMetricsPrefix+v)
	}
	return append(names, sdkVariables...)
}

// ForChild returns the OpenTelemetry variables that are set, as NAME=VALUE, for a child process.
// File paths are made absolute, because the child runs in another directory. A non-empty endpoint
// overrides all variables that select the destination of spans. shown is the resulting destination
// for display, or "" if none is configured.
func ForChild(getenv func(string) string, endpoint string) (env []string, shown string) {
	for _, name := range Variables() {
		value := getenv(name)
		switch {
		case value == "" || endpoint != "" && (isTraceEndpoint(name) || name == "OTEL_TRACES_EXPORTER"):
			continue
		case isFile(name) && !isPEM(value):
			value = absolute(value)
		case strings.HasSuffix(name, "_ENDPOINT"):
			value = absoluteEndpoint(value)
		}
		env = append(env, name+"="+value)
	}
	if endpoint != "" {
		env = append(env, otlpPrefix+"ENDPOINT="+absoluteEndpoint(endpoint))
	}
	// Ignore errors here. The child process reports them when it reads the variables.
	cfg, _ := FromEnvironment(getenvFrom(env))
	if cfg.off {
		return env, "nowhere (disabled by OTEL_SDK_DISABLED or OTEL_TRACES_EXPORTER)"
	}
	return env, endpointForLog(cfg.Endpoint)
}

// ForPods validates the NAME=VALUE variables that an administrator sets for all sidecars. File
// paths are replaced by the file contents, because the files do not exist in the pods. The error
// lists every problem.
func ForPods(endpoint string, variables []string) ([]string, error) {
	var env []string
	var errs []error
	for _, v := range variables {
		name, value, ok := strings.Cut(v, "=")
		if !ok || !slices.Contains(Variables(), name) || isTraceEndpoint(name) {
			errs = append(errs, fmt.Errorf("%s: not a supported sidecar variable; use NAME=VALUE with one of %s",
				name, strings.Join(forPods(), ", ")))
			continue
		}
		value, err := inlineFile(name, value)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		env = append(env, name+"="+value)
	}
	_, err := FromEnvironment(getenvFrom(append(slices.Clone(env), otlpPrefix+"ENDPOINT="+endpoint)))
	return env, errors.Join(append(errs, err)...)
}

// InheritedByPods returns the variables of this process that sidecars support, as NAME=VALUE, except
// for the trace endpoint, the names in explicit, and credentials, which every tenant could read in its
// pods. Unlike ForPods, it accepts invalid values, which sidecars log and ignore. The error lists the
// files that it could not read and has left out.
func InheritedByPods(getenv func(string) string, explicit []string) ([]string, error) {
	var env []string
	var errs []error
	for _, name := range slices.DeleteFunc(forPods(), isCredential) {
		value := getenv(name)
		if value == "" || slices.ContainsFunc(explicit, func(v string) bool { return strings.HasPrefix(v, name+"=") }) {
			continue
		}
		if strings.HasSuffix(name, "_ENDPOINT") {
			value = WithoutCredentials(value)
		}
		if value, err := inlineFile(name, value); err != nil {
			errs = append(errs, err)
		} else {
			env = append(env, name+"="+value)
		}
	}
	return env, errors.Join(errs...)
}

// WithoutCredentials removes the user and the password from an endpoint. It returns "" for an invalid URL,
// which may contain them anywhere.
func WithoutCredentials(endpoint string) string {
	u, err := url.Parse(endpoint)
	if err != nil {
		return ""
	} else if u.User == nil {
		return endpoint
	}
	u.User = nil
	return u.String()
}

// inlineFile returns the value of a variable, or the contents of the file that the value names.
func inlineFile(name, value string) (string, error) {
	if !isFile(name) {
		return value, nil
	}
	pem, err := readPEM(strings.TrimPrefix(name, otlpPrefix), value)
	return string(pem), err
}

// forPods returns the variable names that ForPods accepts. Endpoints are excluded because the
// endpoint is a separate setting.
func forPods() []string {
	return slices.DeleteFunc(Variables(), isTraceEndpoint)
}

func isCredential(name string) bool {
	return strings.HasSuffix(name, "_HEADERS") || strings.Contains(name, "_CLIENT_")
}

func isTraceEndpoint(name string) bool {
	return name == otlpPrefix+"ENDPOINT" || name == otlpTracesPrefix+"ENDPOINT"
}

// FromList is like FromEnvironment but reads a list of NAME=VALUE strings.
func FromList(env []string) (Config, error) { return FromEnvironment(getenvFrom(env)) }

// getenvFrom returns a function like os.Getenv that looks up names in env.
func getenvFrom(env []string) func(string) string {
	return func(name string) string {
		for _, v := range slices.Backward(env) {
			if value, ok := strings.CutPrefix(v, name+"="); ok {
				return value
			}
		}
		return ""
	}
}

// isFile reports whether the named variable holds a file path.
func isFile(name string) bool {
	return strings.HasSuffix(name, "CERTIFICATE") || strings.HasSuffix(name, "_KEY")
}

func absoluteEndpoint(endpoint string) string {
	if path, ok := strings.CutPrefix(endpoint, "file:"); ok && path != "" {
		return "file:" + absolute(path)
	}
	return endpoint
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

// environment accumulates the configuration and errors while FromEnvironment parses variables.
type environment struct {
	getenv   func(string) string
	signal   string // the prefix of the variables for one signal
	cfg      Config
	problems []error
}

// FromEnvironment builds a Config from the OpenTelemetry exporter variables (see "OpenTelemetry
// Protocol Exporter" and "Environment Variable Specification" in the OpenTelemetry specification).
// As the specification requires, invalid values are ignored. The Config is therefore usable even if
// the error, which has one line per variable, is not nil. Service is empty unless the environment
// sets it.
func FromEnvironment(getenv func(string) string) (Config, error) {
	e := &environment{getenv: getenv, signal: otlpTracesPrefix}
	e.cfg.Service, e.cfg.Resource = e.resource()
	e.endpoint()
	e.transport()
	e.sampler()
	e.propagators()
	e.batching()
	e.metrics()
	if e.cfg.Endpoint != "" {
		check := e.cfg
		check.Service = "any"
		if err := check.validate(); err != nil {
			e.problems = append(e.problems, fmt.Errorf("no spans are exported: %w", err))
			e.cfg.Endpoint = ""
		}
	}
	return e.cfg, errors.Join(e.problems...)
}

// of returns the value of an exporter variable and the full name under which it was found. An empty
// value counts as unset.
func (e *environment) of(variable string) (value, name string) {
	for _, prefix := range []string{e.signal, otlpPrefix} {
		if value := strings.TrimSpace(e.getenv(prefix + variable)); value != "" {
			return value, prefix + variable
		}
	}
	return "", otlpPrefix + variable
}

func (e *environment) ignore(name, value, allowed string) {
	e.problems = append(e.problems, fmt.Errorf("%s=%q is ignored; use %s", name, value, allowed))
}

func (e *environment) isTrue(name, value string) bool {
	switch strings.ToLower(value) {
	case "true":
		return true
	case "", "false":
	default:
		e.ignore(name, value, "true or false")
	}
	return false
}

func (e *environment) endpoint() {
	const disabled, exporter = "OTEL_SDK_DISABLED", "OTEL_TRACES_EXPORTER"
	switch chosen := strings.TrimSpace(e.getenv(exporter)); chosen {
	case "", "otlp":
	case "none":
		e.cfg.off = true
		return
	default:
		e.ignore(exporter, chosen, "otlp or none")
	}
	if e.cfg.off = e.isTrue(disabled, e.getenv(disabled)); e.cfg.off {
		return
	}
	e.destination()
}

func (e *environment) destination() {
	endpoint, name := e.of("ENDPOINT")
	e.cfg.Endpoint, e.cfg.AsIs = endpoint, name == e.signal+"ENDPOINT"
}

func (e *environment) transport() {
	c := &e.cfg
	protocol, name := e.of("PROTOCOL")
	switch {
	case protocol == "":
	case !slices.Contains(protocols, protocol):
		e.ignore(name, protocol, "one of "+strings.Join(protocols, ", "))
	case protocol != ProtocolGRPC && isGRPC(c.Endpoint):
		e.ignore(name, protocol,
			fmt.Sprintf("an http:// or https:// endpoint with this protocol, instead of %s", endpointForLog(c.Endpoint)))
	default:
		c.Protocol = protocol
	}
	headers, name := e.of("HEADERS")
	c.Headers = e.pairs(name, headers)
	for key, value := range c.Headers {
		// The header value may be a secret, so the error omits it.
		if !validHeader(key, value) {
			e.problems = append(e.problems, fmt.Errorf("%s: header %q is ignored: its name or value contains "+
				"characters that HTTP does not allow; percent-encode the value once", name, key))
			delete(c.Headers, key)
		}
	}
	if text, name := e.of("TIMEOUT"); text != "" {
		ms, err := strconv.ParseInt(text, 10, 32)
		switch {
		case err != nil || ms < 0:
			e.ignore(name, text, "milliseconds, such as 10000")
		case ms == 0: // 0 means no timeout
			c.Timeout = math.MaxInt32 * time.Millisecond
		default:
			c.Timeout = time.Duration(ms) * time.Millisecond
		}
	}
	switch text, name := e.of("COMPRESSION"); text {
	case "", CompressionNone, CompressionGzip:
		c.Compression = text
	default:
		e.ignore(name, text, "gzip or none")
	}
	insecure, name := e.of("INSECURE")
	c.Insecure = e.isTrue(name, insecure)
	c.Certificate, _ = e.of("CERTIFICATE")
	c.ClientCertificate, _ = e.of("CLIENT_CERTIFICATE")
	c.ClientKey, _ = e.of("CLIENT_KEY")
}

// resource returns the service name and the other resource attributes from the environment.
func (e *environment) resource() (service string, attributes map[string]string) {
	const name = "OTEL_RESOURCE_ATTRIBUTES"
	attributes = e.pairs(name, e.getenv(name))
	service = attributes["service.name"]
	delete(attributes, "service.name")
	if s := e.getenv("OTEL_SERVICE_NAME"); s != "" {
		service = s
	}
	return service, attributes
}

// pairs parses key=value,key=value with percent-encoded values. Errors never include the values,
// which may be secrets.
func (e *environment) pairs(name, text string) map[string]string {
	pairs := map[string]string{}
	for n, pair := range strings.Split(text, ",") {
		if strings.TrimSpace(pair) == "" {
			continue
		}
		key, value, ok := strings.Cut(pair, "=")
		key, value = strings.TrimSpace(key), strings.TrimSpace(value)
		decoded, err := url.PathUnescape(value)
		if !ok || key == "" || err != nil {
			e.problems = append(e.problems, fmt.Errorf("%s: pair %d is ignored; use KEY=VALUE,KEY=VALUE with "+
				"percent-encoded values: a space is %%20, a comma %%2C, a percent sign %%25", name, n+1))
			continue
		}
		pairs[key] = decoded
	}
	return pairs
}

// validHeader reports whether net/http accepts the header. An invalid header would make every
// export fail.
func validHeader(name, value string) bool {
	bad := func(c rune) bool { return c <= ' ' || c >= 0x7f || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, c) }
	control := func(c rune) bool { return c < ' ' && c != '\t' || c == 0x7f }
	return name != "" && !strings.ContainsFunc(name, bad) && !strings.ContainsFunc(value, control)
}
