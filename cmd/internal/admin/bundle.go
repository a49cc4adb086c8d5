package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"io"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/cmd/internal/bundle"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/version"
	"github.com/remora-storage/remora/volume/health"
)

// Bundle writes the archive for a bug report, with the given findings of doctor. It returns the parts
// that it could not read.
func (c *Cluster) Bundle(ctx context.Context, w io.Writer, findings []doctor.Finding) (missing []string, _ error) {
	return bundle.Write(ctx, w, bundle.Config{Objects: c.objects, Namespace: c.Namespace,
		Reports: map[string]func(context.Context) (any, error){
			"doctor":   func(context.Context) (any, error) { return findings, nil },
			"versions": c.versionsReport, "status": c.statusReport, "nodes": c.nodesReport,
		},
		Log: func(ctx context.Context, namespace, pod string, o *corev1.PodLogOptions) ([]byte, error) {
			return c.pods.CoreV1().Pods(namespace).GetLogs(pod, o).Do(ctx).Raw()
		},
		Sidecar: func(ctx context.Context, namespace, pod, path string) ([]byte, error) {
			sidecars, err := c.sidecars(namespace)
			if err != nil {
				return nil, err
			}
			return sidecars.Get(ctx, pod, path)
		},
	})
}

func (c *Cluster) versionsReport(context.Context) (any, error) {
	server, err := c.pods.Discovery().ServerVersion()
	return map[string]any{"kubectl-remora": version.Read().String(), "kubernetes": server}, err
}

func (c *Cluster) statusReport(ctx context.Context) (any, error) {
	var out bytes.Buffer
	quiet := *c
	quiet.Out = &out
	err := quiet.Status(ctx, nil, true)
	return json.RawMessage(out.Bytes()), err
}

// nodesReport returns the health report of each node, which is nil if its plugin does not respond.
func (c *Cluster) nodesReport(ctx context.Context) (any, error) {
	s, err := c.state(ctx)
	if err != nil {
		return nil, err
	}
	reports := map[string]*health.Node{}
	for name, n := range s.Nodes {
		reports[name] = n.Report
	}
	return reports, nil
}
