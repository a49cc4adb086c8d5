package snapshots

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/group"
)

func TestOnlyAFullBucketPrunesDuringAnUpload(t *testing.T) {
	waiting := func(err error) error { return fmt.Errorf("%w: %w", group.ErrWaiting, err) }
	upload := func(code snapshotapi.Code, text string) error {
		return waiting(snapshotapi.Result{ErrorCode: code, Error: text}.Err())
	}
	for name, c := range map[string]struct {
		warning error
		prunes  bool
	}{
		"the controller's own write": {waiting(bucket.ErrNoRoom), true},
		"a code with other words":    {upload(snapshotapi.CodeBucketFull, "quota exceeded"), true},
		"a sidecar without codes":    {upload("", "put p/1: the bucket has no room (507)"), true},
		"the words with other code":  {upload(snapshotapi.CodeFailed, "read /the bucket has no room: EIO"), false},
		"the output of a hook":       {errors.New("hook failed: the bucket has no room"), false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			o := &v1alpha1.Snapshot{Namespace: "shop", Name: "next"}
			w.create(o)
			require.NoError(t, w.save(t.Context(), o, v1alpha1.SnapshotUploading))
			w.groupOf(t.Context(), o, nil).Warn(c.warning)

			w.pruneIfFull(t.Context(), "shop", "nightly", []*v1alpha1.Snapshot{w.snapshot("next")})
			_, pruned := w.pruned.Load("shop/nightly")
			require.Equal(t, c.prunes, pruned)
		})
	}
}

func TestAHookWarningDoesNotHideAFullBucket(t *testing.T) {
	w := newWorld(t)
	o := &v1alpha1.Snapshot{Namespace: "shop", Name: "next"}
	w.create(o)
	require.NoError(t, w.save(t.Context(), o, v1alpha1.SnapshotUploading))
	g := w.groupOf(t.Context(), o, nil)
	g.Warn(errors.New("hook failed"))
	g.Warn(fmt.Errorf("%w: %w", group.ErrWaiting, bucket.ErrNoRoom))

	o = w.snapshot("next")
	require.Equal(t, v1alpha1.SnapshotBucketFull, o.Status.Reason)
	require.Equal(t, "hook failed", o.Status.Message)
	require.True(t, hasLastingWarning(o))
}
