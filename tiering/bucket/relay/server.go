package relay

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"golang.org/x/sync/semaphore"

	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket"
)

// Server is the keeper's side of the relay. The TLS layer must have verified the client
// certificates.
type Server struct {
	// Open returns the bucket of a class.
	Open func(ctx context.Context, class string) (bucket.Endpoint, error)
	// Authorize, if not nil, may refuse a caller any write to the bucket of a class that is open.
	Authorize func(ctx context.Context, caller identity.Identity, class string) error
	// Admit, if not nil, may refuse a tenant's write of size bytes to the bucket of a class.
	Admit func(ctx context.Context, end bucket.Endpoint, tenant, class string, size int64, replaces bool) error
	// BeginWrite, if not nil, may refuse a put or a delete. Otherwise done is called when that has ended.
	BeginWrite func(caller identity.Identity, class string, end bucket.Endpoint) (done func(), _ error)
	// Refresh implements Admin.Refresh.
	Refresh func(ctx context.Context, class string) (paused bool, _ error)
	// Observe is called for each request with its outcome: "ok", "other" or an error kind.
	Observe func(tenant, outcome string)
	// Trace records the requests that are part of a trace. It may be nil.
	Trace *telemetry.Recorder

	budgets sync.Map // *semaphore.Weighted, by tenant
}

// budget is the memory that one tenant's requests may use before they queue. Tenants never wait for
// each other. Each request counts for at least minCost.
const (
	budget  = 2 * maxRange
	minCost = budget / 64
)

// validKey rejects path elements that start with a dot, so a key cannot escape the tenant's prefix.
var validKey = regexp.MustCompile(`^\w[\w.-]*(/[\w-][\w.-]*)*$`)

func decodeRequest(text string) (r request, valid bool) {
	if json.Unmarshal([]byte(text), &r) != nil {
		return r, false
	}
	inRange := r.Length >= 0 && r.Offset >= 0 && (r.Op != "get" || r.Length <= maxRange)
	return r, inRange && validKey.MatchString(r.Key)
}

func (s *Server) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	deadline, control := time.Now().Add(requestTimeout), http.NewResponseController(w)
	// Setting the deadlines fails only if the connection is already closed.
	_, _ = control.SetReadDeadline(deadline), control.SetWriteDeadline(deadline)
	r, valid := decodeRequest(req.Header.Get(header))
	id, err := identity.FromCertificate(req.TLS.PeerCertificates[0])
	if err != nil || !valid {
		s.respond(w, id.Tenant, response{}, nil, fmt.Errorf("%w: the keeper rejected an invalid request",
			bucket.ErrDenied))
		return
	}
	_, span := s.Trace.Serve(req.Context(), req.Header.Get(telemetry.TraceparentHeader), "keeper.relay",
		semconv.K8SNamespaceName(id.Tenant), semconv.AWSS3Key(r.Key), attribute.String("remora.op", r.Op))
	defer span.End()
	cost := int64(minCost)
	if r.Op == "get" {
		cost = max(cost, r.Length)
	}
	stored, _ := s.budgets.LoadOrStore(id.Tenant, semaphore.NewWeighted(budget))
	memory := stored.(*semaphore.Weighted)
	if memory.Acquire(req.Context(), cost) != nil {
		return
	}
	defer memory.Release(cost)
	a, content, err := s.forward(req.Context(), id, r, req.Body)
	_, _ = io.Copy(io.Discard, req.Body) // a client that is still sending would miss the response
	if kind := s.respond(w, id.Tenant, a, content, err); kind != "" {
		span.SetAttributes(semconv.ErrorTypeKey.String(kind))
	}
}

func (s *Server) forward(ctx context.Context, caller identity.Identity, r request, body io.Reader,
) (a response, content []byte, _ error) {
	if r.Op == "list" || r.Op == "tenants" || r.Op == "refresh" {
		a, err := s.administer(ctx, caller, r)
		return a, nil, err
	}
	key := prefixOf(caller.Tenant) + r.Key
	end, err := s.Open(ctx, r.Class)
	if err == nil && (r.Op == "put" || r.Op == "delete") && s.BeginWrite != nil {
		var done func()
		if done, err = s.BeginWrite(caller, r.Class, end); err == nil {
			defer done()
		}
	}
	if err == nil && r.Op == "put" && s.Authorize != nil {
		err = s.Authorize(ctx, caller, r.Class)
	}
	if err == nil && r.Op == "put" && s.Admit != nil {
		err = s.Admit(ctx, end, caller.Tenant, r.Class, r.Length, r.Same != "")
	}
	if err != nil {
		return a, nil, err
	}
	switch r.Op {
	case "put":
		b := bucket.Body{Content: &stream{from: body}, Size: r.Length, CRC32C: r.CRC32C}
		a.Info.ETag, err = end.Put(ctx, key, b, bucket.Condition{Same: r.Same})
	case "get":
		content = make([]byte, r.Length)
		n, info, err := end.Get(ctx, key, content, r.Offset, r.Same)
		return response{Info: info}, content[:n], err
	case "head":
		a.Info, err = end.Head(ctx, key)
	case "delete":
		err = end.Delete(ctx, key)
	case "protection":
		if !caller.Controller {
			return a, nil, fmt.Errorf("%w: only the controller may check a bucket's protection", bucket.ErrDenied)
		}
		a.Protection, err = bucket.CheckProtection(ctx, end)
	default:
		err = fmt.Errorf("the keeper does not support the operation %q; upgrade the keeper", r.Op)
	}
	return a, nil, err
}

func (s *Server) respond(w http.ResponseWriter, tenant string, a response, content []byte, err error) (kind string) {
	if err != nil {
		a.Kind, a.Error = "other", err.Error()
		for name, kind := range kinds() {
			if errors.Is(err, kind) {
				a.Kind = name
			}
		}
	}
	s.Observe(tenant, cmp.Or(a.Kind, "ok"))
	setHeader(w.Header(), a)
	w.Header().Set("Content-Length", strconv.Itoa(len(content)))
	_, _ = w.Write(content) // the client may have disconnected
	return a.Kind
}

// stream adapts the streamed body of a put to io.ReaderAt. It can be read only once, so retries are
// up to the client.
type stream struct {
	from io.Reader
	at   atomic.Int64
}

func (s *stream) ReadAt(p []byte, offset int64) (int, error) {
	if !s.at.CompareAndSwap(offset, offset+int64(len(p))) {
		return 0, fmt.Errorf("%w: the keeper cannot resend a streamed request body", bucket.ErrUnavailable)
	}
	return io.ReadFull(s.from, p)
}
