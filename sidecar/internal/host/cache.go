package host

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/sidecar/podsocket"
	transition "github.com/remora-storage/remora/volume"
)

// volumeCache holds the latest known state of the tenant's Volume objects.
type volumeCache struct {
	cfg *Config

	// reconciled is set once the reconcile loop has listed the volumes without an error.
	reconciled atomic.Bool

	listing sync.Mutex // serializes ensureListed

	mu      sync.Mutex
	all     []v1alpha1.Volume                         // result of the last complete listing, including single-replica volumes
	objects map[string]v1alpha1.Volume                // replicated volumes and the pod's own volumes, by name
	groups  map[diskdir.ID]string                     // volume names, by replica group ID
	byID    map[string]map[diskdir.ID]v1alpha1.Member // members, by volume name and replica ID
}

func newVolumeCache(cfg *Config) *volumeCache {
	return &volumeCache{cfg: cfg, objects: map[string]v1alpha1.Volume{}, groups: map[diskdir.ID]string{},
		byID: map[string]map[diskdir.ID]v1alpha1.Member{}}
}

// get returns the latest known state of a volume.
func (c *volumeCache) get(volume string) (v1alpha1.Volume, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	o, ok := c.objects[volume]
	return o, ok
}

// list returns the cached volumes, sorted by name.
func (c *volumeCache) list() []v1alpha1.Volume {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.SortedFunc(maps.Values(c.objects), func(a, b v1alpha1.Volume) int {
		return strings.Compare(a.Name, b.Name)
	})
}

// withMembers returns a volume together with its members by replica ID. The map is never modified.
func (c *volumeCache) withMembers(volume string) (v1alpha1.Volume, map[diskdir.ID]v1alpha1.Member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.objects[volume], c.byID[volume]
}

// volumeOf returns the name of the volume that a replica group belongs to.
func (c *volumeCache) volumeOf(group diskdir.ID) (string, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	name, ok := c.groups[group]
	return name, ok
}

// nodeOf returns the node of a member, or "" if the volume has no such member.
func (c *volumeCache) nodeOf(volume string, replica uint64) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byID[volume][diskdir.ID(replica)].Node
}

// put caches a volume, unless a newer generation of it is cached.
func (c *volumeCache) put(o v1alpha1.Volume) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.putLocked(o)
}

func (c *volumeCache) putLocked(o v1alpha1.Volume) {
	if known, ok := c.objects[o.Name]; ok && known.UID == o.UID && podsocket.Newer(known.Generation, o.Generation) {
		return
	}
	c.objects[o.Name] = o
	if id, err := diskdir.ParseID(o.Group); err == nil {
		c.groups[id] = o.Name
	}
	members := map[diskdir.ID]v1alpha1.Member{}
	for _, m := range o.Members {
		if id, err := diskdir.ParseID(m.Replica); err == nil {
			members[id] = m
		}
	}
	c.byID[o.Name] = members
}

// refresh lists the Volume objects and updates the cache. An object that cannot be read keeps its
// cached state.
func (c *volumeCache) refresh(ctx context.Context) error {
	all, err := c.cfg.Objects.List(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.all = all
	}
	for _, o := range all {
		if o.UsesReplicaGroup() || o.KeeperOwned() || c.cfg.Owns(o.Name) {
			c.putLocked(o)
		}
	}
	return err
}

// ensureListed calls refresh unless the last listing contains the volume. A pod with many volumes thus
// lists them once, instead of once for each.
func (c *volumeCache) ensureListed(ctx context.Context, volume string) error {
	c.listing.Lock()
	defer c.listing.Unlock()
	c.mu.Lock()
	listed := slices.ContainsFunc(c.all, func(o v1alpha1.Volume) bool { return o.Name == volume })
	c.mu.Unlock()
	if listed {
		return nil
	}
	return c.refresh(ctx)
}

// prune removes the volumes that are no longer assigned to a keeper in a cluster, and returns their
// names.
func (c *volumeCache) prune() (removed []string) {
	if c.cfg.Cluster == nil || !c.cfg.Keeper {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for group, name := range c.groups {
		if c.objects[name].Group != group.String() {
			delete(c.groups, group)
		} else if !slices.ContainsFunc(c.all, func(o v1alpha1.Volume) bool { return o.Name == name }) {
			delete(c.groups, group)
			delete(c.objects, name)
			delete(c.byID, name)
			removed = append(removed, name)
		}
	}
	return removed
}

// modify applies change to a Volume object and caches the result.
func (c *volumeCache) modify(ctx context.Context, volume string, change func(*v1alpha1.Volume) error) (v1alpha1.Volume, error) {
	o, err := authority.Modify(ctx, c.cfg.Objects, volume, change)
	if err == nil {
		c.put(o)
	}
	return o, err
}

// isUnreserved reports whether this process may open a disk directory. A directory is reserved if
// it holds the replica that another pod on this node needs for its own volume.
func (c *volumeCache) isUnreserved(disk string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.all {
		o := &c.all[i]
		if c.cfg.Owns(o.Name) || o.KeeperOwned() || o.UsesReplicaGroup() && (o.OwnerNode != c.cfg.Node || c.cfg.Keeper) {
			continue
		}
		if slices.ContainsFunc(o.Members, func(m v1alpha1.Member) bool { return m.Node == c.cfg.Node && m.Disk == disk && !m.Lost }) {
			return false
		}
	}
	return true
}

// members returns the cached members of a volume. While the volume has a survivor, the survivor is
// the only member.
func (c *volumeCache) members(volume string) []v1alpha1.Member {
	o, ok := c.get(volume)
	if !ok {
		return nil
	}
	if m := o.Member(o.Survivor); m != nil {
		return []v1alpha1.Member{*m}
	}
	return o.Members
}

// wantedMembers returns the membership that the Volume object specifies, which the Raft leader
// works toward.
func (c *volumeCache) wantedMembers(volume string) []members.Member {
	var all []members.Member
	for _, m := range c.members(volume) {
		if id, err := diskdir.ParseID(m.Replica); err == nil {
			all = append(all, members.Member{ID: uint64(id), Role: m.Role, Filled: m.Filled, Witness: m.Witness, Node: m.Node})
		}
	}
	return all
}

// recordMembers writes the membership at an index of the leader's log to the Volume object, unless
// the object is already up to date.
func (c *volumeCache) recordMembers(ctx context.Context, volume string, index uint64, voters, learners []uint64) error {
	ctx, cancel := context.WithTimeout(ctx, volumeTimeout)
	defer cancel()
	_, err := c.modify(ctx, volume, func(o *v1alpha1.Volume) error {
		if !transition.Announce(o, index, names(voters), names(learners)) {
			return authority.ErrUnchanged
		}
		return nil
	})
	return err
}

func names(ids []uint64) []string {
	var list []string
	for _, id := range ids {
		list = append(list, diskdir.ID(id).String())
	}
	return list
}
