package doctor

import (
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"

	"github.com/remora-storage/remora/internal/shell"
)

// recheckDelay is how long a mount must have waiting requests to be reported as possibly hung.
const recheckDelay = time.Second

// hung checks for Remora mounts with waiting requests. Any process that accesses such a mount can
// block, including df and ps, so the check itself never accesses a mount.
func (m machine) hung() Finding {
	before := m.waiting()
	if len(before) > 0 {
		// Poll, because the kernel has no notification for completed requests.
		time.Sleep(recheckDelay)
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
		return Finding{Level: Warns, About: "mounts", Text: "requests are waiting at " + strings.Join(paths, ", ") +
			": the mount is slow, or no sidecar serves it and every process that accesses it hangs",
			Fix: strings.Join(fixes, "; ")}
	}
	return Finding{Level: Fine, About: "mounts", Text: "no request is waiting at any Remora mount"}
}

// hungMountFix returns the fix for a mount with waiting requests. Aborting a mount loses unsynced
// writes, so it is never suggested for a pod's mount, which the node plugin aborts if necessary.
func hungMountFix(path, connection string) string {
	if strings.Contains(path, "/pods/") && (strings.Contains(path, "/kubernetes.io~csi/") ||
		strings.Contains(path, "/volume-subpaths/") || strings.Contains(path, "/.mounts/pods/")) {
		return path + " belongs to a Kubernetes pod: run kubectl remora doctor"
	}
	return fmt.Sprintf("only if no remora dev runs there any more, since unsynced writes are lost: "+
		"echo 1 > /sys/fs/fuse/connections/%s/abort; umount -l %s", connection, shell.Word(path))
}

// waiting returns the FUSE connection number of each Remora mount that has waiting requests, keyed
// by mount path.
func (m machine) waiting() map[string]string {
	all := map[string]string{}
	mounts, _ := mountinfo.GetMountsFromReader(strings.NewReader(m.read("proc/self/mountinfo")),
		mountinfo.FSTypeFilter("fuse.remora", "fuseblk.remora")) // the kernel writes valid lines
	for _, mount := range mounts {
		connection := fmt.Sprint(mount.Major<<20 | mount.Minor)
		if n := strings.TrimSpace(m.read(filepath.Join("sys/fs/fuse/connections", connection, "waiting"))); n != "" && n != "0" {
			all[mount.Mountpoint] = connection
		}
	}
	return all
}
