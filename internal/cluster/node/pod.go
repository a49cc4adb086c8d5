package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// socketName is the pod's socket in its run directory.
const socketName = "node.sock"

// These constants rate-limit a sidecar's requests, so that a tenant cannot overload the API server.
// A sidecar makes about ten requests at startup.
const (
	podAPIRate  = 10 // requests per second
	podAPIBurst = 50
)

// pod is a pod with at least one published volume, or one that is being published.
type pod struct {
	id        podID
	admission atomic.Pointer[admission]
	replaces  atomic.Pointer[string] // UID of the pod whose failover this pod completes
	losing    sync.Once              // see loseDevice

	mu     sync.Mutex
	mounts map[string]*mounted // by the volume's name in the pod spec
	disks  string              // target path of the volume of kind disks; empty if unpublished
	server *holder.Server      // nil until the pod's socket is served
	stop   context.CancelFunc
	served sync.WaitGroup
	gone   bool // the pod was removed from the podTable

	live       sync.Mutex
	serving    map[string]*serving // same keys as mounts
	shares     map[string]share    // by name in the pod spec; changed only while mu is also held
	locals     map[string]string   // target paths of volumes of kind local; keys and locking as for shares
	asking     bool                // pollTermination is running
	ending     bool                // the pod is terminating
	ended      bool                // all of the pod's containers have exited
	settling   bool                // writeBackUnserved is running in the background
	noHeir     bool                // no guest can take over the remaining mounts
	dirty      bool                // serving has changes that are not in the state file yet
	deviceLost bool                // see loseDevice
	remounts   remounts
	// readmitted is when the pod was last added to the clients of a shared volume that had lost it.
	readmitted time.Time
}

// mounted is a FUSE mount of a pod.
type mounted struct {
	target string
	name   string // name of the Volume object
	mount  *holder.Mount
}

// serving tracks whether a sidecar serves a mount.
type serving struct {
	mount   *holder.Mount
	name    string
	served  bool      // a sidecar has served the mount, so applications may be blocked on it
	now     bool      // a sidecar is serving the mount now
	since   time.Time // when a sidecar last started or stopped serving
	aborted bool      // the connection was aborted, and no sidecar has a new one yet
	settled bool      // writeBackUnserved has dealt with the mount
}

func newPod(id podID) *pod {
	return &pod{id: id, mounts: map[string]*mounted{}, locals: map[string]string{}, serving: map[string]*serving{},
		shares: map[string]share{}}
}

// empty reports whether the pod has no published volumes. The caller holds p.mu.
func (p *pod) empty() bool { return len(p.mounts)+len(p.locals)+len(p.shares) == 0 && p.disks == "" }

// release unlocks a pod. If the pod has no published volumes, release also stops its socket and
// removes it from the table.
func (n *node) release(p *pod) {
	defer p.mu.Unlock()
	if p.gone || !p.empty() {
		return
	}
	if p.stop != nil {
		p.stop()
		p.served.Wait()
	}
	if err := n.removeState(p.id.UID); err != nil {
		n.cfg.Logger.Warn("cannot remove the state files of a pod", "pod", p.id.Name, "err", err)
	}
	p.gone = true
	if n.replicas != nil {
		defer n.replicas.Reassign()
	}
	n.pods.remove(p.id.UID)
	wake(n.podRemoved)
}

// runDir returns the host directory that the pod sees as run/.
func (n *node) runDir(uid string) string { return filepath.Join(n.cfg.podDir(uid), "run") }

// serve starts serving the pod's socket, unless it is already served. The caller holds p.mu.
func (n *node) serve(p *pod) error {
	if p.server != nil {
		return nil
	}
	dir := n.runDir(p.id.UID)
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return err
	}
	socket := filepath.Join(dir, socketName)
	l, err := holder.Listen(socket)
	if err != nil {
		return err
	}
	user := p.admission.Load().user()
	if err := os.Lchown(socket, user, user); err != nil {
		return errors.Join(err, l.Close())
	}
	d := n.handlerFor(p)
	limit := rate.NewLimiter(podAPIRate, max(podAPIBurst, 10*len(p.replicationPod().Volumes)))
	// Requests that never reach the API server have a higher rate limit.
	local := rate.NewLimiter(20*podAPIRate, 20*podAPIBurst)
	server := holder.NewServer(holder.Config{
		Log:         n.cfg.Logger.With("namespace", p.id.Namespace, "pod", p.id.Name),
		Notify:      func(e holder.Event) { n.notify(p, e) },
		LockTable:   "/host/locks", // the DaemonSet mounts the node's /proc/locks there
		Ending:      func(ctx context.Context) bool { return limit.Allow() && !n.pods.hasGuests(p) && n.podIsDone(ctx, p) },
		AwaitGuests: func(ctx context.Context, volume string) bool { return n.awaitLeavingGuests(ctx, p, volume, limit) },
		DiskSize:    func(volume string) int64 { return n.diskSize(p, volume) },
		DiskFailed:  func(volume string, err *block.Error) { n.diskFailed(p, volume, err) },
		Other: func(ctx context.Context, op string, line []byte) (any, error) {
			n.metrics.asked.WithLabelValues(knownOp(op)).Inc()
			limit := limit
			if n.replicas != nil && !mayReachAPIServer(podsocket.Op(op)) {
				limit = local
			}
			if err := limit.Wait(ctx); err != nil {
				return nil, err
			}
			return podsocket.Dispatch(ctx, d, op, line)
		},
	})
	// Add the mounts before serving. A sidecar that offers a descriptor for an unknown mount is
	// rejected permanently.
	for volume, m := range p.mounts {
		server.Add(volume, m.mount)
	}
	ctx, cancel := context.WithCancel(n.ctx)
	p.server, p.stop = server, cancel
	p.served.Go(func() {
		if err := server.Serve(ctx, l); err != nil {
			n.cfg.Logger.Error("cannot serve the sidecar socket of a pod", "namespace", p.id.Namespace, "pod", p.id.Name, "err", err)
		}
	})
	return nil
}

