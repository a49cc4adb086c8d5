package node

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/internal/cluster/node/internal/keepersocket"
	"github.com/remora-storage/remora/internal/cluster/node/internal/replicas"
	"github.com/remora-storage/remora/sidecar/podsocket"
)

// Cluster holds the settings that the plugin needs for volumes with replicas on several nodes.
type Cluster struct {
	API       replicas.API
	Namespace string // the namespace in which Remora is installed
	Pod       string // name of the plugin's pod
	Address   string // HOST:PORT at which the controller fetches the node's report
	// CacheDir is a directory in memory that outlives the process. It caches volume keys and the settings of
	// buckets, for use while the API server or the key service is unavailable.
	CacheDir string
	// BackgroundRate is the bytes per second for all rebuilds, scrubs and uploads on the node. Zero
	// means no limit.
	BackgroundRate int64
	// SyncTarget is the sync latency above which a disk is saturated, so that its tenants get fair
	// shares. Zero turns fair shares off.
	SyncTarget time.Duration
	// MinShare is the bytes per second below which fair shares slow no tenant. Zero means 16 MiB.
	MinShare int64
}

// openReplicas sets up replication. It leaves n.replicas nil if every volume has one replica, which is
// the case in privileged mode and with older manifests.
func (n *node) openReplicas() (err error) {
	c := n.cfg.Cluster
	if c == nil {
		return nil
	}
	keys := cachedKeys{n.cfg.Keys, c.CacheDir}
	n.cfg.Keys = keys
	n.replicas, err = replicas.Open(replicas.Config{
		Node: n.cfg.Node, Root: n.cfg.Root, Namespace: c.Namespace, Pod: c.Pod, Address: c.Address, API: c.API,
		Pods: podsOf{n}, Readmit: n.readmitClient, Continue: n.continueRemotely, LostDevices: n.pods.lostDevices,
		Disks: disksOf{n}, Key: n.key, Event: n.events.enqueue, Logger: n.cfg.Logger,
		CachedKey: keys.cached, Secrets: n.cfg.secrets, CacheDir: c.CacheDir,
		Read: n.cfg.API.Read, Trace: n.spans,
		KeepFree: n.space.keepFree, DataDisks: n.disks.data, Budgets: n.cfg.Budgets,
		KeyService:     n.cfg.Confinement != nil && n.cfg.Confinement.KeyService.Address != "",
		BackgroundRate: c.BackgroundRate, SyncTarget: c.SyncTarget, MinShare: c.MinShare,
		Saturated: func(path string) { n.metrics.saturated.WithLabelValues(path).Inc() }})
	n.disks.replicas, n.admitter.replicas = n.replicas, n.replicas
	return err
}

// handlerFor returns the handler for the requests of a pod's sidecar.
func (n *node) handlerFor(p *pod) podsocket.Handler {
	direct := &podAPI{n: n, p: p}
	if n.replicas == nil {
		return direct
	}
	n.replicas.Reassign()
	return n.replicas.PodHandler(p.replicationPod(), direct.Pod)
}

func (p *pod) replicationPod() replicas.Pod {
	replicationPod := replicas.Pod{Namespace: p.id.Namespace, Name: p.id.Name, UID: p.id.UID, Volumes: map[string]replicas.PodVolume{},
		Sources: map[string]string{}}
	if a := p.admission.Load(); a != nil {
		for _, v := range a.Volumes {
			if replicationPod.HasSidecar = replicationPod.HasSidecar || !v.Local; v.readOnly() {
				replicationPod.Sources[v.Name] = v.Claim.Source
				continue
			} else if v.shared() {
				replicationPod.Shared = append(replicationPod.Shared, v.Name)
				continue
			}
			replicationPod.Volumes[v.Name] = replicas.PodVolume{Disk: v.Disk, Size: v.Size, Guest: v.Claim.Guest,
				StartsEmpty: v.StartsEmpty, Remote: v.Remote, Files: !v.Block, DeclinedSize: v.DeclinedSize}
		}
	}
	return replicationPod
}

// podsOf implements replicas.Pods.
type podsOf struct{ *node }

func (n podsOf) Admitted() (all []replicas.Pod) {
	for _, p := range n.pods.allPods() {
		all = append(all, p.replicationPod())
	}
	return all
}

func (n podsOf) Fence(uid string, by *v1alpha1.VolumeObject) {
	if p := n.pods.get(uid); p != nil {
		n.fencePod(p, by.Name, podID{by.Namespace, by.Status.OwnerPod, by.Status.OwnerUID})
	}
}

// disksOf implements replicas.Disks.
type disksOf struct{ *node }

