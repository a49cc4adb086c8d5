// Package admin implements the `kubectl remora` commands that manage volumes, replicas and
// snapshots. It runs with the user's own permissions. It never updates the status of a Volume: it
// submits requests to the controller and the nodes, and waits for the result.
package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/plain"
)

// Cluster is an administrator's client for one Kubernetes cluster.
type Cluster struct {
	// Namespace is the namespace of the named volumes. For commands that list, empty means all
	// namespaces.
	Namespace string
	Out       io.Writer

	REST    *rest.Config
	Objects client.Client

	pods     kubernetes.Interface
	forwards *sync.Map // namespace to *portforward.Sidecars
}

// Connect creates a client for the cluster. It sends no requests.
func Connect(cfg *rest.Config, namespace string, out io.Writer) (*Cluster, error) {
	cfg = rest.CopyConfig(cfg)
	cfg.QPS, cfg.Timeout = -1, 30*time.Second
	cfg.Wrap(func(next http.RoundTripper) http.RoundTripper { return denials{next} })
	objects, err := reader.NewClient(cfg)
	if err != nil {
		return nil, err
	}
	pods, err := kubernetes.NewForConfig(cfg)
	return &Cluster{Namespace: namespace, Out: out, REST: cfg, Objects: objects, pods: pods, forwards: &sync.Map{}}, err
}

// PrintLine prints a line in which the control characters of the arguments are escaped.
func (c *Cluster) PrintLine(format string, args ...any) { plain.Fprintf(c.Out, format+"\n", args...) }

// system returns the namespace in which Remora is installed.
func (c *Cluster) system(ctx context.Context) (string, error) {
	var binding rbacv1.ClusterRoleBinding
	err := c.Objects.Get(ctx, client.ObjectKey{Name: "remora-controller"}, &binding)
	if apierrors.IsNotFound(err) || err == nil && len(binding.Subjects) == 0 {
		return "", errNoController
	} else if err != nil {
		return "", err
	}
	return binding.Subjects[0].Namespace, nil
}

var errNoController = errors.New("the Remora controller is not installed; apply the manifests of this version, in node mode")

// State reads the cluster's objects and fetches every node's health report.
func (c *Cluster) State(ctx context.Context) (*rules.State, error) {
	system, err := c.system(ctx)
	if err != nil {
		return nil, err
	}
	return c.readState(ctx, &pager{Reader: c.Objects, system: system})
}

func (c *Cluster) readState(ctx context.Context, from *pager) (*rules.State, error) {
	volumes, err := listVolumes(ctx, c.pods.CoreV1().RESTClient())
	if err != nil {
		return nil, err
	}
	s, err := reader.ReadAround(ctx, volumes, from, from.system)
	if err != nil {
		return nil, err
	}
	_ = reader.ReadClasses(ctx, from, s) // Classes stays nil for a user who may not list them
	return s, c.FetchReports(ctx, s)
}

// Volume reads a Volume of the namespace.
func (c *Cluster) Volume(ctx context.Context, name string) (*v1alpha1.VolumeObject, error) {
	o := &v1alpha1.VolumeObject{}
	err := c.Objects.Get(ctx, client.ObjectKey{Namespace: c.Namespace, Name: name}, o)
	if apierrors.IsNotFound(err) {
		err = fmt.Errorf("namespace %s: %w; kubectl remora status -A lists all volumes", c.Namespace, err)
	}
	return o, err
}

// Annotate sets an annotation, or removes it if value is nil.
func (c *Cluster) Annotate(ctx context.Context, o client.Object, key string, value any) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": map[string]any{key: value}}})
	if err != nil {
		return err
	}
	return c.Objects.Patch(ctx, o, client.RawPatch(types.MergePatchType, patch))
}

// Await polls done until it returns true or an error. It returns false if limit expires first.
func Await(ctx context.Context, limit time.Duration, done func() (bool, error)) (bool, error) {
	for end := time.Now().Add(limit); ; {
		if ok, err := done(); ok || err != nil || time.Now().After(end) {
			return ok, err
		}
		select {
		case <-ctx.Done():
			return false, ctx.Err()
		case <-time.After(500 * time.Millisecond):
		}
	}
}

// PrintJSON prints a value as indented JSON.
func (c *Cluster) PrintJSON(v any) error {
	e := json.NewEncoder(c.Out)
	e.SetIndent("", "  ")
	return e.Encode(v)
}
