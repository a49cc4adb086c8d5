package doctor

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/membudget"
)

// These are the minimum resources for `remora dev`. The journal of a disk directory uses up to 1
// GiB, and a sidecar with a busy volume uses a few hundred MiB of memory.
const (
	minFree   = 2 << 30
	minMemory = 512 << 20
)

// machine is the system being checked. Tests substitute a fake root directory.
type machine struct {
	root string // directory that contains proc, sys and dev
	dir  string // the dev directory
	uid  int
}

// Machine checks whether this machine can run `remora dev --dir DIR`.
func Machine(dir string) []Finding {
	m := machine{root: "/", dir: dir, uid: os.Geteuid()}
	return []Finding{m.kernel(), m.permissions(), m.fuse(), m.timeout(), m.disk(), m.space(), m.memory(), m.hung()}
}

func (m machine) kernel() Finding {
	release := strings.TrimSpace(m.read("proc/sys/kernel/osrelease"))
	if err := host.Kernel(); errors.Is(err, host.ErrOldKernel) {
		return Finding{Level: Stops, About: "kernel", Text: err.Error(), Fix: "boot a newer kernel; see docs/start/install.md"}
	}
	return Finding{Level: Fine, About: "kernel", Text: "Linux " + release}
}

// capSysAdmin is CAP_SYS_ADMIN of linux/capability.h.
const capSysAdmin = 21

// permissions checks that the process may mount file systems, which requires root and
// CAP_SYS_ADMIN.
func (m machine) permissions() Finding {
	if m.uid != 0 {
		return Finding{Level: Stops, About: "rights", Text: "mounting requires root", Fix: "run it with sudo"}
	}
	for line := range strings.Lines(m.read("proc/self/status")) {
		if hex, ok := strings.CutPrefix(line, "CapEff:"); ok {
			set, err := strconv.ParseUint(strings.TrimSpace(hex), 16, 64)
			if err == nil && set>>capSysAdmin&1 == 0 {
				return Finding{Level: Stops, About: "rights", Text: "root cannot mount because it lacks CAP_SYS_ADMIN, as in most containers",
					Fix: "start the container with --cap-add SYS_ADMIN --device /dev/fuse"}
			}
		}
	}
	return Finding{Level: Fine, About: "rights", Text: "running as root with permission to mount"}
}

func (m machine) fuse() Finding {
	path := filepath.Join(m.root, "dev/fuse")
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	switch {
	case err == nil:
		f.Close()
		return Finding{Level: Fine, About: "fuse", Text: "/dev/fuse can be opened"}
	case errors.Is(err, fs.ErrNotExist):
		return Finding{Level: Stops, About: "fuse", Text: "there is no /dev/fuse",
			Fix: "modprobe fuse (in a container: start it with --device /dev/fuse)"}
	case errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENXIO):
		return Finding{Level: Stops, About: "fuse", Text: "the kernel does not support FUSE: " + err.Error(),
			Fix: "modprobe fuse"}
	}
	return Finding{Level: Stops, About: "fuse", Text: err.Error(),
		Fix: "run it as root; in a container: start it with --device /dev/fuse"}
}

// timeout checks whether the kernel is configured to abort FUSE connections whose requests wait too
// long.
func (m machine) timeout() Finding {
	const name = "proc/sys/fs/fuse/max_request_timeout"
	if seconds := strings.TrimSpace(m.read(name)); seconds != "" && seconds != "0" {
		return Finding{Level: Warns, About: "fuse timeout", Text: "the kernel aborts a mount when a request waits for " + seconds +
			" s, which can happen while a sidecar restarts or replicas are unavailable",
			Fix: "sysctl fs.fuse.max_request_timeout=0"}
	}
	return Finding{Level: Fine, About: "fuse timeout", Text: "the kernel does not limit how long requests wait"}
}

// existingAncestor returns dir if it exists, and otherwise its nearest existing ancestor.
func existingAncestor(dir string) string {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return dir
	}
	for abs != "/" {
		if _, err := os.Stat(abs); err == nil {
			return abs
		}
		abs = filepath.Dir(abs)
	}
	return abs
}

func (m machine) disk() Finding {
	kind, err := host.KindOf(existingAncestor(m.dir))
	// The trailing slash makes a regular file fail with ENOTDIR.
	unusable := unix.Access(existingAncestor(m.dir)+"/", unix.W_OK)
	fix := "choose a directory on a local disk: --dir DIR"
	switch {
	case err != nil:
		return Finding{Level: Stops, About: "disk", Text: err.Error(), Fix: fix}
	case unusable != nil:
		return Finding{Level: Stops, About: "disk", Text: "cannot create files in " + existingAncestor(m.dir) + ": " + unusable.Error(),
			Fix: fix}
	case kind.Volatile:
		return Finding{Level: Warns, About: "disk", Text: m.dir + " is " + kind.Name + ": volume data stored there is lost on reboot",
			Fix: fix}
	case kind.Remote:
		return Finding{Level: Warns, About: "disk",
			Text: m.dir + " is " + kind.Name + ", not a local disk: fsync and file locks may not be reliable there", Fix: fix}
	}
	return Finding{Level: Fine, About: "disk", Text: m.dir + " is on a disk"}
}

func (m machine) space() Finding {
	s, err := host.SpaceOf(existingAncestor(m.dir))
	fix := "free some space, or choose a directory on another disk: --dir DIR"
	if err != nil {
		return Finding{Level: Stops, About: "space", Text: err.Error(), Fix: fix}
	}
	text := fmt.Sprintf("%.1f GiB are free for %s", float64(s.Free)/(1<<30), m.dir)
	if s.Free < minFree {
		return Finding{Level: Warns, About: "space", Text: text + ", and the journal alone can use 1 GiB", Fix: fix}
	}
	return Finding{Level: Fine, About: "space", Text: text}
}

// memory checks the memory limit of the process's cgroup and its ancestors, for cgroup v1 and v2.
func (m machine) memory() Finding {
	least := membudget.ReadCgroup(os.DirFS(m.root)).Limit
	if least < minMemory {
		return Finding{Level: Warns, About: "memory", Text: fmt.Sprintf("this cgroup is limited to %d MiB; a busy volume needs a few "+
			"hundred MiB per replica", least>>20),
			Fix: "raise the limit of the container, or of the systemd slice (MemoryMax)"}
	}
	return Finding{Level: Fine, About: "memory", Text: "no limit below 512 MiB"}
}

// read returns the content of a file under m.root, or "" if it cannot be read.
func (m machine) read(name string) string {
	b, err := os.ReadFile(filepath.Join(m.root, name))
	if err != nil {
		return ""
	}
	return string(b)
}
