package replicas

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/internal/controllerapi"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume/health"
)

// has makes objects readable by the service, keyed by the last element of their API paths.
func (w *world) has(objects map[string]any) {
	w.read = func(_ context.Context, path string, into any) (bool, error) {
		o, found := objects[filepath.Base(path)]
		text, err := json.Marshal(o)
		return found, errors.Join(err, json.Unmarshal(text, into))
	}
}

func TestCredentialsGoToTheKeeperAlone(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	var class v1alpha1.VolumeClass
	class.Spec.Bucket = v1alpha1.BucketSpec{URL: "http://127.0.0.1/volumes", Secret: "credentials"}
	objects := map[string]any{"backed": class}
	w.has(objects)
	_, err := w.s.keeperHandler(podsocket.Keeper{}).Bucket(ctx, "backed")
	require.ErrorContains(t, err, "needs the Secret credentials")
	objects["credentials"] = corev1.Secret{Data: map[string][]byte{
		"AWS_ACCESS_KEY_ID": []byte("a\n"), "AWS_SECRET_ACCESS_KEY": []byte("s")}}
	b, err := w.s.keeperHandler(podsocket.Keeper{}).Bucket(ctx, "backed")
	require.NoError(t, err)
	require.Equal(t, map[string]string{"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "s"}, b.Variables)
	for _, d := range []*Handler{w.s.PodHandler(owner, nil), w.s.keeperHandler(podsocket.Keeper{Tenant: "shop"})} {
		_, err := d.Bucket(ctx, "backed")
		require.ErrorIs(t, err, podsocket.ErrRefused)
	}
}

func TestIdentityNeedsNoSecret(t *testing.T) {
	w := newWorld(t)
	var class v1alpha1.VolumeClass
	class.Spec.Bucket = v1alpha1.BucketSpec{URL: "gs://volumes", Identity: v1alpha1.BucketIdentityGCP}
	w.has(map[string]any{"backed": class})
	b, err := w.s.keeperHandler(podsocket.Keeper{}).Bucket(t.Context(), "backed")
	require.NoError(t, err)
	require.Equal(t, podsocket.Bucket{URL: "gs://volumes", Identity: "gcp"}, b)
}

func TestANodeWithoutAVolumeOfTheClassHasNoCredentials(t *testing.T) {
	w := newWorld(t)
	var class v1alpha1.VolumeClass
	class.Spec.Bucket = v1alpha1.BucketSpec{URL: "http://127.0.0.1/volumes", Secret: "withheld"}
	w.has(map[string]any{"backed": class})
	b, err := w.s.keeperHandler(podsocket.Keeper{}).Bucket(t.Context(), "backed")
	require.NoError(t, err)
	require.True(t, b.Withheld)
}

func TestASourceKeyIsForARestore(t *testing.T) {
	w := newWorld(t)
	_, err := w.s.PodHandler(owner, nil).SourceKey(t.Context(), "data-db-0", podsocket.Source{ID: "old"})
	require.ErrorContains(t, err, "is not being restored")
}

func TestOnlyControllerCanCallSidecars(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.pods = []Pod{owner}
		mux := controllerapi.Handler(w.s.controllerAPI())
		ask := func(path string, client ...*x509.Certificate) string {
			req, res := httptest.NewRequest(http.MethodPost, path+"?pod=db-0&path=/snapshots", nil), httptest.NewRecorder()
			req.TLS = &tls.ConnectionState{PeerCertificates: client}
			mux.ServeHTTP(res, req)
			return res.Body.String()
		}
		require.Contains(t, ask(health.SidecarPath), "lacks the controller's client certificate")
		require.Contains(t, ask(health.RelayPath, &x509.Certificate{}), "lacks the controller's client certificate")

		handler, answered := w.s.PodHandler(owner, nil), make(chan string)
		view, err := handler.Watch(t.Context(), "")
		require.NoError(t, err)
		go func() {
			answered <- ask(health.SidecarPath, &x509.Certificate{Subject: pkix.Name{CommonName: "controller"}})
		}()
		view, err = handler.Watch(t.Context(), view.Version)
		require.NoError(t, err)
		require.Equal(t, "/snapshots", view.Requests[0].Path)
		require.Empty(t, w.s.mailbox.For("other", nil))
		handler.Respond(podsocket.Response{ID: view.Requests[0].ID, Code: http.StatusConflict})
		require.Contains(t, <-answered, `"code":409`)
		require.Empty(t, w.s.mailbox.For(owner.UID, nil))
	})
}

func TestASourceKeyIsOnlyForTheDeclaredSource(t *testing.T) {
	w := newWorld(t)
	w.has(nil)
	request := func(pod Pod, id string) error {
		_, err := w.s.PodHandler(pod, nil).SourceKey(t.Context(), "data-db-0", podsocket.Source{ID: id})
		return err
	}
	w.Object.UID, w.Object.Status.ID, w.Object.Status.Phase = "new", "new", v1alpha1.VolumePending
	w.Object.Status.Source.ID = "declared"
	w.kept()
	require.NoError(t, request(owner, "declared"))
	require.ErrorIs(t, request(owner, "other"), podsocket.ErrRefused)

	w.Object.UID, w.Object.Status.ID, w.Object.Status.Source.ID = "newer", "newer", ""
	w.kept()
	require.NoError(t, request(owner, "other"))
	empty := owner
	empty.Volumes = map[string]PodVolume{"data-db-0": {Disk: "disk-0", StartsEmpty: true}}
	require.ErrorIs(t, request(empty, "other"), podsocket.ErrRefused)
}

func TestOnlyAVolumeOfTheClassCountsAsItsUse(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	var class v1alpha1.VolumeClass
	class.Spec.Bucket = v1alpha1.BucketSpec{URL: "gs://volumes", Identity: v1alpha1.BucketIdentityGCP}
	class.Spec.Namespaces = []string{"team-*"}
	w.has(map[string]any{"reserved": class})
	keeper := w.s.keeperHandler(podsocket.Keeper{})
	b, err := keeper.Bucket(ctx, "reserved")
	require.NoError(t, err)
	require.Equal(t, class.Spec.Namespaces, b.Namespaces)

	w.Object.UID, w.Object.Status.ID, w.Object.Spec.Class = "new", "new", "reserved"
	w.kept()
	for use, want := range map[[2]string]bool{{"shop", "reserved"}: true, {"bank", "reserved"}: false, {"shop", "other"}: false} {
		uses, err := keeper.UsesClass(ctx, use[0], use[1])
		require.NoError(t, err)
		require.Equal(t, want, uses, "%v", use)
	}
	_, err = w.s.PodHandler(owner, nil).UsesClass(ctx, "bank", "reserved")
	require.ErrorIs(t, err, podsocket.ErrRefused)
}
