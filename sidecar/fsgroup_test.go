package sidecar

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/fsgroup"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/sidecar/status"
)

// groupFixture is an open volume with a small tree that root has created under umask 022.
type groupFixture struct {
	*volume
	t      *testing.T
	inodes map[string]meta.Ino
}

func newGroupFixture(t *testing.T, files int) groupFixture {
	p := newTestNode(t)
	s, data, _ := p.pair()
	require.NoError(t, p.open(data))
	t.Cleanup(func() { require.NoError(t, errors.Join(data.closeReplica(), s.disks.Close())) })
	f := groupFixture{data, t, map[string]meta.Ino{"": meta.Root}}
	create := func(dir, name string, n cachefs.Node) {
		a, err := data.fs.Create(&cachefs.Caller{}, f.inodes[dir], name, n)
		require.NoError(t, err)
		f.inodes[name] = a.Ino
	}
	create("", "dir", cachefs.Node{Mode: syscall.S_IFDIR | 0o700})
	create("dir", "file", cachefs.Node{Mode: syscall.S_IFREG | 0o404})
	create("dir", "setuid", cachefs.Node{Mode: syscall.S_IFREG | 0o4755})
	create("dir", "fifo", cachefs.Node{Mode: syscall.S_IFIFO | 0o600})
	create("dir", "symlink", cachefs.Node{Mode: syscall.S_IFLNK | 0o777, Target: "file"})
	_, err := data.fs.Link(&cachefs.Caller{}, f.inodes["file"], f.inodes["dir"], "hardlink")
	require.NoError(t, err)
	for i := range files {
		create("dir", strconv.Itoa(i), cachefs.Node{Mode: syscall.S_IFREG | 0o644})
	}
	return f
}

// start applies the fsGroup of a pod and returns the number of records written.
func (f groupFixture) start(pod string, gid uint32, policy fsgroup.Policy) int {
	applied := func() int {
		require.NoError(f.t, f.fs.Sync(f.t.Context(), &cachefs.Caller{}))
		return int(f.group.Status().Group.Commit)
	}
	before := applied()
	f.s.cfg.PodUID, f.s.cfg.FSGroup, f.s.cfg.FSGroupPolicy = pod, gid, policy
	require.NoError(f.t, f.applyFSGroup(f.t.Context()))
	return applied() - before
}

func (f groupFixture) stat(name string) string {
	a, err := f.fs.Attr(f.inodes[name])
	require.NoError(f.t, err)
	return fmt.Sprintf("%d:%d %o", a.UID, a.GID, a.Mode&0o7777)
}

func (f groupFixture) chmod(name string, mode uint32) {
	_, err := f.fs.SetAttr(&cachefs.Caller{}, f.inodes[name], cachefs.SetAttr{Mode: &mode})
	require.NoError(f.t, err)
}

func TestFSGroupReachesEveryInodeOnce(t *testing.T) {
	f := newGroupFixture(t, 2*walkBatch)
	require.Zero(t, f.start("a", 0, fsgroup.OnGroupMismatch), "a pod without fsGroup")
	require.Equal(t, len(f.inodes), f.start("b", 1000, fsgroup.Always))
	for name, want := range map[string]string{"": "2777", "dir": "2770", "file": "664", "setuid": "4775",
		"fifo": "660", "symlink": "777", strconv.Itoa(2*walkBatch - 1): "664"} {
		require.Equal(t, "0:1000 "+want, f.stat(name), name)
	}
	require.Zero(t, f.start("c", 1000, fsgroup.Always), "nothing is left to change")
	require.Equal(t, len(f.inodes), f.start("d", 0, fsgroup.Always), "GID 0 is a valid fsGroup")
}

func TestFSGroupPolicies(t *testing.T) {
	f := newGroupFixture(t, 0)
	f.start("a", 1000, fsgroup.OnRootMismatch)
	f.chmod("dir", 0o700)
	require.Zero(t, f.start("b", 1000, fsgroup.OnRootMismatch))
	require.Equal(t, 1, f.start("c", 1000, fsgroup.Always))

	f.chmod("dir", 0o700)
	f.chmod("", 0o700)
	require.Zero(t, f.start("d", 1000, fsgroup.OnGroupMismatch), "a pod of an earlier release")
	require.Equal(t, 2, f.start("e", 1000, fsgroup.OnRootMismatch))
}

func TestFSGroupIsAppliedOncePerPod(t *testing.T) {
	f := newGroupFixture(t, 0)
	f.start("a", 1000, fsgroup.Always)
	f.chmod("dir", 0o700)
	require.Zero(t, f.start("a", 1000, fsgroup.Always), "the volume was remounted in the same pod")
	f.client.State = holder.Ready
	require.NoError(t, os.Remove(filepath.Join(f.hosted.Path(), fsGroupFile)))
	require.Zero(t, f.start("a", 1000, fsgroup.Always), "the sidecar took over a mount that is in use")
}

// expiring is a context that is canceled once Err has been called left times.
type expiring struct {
	context.Context
	left int
}

func (c *expiring) Err() error {
	if c.left--; c.left < 0 {
		return context.Canceled
	}
	return nil
}

func TestInterruptedFSGroupIsResumed(t *testing.T) {
	f := newGroupFixture(t, 0)
	for steps := 0; ; steps++ {
		gid := uint32(1000 + steps)
		f.s.cfg.PodUID, f.s.cfg.FSGroup, f.s.cfg.FSGroupPolicy = strconv.Itoa(steps), gid, fsgroup.OnRootMismatch
		err := f.applyFSGroup(&expiring{t.Context(), steps})
		f.start(strconv.Itoa(steps), gid, fsgroup.OnRootMismatch)
		for name := range f.inodes {
			require.Contains(t, f.stat(name), fmt.Sprintf(":%d ", gid), "%q, interrupted at step %d", name, steps)
		}
		if err == nil {
			require.Greater(t, steps, len(f.inodes))
			return
		}
		require.ErrorIs(t, err, context.Canceled)
	}
}

// TestReadyzWaits checks that a probe that arrives before the volume is mounted succeeds as soon as
// the volume is mounted, and not one probe period later.
func TestReadyzWaits(t *testing.T) {
	p := newTestNode(t)
	s, data, _ := p.pair()
	s.cfg.Mode = ModeNode
	s.volumes = []*volume{data}
	synctest.Test(t, func(t *testing.T) {
		ask := func() int {
			w := httptest.NewRecorder()
			s.readyz(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/readyz", nil))
			return w.Code
		}
		asked := time.Now()
		require.Equal(t, http.StatusServiceUnavailable, ask())
		require.Equal(t, readyzWait, time.Since(asked))
		answer := make(chan int, 1)
		asked = time.Now()
		go func() { answer <- ask() }()
		time.Sleep(readyzWait / 2)
		data.setState(status.Mounted)
		require.Equal(t, http.StatusOK, <-answer)
		require.Less(t, time.Since(asked), readyzWait)
	})
}
