package dev

import (
	"bytes"
	"context"
	"net/http"
	"time"
)

// Sidecars reaches the sidecars of the remora dev that runs on Dir.
type Sidecars struct{ Dir string }

// Pods names those that have volumes, as Status does.
func (s Sidecars) Pods(ctx context.Context) ([]string, error) {
	report, err := Status(ctx, s.Dir)
	var pods []string
	for _, p := range report.Pods {
		if len(p.Volumes) > 0 {
			pods = append(pods, p.Name)
		}
	}
	return pods, err
}

// getLimit is longer than askLimit: who looks for the cause of slowness must get an answer from a slow sidecar.
const getLimit = 3 * time.Second

// Get asks a pod's sidecar.
func (s Sidecars) Get(ctx context.Context, pod, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, getLimit)
	defer cancel()
	var b bytes.Buffer
	err := call(ctx, layout(s.Dir).sidecar(pod), http.MethodGet, path, &b)
	return b.Bytes(), err
}
