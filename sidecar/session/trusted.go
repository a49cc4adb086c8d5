package session

import (
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs"
)

func isTrusted(name string) bool { return strings.HasPrefix(name, "trusted.") }

// readableNames removes the names of extended attributes whose values the caller cannot read. The
// kernel leaves that to the file system.
func readableNames(h *fuse.InHeader, names []string) []string {
	if slices.ContainsFunc(names, isTrusted) && lacksSysAdmin(h) {
		return slices.DeleteFunc(names, isTrusted)
	}
	return names
}

// lacksSysAdmin reports whether the caller is known to lack CAP_SYS_ADMIN. If in doubt it returns
// false, because a backup would otherwise omit attributes without a warning.
//
// A request has the caller's PID only if the caller is in the PID namespace of the mount's holder,
// in which case this process is there too.
func lacksSysAdmin(h *fuse.InHeader) bool {
	if status, err := os.ReadFile("/proc/" + strconv.Itoa(int(h.Pid)) + "/status"); err == nil {
		_, rest, _ := strings.Cut(string(status), "\nCapEff:\t")
		field, _, _ := strings.Cut(rest, "\n")
		if effective, err := strconv.ParseUint(field, 16, 64); err == nil {
			return effective&(1<<unix.CAP_SYS_ADMIN) == 0
		}
	}
	return h.Uid != 0 && h.Uid != cachefs.Unknown
}
