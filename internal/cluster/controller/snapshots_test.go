package controller_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/access"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/loops"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/controller/snapshots"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook/spec"
)

// TestHooksRequireExecPermission checks that only users who may exec into pods can define hooks. It
// also covers the API server's other validation of snapshots.
func TestHooksRequireExecPermission(t *testing.T) {
	c, ctx := start(t), t.Context()
	bind := func(role string) {
		c.create(&rbacv1.RoleBinding{Namespace: "shop", Name: role,
			RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: role}, Subjects: []rbacv1.Subject{{Kind: "User", Name: "backup"}}})
	}
	bind("remora-edit")
	user := client.NewDryRunClient(c.as(rest.ImpersonationConfig{UserName: "backup"}))
	plain := &v1alpha1.Snapshot{Namespace: "shop", Name: "db"}
	plain.Spec.Volumes = []string{"data-db-0"}
	hooked := plain.DeepCopy()
	hooked.Spec.Hooks.After = []v1alpha1.Hook{{Command: []string{"true"}}}
	nightly := &v1alpha1.SnapshotSchedule{ObjectMeta: plain.ObjectMeta, Spec: v1alpha1.SnapshotScheduleSpec{
		SnapshotSpec: hooked.Spec, Schedule: "@daily"}}

	const why = "you may not exec"
	c.refuses(why, func() error { return user.Create(ctx, hooked.DeepCopy()) })
	require.NoError(t, user.Create(ctx, plain.DeepCopy()))
	c.refuses("should have at least 1 properties", func() error { return c.Create(ctx, nightly) })
	nightly.Spec.Keep.Daily = new(v1alpha1.Count(0))
	require.ErrorContains(t, c.Create(ctx, nightly), "spec.keep.daily in body should be greater than or equal to 1")
	*nightly.Spec.Keep.Daily = 7
	require.ErrorContains(t, user.Create(ctx, nightly), why)
	c.create(nightly)
	nightly.Labels = map[string]string{"team": "a"}
	require.NoError(t, user.Update(ctx, nightly))
	nightly.Spec.Volumes = []string{"data-other-0"}
	require.ErrorContains(t, user.Update(ctx, nightly), why)

	c.create(hooked)
	hooked.Status.Phase = v1alpha1.SnapshotTaking
	require.True(t, apierrors.IsForbidden(user.Status().Update(ctx, hooked)), "a user who could change the phase could rerun the hooks")
	hooked.Spec.Volumes = nil
	require.ErrorContains(t, c.Update(ctx, hooked), "spec of a Snapshot is immutable")
	bind("remora-hooks")
	c.until("the role binding takes effect", func() bool { return user.Update(ctx, nightly) == nil })
}

// TestSchedulesWithoutNodes checks that the controller, with the permissions from its manifests,
// reports why it cannot take a snapshot.
func TestSchedulesWithoutNodes(t *testing.T) {
	c, ctx := start(t), t.Context()
	named := func(name string) metav1.ObjectMeta { return metav1.ObjectMeta{Namespace: "shop", Name: name} }
	of := v1alpha1.SnapshotSpec{Volumes: []string{"data"}}
	schedules := map[string]*v1alpha1.SnapshotSchedule{}
	for name, times := range map[string]string{"never": "0 0 30 2 *", "often": "@every 1s", "paused": "@every 1s"} {
		schedules[name] = &v1alpha1.SnapshotSchedule{ObjectMeta: named(name), Spec: v1alpha1.SnapshotScheduleSpec{
			SnapshotSpec: of, Schedule: times, Suspend: name == "paused", Keep: v1alpha1.Keep{Last: new(v1alpha1.Count(1))}}}
		c.until("the CRD is served", func() bool { return c.Create(ctx, schedules[name]) == nil })
	}
	left := &v1alpha1.Snapshot{ObjectMeta: named("left"), Spec: of}
	c.until("the CRD is served", func() bool { return c.Create(ctx, left) == nil })
	left.Status.Phase = v1alpha1.SnapshotTaking
	require.NoError(t, c.Status().Update(ctx, left))

	pod := &corev1.Pod{ObjectMeta: named("db-0")}
	pod.Annotations = map[string]string{spec.KeyVolumes: "data"}
	own, spans := c.as(rest.ImpersonationConfig{UserName: accounts + "remora-controller"}), newRecorder(t)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	cached, err := cache.New(c.rest, cache.Options{Scheme: own.Scheme()})
	require.NoError(t, err)
	running.Go(func() { assert.NoError(t, cached.Start(ctx)) })
	states := make(chan *rules.State, 1)
	states <- &rules.State{Pods: []*corev1.Pod{pod}}
	running.Go(func() {
		set := &loops.Set{Cached: cached, Logger: slog.New(slog.DiscardHandler)}
		snapshots.AddLoops(set, snapshots.Config{Live: own, Cached: cached, Spans: spans, Logger: set.Logger,
			State: set.State, Access: &access.Client{Live: own, State: set.State},
			Record:  func(context.Context, rules.Object, rules.Event) {},
			Metrics: snapshots.NewMetrics(prometheus.NewRegistry())})
		assert.NoError(t, set.Run(ctx, states))
	})
	messages := map[string]string{}
	c.until("the status messages are set", func() bool {
		var list v1alpha1.List[v1alpha1.Snapshot]
		err := errors.Join(c.List(ctx, &list), c.Get(ctx, client.ObjectKeyFromObject(schedules["never"]), schedules["never"]))
		for _, o := range list.Items {
			messages[o.Labels[v1alpha1.LabelSchedule]] += o.Status.Message
		}
		return err == nil && messages[""] != "" && messages["often"] != "" && schedules["never"].Status.Message != ""
	})
	require.Len(t, messages, 2)
	require.Contains(t, messages[""], "the controller was interrupted")
	require.Contains(t, messages["often"], "volume data-db-0 has no bucket")
	require.Contains(t, schedules["never"].Status.Message, "matches no existing date")
	c.until("the schedule reports its failed snapshot", func() bool {
		often := schedules["often"]
		return c.Get(ctx, client.ObjectKeyFromObject(often), often) == nil &&
			strings.Contains(often.Status.Message, "has failed: volume data-db-0 has no bucket")
	})
}

func newRecorder(t *testing.T) *telemetry.Recorder {
	r, err := telemetry.New(telemetry.Config{Service: "test", Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { _ = r.Close(context.WithoutCancel(t.Context())) })
	return r
}
