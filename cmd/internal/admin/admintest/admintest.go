// Package admintest provides a fake cluster, with sidecars behind port-forwards, for tests of commands.
package admintest

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/rest"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/tiering/change"

	"github.com/remora-storage/remora/volume/pvc"
)

// Cluster has a volume data-POD for each of the running pods db, old and denied, and for the
// deleted pod gone. The claim "claim" is bound to data-db.
func Cluster(t *testing.T, disconnected chan<- bool) (*rest.Config, client.Client) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /api/v1/namespaces/shop/pods", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		const pod = `{"metadata": {"name": %q}, "spec": {"initContainers": [{"name": "remora"}]}}`
		fmt.Fprintf(w, `{"kind": "PodList", "apiVersion": "v1", "items": [`+pod+","+pod+","+pod+"]}", "db", "old", "denied")
	})
	mux.HandleFunc("POST /api/v1/namespaces/shop/pods/{pod}/portforward", func(w http.ResponseWriter, q *http.Request) {
		if q.PathValue("pod") == "denied" {
			http.Error(w, "forbidden", http.StatusForbidden)
		} else if _, err := httpstream.Handshake(q, w, []string{"portforward.k8s.io"}); err == nil {
			defer spdy.NewResponseUpgrader().UpgradeResponse(w, q, func(s httpstream.Stream, accepted <-chan struct{}) error {
				go func() { <-accepted; serveSidecar(q.PathValue("pod"), s, disconnected) }()
				return nil
			}).Close()
			<-t.Context().Done()
		}
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	cfg := &rest.Config{Host: server.URL}
	c, err := reader.NewClient(cfg)
	require.NoError(t, err)

	class := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "remora.dev/v1alpha1", "kind": "VolumeClass",
		"metadata": map[string]any{"name": "archive"}, "spec": map[string]any{"evictAfter": "1h"}}}
	objects := []client.Object{class,
		&corev1.PersistentVolumeClaim{Namespace: "shop", Name: "claim", UID: "db"}}
	for pod, class := range map[string]string{"db": "archive", "denied": "archive", "old": "plain", "gone": "plain"} {
		o := &v1alpha1.VolumeObject{Namespace: "shop", Name: "data-" + pod,
			Labels: map[string]string{pvc.LabelUID: pod}}
		o.Spec.Class, o.Status.OwnerPod = class, pod
		objects = append(objects, o)
	}
	// The default tracker manages fields, and panics on those of type uint64.
	tracker := clienttesting.NewObjectTracker(c.Scheme(), unstructured.UnstructuredJSONScheme)
	return cfg, fake.NewClientBuilder().WithScheme(c.Scheme()).WithObjectTracker(tracker).WithObjects(objects...).Build()
}

// serveSidecar simulates a pod's sidecar on a port-forward stream. The pod "old" has a release
// without warm. Warming the path "endless" continues until the client disconnects.
func serveSidecar(pod string, stream io.ReadWriter, disconnected chan<- bool) {
	for in := bufio.NewReader(stream); ; {
		q, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		code, body := 404, "no such page"
		switch {
		case q.URL.Path == "/status":
			code, body = 200, `{"volumes": [{"volume": "other"}, {"volume": "data-db",
				"tiering": {"localBytes": 1024, "coldBytes": 2048, "hitRate": 0.5, "reads": 8, "windowSeconds": 300}}]}`
		case pod == "old":
		case q.URL.Path == "/snapshots/diff":
			code, body = 200, diffResponse(q)
		case q.URL.Path == "/verify-cold" && q.FormValue("volume") == "data-db" && q.FormValue("read") == "true":
			code, body = 200, `{"bytes": 2048, "lost": ["/reports/1"], "damage": "pack 1-0 is missing"}`
		case q.FormValue("path") == "endless":
			fmt.Fprint(stream, "HTTP/1.1 200 OK\r\n\r\n{}\n")
			_, _ = io.Copy(io.Discard, in)
			disconnected <- true
			return
		case q.Method == http.MethodPost && q.FormValue("volume") == "data-db":
			code, body = 200, `{"done": 1024, "finished": true}`+"\n"
		}
		fmt.Fprintf(stream, "HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s", code, len(body), body)
	}
}

// diffResponse returns one change whose path is the query. The snapshot "cut" truncates the
// response, and "bad" fails.
func diffResponse(q *http.Request) string {
	var b strings.Builder
	_ = change.Write(&b, func(report func(change.Change) error) error {
		if q.FormValue("to") == "bad" {
			return errors.New("bucket unavailable")
		}
		return report(change.Change{Kind: change.Added, Path: "\xff" + q.URL.RawQuery})
	})
	if first, _, _ := strings.Cut(b.String(), "\n"); q.FormValue("to") == "cut" {
		return first
	}
	return b.String()
}
