package ship_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/ship"
	"github.com/remora-storage/remora/tiering/upload"
)

// shipped writes and ships the given number of times, and returns the point in time after each
// write.
func (v *volume) shipped(times int) (points []pointInTime) {
	v.catchUp()
	for range times {
		points = append(points, v.write(4))
		v.catchUp()
	}
	return points
}

// TestAnyPointInTime checks restores to times within segments and across base snapshots. For an
// unavailable time, the error must name the nearest available one.
func TestAnyPointInTime(t *testing.T) {
	v := newVolume(t, 1, ship.Config{Names: 2, BaseSegments: 3})
	require.NoError(t, v.snapshot(t.Context()))
	_, err := v.at(time.Now())
	require.ErrorContains(t, err, "requires ship in its class")
	v.shipped(5)
	for _, m := range v.points[15:] {
		v.requirePoint(m)
	}
	require.Len(t, v.windows(), 1)
	w := v.windows()[0]
	require.WithinDuration(t, w.From, v.shipper.Status().Since, 0, "a new base snapshot must not cause a gap")
	v.requirePoint(pointInTime{w.From, v.points[14].state})
	v.requirePoint(pointInTime{w.Until, v.Now()})
	_, err = v.at(w.From.Add(-1))
	require.ErrorContains(t, err, "the earliest available time is "+restore.FormatTime(w.From))
	_, err = v.at(w.Until.Add(1))
	require.ErrorContains(t, err, "the latest available time is "+restore.FormatTime(w.Until))
}

// TestGap checks that writes continue with bounded memory during a bucket outage, and that a
// snapshot then closes the gap in the log.
func TestGap(t *testing.T) {
	v := newVolume(t, 1, ship.Config{QueueBytes: 1 << 20})
	v.catchUp()
	v.end.putsLeft.Store(0)
	queued := v.write(2)
	require.Error(t, v.shipper.Flush(t.Context()))
	for v.shipper.Status().Gap == "" {
		v.write(1)
		require.LessOrEqual(t, v.shipper.Status().Queued, v.cfg.QueueBytes)
	}
	lost := v.write(2)
	atLeast := time.Since(queued.time)
	require.EqualValues(t, 1, v.metric("gaps_total"))
	require.Greater(t, v.metric("lag_seconds"), atLeast.Seconds())
	require.Positive(t, v.metric("queued_bytes"))
	v.end.putsLeft.Store(endless)
	v.requirePoint(v.shipped(1)[0])
	v.requirePoint(queued)
	require.EqualValues(t, 1, v.shipper.Status().Gaps)
	w := v.windows()
	require.WithinDuration(t, w[1].From, v.shipper.Status().Since, 0)
	_, err := v.at(lost.time)
	require.ErrorContains(t, err, "gap; the nearest available times are "+restore.FormatTime(w[0].Until)+" and "+
		restore.FormatTime(w[1].From))
}

// metric returns the value of remora_bucket_log_NAME.
func (v *volume) metric(name string) float64 {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(ship.Collector(func() map[string]*ship.Shipper {
		return map[string]*ship.Shipper{"data": v.shipper}
	}))
	families, err := registry.Gather()
	require.NoError(v.t, err)
	values := map[string]float64{}
	for _, f := range families {
		values[f.GetName()] = f.Metric[0].GetGauge().GetValue() + f.Metric[0].GetCounter().GetValue()
	}
	require.Contains(v.t, values, "remora_bucket_log_"+name)
	return values["remora_bucket_log_"+name]
}

// TestRestartDuringAnOutage checks that a restart does not count as progress, which would keep the
// alert for an unshipped log from firing.
func TestRestartDuringAnOutage(t *testing.T) {
	const shipped = "shipped_timestamp_seconds"
	v := newVolume(t, 1, ship.Config{})
	v.catchUp()
	v.restart()
	v.end.putsLeft.Store(0)
	v.write(2)
	require.Error(t, v.shipper.Flush(t.Context()))
	require.Zero(t, v.metric(shipped))

	v.end.putsLeft.Store(endless)
	before := time.Now().Unix()
	v.catchUp()
	require.GreaterOrEqual(t, v.metric(shipped), float64(before))
}

