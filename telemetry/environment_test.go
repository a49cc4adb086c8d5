package telemetry_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
)

const otlp = "OTEL_EXPORTER_OTLP_"

func TestFromEnvironment(t *testing.T) {
	cfg, err := telemetry.FromList([]string{
		otlp + "ENDPOINT=http://all:4318", otlp + "TRACES_ENDPOINT=https://traces/path", otlp + "PROTOCOL=grpc", otlp + "TRACES_PROTOCOL=http/json",
		otlp + "HEADERS=authorization=Bearer%20a%2Cb%3D, x-test = 1 ", otlp + "TIMEOUT=1500", otlp + "COMPRESSION=gzip", otlp + "CERTIFICATE=/ca.pem",
		otlp + "CLIENT_CERTIFICATE=/c.pem", otlp + "CLIENT_KEY=/k.pem", otlp + "INSECURE=True",
		"OTEL_SERVICE_NAME=orders", "OTEL_RESOURCE_ATTRIBUTES=service.name=not this,deployment.environment.name=blue%207", "OTEL_SDK_DISABLED=false",
	})
	require.NoError(t, err)
	require.Equal(t, telemetry.Config{
		Service: "orders", Resource: map[string]string{"deployment.environment.name": "blue 7"},
		Endpoint: "https://traces/path", AsIs: true, Protocol: "http/json", Headers: map[string]string{"authorization": "Bearer a,b=", "x-test": "1"},
		Timeout: 1500 * time.Millisecond, Compression: "gzip", Certificate: "/ca.pem", ClientCertificate: "/c.pem", ClientKey: "/k.pem", Insecure: true,
	}, cfg)

	for _, off := range []string{"OTEL_SDK_DISABLED=TRUE", "OTEL_TRACES_EXPORTER=none"} {
		cfg, err = telemetry.FromList([]string{otlp + "ENDPOINT=http://all:4318", off})
		require.NoError(t, err)
		require.Empty(t, cfg.Endpoint, off)
	}
	cfg, err = telemetry.FromList([]string{"OTEL_RESOURCE_ATTRIBUTES=service.name=from there", otlp + "TIMEOUT=0", otlp + "ENDPOINT="})
	require.NoError(t, err)
	require.Equal(t, "from there", cfg.Service)
	require.Greater(t, cfg.Timeout, 24*time.Hour, "0 is no limit")
}

// TestBadVariables checks that an invalid variable is reported and ignored while the other
// variables still apply, and that errors do not reveal secrets.
func TestBadVariables(t *testing.T) {
	for variable, wantText := range map[string]string{
		"OTEL_SDK_DISABLED=yes":           "use true or false",
		"OTEL_TRACES_EXPORTER=zipkin":     "use otlp or none",
		otlp + "PROTOCOL=http":            "use one of http/protobuf, http/json, grpc",
		otlp + "TIMEOUT=10s":              "use milliseconds, such as 10000",
		otlp + "TIMEOUT=-1":               "use milliseconds",
		otlp + "COMPRESSION=zstd":         "use gzip or none",
		otlp + "HEADERS=secret":           "pair 1 is ignored; use KEY=VALUE",
		otlp + "HEADERS=a=1,b=secret%":    "pair 2 is ignored",
		otlp + "HEADERS=b=secret%0Ax: y":  `header "b" is ignored`,
		otlp + "HEADERS=b c=secret":       `header "b c" is ignored`,
		"OTEL_RESOURCE_ATTRIBUTES=secret": "pair 1 is ignored",
	} {
		cfg, err := telemetry.FromList([]string{otlp + "ENDPOINT=http://h:1", "OTEL_SERVICE_NAME=s", variable})
		require.ErrorContains(t, err, wantText, variable)
		require.ErrorContains(t, err, variable[:strings.Index(variable, "=")], "the error names the variable")
		require.NotContains(t, err.Error(), "secret")
		require.Equal(t, "http://h:1", cfg.Endpoint, variable)
		r, err := telemetry.New(cfg)
		require.NoError(t, err, variable)
		closeNow(t, r)
	}
	for endpoint, wantText := range map[string]string{"h:4318": "no known scheme", "10.0.0.1:4317": "no known scheme", "http://u:secret@h:port": "invalid port", "https://": "no host"} {
		cfg, err := telemetry.FromList([]string{otlp + "ENDPOINT=" + endpoint})
		require.ErrorContains(t, err, wantText)
		require.NotContains(t, err.Error(), "secret")
		require.Empty(t, cfg.Endpoint)
	}
	cfg, err := telemetry.FromList([]string{otlp + "ENDPOINT=grpc://h:4317", otlp + "PROTOCOL=http/protobuf"})
	require.ErrorContains(t, err, "http://")
	require.Equal(t, "grpc://h:4317", cfg.Endpoint, "the endpoint's scheme overrides the protocol variable")
}

