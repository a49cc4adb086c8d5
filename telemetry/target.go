package telemetry

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
)

const endpointForms = "use http://HOST:4318, https://HOST:4318, grpc://HOST:4317, grpcs://HOST:4317 or file:PATH, " +
	"or leave the endpoint empty to disable export"

// CheckEndpoint returns an error if endpoint is not a valid Config.Endpoint.
func CheckEndpoint(endpoint string) error {
	return Config{Service: "any", Endpoint: endpoint}.validate()
}

// target is a parsed network endpoint: the URL to connect to and the protocol to use.
type target struct {
	url      *url.URL // the scheme is http or https
	protocol string   // one of the Protocol constants
	explicit bool     // the protocol was configured, so it is never switched automatically
	advice   string   // warning about a valid but suspicious endpoint
}

func isGRPC(endpoint string) bool {
	return strings.HasPrefix(endpoint, "grpc://") || strings.HasPrefix(endpoint, "grpcs://")
}

func (c Config) target() (target, error) {
	t := target{protocol: c.Protocol, explicit: c.Protocol != ""}
	bad := func(why string) (target, error) {
		return t, fmt.Errorf("telemetry: endpoint %q %s; %s", endpointForLog(c.Endpoint), why, endpointForms)
	}
	endpoint := c.Endpoint
	if c.Protocol == ProtocolGRPC && !strings.Contains(endpoint, "://") {
		endpoint = map[bool]string{true: "grpc://", false: "grpcs://"}[c.Insecure] + endpoint
	}
	u, err := url.Parse(endpoint)
	if err != nil {
		if !strings.Contains(endpoint, "://") {
			return bad("has no known scheme")
		}
		// Strip the URL from the error, because it may contain a password.
		if e, ok := errors.AsType[*url.Error](err); ok {
			err = e.Err
		}
		return bad("is not a URL (" + err.Error() + ")")
	}
	t.url = u
	switch u.Scheme {
	case "http", "https":
	case "grpc", "grpcs":
		if c.Protocol != "" && c.Protocol != ProtocolGRPC {
			return t, fmt.Errorf("telemetry: endpoint %q contradicts protocol %q; leave the protocol empty or use %s",
				endpointForLog(c.Endpoint), c.Protocol, ProtocolGRPC)
		}
		t.protocol, t.explicit = ProtocolGRPC, true
		u.Scheme = map[string]string{"grpc": "http", "grpcs": "https"}[u.Scheme]
	default:
		return bad("has no known scheme")
	}
	if u.Hostname() == "" {
		return bad("has no host")
	}
	if t.protocol == "" {
		t.protocol = ProtocolHTTP
	}
	for _, signal := range []string{"metrics", "logs"} {
		if t.protocol != ProtocolGRPC && strings.HasSuffix(strings.TrimSuffix(u.Path, "/"), "/v1/"+signal) {
			t.advice = "the URL path is for " + signal + ": use /v1/traces instead of /v1/" + signal
		}
	}
	if u.Port() == "" && !t.secure() {
		t.advice = "the endpoint has no port, so port 80 is used: use " +
			u.Host + ":4318 for HTTP or " + u.Host + ":4317 for gRPC"
	}
	switch {
	case c.AsIs && u.Path == "":
		u.Path = "/"
	case !c.AsIs:
		t.setSignal("traces")
	}
	return t, nil
}

// setSignal makes the URL's path end in /v1/SIGNAL, and preserves its percent-encoding.
func (t target) setSignal(signal string) {
	of := func(path string) string {
		return strings.TrimSuffix(strings.TrimSuffix(path, "/"), "/v1/traces") + "/v1/" + signal
	}
	t.url.Path, t.url.RawPath = of(t.url.Path), of(t.url.EscapedPath())
}

// hostPort returns the address to connect to.
func (t target) hostPort() string {
	return net.JoinHostPort(t.url.Hostname(), cmp.Or(t.url.Port(), map[bool]string{true: "443", false: "80"}[t.secure()]))
}

// as formats the endpoint as a user would configure it for the given protocol and TLS setting.
func (t target) as(protocol string, secure bool) string {
	scheme := map[bool]string{true: "https", false: "http"}[secure]
	if protocol == ProtocolGRPC {
		scheme = map[bool]string{true: "grpcs", false: "grpc"}[secure]
	}
	return scheme + "://" + t.url.Host
}

func (t target) secure() bool { return t.url.Scheme == "https" }

// endpointForLog returns the endpoint with any password redacted.
func endpointForLog(endpoint string) string {
	if u, err := url.Parse(endpoint); err == nil && u.User != nil {
		return u.Redacted()
	} else if err == nil {
		return endpoint
	}
	if scheme, rest, ok := strings.Cut(endpoint, "://"); ok {
		return scheme + "://" + rest[strings.LastIndexByte(rest, '@')+1:]
	}
	return endpoint
}
