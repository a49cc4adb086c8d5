package heap

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// UnmapStartupPages unmaps the clean pages of the binary. Package initialization touches most of
// them, but a sidecar never needs most of them again, and the kernel is reluctant to reclaim mapped
// code. The pages stay in the page cache, from which those in use are mapped again on demand.
func UnmapStartupPages() {
	self, err := os.Executable()
	mappings, _ := os.ReadFile("/proc/self/smaps")
	var start, end uintptr
	readOnly := false
	for line := range strings.Lines(string(mappings)) {
		switch fields := strings.Fields(line); {
		case err != nil || len(fields) < 2:
		case !strings.HasSuffix(fields[0], ":"): // the first line of a mapping
			_, malformed := fmt.Sscanf(fields[0], "%x-%x", &start, &end)
			readOnly = malformed == nil && !strings.Contains(fields[1], "w") && strings.HasSuffix(line, " "+self+"\n")
		// Anonymous pages hold changes, such as relocations or breakpoints, which would be lost.
		case readOnly && fields[0] == "Anonymous:" && fields[1] == "0":
			_, _, _ = unix.Syscall(unix.SYS_MADVISE, start, end-start, unix.MADV_DONTNEED) // best effort
		}
	}
}