// TestForChild checks that file paths are made absolute for the child process and that an explicit
// endpoint overrides the environment.
func TestForChild(t *testing.T) {
	t.Chdir(t.TempDir())
	here, err := os.Getwd()
	require.NoError(t, err)
	set := map[string]string{otlp + "TRACES_ENDPOINT": "file:spans", otlp + "CERTIFICATE": "ca.pem", "OTEL_SERVICE_NAME": "s", "HOME": "/root"}
	getenv := func(name string) string { return set[name] }
	env, shown := telemetry.ForChild(getenv, "")
	require.ElementsMatch(t, []string{otlp + "TRACES_ENDPOINT=file:" + here + "/spans", otlp + "CERTIFICATE=" + here + "/ca.pem", "OTEL_SERVICE_NAME=s"}, env)
	require.Equal(t, "file:"+here+"/spans", shown)
	env, shown = telemetry.ForChild(getenv, "http://u:secret@h:1")
	require.ElementsMatch(t, []string{otlp + "ENDPOINT=http://u:secret@h:1", otlp + "CERTIFICATE=" + here + "/ca.pem", "OTEL_SERVICE_NAME=s"}, env)
	require.Equal(t, "http://u:xxxxx@h:1", shown)
	set = map[string]string{"OTEL_SDK_DISABLED": "true"}
	_, shown = telemetry.ForChild(getenv, "")
	require.Contains(t, shown, "nowhere")
	set = nil
	env, shown = telemetry.ForChild(getenv, "")
	require.Empty(t, env)
	require.Empty(t, shown)
}

func TestForPods(t *testing.T) {
	file := filepath.Join(t.TempDir(), "ca.pem")
	const block = "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n"
	require.NoError(t, os.WriteFile(file, []byte(block), 0o600))
	env, err := telemetry.ForPods("https://o:4318", []string{otlp + "CERTIFICATE=" + file, otlp + "HEADERS=a=1"})
	require.NoError(t, err)
	require.Equal(t, []string{otlp + "CERTIFICATE=" + block, otlp + "HEADERS=a=1"}, env)
	_, err = telemetry.ForPods("nowhere", []string{"PATH=/", "x", otlp + "ENDPOINT=http://h", otlp + "TIMEOUT=soon", otlp + "CLIENT_KEY=/none"})
	for _, wantText := range []string{"PATH: not a supported sidecar variable", "x: not a supported sidecar variable", otlp + "ENDPOINT: not a supported sidecar variable", "use milliseconds", "/none: no such file", `"nowhere" has no known scheme`} {
		require.ErrorContains(t, err, wantText)
	}
	require.True(t, slices.Contains(telemetry.Variables(), otlp+"TRACES_HEADERS"))
}

func TestInheritedByPods(t *testing.T) {
	const pem = "-----BEGIN PRIVATE KEY-----\nAA==\n-----END PRIVATE KEY-----\n"
	set := map[string]string{"OTEL_LOGS_EXPORTER": "none", "OTEL_TRACES_SAMPLER": "bogus", "OTEL_SERVICE_NAME": "own",
		otlp + "ENDPOINT": "http://h", otlp + "CERTIFICATE": "/none", otlp + "TRACES_HEADERS": "authorization=secret",
		otlp + "CLIENT_KEY": pem, otlp + "METRICS_CLIENT_CERTIFICATE": pem, otlp + "METRICS_ENDPOINT": "https://u:secret@m/v1"}
	env, err := telemetry.InheritedByPods(func(name string) string { return set[name] }, []string{"OTEL_SERVICE_NAME=s"})
	require.Equal(t, []string{otlp + "METRICS_ENDPOINT=https://m/v1", "OTEL_TRACES_SAMPLER=bogus"}, env)
	require.ErrorContains(t, err, "/none")
}

// TestCertificateFiles checks that certificate files are accepted with leading openssl text, a byte
// order mark, UTF-16 encoding or CRLF line endings.
func TestCertificateFiles(t *testing.T) {
	const block = "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n"
	wide := []byte("\xff\xfe")
	for _, c := range []byte(block) {
		wide = append(wide, c, 0)
	}
	file := filepath.Join(t.TempDir(), "ca.pem")
	for _, text := range []string{"subject=CN = ca\n\n" + block, "\ufeff" + block, string(wide), strings.ReplaceAll(block, "\n", "\r\n")} {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		env, err := telemetry.ForPods("https://o:4318", []string{otlp + "CERTIFICATE=" + file})
		require.NoError(t, err)
		require.Equal(t, []string{otlp + "CERTIFICATE=" + block}, env)
	}
	require.NoError(t, os.WriteFile(file, []byte("0\x82\x01"), 0o600))
	_, err := telemetry.ForPods("https://o:4318", []string{otlp + "CERTIFICATE=" + file})
	require.ErrorContains(t, err, "is not a PEM file")
}
