package node

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/node/copies"
	"github.com/remora-storage/remora/cluster/node/host"
	"github.com/remora-storage/remora/webhook/spec"
)

// diskName is what a disk directory is called; localName one of engine local.
var (
	diskName  = regexp.MustCompile(`^disk-(0|[1-9][0-9]{0,8})$`)
	localName = regexp.MustCompile(`^local-(0|[1-9][0-9]{0,8})$`)
)

// checkDisk refuses a name that somebody wrote into a Volume object and that is no directory of its kind.
func checkDisk(v spec.Volume, name string) error {
	pattern := diskName
	if isLocal(v) {
		pattern = localName
	}
	if !pattern.MatchString(name) {
		return fmt.Errorf("invalid disk directory name %q for engine %s", name, v.Engine)
	}
	return nil
}

// diskDirs allocates and opens the node's disk directories, and sets their quotas.
type diskDirs struct {
	cfg     *Config
	metrics *metrics
	copies  *copies.Service // nil without Config.Cluster

	warnNoQuota sync.Once
	unlimited   atomic.Bool // a directory was handed out without a quota

	mu    sync.Mutex
	spare map[spareKey][]string // unassigned directories that can be reused
	made  map[string]bool       // <namespace>/<directory> created by this process and not yet assigned
}

// tenantDir opens ROOT/<namespace>, and makes it if make says so.
func (dd *diskDirs) tenantDir(namespace string, make bool) (*host.Dir, error) {
	root, err := host.Root(dd.cfg.Root)
	if err != nil {
		return nil, fmt.Errorf("open the data directory (--root; check that the node's disk is mounted there): %w", err)
	}
	defer root.Close()
	if make {
		return root.Ensure(namespace, 0o700, 0, 0)
	}
	return root.Open(namespace)
}

// disks are the directories of the Volumes of a slot, in their order.
type disks []string

// chooseDisks is where Volumes of a slot that have no directory here get one: a sidecar's together, with those that have one; each of
// engine local alone. A directory that is there is never taken for a Volume that does not name it: it is somebody's, perhaps of a namespace
// of the same name that is gone.
func (dd *diskDirs) chooseDisks(namespace string, s *slot, want []spec.Volume) (disks, error) {
	chosen := make(disks, len(want))
	shared := ""
	for i, o := range s.objects {
		if chosen[i] = dd.diskHere(o); chosen[i] != "" && !isLocal(want[i]) {
			shared = chosen[i]
		}
	}
	for i := range s.objects {
		if chosen[i] != "" {
			continue
		}
		if !isLocal(want[i]) && shared != "" {
			chosen[i] = shared
			continue
		}
		name, err := dd.freshDir(namespace, isLocal(want[i]))
		if err != nil {
			dd.returnUnassigned(namespace, want, chosen)
			return nil, err
		}
		if chosen[i] = name; !isLocal(want[i]) {
			shared = name
		}
	}
	return chosen, nil
}

// freshDir returns a directory that no Volume has ever named.
func (dd *diskDirs) freshDir(namespace string, local bool) (string, error) {
	key := spareKey{namespace, local}
	dd.mu.Lock()
	if spare := dd.spare[key]; len(spare) > 0 {
		dd.spare[key] = spare[1:]
		dd.mu.Unlock()
		return spare[0], nil
	}
	dd.mu.Unlock()
	if local {
		return dd.newDir(namespace, "local-", 0, 0o777) // as an emptyDir
	}
	return dd.newDir(namespace, "disk-", SidecarUID, 0o700)
}

// spareKey is what a spare directory is good for.
type spareKey struct {
	namespace string
	local     bool
}

// assigned says that a Volume names the directory now.
func (dd *diskDirs) assigned(namespace, name string) {
	dd.mu.Lock()
	defer dd.mu.Unlock()
	delete(dd.made, namespace+"/"+name)
}

// giveBack keeps directories that were made for Volumes, and surely assigned to none, for the next ones.
func (dd *diskDirs) returnUnassigned(namespace string, want []spec.Volume, chosen disks) {
	dd.mu.Lock()
	defer dd.mu.Unlock()
	for i, name := range chosen {
		if key := (spareKey{namespace, isLocal(want[i])}); name != "" && !slices.Contains(dd.spare[key], name) && dd.made[namespace+"/"+name] {
			dd.spare[key] = append(dd.spare[key], name)
		}
	}
}

