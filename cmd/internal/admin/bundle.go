package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/cmd/internal/bundle"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/version"
	"github.com/remora-storage/remora/volume/health"
)

// Bundle writes the archive for a bug report, with the given findings of doctor. It returns the parts
// that it could not read.
func (c *Cluster) Bundle(ctx context.Context, w io.Writer, findings []doctor.Finding) (missing []string, _ error) {
	system, _ := c.system(ctx) // a user of one namespace may not look it up
	system = cmp.Or(system, "remora-system")
	return bundle.Write(ctx, w, bundle.Config{Objects: c.Objects, Namespace: c.Namespace, System: system,
		Reports: map[string]func(context.Context) (any, error){
			"doctor":   func(ctx context.Context) (any, error) { return c.withoutOtherNamespaces(ctx, system, findings) },
			"versions": c.versionsReport, "status": c.statusReport, "nodes": c.nodesReport,
		},
		Log: func(ctx context.Context, namespace, pod string, o *corev1.PodLogOptions) ([]byte, error) {
			return c.pods.CoreV1().Pods(namespace).GetLogs(pod, o).Do(ctx).Raw()
		},
		Sidecar: func(ctx context.Context, namespace, pod, path string) ([]byte, error) {
			sidecars, err := c.Sidecars(namespace)
			if err != nil {
				return nil, err
			}
			return sidecars.Get(ctx, pod, path)
		},
	})
}

// namespaceMention matches the ways in which findings name a namespace. One of its groups is the name.
var namespaceMention = regexp.MustCompile(`(?:namespace|-n|pod in) ([a-z0-9-]+)|([a-z0-9-]+)/`)

// withoutOtherNamespaces drops the findings that name another tenant than c.Namespace, unless that is empty.
func (c *Cluster) withoutOtherNamespaces(ctx context.Context, system string, all []doctor.Finding) ([]doctor.Finding, error) {
	if c.Namespace == "" {
		return all, nil
	}
	var namespaces corev1.NamespaceList
	if err := c.Objects.List(ctx, &namespaces); err != nil && c.IsTenant(ctx) { // who has only its own findings
		return all, nil
	} else if err != nil {
		return nil, err
	}
	others := map[string]bool{}
	for _, n := range namespaces.Items {
		others[n.Name] = n.Name != c.Namespace && n.Name != system
	}
	return slices.DeleteFunc(slices.Clone(all), func(f doctor.Finding) bool {
		mentions := namespaceMention.FindAllStringSubmatch(f.About+" "+f.Text+" "+f.Fix, -1)
		own := strings.Contains(f.About, " "+c.Namespace+"/")
		return !own && slices.ContainsFunc(mentions, func(m []string) bool { return others[m[1]+m[2]] })
	}), nil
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

func (c *Cluster) nodesReport(ctx context.Context) (any, error) {
	s, err := c.State(ctx)
	if err != nil {
		return nil, err
	}
	return nodeReports(s, c.Namespace), nil
}

// nodeReports returns the health report of each node, which is nil if its plugin does not respond.
// Unless namespace is empty, it removes the volumes of other namespaces from the reports.
func nodeReports(s *rules.State, namespace string) map[string]*health.Node {
	own := map[string]bool{}
	for _, o := range s.Volumes {
		own[o.ID()] = o.Namespace == namespace
	}
	other := func(id string) bool { return !own[id] }
	reports := map[string]*health.Node{}
	for name, n := range s.Nodes {
		r := n.Report
		if reports[name] = r; r == nil || namespace == "" {
			continue
		}
		maps.DeleteFunc(r.Replicas, func(key string, _ health.Replica) bool { return other(path.Dir(key)) })
		r.Volumes = slices.DeleteFunc(r.Volumes, other)
		r.Blocked = slices.DeleteFunc(r.Blocked, func(b health.Blocked) bool { return other(b.Volume) })
	}
	return reports
}
