package admin

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/rest"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/warm"
	"github.com/remora-storage/remora/volume/pvc"
)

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

// tieredCluster has a volume data-POD for each of the running pods db, old and denied, and for the
// deleted pod gone. The claim "claim" is bound to data-db.
func tieredCluster(t *testing.T, out io.Writer, disconnected chan<- bool) *Cluster {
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
	c, err := Connect(&rest.Config{Host: server.URL}, "shop", out)
	require.NoError(t, err)

	class := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "remora.dev/v1alpha1", "kind": "VolumeClass",
		"metadata": map[string]any{"name": "archive"}, "spec": map[string]any{"evictAfter": "1h"}}}
	objects := []client.Object{class,
		&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "claim", UID: "db"}}}
	for pod, class := range map[string]string{"db": "archive", "denied": "archive", "old": "plain", "gone": "plain"} {
		o := &v1alpha1.VolumeObject{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "data-" + pod,
			Labels: map[string]string{pvc.LabelUID: pod}}}
		o.Spec.Class, o.Status.OwnerPod = class, pod
		objects = append(objects, o)
	}
	// The default tracker manages fields, and panics on those of type uint64.
	tracker := clienttesting.NewObjectTracker(c.objects.Scheme(), unstructured.UnstructuredJSONScheme)
	c.objects = fake.NewClientBuilder().WithScheme(c.objects.Scheme()).WithObjectTracker(tracker).WithObjects(objects...).Build()
	return c
}

func TestStatusShowsTiering(t *testing.T) {
	var out strings.Builder
	c := tieredCluster(t, &out, nil)
	require.NoError(t, c.Status(t.Context(), nil, false))
	require.Contains(t, out.String(), "shop/data-db: 1.0 KiB local, 2.0 KiB cold; hit rate 50% of 8 reads in the last 5 minutes")
	require.Contains(t, out.String(), "shop/data-denied: cannot read local and cold bytes from pod denied")
	require.NotContains(t, out.String(), "data-gone:")
	require.NoError(t, c.Status(t.Context(), []string{"data-db"}, true))
	require.Contains(t, out.String(), `"coldBytes": 2048`)
}

func TestWarmReachesThePod(t *testing.T) {
	var out strings.Builder
	c := tieredCluster(t, &out, nil)
	require.NoError(t, c.Warm(t.Context(), "claim", ""))
	require.Equal(t, "data-db: 1.0 KiB on disk; nothing was cold\n", out.String())
	require.ErrorContains(t, c.Warm(t.Context(), "data-gone", ""), "no running pod uses volume data-gone")
	require.ErrorContains(t, c.Warm(t.Context(), "data-old", ""), "pod old: the pod's sidecar is older")
}

// cancelOnWrite is an io.Writer that cancels a context.
type cancelOnWrite context.CancelFunc

func (cancel cancelOnWrite) Write(p []byte) (int, error) {
	cancel()
	return len(p), nil
}

func TestStoppingWarmClosesThePortForward(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	disconnected := make(chan bool, 1)
	c := tieredCluster(t, cancelOnWrite(cancel), disconnected)
	require.ErrorIs(t, c.Warm(ctx, "data-db", "endless"), warm.ErrStopped)
	<-disconnected
}
