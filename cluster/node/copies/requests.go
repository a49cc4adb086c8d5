package copies

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/internal/podsocket"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket/relay"
	"github.com/remora-storage/remora/volume/health"
)

// The controller's requests are delivered to a sidecar as part of its view, because a NetworkPolicy
// or a service mesh may block direct connections.

// request is a controller request that is waiting for a sidecar's response.
type request struct {
	podsocket.Request
	pod string // the pod's UID
	// Without a pod, the request is for whichever process serves this volume of this tenant.
	tenant, volume string
	answered       chan podsocket.Response
}

// requests returns the pending requests for this process.
func (h *Handler) requests(served []podsocket.Assigned) (all []podsocket.Request) {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	for _, r := range h.s.requests {
		addressed := func(a podsocket.Assigned) bool { return a.Namespace == r.tenant && a.Name == r.volume }
		if h.pod != nil && r.pod == h.pod.UID || slices.ContainsFunc(served, addressed) {
			all = append(all, r.Request)
		}
	}
	return all
}

// Respond implements podsocket.BucketHandler. The random request ID authenticates the response,
// because only the addressed process knows it.
func (h *Handler) Respond(response podsocket.Response) {
	if r, waits := h.s.takeRequest(response.ID); waits {
		r.answered <- response
	}
}

func (s *Service) takeRequest(id string) (r request, waits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.requests, func(r request) bool { return r.ID == id })
	if i >= 0 {
		r = s.requests[i]
		s.requests = slices.Delete(s.requests, i, i+1)
	}
	return r, i >= 0
}

func (s *Service) forwardToSidecar(req *http.Request) (response podsocket.Response, err error) {
	ctx, span := s.cfg.Trace.Serve(req.Context(), req.Header.Get(telemetry.TraceparentHeader), "node.forward")
	defer func() { telemetry.End(span, err) }()
	r := request{pod: req.FormValue("pod"), answered: make(chan podsocket.Response, 1),
		Request: podsocket.Request{ID: rand.Text(), Traceparent: telemetry.Traceparent(ctx),
			Route: snapshotapi.Route{Method: req.FormValue("method"), Path: req.FormValue("path")}}}
	if r.pod == "" {
		r.tenant, r.volume = req.FormValue("tenant"), req.FormValue("volume")
	} else if !slices.ContainsFunc(s.cfg.Pods.Admitted(), func(p Pod) bool { return p.UID == r.pod }) {
		return response, errors.New("the pod is no longer on this node")
	}
	s.mu.Lock()
	s.requests = append(s.requests, r)
	s.notifyLocked()
	s.mu.Unlock()
	defer s.takeRequest(r.ID)
	select {
	case response = <-r.answered:
		return response, nil
	case <-ctx.Done():
		return response, ctx.Err()
	}
}

// serveController registers the HTTP routes that only the controller may call.
func (s *Service) serveController(mux *http.ServeMux) {
	var token controllerToken
	authorized := func(req *http.Request) bool { return token.matches(s, req) }
	mux.Handle(health.SidecarPath, guarded(authorized, s.forwardToSidecar))
	mux.Handle(health.RelayPath, guarded(authorized, func(req *http.Request) (identity.Access, error) {
		// No member of a replica group has this pod name, so the certificate is valid only for the
		// bucket relay.
		return s.relayAccess(&certificate{}, identity.Identity{Tenant: req.FormValue("tenant"), Pod: relay.Service, Controller: true})
	}))
}

// guarded returns a handler that responds to authorized requests with the result of serve as JSON.
func guarded[T any](authorized func(*http.Request) bool, serve func(*http.Request) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if !authorized(req) {
			http.Error(w, "invalid controller token", http.StatusForbidden)
		} else if result, err := serve(req); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		} else {
			_ = json.NewEncoder(w).Encode(result) // fails only if the client has disconnected
		}
	}
}

// controllerToken caches the controller's token. The token is reread hourly and after a mismatch,
// but at most once a second, so that unauthorized clients cannot overload the API server.
type controllerToken struct {
	mu    sync.Mutex
	value []byte
	read  time.Time
}

func (t *controllerToken) matches(s *Service, req *http.Request) bool {
	shown := []byte(strings.TrimPrefix(req.Header.Get("Authorization"), "Bearer "))
	t.mu.Lock()
	defer t.mu.Unlock()
	if age := time.Since(t.read); age > time.Hour || age > time.Second && !hmac.Equal(shown, t.value) {
		data, err := s.secret(context.WithoutCancel(req.Context()), v1alpha1.KeysNamespace, health.TokenSecret)
		if t.read = time.Now(); err == nil {
			t.value = data[health.TokenField]
		}
	}
	return len(shown) > 0 && hmac.Equal(shown, t.value)
}
