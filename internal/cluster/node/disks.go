package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/internal/cluster/node/internal/replicas"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/webhook/spec"
)

// diskName matches the name of a disk directory, and localName matches the directory of a volume of
// engine local. The optional suffix is the ID of the directory's disk.
var (
	diskName  = regexp.MustCompile(`^disk-(0|[1-9][0-9]{0,8})(-[0-9a-f]{8})?$`)
	localName = regexp.MustCompile(`^local-(0|[1-9][0-9]{0,8})(-[0-9a-f]{8})?$`)
)

// checkDisk validates a directory name that was read from a Volume object against the volume's
// engine.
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
	cfg      *Config
	metrics  *metrics
	data     *datadisk.Set
	replicas *replicas.Service // nil without Config.Cluster

	warnNoQuota sync.Once
	unlimited   atomic.Bool // a directory was handed out without a quota

	mu    sync.Mutex
	spare map[spareKey][]string // unassigned directories that can be reused
	made  map[string]bool       // <namespace>/<directory> created by this process and not yet assigned
}

// tenantDir opens DISK/<namespace>. If make is true, tenantDir creates the directory if needed.
func tenantDir(disk, namespace string, make bool) (*host.Dir, error) {
	root, err := host.Root(disk)
	if err != nil {
		return nil, fmt.Errorf("open the data directory (--root or --disk; check that the node's disk is mounted there): %w", err)
	}
	defer root.Close()
	if make {
		return root.Ensure(namespace, 0o700, 0, 0)
	}
	return root.Open(namespace)
}

// parentOf is tenantDir on the disk of the named disk directory. It returns the errors of
// datadisk.Set.Of.
func (dd *diskDirs) parentOf(namespace, name string, make bool) (*host.Dir, error) {
	disk, err := dd.data.Of(name)
	if err != nil {
		return nil, err
	}
	return tenantDir(disk.Path, namespace, make)
}

// unlink removes the keeper's link to a disk directory that has been deleted.
func (dd *diskDirs) unlink(namespace, name string) error {
	if health.DiskID(name) == "" {
		return nil
	}
	tenant, err := tenantDir(dd.cfg.Root, namespace, true)
	if err != nil {
		return err
	}
	defer tenant.Close()
	return tenant.RemoveAll(name)
}

func (dd *diskDirs) loads() map[string]datadisk.Load {
	if dd.replicas == nil {
		return nil
	}
	return dd.replicas.Loads()
}

// assigned records that a Volume now names the directory, so that the directory is never reused.
func (dd *diskDirs) assigned(namespace, name string) {
	dd.mu.Lock()
	defer dd.mu.Unlock()
	delete(dd.made, namespace+"/"+name)
}

// newDir durably creates the directory PREFIX<number> on a disk, using the lowest unused number.
func (dd *diskDirs) newDir(disk *datadisk.Disk, namespace, prefix string, uid int, mode uint32) (string, error) {
	tenant, err := tenantDir(disk.Path, namespace, true)
	if err != nil {
		return "", status.Error(codes.Internal, err.Error())
	}
	defer tenant.Close()
	// Skip every name that a Volume uses, even if the directory is missing after a disk
	// replacement.
	var named []string
	if dd.replicas != nil {
		named = dd.replicas.Named(namespace)
	}
	for i := 0; ; i++ {
		name := strings.TrimSuffix(prefix+strconv.Itoa(i)+"-"+disk.ID, "-")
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

// openDisks opens a pod's disk directories as the trees to mount for its sidecar. A directory that
// holds a replica must already exist.
func (dd *diskDirs) openDisks(id podID, a *admission) (trees []host.Tree, err error) {
	defer func() {
		if err != nil {
			closeTrees(trees)
		}
	}()
	for _, name := range a.disks() {
		d, err := dd.openDisk(id.Namespace, name, !a.replicaOn(name))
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

// openDisk opens a disk directory. Only if it is to be empty may it be created.
func (dd *diskDirs) openDisk(namespace, name string, empty bool) (*host.Dir, error) {
	tenant, err := dd.parentOf(namespace, name, true)
	if errors.Is(err, datadisk.ErrFailed) || errors.Is(err, datadisk.ErrNotListed) {
		return nil, refuse("DiskMissing", codes.FailedPrecondition, "%v; refusing to start with an empty directory", err)
	} else if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	defer tenant.Close()
	d, err := tenant.Open(name)
	if errors.Is(err, os.ErrNotExist) && empty {
		d, err = tenant.Ensure(name, 0o700, SidecarUID, SidecarUID)
	}
	if errors.Is(err, os.ErrNotExist) {
		err = refuse("DiskMissing", codes.FailedPrecondition, "disk directory %s is missing: the node's disk "+
			"is not mounted at %s, or was replaced; refusing to start with an empty directory",
			tenant.Path()+"/"+name, filepath.Dir(tenant.Path()))
	}
	return d, err
}

// subPaths returns the subPaths at which a sidecar in a user namespace mounts a disk directory.
// Other sidecars have none.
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

// replicaOn reports whether one of the pod's Volumes has a replica in the disk directory.
func (a *admission) replicaOn(disk string) bool {
	_, ok := a.find(func(v admitted) bool { return v.Disk == disk && v.Replica })
	return ok
}

// bytes returns the quota for a disk directory.
func (a *admission) bytes(disk string) (sum int64) {
	for _, v := range a.Volumes {
		if v.Disk == disk {
			sum += v.Size
		}
	}
	return withOverhead(sum)
}

// withOverhead returns the disk space that volumes of the given total size may need. It adds 25%
// for per-block seals, metadata and freed blocks awaiting hole punching, and 1 GiB for the journal.
func withOverhead(size int64) int64 { return size + size/4 + 1<<30 }

// diskHere returns the directory on this node that holds the Volume's replica or was chosen for it,
// or "" if there is none.
func (dd *diskDirs) diskHere(o *v1alpha1.VolumeObject) string {
	switch {
	case o == nil:
	case dd.replicas != nil:
		return dd.replicas.Disk(o)
	case len(o.Status.Members) > 0:
		return o.Status.Members[0].Disk
	case o.Status.AssignedNode == dd.cfg.Node:
		return o.Status.AssignedDisk
	}
	return ""
}

// limit sets a project quota on a directory, and reports whether it succeeded. Without project
// quotas, the volume's size still limits writes through the mount, but nothing limits a tenant that
// writes directly into its sidecar's disk directory.
func (dd *diskDirs) limit(id podID, d *host.Dir, name string, bytes int64) bool {
	err := host.Limit(d, host.ProjectID(id.Namespace+"/"+name), bytes)
	switch {
	case err == nil:
		return true
	case errors.Is(err, host.ErrNoQuota):
		dd.metrics.noQuota.Inc()
		dd.unlimited.Store(true)
		dd.warnNoQuota.Do(func() {
			dd.cfg.Logger.Warn("project quotas are unavailable, so disk directories have no size limit", "directory", d.Path(), "err", err)
		})
	default:
		dd.cfg.Logger.Error("cannot set the quota of a disk directory", "namespace", id.Namespace, "disk", name, "err", err)
	}
	return false
}
