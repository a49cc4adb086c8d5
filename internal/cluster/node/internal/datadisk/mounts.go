package datadisk

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"

	"github.com/remora-storage/remora/volume/health"
)

// checkMounts finds the listed disks that are not file systems of their own. Without its disk, a
// mount point is an ordinary directory, and replicas there would fill the node's root file system.
func (s *Set) checkMounts() {
	if len(s.disks) == 1 {
		return
	}
	devices := s.cfg.devices
	if devices == nil {
		devices = mountedDevices
	}
	deviceOf, err := devices()
	if err != nil {
		s.cfg.Logger.Error("cannot read the mount table", "err", err)
		deviceOf = func(string) string { return "" }
	}
	taken := map[string]health.DiskFault{deviceOf(s.cfg.Root): health.DiskUnmounted}
	if s.disks[0].listed {
		taken[deviceOf(s.cfg.Root)] = health.DiskDuplicate
	}
	taken[deviceOf(s.cfg.KubeletDir)], taken[""] = health.DiskUnmounted, health.DiskUnmounted
	for _, d := range s.disks[1:] {
		device := deviceOf(d.Path)
		d.mu.Lock()
		if d.mount = taken[device]; d.mount == "" {
			taken[device] = health.DiskDuplicate
		}
		d.mu.Unlock()
	}
}

// mountedDevices reads the mount table. Unlike stat(2), it shows the same device for all subvolumes
// of a btrfs file system, and it does not access a disk that may hang.
func mountedDevices() (deviceOf func(path string) string, _ error) {
	mounts, err := mountinfo.GetMounts(nil)
	return func(path string) (device string) {
		var found *mountinfo.Info
		for _, m := range mounts { // later entries cover earlier ones
			below := m.Mountpoint == "/" || strings.HasPrefix(path+"/", m.Mountpoint+"/")
			if below && (found == nil || len(m.Mountpoint) >= len(found.Mountpoint)) {
				found = m
			}
		}
		// Only on a root file system is a directory's path within the file system its absolute path.
		if found == nil || filepath.Join(found.Root, strings.TrimPrefix(path, found.Mountpoint)) == path {
			return ""
		}
		// Some systems keep /mnt and the like in memory, or in an overlay.
		if slices.Contains([]string{"tmpfs", "ramfs", "overlay"}, found.FSType) {
			return ""
		}
		return fmt.Sprint(found.Major, ":", found.Minor)
	}, err
}
