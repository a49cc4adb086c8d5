package doctor

import (
	"fmt"
	"path/filepath"
	"strings"
	"time"
)

// lookAgain is how long requests must have waited before a mount counts as one that nobody serves.
const recheckDelay = time.Second

// hung finds mounts of Remora whose requests wait: whoever touches them waits, too, `df` and `ps` included. Nothing is read from the mounts.
func (m machine) hung() Finding {
	before := m.waiting()
	if len(before) > 0 {
		time.Sleep(recheckDelay) // nothing tells that a request was answered
	}
	var paths, fixes []string
	now := m.waiting()
	for path, connection := range before {
		if now[path] == connection {
			paths = append(paths, path)
			fixes = append(fixes, hungMountFix(path, connection))
		}
	}
	if len(paths) > 0 {
		return Finding{Warns, "mounts", "requests are waiting at " + strings.Join(paths, ", ") +
			": the mount is slow, or no sidecar serves it and every process that accesses it hangs",
			strings.Join(fixes, "; ")}
	}
	return Finding{Level: Fine, About: "mounts", Text: "no request is waiting at any Remora mount"}
}

// unhang returns the fix for a mount whose requests wait. An abort makes applications lose what they
// have not synced, so it is never the fix for a pod's mount, which is aborted by the node if need be.
func hungMountFix(path, connection string) string {
	if strings.Contains(path, "/pods/") && (strings.Contains(path, "/kubernetes.io~csi/") ||
		strings.Contains(path, "/volume-subpaths/") || strings.Contains(path, "/.mounts/pods/")) {
		return path + " belongs to a Kubernetes pod: run kubectl remora doctor"
	}
	return fmt.Sprintf("only if no remora dev runs there any more, since unsynced writes are lost: "+
		"echo 1 > /sys/fs/fuse/connections/%s/abort; umount -l %s", connection, path)
}

// waiting are the paths of mounts with requests that wait, and their connections.
func (m machine) waiting() map[string]string {
	all := map[string]string{}
	for line := range strings.Lines(m.read("proc/self/mountinfo")) {
		own, rest, found := strings.Cut(line, " - ")
		fields := strings.Fields(own)
		if !found || len(fields) < 5 || !strings.HasPrefix(rest, "fuse.remora ") {
			continue
		}
		_, minor, _ := strings.Cut(fields[2], ":")
		if n := strings.TrimSpace(m.read(filepath.Join("sys/fs/fuse/connections", minor, "waiting"))); n != "" && n != "0" {
			all[fields[4]] = minor
		}
	}
	return all
}
