package holder

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
)

// maxDirectoryLocks limits the response to the "locks" operation.
const maxDirectoryLocks = 4096

// DirectoryLock is a flock(2) lock that the kernel has not passed to the sidecar. On a shared volume, that is a
// lock on a directory.
type DirectoryLock struct {
	Ino       uint64 `json:"ino"`
	Exclusive bool   `json:"exclusive,omitempty"`
}

type locksResponse struct {
	Locks []DirectoryLock `json:"locks"`
}

// DirectoryLocks asks the holder at path for the locks on the mount. A sidecar cannot read them itself, because
// /proc/locks shows only the processes of one PID namespace. A holder that cannot either returns a *RefusedError.
func (c *Client) DirectoryLocks(ctx context.Context, path string) ([]DirectoryLock, error) {
	var a locksResponse
	err := Call(ctx, path, request{Op: "locks", Volume: c.volume}, &a)
	return a.Locks, err
}

func (s *Server) doLocks(ctx context.Context, c *conn, r request) error {
	s.mu.Lock()
	v := s.mounts[r.Volume]
	s.mu.Unlock()
	if v == nil {
		return Reject(CodeUnknownVolume, "unknown volume %q", r.Volume)
	} else if s.lockReads.Wait(ctx) != nil {
		return c.Close() // without a response, the sidecar asks the next holder
	}
	table, err := os.Open(cmp.Or(s.cfg.LockTable, "/proc/locks"))
	if err != nil {
		return Reject(CodeUnsupported, "cannot read the node's locks: %v", err)
	}
	defer table.Close()
	locks, err := parseLocks(table, v.mount.Connection())
	if err != nil {
		return err
	}
	b, err := line(locksResponse{locks})
	if err == nil {
		_, err = c.Write(b)
	}
	return err
}

// parseLocks returns the flock(2) locks of one connection from lines such as
// "1: FLOCK  ADVISORY  WRITE 712 00:2f:5 0 EOF". The lines of waiters have another field.
func parseLocks(table io.Reader, connection uint32) (locks []DirectoryLock, _ error) {
	lines := bufio.NewScanner(table)
	for lines.Scan() && len(locks) < maxDirectoryLocks {
		fields := strings.Fields(lines.Text())
		if len(fields) < 6 || fields[1] != "FLOCK" {
			continue
		}
		var major, minor uint32
		lock := DirectoryLock{Exclusive: fields[3] == "WRITE"}
		if _, err := fmt.Sscanf(fields[5], "%x:%x:%d", &major, &minor, &lock.Ino); err == nil && major<<minorBits|minor == connection {
			locks = append(locks, lock)
		}
	}
	return locks, lines.Err()
}
