package node

import (
	"path/filepath"

	"github.com/remora-storage/remora/internal/cluster/node/host"
)

// releaseSubPaths removes the kubelet's bind mounts of a volume's earlier file system.
//
// For each subPath and subPathExpr, the kubelet binds the directory at
// pods/UID/volume-subpaths/VOLUME/CONTAINER/INDEX, and reuses that mount whenever the container
// restarts. After the volume has been remounted, the kubelet fails on the dead bind mount and never
// starts the container again. Without the bind mount, it creates a new one.
func (n *node) releaseSubPaths(id podID, volume, target string) {
	pods := filepath.Join(n.cfg.KubeletDir, "pods")
	if n.cfg.privileged {
		pods = n.kubeletPods
	}
	if pods == "" {
		return
	}
	log := n.cfg.Logger.With("namespace", id.Namespace, "pod", id.Name, "volume", volume)
	detached, err := host.DetachStaleBinds(filepath.Join(pods, id.UID, "volume-subpaths", volume), target)
	if err != nil {
		log.Error("cannot remove stale subPath mounts; delete the pod if its containers do not start", "err", err)
	}
	if detached > 0 {
		log.Info("removed stale subPath mounts", "mounts", detached)
	}
}
