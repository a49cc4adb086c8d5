package holder_test

import (
	"bufio"
	"context"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/sidecar/session/holder"
)

// needFUSEBlk returns the sysfs directory of the mount's loop device.
func (f *fixture) needFUSEBlk() string {
	const minors = 1 << 20
	if f.mount.Connection() < minors {
		f.t.Skip("this kernel needs no mount of type fuseblk")
	}
	return "/sys/block/loop" + strconv.Itoa(int(f.mount.Connection()%minors))
}

// TestSyncSkipsAMountThatWasNeverServed checks the flag for which sync(2) skips a file system. The call
// itself would wait for the mounts of other tests.
func TestSyncSkipsAMountThatWasNeverServed(t *testing.T) {
	f := newFixture(t)
	device := "/dev/" + filepath.Base(f.needFUSEBlk())
	require.Regexp(t, f.mount.Target()+" rw,nodev.* - fuseblk.remora "+device+" ro,", mountinfo(t))
	f.start("serve")
	require.Regexp(t, f.mount.Target()+" rw,nodev.* - fuseblk.remora "+device+" rw,", mountinfo(t))
}

func TestUnmountNeedsNoSidecar(t *testing.T) {
	for name, unmount := range map[string]func(*holder.Mount) error{
		"unmount": func(m *holder.Mount) error { return m.Unmount(context.Background()) },
		"detach":  (*holder.Mount).Detach,
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			p, _ := f.start("serve")
			p.kill()
			f.within(func() error { return unmount(f.mount) })
		})
	}
}

func TestLoopDeviceEndsWithItsMount(t *testing.T) {
	f := newFixture(t)
	device := f.needFUSEBlk()
	sequence, err := os.ReadFile(device + "/diskseq") // changes when the device is detached
	require.NoError(t, err)
	f.start("serve")
	require.NoError(t, f.mount.Close())
	require.Eventually(t, func() bool {
		now, _ := os.ReadFile(device + "/diskseq")
		return string(now) != string(sequence)
	}, time.Minute, 10*time.Millisecond)
}

// TestSyncfsEndsWithAnOlderSidecar has a sidecar that does not know SYNCFS attach, whose ENOSYS would
// turn the request off for good.
func TestSyncfsEndsWithAnOlderSidecar(t *testing.T) {
	f := newFixture(t)
	f.needFUSEBlk()
	syncs := func() bool {
		c, err := holder.Attach(t.Context(), f.socket, "data")
		require.NoError(t, err)
		require.NoError(t, c.Close())
		return c.Syncfs
	}
	p, _ := f.start("serve")
	p.kill()
	require.True(t, syncs())

	older, err := holder.Dial(t.Context(), f.socket)
	require.NoError(t, err)
	_, err = older.Write([]byte(`{"op":"attach","volume":"data"}` + "\n"))
	require.NoError(t, err)
	response, err := bufio.NewReader(older).ReadString('\n')
	require.NoError(t, err)
	require.Contains(t, response, `"state":"Ready"`)
	require.NoError(t, older.Close())
	require.False(t, syncs())
}

func TestSyncfsSurvivesTheHolder(t *testing.T) {
	f := newFixture(t)
	f.needFUSEBlk()
	p, _ := f.start("serve")
	p.kill()
	c, err := holder.Attach(t.Context(), f.socket, "data")
	require.NoError(t, err)
	f.stop()
	successor(t, f)
	require.NoError(t, c.Offer(t.Context(), f.socket))
	require.NoError(t, c.Close())
	c, err = holder.Attach(t.Context(), f.socket, "data")
	require.NoError(t, err)
	require.NoError(t, c.Close())
	require.True(t, c.Syncfs)
}
