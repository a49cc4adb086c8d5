package replicas

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
)

func TestColdVolumesKeepTheirBucket(t *testing.T) {
	const first, second = "http://127.0.0.1/first", "http://127.0.0.1/second"
	w := newWorld(t)
	objects := map[string]any{"credentials": corev1.Secret{Data: map[string][]byte{
		"AWS_ACCESS_KEY_ID": []byte("a"), "AWS_SECRET_ACCESS_KEY": []byte("s")}}}
	w.has(objects)
	setURL := func(url string) {
		var class v1alpha1.VolumeClass
		class.Spec.Bucket = v1alpha1.BucketSpec{URL: url, Secret: "credentials"}
		objects["backed"] = class
	}
	bound := func(url string) string {
		return string(volume.ColdBucket(v1alpha1.ColdStatus{Class: "backed", Bucket: url}))
	}
	resolves := func(ref, want string) {
		t.Helper()
		b, err := w.s.keeperHandler(podsocket.Keeper{}).Bucket(t.Context(), ref)
		if want == "" {
			require.ErrorIs(t, err, podsocket.ErrRefused)
			return
		}
		require.NoError(t, err)
		require.Equal(t, []string{want, "s"}, []string{b.URL, b.Variables["AWS_SECRET_ACCESS_KEY"]})
	}
	setURL(first)
	resolves("backed", first)
	setURL(second)
	resolves("backed", second)
	resolves(bound(first), first)
	resolves(bound("http://127.0.0.1/written-by-a-tenant"), "")
	resolves("backed@../../key", "")

	delete(objects, "backed")
	resolves("backed", "")
	resolves(bound(first), first)

	w.read = func(context.Context, string, any) (bool, error) { return false, errors.New("connection refused") }
	resolves("backed", second)
	resolves(bound(first), first)
}
