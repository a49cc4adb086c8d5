package placement

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// settle applies the transfers of a policy, and returns their number.
func settle(t *testing.T, policy Policy, disks []Disk) (n int) {
	for ; ; n++ {
		next, found := Rebalance(policy, disks, func(Transfer) bool { return true })
		if !found {
			return n
		}
		require.Less(t, n, 500, "the transfers do not end")
		from, to := &disks[next.From], &disks[next.To]
		bytes, before := from.Movable[next.Item], from.Percent(0)
		from.Used, from.Movable = from.Used-bytes, slices.Delete(from.Movable, next.Item, next.Item+1)
		to.Used, to.Movable = to.Used+bytes, append(to.Movable, bytes)
		require.Less(t, to.Percent(0), min(before, FullPercent))
	}
}

func filled(size int64, items int, each int64) Disk {
	return Disk{Size: size, Used: int64(items) * each, Movable: slices.Repeat([]int64{each}, items)}
}

func TestPolicies(t *testing.T) {
	for _, c := range []struct {
		policy      Policy
		items, want int
	}{{Off, 19, 0}, {Pressure, 17, 0}, {Pressure, 19, 2}, {Even, 3, 0}, {Even, 4, 1}, {Even, 14, 6}} {
		require.Equal(t, c.want, settle(t, c.policy, []Disk{filled(100, c.items, 5), {Size: 100}}), c)
	}
}

func TestRandomDisksConverge(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		disks := make([]Disk, 2+random.IntN(8))
		for i := range disks {
			disks[i] = filled(1000+random.Int64N(3000), random.IntN(20), 1+random.Int64N(50))
		}
		settle(t, Even, disks)
		for _, a := range disks {
			for _, b := range disks {
				require.Less(t, a.Percent(0)-b.Percent(0), float64(UnevenPoints), "seed %d", seed)
			}
		}
	}
}

func TestZonesOutrankSiblings(t *testing.T) {
	nodes := []Node{{Name: "own", Zone: "a"}, {Name: "sibling", Zone: "a", Sibling: true}, {Name: "unlabeled"},
		{Name: "loaded", Zone: "b", Load: 9}}
	require.Equal(t, []string{"loaded", "unlabeled", "sibling"}, Choose(nodes, []string{"own"}, 3))
	nodes[0].Departing = true
	require.Equal(t, []string{"loaded", "sibling"}, Choose(nodes, []string{"own"}, 2))
}