// TestKeep checks that segments are retained with their base snapshot for the configured time, or
// for as long as a restore needs them.
func TestKeep(t *testing.T) {
	v := newVolume(t, 1, ship.Config{Names: 2, BaseSegments: 3, Keep: time.Hour})
	points := v.shipped(6)
	v.skew = 50 * time.Minute
	v.deleteAll(false)
	require.ErrorContains(t, v.client().Delete(t.Context(), 1, false), "the shipped log of data builds on it")
	for _, m := range points {
		v.requirePoint(m)
	}
	require.NoError(t, v.client().Pin(t.Context(), 1, "restore", "copy"))
	v.skew = 70 * time.Minute
	v.deleteAll(false)
	v.requirePoint(points[0])

	v.skew = 1000 * time.Hour
	v.shipped(2)
	_, err := v.client().Sweep(t.Context(), catalogue.SweepOptions{Now: true})
	require.NoError(t, err)
	require.Nil(t, v.end.Object("v/uid/log/1-1"))
	v.requireLatest(v.Now())

	v.restart() // the new owner does not ship its log
	for range 2 {
		require.NoError(t, v.snapshot(t.Context()))
		v.skew += 2 * time.Hour
	}
	require.Empty(t, v.windows())
}

// TestMissingSegment checks that a lost segment is not mistaken for the end of the log, and that
// earlier times can still be restored.
func TestMissingSegment(t *testing.T) {
	v := newVolume(t, 1, ship.Config{})
	points := v.shipped(4)
	verdicts, err := restore.Verify(t.Context(), v.client(), 0)
	require.NoError(t, err)
	require.Equal(t, &v.windows()[0], verdicts[0].Log)
	require.NoError(t, v.end.Delete(t.Context(), "v/uid/log/1-3"))
	v.requirePoint(points[0])
	_, err = v.latest()
	require.ErrorContains(t, err, "log/1-3: object not found; the readable log ends at")
	verdicts, err = restore.Verify(t.Context(), v.client(), 0)
	require.NoError(t, err)
	require.Nil(t, verdicts[0].Log)
	require.Contains(t, verdicts[0].Damage[0], "log/1-3")
}

func TestReplacedOwner(t *testing.T) {
	v := newVolume(t, 1, ship.Config{Names: 1})
	v.shipped(1)
	old := v.shipper
	require.NoError(t, old.Cut(t.Context(), true))
	v.restart()
	v.shipped(1)
	require.ErrorIs(t, old.Send(t.Context()), upload.ErrNotOwner)
	v.requireLatest(v.Now())
}

// TestIdle checks that an idle volume uploads only heartbeats, and that a force-deleted base
// snapshot is replaced.
func TestIdle(t *testing.T) {
	var ahead time.Duration
	v := newVolume(t, 1, ship.Config{Now: func() time.Time { return time.Now().Add(ahead) }})
	v.catchUp()
	require.NoError(t, v.shipper.Cut(t.Context(), false))
	require.Zero(t, v.shipper.Status().Queued)
	ahead = time.Minute
	require.NoError(t, v.shipper.Cut(t.Context(), false))
	require.Positive(t, v.shipper.Status().Queued)
	v.deleteAll(true)
	v.catchUp()
	v.requireLatest(v.Now())
}

func TestBackgroundShipping(t *testing.T) {
	v := newVolume(t, 1, ship.Config{Every: 10 * time.Millisecond})
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	running.Go(func() { v.shipper.Run(ctx) })
	for range 2 {
		want := v.write(10).state
		require.Eventually(t, func() bool {
			state, _ := v.latest()
			return state == want && v.shipper.Status().Gap == ""
		}, time.Minute, 50*time.Millisecond)
	}
}

// TestNoList checks that snapshots, log shipping, restores and garbage collection make no LIST
// requests.
func TestNoList(t *testing.T) {
	v := newVolume(t, 1, ship.Config{})
	v.requirePoint(v.shipped(2)[0])
	v.requireLatest(v.Now())
	v.requireCollected()
	require.Zero(t, v.end.lists.Load())
}

// TestFullSnapshotRenewsTheBase loses an object that every later point in time depends on. After a
// full snapshot, the newest state must be restorable again, whether or not the volume is written.
func TestFullSnapshotRenewsTheBase(t *testing.T) {
	for _, lost := range []string{"v/uid/log/1-2", "v/uid/pack/1-0"} {
		for _, writes := range []int{0, 2} {
			v := newVolume(t, 1, ship.Config{})
			v.shipped(3)
			require.NotNil(t, v.end.Object(lost))
			require.NoError(t, v.end.Delete(t.Context(), lost))
			_, err := v.latest()
			require.Error(t, err)

			full, err := v.store(t.Context(), upload.Config{Full: true})
			require.NoError(t, err)
			v.shipper.RenewBase(full.Number)
			points := v.shipped(writes)
			v.requireLatest(v.Now())
			for _, p := range points {
				v.requirePoint(p)
			}
			c, err := v.client().Catalogue(t.Context())
			require.NoError(t, err)
			require.Greater(t, c.Base().Number, full.Number)
			require.Zero(t, v.shipper.Status().Gaps)
		}
	}
}