// add registers a mount with the pod. The caller holds p.mu.
func (p *pod) add(volume string, m *mounted, served bool) {
	p.mounts[volume] = m
	p.live.Lock()
	p.serving[volume] = &serving{mount: m.mount, name: m.name, served: served, since: time.Now()}
	p.live.Unlock()
	if p.server != nil {
		p.server.Add(volume, m.mount)
	}
}

// remove unregisters and closes a mount. The caller holds p.mu.
func (p *pod) remove(volume string) error {
	if p.mounts[volume] == nil {
		return nil
	}
	return p.withdraw(volume).mount.Close()
}

// withdraw unregisters a mount and leaves it open. The caller holds p.mu.
func (p *pod) withdraw(volume string) *mounted {
	m := p.mounts[volume]
	if p.server != nil {
		p.server.Remove(volume)
	}
	p.live.Lock()
	delete(p.serving, volume)
	p.live.Unlock()
	delete(p.mounts, volume)
	return m
}

// fence aborts other pods' mounts of a Volume that now belongs to p. A force-deleted pod may keep
// running for a while, and its sidecar would keep the disk directory locked.
func (n *node) fence(p *pod, name string) {
	for _, other := range n.pods.allPods() {
		if other != p && other.id.Namespace == p.id.Namespace {
			n.fencePod(other, name, p.id)
		}
	}
}

func (n *node) fencePod(other *pod, name string, by podID) {
	if v, _ := other.admission.Load().byName(name); v.Claim.Guest || v.diskless() {
		return // the mount is being handed over, or the volume has no owner
	}
	other.live.Lock()
	for volume, s := range other.serving {
		if s.name != name || s.aborted {
			continue
		}
		s.aborted = true
		if err := s.mount.Abort(); err != nil {
			n.cfg.Logger.Error("cannot abort a mount", "volume", s.name, "err", err)
		}
		n.cfg.Logger.Warn("fenced a pod whose volume has a new owner",
			"namespace", by.Namespace, "pod", other.id.Name, "uid", other.id.UID, "volume", name, "by", by.UID)
		n.events.podEvent(other.id, true, "VolumeFenced", fmt.Sprintf("volume %s (Volume %s) now belongs to pod "+
			"%s (%s), so this pod's mount was aborted", volume, name, by.Name, by.UID))
	}
	other.live.Unlock()
}

// notify handles the holder's notifications about a pod's sidecar.
func (n *node) notify(p *pod, e holder.Event) {
	// Do this on every attach, not only after a remount, because the plugin may crash between the
	// two.
	if e.Kind == holder.Attached {
		v, _ := p.admission.Load().byVolume(e.Volume)
		n.releaseSubPaths(p.id, cmp.Or(v.Claim.PV, e.Volume), e.Target)
	}
	p.live.Lock()
	defer p.live.Unlock()
	s := p.serving[e.Volume]
	if s == nil {
		return
	}
	log := n.cfg.Logger.With("namespace", p.id.Namespace, "pod", p.id.Name, "volume", s.name)
	switch e.Kind {
	case holder.Attached:
	case holder.Serving:
		if s.served {
			n.metrics.pause.Observe(time.Since(s.since).Seconds())
		}
		p.dirty = p.dirty || !s.served
		s.served, s.now, s.since, s.aborted, s.settled = true, true, time.Now(), false, false
		log.Info("sidecar is serving the volume")
	case holder.Gone:
		if s.now {
			s.now, s.since = false, time.Now()
			log.Warn("sidecar exited; application I/O blocks until it restarts", "budget", n.cfg.HangBudget)
			wake(n.sidecarExited)
		}
	case holder.Remade:
		if !s.served {
			return
		}
		n.metrics.remade.Inc()
		s.served, s.since = false, time.Now() // no application is blocked on the new mount
		n.noteRemount(p, e.Volume, s.name)
	}
}

// wake signals a channel with a buffer of one, without blocking.
func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
