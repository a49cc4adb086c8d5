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

// exportError is an export that failed.
type exportError struct {
	reason string
	fix    string        // what to write or do, if that is known
	final  bool          // the same payload will never be taken
	after  time.Duration // the receiver said when to come back; 0: it did not
	err    error         // its cause, or nil
}

func (e *exportError) Error() string { return e.reason }
func (e *exportError) Unwrap() error { return e.err }

// longestWait bounds what a receiver may ask for: nobody means more, and a date may be wrong.
const maxRetryAfter = 10 * time.Minute

// httpAnswer reads an answer as OTLP/HTTP has it ("OTLP/HTTP Response" of its specification): four statuses are worth another attempt.
func (s *netSink) parseHTTPResponse(response *http.Response, body []byte) (receipt, error) {
	if response.Header.Get("Grpc-Status") != "" || strings.HasPrefix(response.Header.Get("Content-Type"), "application/grpc") {
		return receipt{}, s.unreachable(&protocolMismatchError{protocol: ProtocolGRPC})
	}
	if response.StatusCode/100 == 2 {
		if strings.HasPrefix(http.DetectContentType(body), "text/html") { // as Jaeger's pages do, at any path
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
	if response.StatusCode == http.StatusBadRequest && !s.secure() && bytes.Contains(body, []byte("HTTPS")) { // Go's words, and those of nginx
		e.fix = "the port requires TLS: use " + s.as(s.protocol, true)
	}
	return receipt{}, e
}

// byStatus judges an HTTP status that is no success.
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

// retryAfter reads seconds or a date (RFC 9110, 10.2.3); 0 is neither.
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

// grpcAnswer reads an answer as gRPC has it, and judges its status as OTLP's table does ("OTLP/gRPC Response", "Failures").
func (s *netSink) parseGRPCResponse(response *http.Response, body []byte) (receipt, error) {
	trailer := response.Trailer
	if trailer.Get("Grpc-Status") == "" {
		trailer = response.Header // an answer without a message has its status there
	}
	code := trailer.Get("Grpc-Status")
	if code == "0" {
		return receiptProto(body[min(grpcPrefix, len(body)):]), nil
	}
	if code == "" { // from something on the way, or from no gRPC server at all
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

// retryInfo finds the pause that a receiver asks for in the details of a gRPC status.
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

// receipt is what a receiver says of an export that it took: OTLP's partial success.
type receipt struct {
	rejected uint64 // spans refused for good
	message  string // why, or advice
}

// receiptProto reads an ExportTraceServiceResponse. What does not parse rejects nothing: the receiver has answered with success.
func receiptProto(response []byte) receipt {
	partial := protoField(response, 1)
	return receipt{rejected: rejectedSpans(response), message: strings.ToValidUTF8(string(protoField(partial, 2)), "?")}
}

func receiptJSON(response []byte) receipt {
	var r struct {
		PartialSuccess struct {
			RejectedSpans json.RawMessage // a number in quotes, as protobuf's JSON has 64 bits, or without
			ErrorMessage  string
		}
	}
	if json.Unmarshal(response, &r) != nil {
		return receipt{}
	}
	n, _ := strconv.ParseUint(strings.Trim(string(r.PartialSuccess.RejectedSpans), `"`), 10, 64)
	return receipt{rejected: n, message: r.PartialSuccess.ErrorMessage}
}