// newDir makes the first PREFIX<number> that is not there, durable when it returns.
func (dd *diskDirs) newDir(namespace, prefix string, uid int, mode uint32) (string, error) {
	tenant, err := dd.tenantDir(namespace, true)
	if err != nil {
		return "", status.Error(codes.Internal, err.Error())
	}
	defer tenant.Close()
	var named []string // also those that a replaced disk has no more
	if dd.copies != nil {
		named = dd.copies.Named(namespace)
	}
	for i := 0; ; i++ {
		name := prefix + strconv.Itoa(i)
		if slices.Contains(named, name) {
			continue
		}
		d, err := tenant.Make(name, mode, uid, uid)
		if errors.Is(err, os.ErrExist) {
			continue
		}
		if err == nil {
			err = errors.Join(d.Close(), tenant.Sync())
		}
		if err != nil {
			return "", status.Error(codes.Internal, err.Error())
		}
		dd.mu.Lock()
		dd.made[namespace+"/"+name] = true
		dd.mu.Unlock()
		return name, nil
	}
}

// openDisks opens the disk directories of an admission as the trees that the sidecar sees. One that holds a replica must be there.
func (dd *diskDirs) openDisks(id podID, a *admission) (trees []host.Tree, err error) {
	defer func() {
		if err != nil {
			closeTrees(trees)
		}
	}()
	tenant, err := dd.tenantDir(id.Namespace, true)
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	defer tenant.Close()
	for _, name := range a.disks() {
		d, err := tenant.Open(name)
		if errors.Is(err, os.ErrNotExist) && !a.replicaOn(name) {
			d, err = tenant.Ensure(name, 0o700, SidecarUID, SidecarUID)
		}
		if errors.Is(err, os.ErrNotExist) {
			err = refuse("DiskMissing", codes.FailedPrecondition, "disk directory %s is missing: the node's disk "+
				"is not mounted at %s, or was replaced; refusing to start with an empty directory",
				tenant.Path()+"/"+name, dd.cfg.Root)
		}
		if err != nil {
			return trees, err
		}
		trees = append(trees, host.Tree{Name: name, At: a.subPaths(name), Dir: d,
			Flags: host.NoSUID | host.NoDev | host.NoExec})
		if err := chownUnlocked(d, a.user()); err != nil {
			return trees, status.Error(codes.Internal, err.Error())
		}
		dd.limit(id, d, name, a.bytes(name))
	}
	return trees, nil
}

// subPaths are where a sidecar in a user namespace mounts a disk directory; none for other sidecars.
func (a *admission) subPaths(disk string) (names []string) {
	for _, v := range a.Volumes {
		if a.UserNamespace && v.Disk == disk {
			names = append(names, spec.DiskSubPath(v.Volume))
		}
	}
	return names
}

func closeTrees(trees []host.Tree) {
	for _, t := range trees {
		t.Dir.Close()
	}
}

// replicaOn tells whether a Volume has a replica in the directory.
func (a *admission) replicaOn(disk string) bool {
	_, ok := a.find(func(v admitted) bool { return v.Disk == disk && v.Replica })
	return ok
}

// bytes is what a disk directory may hold.
func (a *admission) bytes(disk string) (sum int64) {
	for _, v := range a.Volumes {
		if v.Disk == disk {
			sum += v.Size
		}
	}
	return withOverhead(sum)
}

// withOverhead adds to the size of volumes a quarter for seals, metadata and what waits to be punched, and the
// journal.
func withOverhead(size int64) int64 { return size + size/4 + 1<<30 }

// diskHere is the directory on this node that has a Volume's replica, or was chosen for it; "" if there is none.
func (dd *diskDirs) diskHere(o *v1alpha1.VolumeObject) string {
	switch {
	case o == nil:
	case dd.copies != nil:
		return dd.copies.Disk(o)
	case len(o.Status.Members) > 0:
		return o.Status.Members[0].Disk
	case o.Status.AssignedNode == dd.cfg.Node:
		return o.Status.AssignedDisk
	}
	return ""
}

// limit sets a project quota where the file system has them. Where not, a volume's own size still bounds what its pod can write through
// it, and nothing bounds a tenant that writes into its sidecar's directory by hand.
func (dd *diskDirs) limit(id podID, d *host.Dir, name string, bytes int64) bool {
	err := host.Limit(d, host.ProjectID(id.Namespace+"/"+name), bytes)
	switch {
	case err == nil:
		return true
	case errors.Is(err, host.ErrNoQuota):
		dd.metrics.noQuota.Inc()
		dd.unlimited.Store(true)
		dd.warnNoQuota.Do(func() {
			dd.cfg.Logger.Warn("project quotas are unavailable, so disk directories have no size limit", "root", dd.cfg.Root, "err", err)
		})
	default:
		dd.cfg.Logger.Error("cannot set the quota of a disk directory", "namespace", id.Namespace, "disk", name, "err", err)
	}
	return false
}
