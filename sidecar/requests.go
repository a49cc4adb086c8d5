package sidecar

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/sidecar/authority"
)

// serveRequests handles the controller's snapshot requests, which arrive in the node plugin's
// views, until ctx is canceled.
func (s *sidecar) serveRequests(ctx context.Context) {
	mux := http.NewServeMux()
	s.serveSnapshots(mux)
	var work sync.WaitGroup
	defer work.Wait()
	for seen := []authority.Request(nil); ; {
		select {
		case <-ctx.Done():
			return
		case <-s.cluster.Updates():
		}
		waiting := s.cluster.View().Requests
		for _, r := range waiting {
			if !slices.Contains(seen, r) {
				work.Go(func() { s.respond(ctx, mux, r) })
			}
		}
		seen = waiting
	}
}

func (s *sidecar) respond(ctx context.Context, with http.Handler, r authority.Request) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // matches the controller's timeout
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, r.Method, r.Path, http.NoBody)
	if err == nil {
		w := &response{ID: r.ID, Code: http.StatusOK}
		with.ServeHTTP(w, req)
		err = s.cfg.plugin().Respond(ctx, authority.Response(*w))
	}
	if err != nil {
		s.cfg.Logger.Warn("cannot respond to a snapshot request from the controller", "err", err)
	}
}

// response is an http.ResponseWriter that buffers a response for the node plugin.
type response authority.Response

func (*response) Header() http.Header { return http.Header{} }

func (r *response) WriteHeader(code int) { r.Code = code }

func (r *response) Write(p []byte) (int, error) {
	r.Body = append(r.Body, p...)
	return len(p), nil
}
