package telemetry

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/protobuf/proto"
)

// exportError describes a failed span export.
type exportError struct {
	reason string
	fix    string        // advice for the operator, if any
	final  bool          // retrying the same payload cannot succeed
	after  time.Duration // retry delay requested by the receiver, or 0
	err    error         // underlying error, or nil
}

func (e *exportError) Error() string { return e.reason }
func (e *exportError) Unwrap() error { return e.err }

// maxRetryAfter caps the retry delay that a receiver can request. A longer delay is most likely a
// mistake, such as a wrong date.
const maxRetryAfter = 10 * time.Minute

// parseHTTPResponse interprets a response as described in "OTLP/HTTP Response" in the OTLP
// specification. Only the statuses 429, 502, 503 and 504 are retryable.
func (s *netSink) parseHTTPResponse(response *http.Response, body []byte) (receipt, error) {
	if response.Header.Get("Grpc-Status") != "" || strings.HasPrefix(response.Header.Get("Content-Type"), "application/grpc") {
		return receipt{}, s.unreachable(&protocolMismatchError{protocol: ProtocolGRPC})
	}
	if response.StatusCode/100 == 2 {
		// Some servers, such as the Jaeger UI, return an HTML page with status 200 for any path.
		if strings.HasPrefix(http.DetectContentType(body), "text/html") {
			return receipt{}, &exportError{
				reason: "the endpoint returned an HTML page instead of an OTLP response", final: true, fix: s.receiverHint(),
			}
		}
		if s.protocol == ProtocolJSON {
			return receiptJSON(body), nil
		}
		return receiptProto(body), nil
	}
	e := s.httpStatusError(response)
	var rpcStatus status.Status
	if strings.HasPrefix(response.Header.Get("Content-Type"), "application/x-protobuf") && proto.Unmarshal(body, &rpcStatus) == nil {
		e.reason = strings.TrimSuffix(e.reason+": "+rpcStatus.Message, ": ")
	}
	// Both net/http and nginx mention "HTTPS" when they reject a plaintext request on a TLS port.
	if response.StatusCode == http.StatusBadRequest && !s.secure() && bytes.Contains(body, []byte("HTTPS")) {
		e.fix = "the port requires TLS: use " + s.as(s.protocol, true)
	}
	return receipt{}, e
}

// httpStatusError converts an unsuccessful HTTP status into an exportError.
func (s *netSink) httpStatusError(response *http.Response) *exportError {
	e := &exportError{reason: response.Status, final: true}
	switch code := response.StatusCode; code {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		e.final, e.after = false, retryAfter(response.Header.Get("Retry-After"))
	case http.StatusUnauthorized, http.StatusForbidden:
		e.fix = headersHint
	case http.StatusNotFound, http.StatusMethodNotAllowed:
		e.fix = s.receiverHint()
	default:
		if to := response.Header.Get("Location"); code/100 == 3 && to != "" {
			e.fix = "the receiver redirects to another URL: use " + strings.TrimSuffix(endpointForLog(to), "/v1/traces")
		}
	}
	return e
}

func (s *netSink) receiverHint() string {
	return "no OTLP trace receiver at " + endpointForLog(s.address()) +
		": use the endpoint of an OTLP receiver, usually port 4318 for HTTP or 4317 for gRPC"
}

const headersHint = "set " + otlpPrefix + "HEADERS to the receiver's credentials, such as authorization=Bearer%20TOKEN"

// retryAfter parses a Retry-After header, which holds seconds or a date (RFC 9110, 10.2.3). It
// returns 0 for any other text.
func retryAfter(text string) time.Duration {
	if seconds, err := strconv.ParseUint(text, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	return max(time.Until(at), 0)
}

// parseGRPCResponse interprets a gRPC response and classifies its status as retryable or final,
// following "OTLP/gRPC Response", "Failures" in the OTLP specification.
func (s *netSink) parseGRPCResponse(response *http.Response, body []byte) (receipt, error) {
	trailer := response.Trailer
	if trailer.Get("Grpc-Status") == "" {
		// A gRPC response without a message carries its status in the headers.
		trailer = response.Header
	}
	code := trailer.Get("Grpc-Status")
	if code == "0" {
		return receiptProto(body[min(grpcPrefix, len(body)):]), nil
	}
	// A response without a gRPC status comes from a proxy or from a server that does not serve
	// gRPC.
	if code == "" {
		e := s.httpStatusError(response)
		if e.final && e.fix != headersHint && !strings.HasPrefix(response.Header.Get("Content-Type"), "application/grpc") {
			return receipt{}, s.unreachable(&protocolMismatchError{protocol: ProtocolHTTP})
		}
		return receipt{}, e
	}
	e := &exportError{reason: strings.TrimSpace(fmt.Sprintf("gRPC status %s %s", grpcStatusName(code), trailer.Get("Grpc-Message"))), final: true}
	wait, asked := retryInfo(trailer.Get("Grpc-Status-Details-Bin"))
	switch code {
	case "1", "4", "10", "11", "14", "15":
		e.final, e.after = false, wait
	case "8":
		e.final, e.after = !asked, wait
		if e.final {
			e.fix = "the request exceeds the receiver's message size or resource limits: raise the limits"
		}
	case "7", "16":
		e.fix = headersHint
	case "12":
		e.fix = "the gRPC server does not implement the OTLP trace service: " +
			"correct the port (usually 4317), or enable traces in the receiver"
	}
	return receipt{}, e
}

var grpcStatusNames = []string{"OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND", "ALREADY_EXISTS", "PERMISSION_DENIED",
	"RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED"}

func grpcStatusName(code string) string {
	if n, err := strconv.Atoi(code); err == nil && n >= 0 && n < len(grpcStatusNames) {
		return code + " " + grpcStatusNames[n]
	}
	return code
}

// retryInfo extracts the retry delay that the receiver requested from the details of a gRPC status.
func retryInfo(details string) (wait time.Duration, asked bool) {
	raw, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(details, "="))
	var rpcStatus status.Status
	if err != nil || proto.Unmarshal(raw, &rpcStatus) != nil {
		return 0, false
	}
	for _, detail := range rpcStatus.Details {
		var info errdetails.RetryInfo
		if detail.MessageIs(&info) && detail.UnmarshalTo(&info) == nil {
			return max(info.RetryDelay.AsDuration(), 0), true
		}
	}
	return 0, false
}

// receipt is the OTLP "partial success" information that a receiver returns for an accepted export.
type receipt struct {
	rejected uint64 // number of spans permanently rejected
	message  string // reason for the rejection, or a warning
}

// receiptProto parses an ExportTraceServiceResponse. A malformed body counts as no rejected spans,
// because the response status indicated success.
func receiptProto(response []byte) receipt {
	partial := protoField(response, 1)
	return receipt{rejected: rejectedSpans(response), message: strings.ToValidUTF8(string(protoField(partial, 2)), "?")}
}

func receiptJSON(response []byte) receipt {
	var r struct {
		PartialSuccess struct {
			// The count may be a quoted number, as protobuf JSON encodes 64-bit integers, or a bare
			// number.
			RejectedSpans json.RawMessage
			ErrorMessage  string
		}
	}
	if json.Unmarshal(response, &r) != nil {
		return receipt{}
	}
	n, _ := strconv.ParseUint(strings.Trim(string(r.PartialSuccess.RejectedSpans), `"`), 10, 64)
	return receipt{rejected: n, message: r.PartialSuccess.ErrorMessage}
}
