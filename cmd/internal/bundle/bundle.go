// Package bundle writes the archive of `kubectl remora doctor --bundle`, which users attach to bug
// reports. It never reads a Secret, a ConfigMap or the log of an application. objects.go selects the
// fields of the objects that it does read, and text.go redacts every string in the archive.
package bundle

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook"
)

const (
	root        = "remora-bundle"
	logLines    = 10000 // of each container
	concurrency = 8
)

// Config names the sources of a bundle. Its functions are called concurrently.
type Config struct {
	Objects client.Reader
	// Namespace restricts the objects and the sidecars to those of one tenant, and Remora's own. Empty
	// means all namespaces.
	Namespace string
	// System is the namespace in which Remora is installed.
	System string
	// Reports maps a name to a function that returns the report, which must be encodable as JSON.
	Reports map[string]func(context.Context) (any, error)
	// Log returns the log of a container.
	Log func(ctx context.Context, namespace, pod string, o *corev1.PodLogOptions) ([]byte, error)
	// Sidecar returns the response of a pod's sidecar to a GET request.
	Sidecar func(ctx context.Context, namespace, pod, path string) ([]byte, error)
}

type bundle struct {
	Config
	names knownNames // constant once the objects are read

	mu      sync.Mutex // guards the fields below
	archive *tar.Writer
	missing []string
	failed  error // of a write
}

// Write writes a bundle to w as a gzipped tar archive. A part that cannot be read is not an error,
// because a bundle matters most when the cluster is broken. Such parts are returned, and listed in the
// archive.
func Write(ctx context.Context, w io.Writer, cfg Config) (missing []string, _ error) {
	compressed := gzip.NewWriter(w)
	b := &bundle{Config: cfg, names: knownNames{}, archive: tar.NewWriter(compressed)}
	progress.From(ctx).SetPhase("reading objects")
	objects, pods := b.readObjects(ctx)
	for _, resource := range slices.Sorted(maps.Keys(objects)) {
		b.addDocument(path.Join("objects", resource), objects[resource], nil)
	}
	progress.From(ctx).SetPhase("reading reports, logs and traces")
	var all errgroup.Group
	all.SetLimit(concurrency)
	for name, read := range cfg.Reports {
		all.Go(func() error {
			report, err := read(ctx)
			b.addDocument(path.Join("reports", name), report, err)
			return ctx.Err()
		})
	}
	for _, pod := range pods {
		all.Go(func() error {
			b.addPod(ctx, pod)
			return ctx.Err()
		})
	}
	if err := all.Wait(); err != nil {
		return nil, err
	}
	slices.Sort(b.missing)
	b.add("missing.txt", []byte(strings.Join(append(b.missing, ""), "\n")))
	return b.missing, cmp.Or(b.failed, b.archive.Close(), compressed.Close())
}

// addPod adds the logs of Remora's containers in a pod, and the status and slow traces of its sidecar.
func (b *bundle) addPod(ctx context.Context, pod *corev1.Pod) {
	dir := path.Join("pods", pod.Namespace, pod.Name)
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		if !isOurs(pod.Labels, c.Name) {
			continue
		}
		if c.State.Running != nil || c.State.Terminated != nil {
			b.addLog(ctx, path.Join(dir, c.Name+".log"), pod, &corev1.PodLogOptions{Container: c.Name})
		}
		if c.LastTerminationState.Terminated != nil {
			b.addLog(ctx, path.Join(dir, c.Name+".previous.log"), pod, &corev1.PodLogOptions{Container: c.Name, Previous: true})
		}
		if c.Name != webhook.ContainerName || c.State.Running == nil {
			continue
		}
		for name, request := range map[string]string{"status": "/status", "traces": "/traces?slowest=100&last=" + telemetry.FlightWindow.String()} {
			response, err := b.Sidecar(ctx, pod.Namespace, pod.Name, request)
			b.addDocument(path.Join(dir, name), json.RawMessage(response), err)
		}
	}
}

func (b *bundle) addLog(ctx context.Context, name string, pod *corev1.Pod, o *corev1.PodLogOptions) {
	o.TailLines = new(int64(logLines))
	log, err := b.Log(ctx, pod.Namespace, pod.Name, o)
	if err != nil {
		b.miss(name, err)
		return
	}
	var redacted []byte
	for line := range strings.Lines(string(log)) {
		redacted = append(append(redacted, b.names.logLine(strings.TrimSuffix(line, "\n"))...), '\n')
	}
	b.add(name, redacted)
}

// addDocument adds a redacted value as YAML, unless reading it has failed with err.
func (b *bundle) addDocument(name string, value any, err error) {
	var text []byte
	if err == nil {
		text, err = b.encode(value)
	}
	if err != nil {
		b.miss(name, err)
		return
	}
	b.add(name+".yaml", text)
}

func (b *bundle) encode(value any) ([]byte, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	var document any
	decoder := json.NewDecoder(strings.NewReader(string(text)))
	decoder.UseNumber() // IDs and sizes do not fit a float
	if err := decoder.Decode(&document); err != nil {
		return nil, err
	}
	return yaml.Marshal(b.names.document("", document))
}

func (b *bundle) miss(name string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.missing = append(b.missing, fmt.Sprintf("%s: %s", name, plain.Line(b.names.text(err.Error()))))
}

func (b *bundle) add(name string, content []byte) {
	content = []byte(plain.Text(string(content)))
	b.mu.Lock()
	defer b.mu.Unlock()
	err := b.archive.WriteHeader(&tar.Header{Name: path.Join(root, name), Mode: 0o600, Size: int64(len(content)), ModTime: time.Now().Truncate(time.Second)})
	if err == nil {
		_, err = b.archive.Write(content)
	}
	b.failed = cmp.Or(b.failed, err)
}
