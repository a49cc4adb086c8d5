package replication_test

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/recordlog"
)

// writeUntilFailure fails all calls to the owner's disk from the nth on. It returns the sizes of the files
// whose writes had succeeded by then. No peer has received any of them.
func writeUntilFailure(c *trio, n int64) (sizes map[string]int) {
	owner, sizes := c.nodes[1], map[string]int{}
	c.isolate(1, true)
	var first int64
	owner.fs.(*faultfs.FS).Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if first == 0 {
			first = op.Call
		}
		if op.Call-first >= n {
			return syscall.EIO
		}
		return nil
	}})
	for i := range 12 {
		name, size := fmt.Sprint("file-", i), []int{100, 8192, 1 << 20}[i%3]
		a, err := owner.fs1.Create(&cachefs.Caller{}, meta.Root, name, cachefs.Node{Mode: syscall.S_IFREG})
		if err == nil {
			_, err = owner.fs1.Write(&cachefs.Caller{}, a.Ino, 0, contentOf(name, size), false)
		}
		if err != nil {
			break
		}
		sizes[name] = size
		time.Sleep(5 * time.Millisecond) // lets some commits sync the journal
	}
	owner.group.Fail(syscall.EIO)
	return sizes
}

// TestRescue fails the owner's disk at every third call in turn, as the leader and as a follower.
func TestRescue(t *testing.T) {
	for n := int64(0); n < 48; n += 3 {
		synctest.Test(t, func(t *testing.T) {
			c := newTrio(t, 1, 2, 3)
			c.nodes[1].own(true)
			c.makeLeader(1 + uint64(n)%2)
			c.agree()
			sizes := writeUntilFailure(c, n)
			limited, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			if len(sizes) > 0 {
				require.ErrorIs(t, c.nodes[1].group.Rescue(limited), context.DeadlineExceeded, "without peers")
			}
			c.isolate(1, false)
			require.NoError(t, c.nodes[1].group.Rescue(t.Context()), "call %d", n)
			c.nodes[1].stop()
			c.nodes[2].own(false)
			for name, size := range sizes {
				c.nodes[2].check(name, size)
			}
		})
	}
}

func TestRescueFailsAfterAnotherOwnerHasTakenOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 1, 2, 3)
		c.nodes[1].own(true)
		c.agree()
		require.NotEmpty(t, writeUntilFailure(c, 1000))
		c.nodes[2].own(false)
		c.isolate(1, false)
		require.ErrorIs(t, c.nodes[1].group.Rescue(t.Context()), recordlog.ErrFenced)
	})
}
