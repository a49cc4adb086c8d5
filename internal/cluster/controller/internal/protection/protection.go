// Package protection keeps the controller from deleting a snapshot that the cluster needs, whatever
// pins the bucket has. Package needs decides which snapshots those are.
package protection

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume/liveneeds"
	"github.com/remora-storage/remora/volume/needs"
)

// Guard implements inventory.Guard for one namespace. It reads the cluster's objects when it is first
// consulted, so each operation must use a new Guard. It is not safe for concurrent use.
type Guard struct {
	live      client.Reader
	namespace string
	set       *needs.Set
	read      time.Time // when set was derived
}

// maxAge is how long a Guard uses what it has read. A pruning can take minutes, during which a restore may
// be requested.
const maxAge = 250 * time.Millisecond

// NewGuard returns a Guard. live must not be a cache.
func NewGuard(live client.Reader, namespace string) *Guard {
	return &Guard{live: live, namespace: namespace}
}

// CheckName returns inventory.ErrInUse if anything names a group. It applies to a user's request to
// delete a Snapshot, which must not bypass the deletionPolicy of a VolumeSnapshotContent.
func (g *Guard) CheckName(ctx context.Context, group string) error {
	return g.check(ctx, inventory.ErrInUse, needs.Member{Group: group}, func(n needs.Snapshot) bool { return n.Unresolved })
}

// CheckGroup implements inventory.Guard. The data of a VolumeSnapshot follows the deletionPolicy of any
// content that names it, as with other CSI drivers. Backup tools rely on that to delete a backup that
// they have also restored.
func (g *Guard) CheckGroup(ctx context.Context, group *inventory.Group) error {
	applies := func(n needs.Snapshot) bool {
		return n.Unresolved && (!n.By.IsContent() || !inventory.Managed(group.Name))
	}
	for _, m := range group.Members {
		if err := g.check(ctx, inventory.ErrInUse, member(group.Name, m), applies); err != nil {
			return err
		}
	}
	return nil
}

// CheckMember implements inventory.Guard.
func (g *Guard) CheckMember(ctx context.Context, group string, m inventory.Member) error {
	ofVolume := func(n needs.Snapshot) bool { return !n.By.IsContent() }
	return g.check(ctx, catalogue.ErrPinned, member(group, m), ofVolume)
}

func member(group string, m inventory.Member) needs.Member {
	return needs.Member{Group: group, VolumeID: string(m.ID), VolumeName: m.Volume, Number: uint64(m.Number)}
}

// check returns refusal if a need that applies covers the snapshot.
func (g *Guard) check(ctx context.Context, refusal error, m needs.Member, applies func(needs.Snapshot) bool) error {
	if g.set == nil || time.Since(g.read) > maxAge {
		requests, errRequests := readRequests(ctx, g.live, g.namespace)
		objects, err := liveneeds.Read(ctx, g.live, g.namespace)
		if err = cmp.Or(errRequests, err); err != nil {
			return fmt.Errorf("check whether the snapshot is needed: %w", err)
		}
		objects.Requests = requests
		g.set, g.read = needs.Derive(objects), time.Now()
	}
	for _, need := range g.set.Snapshots {
		if applies(need) && need.Covers(g.namespace, m) {
			return fmt.Errorf("%w: %s", refusal, need.Explain())
		}
	}
	return nil
}
