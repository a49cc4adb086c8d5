package shares

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const mib = 1 << 20

// run simulates a disk whose syncs are slow above a total rate. It returns the tenants' mean rates in
// MiB/s and the fraction of slow seconds, both over the second half of the time.
func run(d *Disk, seconds int, slowAbove float64, wanted map[string]float64) (mean map[string]float64, slowShare float64) {
	mean, tenants := map[string]float64{}, map[string]Tenant{}
	for second := range seconds {
		total, weight := 0.0, float64(2*second/seconds)*2/float64(seconds)
		for name, rate := range wanted {
			if share := d.Share(tenants[name]); share > 0 {
				rate = min(rate, float64(share)/mib)
			}
			tenants[name], total = Tenant{Rates: []float64{rate * mib}}, total+rate
			mean[name] += rate * weight
		}
		slow := d.Contended(tenants) && total > slowAbove
		if d.Tick(tenants, slow); slow {
			slowShare += weight
		}
	}
	return mean, slowShare
}

func TestAHeavyTenantYieldsToALightOne(t *testing.T) {
	var d Disk
	mean, slow := run(&d, 600, 300, map[string]float64{"flood": 1000, "quiet": 1})
	require.Less(t, slow, 0.1)
	require.InDelta(t, 1, mean["quiet"], 0.01)
	require.Greater(t, mean["flood"], 200.0, "it keeps most of what the disk can take")

	mean, _ = run(&d, 20, 300, map[string]float64{"flood": 1000})
	require.InDelta(t, 1000, mean["flood"], 1, "the limit ends with the contention")
	require.Zero(t, d.level)
}

func TestTenantsWithoutALighterNeighborAreNotLimited(t *testing.T) {
	for _, wanted := range []map[string]float64{{"a": 500}, {"a": 500, "b": 400}, {"a": 500, "idle": 0}, {"a": 1.5, "b": 0.1}} {
		mean, _ := run(&Disk{}, 60, 0, wanted)
		require.InDelta(t, wanted["a"], mean["a"], 0.01)
	}
}

func TestADiskThatIsAlwaysSlowLeavesAFloor(t *testing.T) {
	mean, _ := run(&Disk{}, 60, 0, map[string]float64{"flood": 800, "quiet": 1})
	require.InDelta(t, 100, mean["flood"], 1)
	mean, _ = run(&Disk{}, 60, 0, map[string]float64{"flood": 800, "busy": 150})
	require.InDelta(t, 150, mean["busy"], 1)
	require.GreaterOrEqual(t, mean["flood"], 150.0, "no tenant gets less than a lighter one")
}

func TestTheFloorOfASlowDiskIsConfigurable(t *testing.T) {
	for minLevel, want := range map[int64]float64{0: 16, 4 * mib: 4, 100 * mib: 24} {
		mean, _ := run(&Disk{MinLevel: minLevel}, 60, 0, map[string]float64{"flood": 24, "quiet": 0.5})
		require.InDelta(t, want, mean["flood"], 0.01)
	}
}

func TestMoreVolumesGetNoLargerShare(t *testing.T) {
	d := Disk{level: 90 * mib}
	require.EqualValues(t, 30*mib, d.Share(Tenant{Rates: []float64{40 * mib, 20 * mib, 10 * mib, 1000}}))
}

func TestBackgroundWorkYieldsToOtherTenants(t *testing.T) {
	var d Disk
	writes, rebuilds := Tenant{Rates: []float64{1000}}, Tenant{Rates: []float64{1000}, Background: true}
	d.Tick(map[string]Tenant{"a": rebuilds}, true)
	require.Equal(t, 1.0, d.Background())
	for range 10 {
		d.Tick(map[string]Tenant{"a": rebuilds, "b": writes}, true)
	}
	require.Equal(t, minBackgroundFraction, d.Background())
	for range 10 {
		d.Tick(map[string]Tenant{"a": rebuilds}, false)
	}
	require.Equal(t, 1.0, d.Background())
	require.Equal(t, map[string]int64{"a": 200 * mib, "b": 50 * mib}, DivideBackground(400*mib, map[string]int{"a": 1, "b": 4}))
}

func TestABurstsFirstSecondDoesNotSetTheFloor(t *testing.T) {
	var d Disk
	heavy := Tenant{}
	for _, rate := range []float64{20 << 20, 800 << 20, 400 << 20, 200 << 20, 100 << 20, 100 << 20, 100 << 20} {
		heavy.Rates = []float64{rate}
		d.Tick(map[string]Tenant{"heavy": heavy, "light": {Rates: []float64{4096}}}, true)
		if rate == 20<<20 {
			require.Zero(t, d.Share(heavy))
		}
	}
	require.EqualValues(t, 100<<20, d.Share(heavy))
}

func TestOnlyTenantsThatDelayOthersSmoothTheirWrites(t *testing.T) {
	var d Disk
	flood := Tenant{Rates: []float64{100 * mib}}
	all := map[string]Tenant{"flood": flood, "quiet": {Rates: []float64{mib}}, "rebuild": {Background: true}}
	smoothed := func(tenants map[string]Tenant, slow bool) (names []string) {
		d.Tick(tenants, slow)
		for name, limit := range d.Limits(tenants) {
			if limit.Smooth {
				names = append(names, name)
			}
		}
		return names
	}
	require.Empty(t, smoothed(all, false))
	require.ElementsMatch(t, []string{"flood", "rebuild"}, smoothed(all, true))
	require.Empty(t, smoothed(map[string]Tenant{"flood": flood}, false), "it has the disk to itself")
	for range smoothSeconds - 2 {
		require.Len(t, smoothed(all, false), 2)
	}
	require.Empty(t, smoothed(all, false))
}
