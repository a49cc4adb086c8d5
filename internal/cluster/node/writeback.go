package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// Unmounting a block volume writes its dirty pages back through the sidecar, and blocks in the
// kernel for as long as the FUSE connection is open and unserved. The plugin therefore ends such a
// mount in two steps: a helper process writes back for as long as the disk makes progress, and only
// after the connection has been aborted does the plugin itself detach anything.

// writeBack flushes and unmounts a block volume that is about to be closed. It stops when the
// disk stalls for limit.
func writeBack(ctx context.Context, m *holder.Mount, limit time.Duration) error {
	if !m.Block() {
		return nil
	}
	ctx, stop := m.UntilStalled(ctx, limit)
	defer stop()
	// ErrBusy means that all data was written, and only the unmount failed.
	if err := m.Unmount(ctx); !errors.Is(err, holder.ErrBusy) {
		return err
	}
	return nil
}

// reportLoss reports a failed write-back of a pod's volume. It does nothing if err is nil.
func (n *node) reportLoss(p *pod, volume string, err error) {
	if err == nil {
		return
	}
	n.metrics.failedWriteBacks.Inc()
	n.cfg.Logger.Warn(writeBackFailed, "namespace", p.id.Namespace, "pod", p.id.Name, "volume", volume, "err", err)
	n.events.podEvent(p.id, true, "WriteBackFailed", fmt.Sprintf("volume %s was closed before its dirty pages were written back: %v. "+
		"Synced data is intact, and other data may be lost", volume, err))
}

const writeBackFailed = "cannot write a volume back; data that was not synced is lost"

// endMount removes a pod's mount, after a write-back. The caller holds p.mu.
func (n *node) endMount(p *pod, volume string) error {
	if p.mounts[volume].mount.Block() {
		n.writeBackUnserved(p, false)
	}
	p.live.Lock()
	s := p.serving[volume]
	served := s != nil && s.now && !s.settled
	p.live.Unlock()
	if served {
		n.reportLoss(p, volume, writeBack(context.Background(), s.mount, n.cfg.EndBudget))
	}
	if s != nil && s.mount.Raw() {
		n.loseShares(s.mount)
	}
	return p.remove(volume)
}

// detachAbandoned removes all mounts at and below dir, whose holder is gone. A sidecar may still
// have their connections open, with or without serving them.
func detachAbandoned(dir string, limit time.Duration, log *slog.Logger) error {
	mounts, err := host.MountsBelow(dir)
	if err != nil {
		return err
	}
	for _, found := range mounts {
		target, isDisk := block.TargetOf(found.Path)
		if strings.HasPrefix(found.Type, "fuseblk.") { // its last unmount waits for the sidecar too
			target = found.Path
		} else if !isDisk {
			continue
		}
		m, err := holder.Adopt(target, holder.MountOptions{Log: log})
		if errors.Is(err, holder.ErrNotMounted) || errors.Is(err, os.ErrNotExist) {
			continue
		} else if err != nil {
			return err
		}
		if err := writeBack(context.Background(), m, limit); err != nil {
			log.Warn(writeBackFailed, "mount", m.Target(), "err", err)
		}
		if err := m.Close(); err != nil {
			return err
		}
	}
	return host.Detach(dir)
}

// drainDisks lets running disk operations finish before the plugin exits, and aborts the mounts on
// which they are stuck: see block.Disk.Drain.
func (n *node) drainDisks() {
	var all sync.WaitGroup
	defer all.Wait()
	for _, p := range n.pods.allPods() {
		p.live.Lock()
		for volume, s := range p.serving {
			served := s.now
			all.Go(func() {
				if err := s.mount.DrainDisk(served, n.cfg.EndBudget); err != nil {
					n.abortStalled(p, volume, s, err)
				}
			})
		}
		p.live.Unlock()
	}
}

func (n *node) abortStalled(p *pod, volume string, s *serving, stalled error) {
	p.live.Lock()
	s.aborted = true
	p.live.Unlock()
	n.metrics.aborted.Inc()
	n.cfg.Logger.Warn("aborting a mount whose disk operation blocks the plugin's shutdown",
		"namespace", p.id.Namespace, "pod", p.id.Name, "volume", s.name, "err", stalled)
	if err := s.mount.Abort(); err != nil {
		n.cfg.Logger.Error("cannot abort a mount", "volume", s.name, "err", err)
	}
	ctx, cancel := context.WithTimeout(n.ctx, time.Second)
	defer cancel()
	n.events.podWarningSync(ctx, p.id, "VolumeAborted", "volume "+volume+" (Volume "+s.name+") was aborted because its disk "+
		"stopped responding while the node plugin was shutting down. Synced data is intact; "+
		"restart the containers that use the volume")
}
