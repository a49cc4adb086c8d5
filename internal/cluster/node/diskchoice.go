package node

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/webhook/spec"
)

// disks lists the directory of each Volume of a slot, in the same order as the Volumes.
type disks []string

// chooseDisks picks a directory on this node for each Volume of a slot. Volumes that a sidecar
// serves share one disk directory if its disk suits them, and each volume of engine local gets its
// own. An existing directory is never given to a Volume that does not already name it, because it may
// hold other data, such as that of a deleted namespace with the same name.
func (ad *admitter) chooseDisks(ctx context.Context, namespace string, s *slot, want []spec.Volume) (disks, error) {
	dd, chosen := ad.disks, make(disks, len(want))
	for i, o := range s.objects {
		if !s.isRemote(i) {
			chosen[i] = dd.diskHere(o)
		}
	}
	added := map[string]int64{} // bytes by directory, which the node's records do not show yet
	for i, o := range s.objects {
		if chosen[i] != "" || s.isRemote(i) {
			continue
		}
		r, err := ad.diskRequest(ctx, namespace, o, want[i])
		for _, dir := range chosen {
			together := r
			together.Bytes = health.AddSizes(r.Bytes, added[dir])
			if err == nil && !isLocal(want[i]) && diskName.MatchString(dir) && dd.data.Check(dir, together, dd.loads()) == nil {
				chosen[i] = dir
			}
		}
		if chosen[i] == "" && err == nil {
			chosen[i], err = dd.freshDir(r, isLocal(want[i]))
		}
		if err != nil {
			dd.returnUnassigned(namespace, want, chosen)
			return nil, ad.explainNoDisk(want[i], err)
		}
		added[chosen[i]] = health.AddSizes(added[chosen[i]], r.Bytes)
	}
	return chosen, nil
}

// diskRequest describes the replica that a pod needs on this node. Only a new volume is subject to
// the overcommit ratio, because an existing one must be able to fail over. o is nil for a new Volume.
func (ad *admitter) diskRequest(ctx context.Context, namespace string, o *v1alpha1.VolumeObject, v spec.Volume,
) (datadisk.Request, error) {
	r := datadisk.Request{Tenant: namespace, Bytes: volume.OnDisk(v.Size, v.EvictAbove)}
	if o != nil && o.Status.Phase != v1alpha1.VolumePending {
		r.Tags = o.Status.DiskTags
		return r, nil
	}
	class, err := ad.class(ctx, v.Class)
	r.Tags, r.Optional = class.DiskTags, true
	return r, err
}

func (ad *admitter) explainNoDisk(v spec.Volume, err error) error {
	if !errors.Is(err, datadisk.ErrNoDisk) {
		return err
	}
	return refuse("NoSuitableDisk", codes.ResourceExhausted, "volume %q of %s and class %s, on node %s: %v; fix: run the "+
		"pod on another node, request less, correct the class's diskTags or the node's disks, give the class "+
		"locality: preferred, or raise the Helm value overcommit",
		v.Name, v1alpha1.FormatSize(v.Size), v.Class, ad.cfg.Node, err)
}

// spareKey identifies the namespace, engine and disk for which a spare directory can be reused.
type spareKey struct {
	namespace, disk string
	local           bool
}

// freshDir returns a directory that no Volume has ever named.
func (dd *diskDirs) freshDir(r datadisk.Request, local bool) (string, error) {
	disk, err := dd.data.Choose(r, dd.loads())
	if err != nil {
		return "", err
	}
	key := spareKey{r.Tenant, disk.ID, local}
	dd.mu.Lock()
	if spare := dd.spare[key]; len(spare) > 0 {
		dd.spare[key] = spare[1:]
		dd.mu.Unlock()
		return spare[0], nil
	}
	dd.mu.Unlock()
	if local {
		return dd.newDir(disk, r.Tenant, "local-", 0, 0o777) // same permissions as an emptyDir
	}
	return dd.newDir(disk, r.Tenant, "disk-", SidecarUID, 0o700)
}

// returnUnassigned keeps newly created directories for reuse. The caller must be certain that no
// Volume names them.
func (dd *diskDirs) returnUnassigned(namespace string, want []spec.Volume, chosen disks) {
	dd.mu.Lock()
	defer dd.mu.Unlock()
	for i, name := range chosen {
		key := spareKey{namespace, health.DiskID(name), isLocal(want[i])}
		if name != "" && !slices.Contains(dd.spare[key], name) && dd.made[namespace+"/"+name] {
			dd.spare[key] = append(dd.spare[key], name)
		}
	}
}
