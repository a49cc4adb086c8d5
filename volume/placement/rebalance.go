package placement

import (
	"cmp"
	"fmt"
	"slices"
)

// Policy determines which healthy replicas are moved.
type Policy string

// The policies. Each includes the previous one.
const (
	Off      Policy = "off"
	Pressure Policy = "pressure" // relieve full disks, and restore the rules of placement
	Even     Policy = "even"     // also even out the disks
)

// Set implements flag.Value.
func (p *Policy) Set(text string) error {
	if !slices.Contains([]Policy{Off, Pressure, Even}, Policy(text)) {
		return fmt.Errorf("allowed are %s, %s and %s", Off, Pressure, Even)
	}
	*p = Policy(text)
	return nil
}

// String implements flag.Value.
func (p *Policy) String() string { return string(*p) }

// Type names the type in the help of a flag.
func (*Policy) Type() string { return "POLICY" }

// Moves reports whether the policy moves any replica.
func (p Policy) Moves() bool { return p == Pressure || p == Even }

// A disk is under pressure above FullPercent. Disks are uneven if they differ by UnevenPoints or more.
const (
	FullPercent  = 85
	UnevenPoints = 20
)

// Disk is the usage of a disk, in bytes.
type Disk struct {
	Size, Used int64
	// Movable holds the bytes of each group of replicas that could leave the disk.
	Movable []int64
}

// Percent returns how full the disk is after it has gained the given bytes.
func (d Disk) Percent(gained int64) float64 { return 100 * float64(d.Used+gained) / float64(d.Size) }

// Transfer moves disks[From].Movable[Item] to disks[To].
type Transfer struct{ From, Item, To int }

// Rebalance returns the next transfer among those that allowed accepts, or false if the policy needs
// none. It relieves the fullest disk first, with the emptiest one. The target stays below both
// FullPercent and the source's previous usage, so every sequence of transfers ends.
func Rebalance(policy Policy, disks []Disk, allowed func(Transfer) bool) (Transfer, bool) {
	order := make([]int, len(disks))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(disks[a].Percent(0), disks[b].Percent(0)) })
	for _, from := range slices.Backward(order) {
		for _, to := range order {
			full, gap := disks[from].Percent(0) > FullPercent, disks[from].Percent(0)-disks[to].Percent(0)
			if !policy.Moves() || gap <= 0 || !full && (policy != Even || gap < UnevenPoints) {
				break
			}
			if t, found := bestTransfer(disks, from, to, allowed); found {
				return t, true
			}
		}
	}
	return Transfer{}, false
}

// bestTransfer returns the transfer between two disks after which the fuller of them is emptiest.
func bestTransfer(disks []Disk, from, to int, allowed func(Transfer) bool) (best Transfer, found bool) {
	source, target := disks[from], disks[to]
	limit := source.Percent(0)
	for i, bytes := range source.Movable {
		t, fuller := Transfer{from, i, to}, max(source.Percent(-bytes), target.Percent(bytes))
		if fuller < limit && target.Percent(bytes) < FullPercent && allowed(t) {
			best, found, limit = t, true, fuller
		}
	}
	return best, found
}