func (n disksOf) Create(r datadisk.Request) (string, error) {
	name, err := n.disks.freshDir(r, false)
	n.disks.assigned(r.Tenant, name)
	return name, err
}

// inTenant validates the name of a disk directory, and calls do with its parent, the tenant's
// directory.
func (n disksOf) inTenant(d replicas.Dir, do func(tenant *host.Dir) error) error {
	if !diskName.MatchString(d.Name) && !localName.MatchString(d.Name) {
		return fmt.Errorf("invalid disk directory name %q", d.Name)
	}
	tenant, err := n.disks.parentOf(d.Namespace, d.Name, true)
	if err != nil {
		return err
	}
	defer tenant.Close()
	return do(tenant)
}

func (n disksOf) Replicas(d replicas.Dir) (ids []string, _ error) {
	if localName.MatchString(d.Name) {
		return nil, nil
	}
	err := n.inTenant(d, func(tenant *host.Dir) (err error) {
		ids, err = tenant.Names(d.Name + "/replicas")
		return err
	})
	if errors.Is(err, datadisk.ErrNotListed) {
		return nil, nil
	}
	return slices.DeleteFunc(ids, func(name string) bool { return !replicaID.MatchString(name) }), err
}

func (n disksOf) Files(d replicas.Dir, replica string) (names []string, _ error) {
	err := n.inTenant(d, func(tenant *host.Dir) (err error) {
		names, err = tenant.Names(d.Name + "/replicas/" + replica)
		return err
	})
	return names, err
}

func (n disksOf) HandToKeeper(d replicas.Dir, bytes int64) error {
	return n.inTenant(d, func(tenant *host.Dir) error {
		dir, err := tenant.Ensure(d.Name, 0o700, SidecarUID, SidecarUID)
		if err != nil {
			return err
		}
		defer dir.Close()
		n.disks.limit(podID{Namespace: d.Namespace}, dir, d.Name, withOverhead(bytes))
		return errors.Join(tenant.GrantGroup(keepersocket.GID), tenant.Sync(), chownUnlocked(dir, SidecarUID),
			n.linkForKeeper(d.Namespace, filepath.Join(tenant.Path(), d.Name)))
	})
}

// linkForKeeper makes a disk directory on any disk appear in ROOT/<namespace>, where the tenant's
// keeper process looks for it. That process can only access the tenant's directories that exist when
// it starts, so they are created on all disks.
func (n disksOf) linkForKeeper(namespace, path string) error {
	for _, disk := range n.disks.data.All() {
		if disk.Fault() != "" && disk.ID != "" {
			continue
		}
		tenant, err := tenantDir(disk.Path, namespace, true)
		if err == nil {
			if err = tenant.GrantGroup(keepersocket.GID); disk.ID == "" && filepath.Dir(path) != tenant.Path() {
				err = errors.Join(err, tenant.Link(filepath.Base(path), path))
			}
			tenant.Close()
		}
		if err != nil && disk.ID == "" { // the probe reports any other disk
			return err
		}
	}
	return nil
}

func (n disksOf) Limit(d replicas.Dir, bytes int64) error {
	return n.inTenant(d, func(tenant *host.Dir) error {
		dir, err := tenant.Open(d.Name)
		if err != nil {
			return err
		}
		defer dir.Close()
		n.disks.limit(podID{Namespace: d.Namespace}, dir, d.Name, withOverhead(bytes))
		return nil
	})
}

func (n disksOf) Remove(d replicas.Dir) error {
	err := n.inTenant(d, func(tenant *host.Dir) error {
		if tenant.Locked(d.Name + "/" + lockFile) {
			return fmt.Errorf("delete %s/%s: %w", tenant.Path(), d.Name, errServed)
		}
		n.cfg.Logger.Info("deleting a disk directory", "namespace", d.Namespace, "disk", d.Name)
		return errors.Join(tenant.RemoveAll(d.Name), tenant.Sync())
	})
	if err != nil && !errors.Is(err, datadisk.ErrNotListed) {
		return err
	}
	return n.disks.unlink(d.Namespace, d.Name)
}

// lockFile is the file in a disk directory that the serving process keeps locked.
const lockFile = "lock"

var errServed = errors.New("the disk directory is still locked by a sidecar or keeper")

// chownUnlocked changes the owner of a disk directory. It fails if the previous sidecar or keeper
// still holds the directory's lock.
func chownUnlocked(d *host.Dir, uid int) error {
	if !d.OwnedBy(uid) && d.Locked(lockFile) {
		return fmt.Errorf("change the owner of %s to user %d: %w", d.Path(), uid, errServed)
	}
	return d.ChownAll(uid)
}
