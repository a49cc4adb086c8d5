package bucketcheck

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/access"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
)

// newChecker returns a checker for the class "backed". No node has a keeper, so every check fails.
func newChecker(t *testing.T, bucket v1alpha1.BucketSpec) *checker {
	kinds := runtime.NewScheme()
	require.NoError(t, corev1.AddToScheme(kinds))
	class := newClass()
	class.SetGeneration(3)
	class.Object["spec"] = map[string]any{"sealing": "off", "bucket": map[string]any{"url": bucket.URL, "secret": bucket.Secret}}
	class.Object["status"] = map[string]any{"future": "kept"}
	api := fake.NewClientBuilder().WithScheme(kinds).WithObjects(class).WithStatusSubresource(class).Build()
	state := func() *rules.State {
		return &rules.State{Classes: map[string]v1alpha1.VolumeClassSpec{"backed": {ClusterPolicy: v1alpha1.ClusterPolicy{Bucket: bucket}}}}
	}
	return &checker{Live: api, Cached: api, State: state, Access: &access.Client{Live: api, State: state},
		Record: func(context.Context, string, rules.Event) {}, Up: NewMetric(prometheus.NewRegistry()),
		Protection: NewProtectionMetric(prometheus.NewRegistry()), Remaining: NewMoveMetric(prometheus.NewRegistry())}
}

func newClass() *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{"apiVersion": v1alpha1.APIVersion, "kind": v1alpha1.KindVolumeClass,
		"metadata": map[string]any{"name": "backed"}}}
}

func TestOnlyTheLocalBucketIsCheckedAgainEarly(t *testing.T) {
	for local, want := range map[bool]error{false: nil, true: errLocalBucket} {
		synctest.Test(t, func(t *testing.T) {
			r := newChecker(t, v1alpha1.BucketSpec{URL: "s3://b", Local: local})
			require.ErrorIs(t, r.checkBuckets(t.Context(), 0), want)
		})
	}
}

func TestTheStatusFollowsTheCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := v1alpha1.BucketSpec{URL: "s3://backups", Secret: "keys"}
		r, class := newChecker(t, bucket), newClass()
		reasons := func() (all []string) {
			require.NoError(t, r.updateClasses(t.Context(), allClasses{}))
			require.NoError(t, r.Live.Get(t.Context(), client.ObjectKeyFromObject(class), class))
			var typed v1alpha1.VolumeClass
			require.NoError(t, runtime.DefaultUnstructuredConverter.FromUnstructured(class.Object, &typed))
			require.Equal(t, class.GetGeneration(), typed.Status.ObservedGeneration)
			for _, c := range typed.Status.Conditions {
				if c.Type != v1alpha1.ConditionBucketProtected {
					all = append(all, c.Type+"="+string(c.Status)+" "+c.Reason)
				}
			}
			return all
		}
		require.Equal(t, []string{"BucketUsable=Unknown BucketNotChecked", "Ready=Unknown BucketNotChecked"}, reasons())
		require.NoError(t, r.checkBuckets(t.Context(), 0))
		require.Equal(t, []string{"BucketUsable=False BucketUnusable", "Ready=False BucketUnusable"}, reasons())
		r.results.Store("backed", result{of: bucket})
		require.Equal(t, []string{"BucketUsable=True BucketUsable", "Ready=True BucketUsable"}, reasons())
		require.Contains(t, class.Object["status"], "future")

		r.results.Store("backed", result{of: v1alpha1.BucketSpec{URL: "s3://former"}})
		require.Contains(t, reasons(), "Ready=Unknown BucketNotChecked")
	})
}
