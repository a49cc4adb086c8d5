package sidecar

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/tiering/bucket/relay"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/webhook/spec"
)

// relayed tells whether the buckets are reached through the node's keeper.
func (c *Config) relayed() bool {
	hasBucket := func(v spec.Volume) bool { return v.Bucket.Class != "" }
	return c.Mode == ModeNode && (c.Keeper || slices.ContainsFunc(c.Volumes, hasBucket))
}

// classOf names the bucket of an object: that of the volume whose ID, or key's ID, is in its name.
func (s *sidecar) classOf(key string) string {
	id, _ := pack.VolumeOf(key)
	has := func(o v1alpha1.Volume) bool { return o.UID != "" && string(id) == o.UID || key == "key/"+o.KeyID }
	for _, v := range s.volumes {
		if has(v.currentObject()) {
			return v.spec.Bucket.Class
		}
	}
	for _, o := range s.host.cluster.view.Load().Volumes { // a keeper uploads what a pod has left
		if has(o.Volume) {
			return o.Class
		}
	}
	return ""
}

// relayBucket leads through the keeper. Cold data and a log without a bucket stay on the disk.
func (s *sidecar) relayBucket() {
	s.cfg.Volumes = slices.Clone(s.cfg.Volumes)
	for i := range s.cfg.Volumes {
		v := &s.cfg.Volumes[i]
		if v.EvictAbove > 0 {
			s.cfg.Logger.Warn("the class has evictAbove, and in a cluster all content stays on the disk", "volume", v.Name)
			v.EvictAbove = 0
		}
		if v.Ship > 0 && v.Bucket.Class == "" {
			s.cfg.Logger.Warn("the class has ship and no bucket, so the log is not shipped", "volume", v.Name)
			v.Ship = 0
		}
	}
	s.useBucket(relay.NewClient(s.plugin().RelayAccess, s.classOf), "keeper")
}

// serveRequests answers those of the controller that come with the views, until ctx ends.
func (s *sidecar) serveRequests(ctx context.Context) {
	mux := http.NewServeMux()
	s.serveSnapshots(mux)
	var work sync.WaitGroup
	defer work.Wait()
	for seen := []authority.Request(nil); ; {
		select {
		case <-ctx.Done():
			return
		case <-s.host.cluster.viewed:
		}
		waiting := s.host.cluster.view.Load().Requests
		for _, r := range waiting {
			if !slices.Contains(seen, r) {
				work.Go(func() { s.respond(ctx, mux, r) })
			}
		}
		seen = waiting
	}
}

func (s *sidecar) respond(ctx context.Context, with http.Handler, r authority.Request) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // the controller waits no longer
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, r.Method, r.Path, http.NoBody)
	if err == nil {
		w := &response{ID: r.ID, Code: http.StatusOK}
		with.ServeHTTP(w, req)
		err = s.plugin().Respond(ctx, authority.Response(*w))
	}
	if err != nil {
		s.cfg.Logger.Warn("a request of the controller is not answered", "err", err)
	}
}

// response is an http.ResponseWriter.
type response authority.Response

func (*response) Header() http.Header    { return http.Header{} }
func (r *response) WriteHeader(code int) { r.Code = code }

func (r *response) Write(p []byte) (int, error) {
	r.Body = append(r.Body, p...)
	return len(p), nil
}
