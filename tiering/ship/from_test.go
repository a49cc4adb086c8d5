package ship_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/resolve"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/ship"
	"github.com/remora-storage/remora/webhook/spec"
)

// TestVolumesWithSameName checks name resolution when a volume was replaced by another with the
// same name, and a disaster recovery drill ran a third one in parallel.
func TestVolumesWithSameName(t *testing.T) {
	objects, volumes := faulty.New(), map[pack.Volume]*volume{}
	var locked pack.Volume
	tenant := &inventory.Client{Tenant: "tenant",
		Key: func(_ context.Context, v inventory.Volume, _ [][]byte) ([]byte, error) {
			if v.ID == locked {
				return nil, errors.New("no key")
			}
			return volumes[v.ID].Key(), nil
		}}
	begin := func(id pack.Volume) *volume {
		v := newVolumeIn(t, objects, id, uint64(len(volumes)+1), ship.Config{})
		volumes[id], tenant.Bucket = v, v.bucket
		listed := inventory.Volume{Name: "data", ID: id, KeyID: v.client().Keys.ID()}
		require.NoError(t, tenant.Register(t.Context(), listed, ""))
		return v
	}
	early, old := time.Now(), begin("old")
	inOld := old.shipped(2)[0]
	between, living := time.Now(), begin("living")
	inLiving := living.shipped(1)[0]
	inBoth := begin("drill").shipped(1)[0]
	last := living.shipped(1)[0]
	begin("never-stored")

	restored := func(from spec.From) (string, error) {
		return living.describe(resolve.From(t.Context(), tenant, "data", from))
	}
	for from, want := range map[spec.From]string{
		{Volume: "living"}:                   last.state,
		{Volume: "old"}:                      old.Now(),
		{Time: inOld.time}:                   inOld.state,
		{Time: inLiving.time}:                inLiving.state,
		{Volume: "drill", Time: inBoth.time}: inBoth.state,
	} {
		state, err := restored(from)
		require.NoError(t, err, from)
		require.Equal(t, want, state, from)
	}
	first, second, format := old.windows()[0], living.windows()[0], restore.FormatTime
	for from, want := range map[spec.From]string{
		{Time: early}:                   "the earliest available time is " + format(first.From),
		{Time: between}:                 "nearest available times are " + format(first.Until) + " and " + format(second.From),
		{Time: time.Now()}:              "the latest available time is " + format(second.Until),
		{Time: inBoth.time}:             ", or drill@" + format(inBoth.time),
		{Volume: "data", Snapshot: "1"}: "3 volumes were named data",
		{Volume: "never-stored"}:        "has no never-stored in this bucket",
	} {
		_, err := restored(from)
		require.ErrorContains(t, err, want)
	}

	// A volume whose key is unavailable causes an error only if it might be the intended volume.
	locked = "old"
	state, err := restored(spec.From{Time: inLiving.time})
	require.NoError(t, err)
	require.Equal(t, inLiving.state, state)
	state, err = living.describe(resolve.From(t.Context(), tenant, "copy", spec.From{Volume: "data"},
		inventory.Volume{Name: "data", ID: "living"}))
	require.NoError(t, err)
	require.Equal(t, last.state, state)
	for from, want := range map[spec.From]string{
		{}:                              "if you mean another volume of that name: no key",
		{Time: inOld.time}:              "Another volume named data may have it: no key",
		{Volume: "data", Snapshot: "1"}: "specify living@1",
		{Volume: "old"}:                 "no key",
	} {
		_, err := restored(from)
		require.ErrorContains(t, err, want)
	}

	// No order of the volumes in time shows which one is meant. The successor may be a drill, too.
	locked = ""
	for _, change := range []func(){func() {}, func() { volumes["drill"].shipped(1) }, func() { begin("successor").shipped(1) }} {
		change()
		_, err = restored(spec.From{})
		require.ErrorIs(t, err, resolve.ErrAmbiguous)
		require.Regexp(t, `drill@latest \(.*, or living@latest \(.*, or old@latest \(data from .* to `+
			format(first.Until.Truncate(time.Second)), err.Error())
	}
	state, err = living.describe(resolve.From(t.Context(), tenant, "copy", spec.From{Volume: "data"},
		inventory.Volume{Name: "data", ID: "living"}))
	require.NoError(t, err)
	require.Equal(t, last.state, state, "the name denotes the local volume")
}
