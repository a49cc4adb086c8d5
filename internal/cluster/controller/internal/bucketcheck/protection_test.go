package bucketcheck

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/bucket"
)

// store is an endpoint that has only a protection.
type store struct {
	bucket.Endpoint
	state  bucket.ProtectionState
	err    error
	checks int
}

func (s *store) CheckProtection(context.Context) (bucket.Protection, error) {
	s.checks++
	return bucket.Protection{State: s.state, Detail: "evidence"}, s.err
}

func TestProtectionFollowsTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spec, end := v1alpha1.BucketSpec{URL: "s3://b"}, &store{state: bucket.Protected}
		r, events := newChecker(t, spec), 0
		r.Record = func(context.Context, string, rules.Event) { events++ }
		after := func(d time.Duration) metav1.ConditionStatus {
			time.Sleep(d)
			r.checkProtection(t.Context(), "backed", spec, end)
			return r.protectionOf("backed", spec).condition().Status
		}
		require.Equal(t, metav1.ConditionTrue, after(0))
		require.Equal(t, metav1.ConditionTrue, after(checkEvery))
		require.Equal(t, 1, end.checks)
		require.Equal(t, bucket.ProtectionUnknown, r.protectionOf("backed", v1alpha1.BucketSpec{URL: "s3://other"}).State)

		end.err = bucket.ErrUnavailable
		require.Equal(t, metav1.ConditionUnknown, after(protectionEvery))
		end.state, end.err = bucket.Unprotected, nil
		require.Equal(t, metav1.ConditionFalse, after(checkEvery), "a failed check is repeated soon")
		require.Equal(t, metav1.ConditionFalse, after(protectionEvery))
		require.Equal(t, 1, events)
	})
}
