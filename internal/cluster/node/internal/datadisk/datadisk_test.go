package datadisk

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/volume/health"
)

func TestParseSpecs(t *testing.T) {
	specs, err := ParseSpecs("/data", []string{"/mnt/a:nvme,fast", "/mnt/ab", "/data:slow"})
	require.NoError(t, err)
	require.Equal(t, []Spec{{"/mnt/a", []string{"nvme", "fast"}}, {"/mnt/ab", nil}, {"/data", []string{"slow"}}}, specs)
	for _, bad := range []string{"", "mnt", "/", "/mnt/b/", "/mnt/b:", "/mnt/b:NVMe", "/mnt/a", "/mnt/a/b", "/mnt", "/data/b"} {
		_, err := ParseSpecs("/data", []string{"/mnt/a:nvme", bad})
		require.ErrorContains(t, err, `--disk "`+bad+`"`)
	}
	require.Equal(t, "f72353b3", idOf("/mnt/a"), "the ID is stored in the names of directories")
}

const gib = 1 << 30

// node has the disks /a, /b and /c, with 100 GiB each for replicas.
type node struct {
	*Set
	devices map[string]string
	free    map[string]int64
}

func newNode(cfg Config) *node {
	n := &node{devices: map[string]string{"/root": "os", "/kubelet": "kubelet", "/a": "a", "/b": "b", "/c": "c"},
		free: map[string]int64{"/root": 100 * gib, "/a": 50 * gib, "/b": 90 * gib, "/c": 20 * gib}}
	cfg.Root, cfg.KubeletDir, cfg.Logger = "/root", "/kubelet", slog.New(slog.DiscardHandler)
	cfg.Disks = []Spec{{"/a", []string{"nvme", "fast"}}, {"/b", []string{"hdd"}}, {"/c", []string{"nvme"}}}
	cfg.Measure = func(path string) (Space, error) {
		return Space{Total: 100*gib + replicaReserve, Free: n.free[path]}, nil
	}
	cfg.devices = func() (func(string) string, error) { return func(path string) string { return n.devices[path] }, nil }
	n.Set = New(cfg)
	return n
}

func (n *node) choose(r Request, loads map[string]Load) string {
	d, err := n.Choose(r, loads)
	if err != nil {
		return err.Error()
	}
	return d.Path
}

func TestChooseByTagsAndFreeSpace(t *testing.T) {
	n, nvme := newNode(Config{}), Request{Tags: []string{"nvme"}}
	require.Equal(t, "/b", n.choose(Request{}, nil), "the data directory is not listed")
	require.Equal(t, "/a", n.choose(nvme, nil))
	require.Equal(t, "/c", n.choose(nvme, map[string]Load{idOf("/a"): {Replicas: 2}}), "new replicas are still empty")
	require.Contains(t, n.choose(Request{Tags: []string{"nvme", "hdd"}}, nil), "/b has the tags [hdd] instead of [nvme hdd]")
}

func TestOvercommit(t *testing.T) {
	n := newNode(Config{Overcommit: 2})
	loads := map[string]Load{idOf("/a"): {Bytes: 150 * gib}, idOf("/b"): {Bytes: 190 * gib}, idOf("/c"): {Bytes: 100 * gib}}
	require.Equal(t, "/a", n.choose(Request{Bytes: 50 * gib}, loads))
	require.Equal(t, "/c", n.choose(Request{Bytes: 51 * gib, Optional: true}, loads))
	require.Contains(t, n.choose(Request{Bytes: 101 * gib, Optional: true}, loads), "/c has only 102400 MiB")
	require.Equal(t, "/b", n.choose(Request{Bytes: 101 * gib}, loads), "a failover is not refused")
	require.ErrorIs(t, n.Check("disk-0-"+idOf("/b"), Request{Bytes: 11 * gib, Optional: true}, loads), ErrNoDisk)
}

func TestGrowthInAnUnlistedDataDirectory(t *testing.T) {
	n, loads := newNode(Config{Overcommit: 1}), map[string]Load{"": {Bytes: 90 * gib}}
	require.NoError(t, n.CheckGrowth("disk-0", 10*gib, loads))
	require.ErrorIs(t, n.CheckGrowth("disk-0", 11*gib, loads), ErrNoDisk)
	require.NoError(t, n.CheckGrowth("disk-0-"+idOf("/a"), 11*gib, loads))
	require.ErrorIs(t, n.Check("disk-0", Request{}, loads), ErrNotListed, "it gets no new replica")
}

func TestOnlyUsableSpaceIsPromised(t *testing.T) {
	const mib = 1 << 20
	root := t.TempDir()
	require.NoError(t, os.MkdirAll(root+"/shop/disk-0", 0o700))
	require.NoError(t, os.WriteFile(root+"/shop/disk-0/arena", bytes.Repeat([]byte{1}, 10*mib), 0o600))
	s := New(Config{Root: root, Overcommit: 1, Logger: slog.New(slog.DiscardHandler),
		Measure: func(string) (Space, error) {
			return Space{Total: 100*mib + replicaReserve, Free: 60*mib + replicaReserve, Keep: 15 * mib}, nil
		}})
	s.measureOtherFiles(s.disks[0])
	require.InDelta(t, 55*mib, s.Report(nil)[0].Capacity, mib, "30 MiB belong to other files")
	require.InDelta(t, 75*mib, s.Report(map[string]Load{"": {Bytes: 20 * mib, Local: 20 * mib}})[0].Capacity, mib)
}

func TestTheReserveOfReplicasIsNotPromised(t *testing.T) {
	const largest = (48 + 2*32 + 64) << 20 // of a directory with one volume; see docs/operate/disks.md
	n := newNode(Config{Overcommit: 1})
	for _, d := range n.Report(nil) {
		require.LessOrEqual(t, d.Capacity, int64(100*gib+replicaReserve-largest))
	}
	full := map[string]Load{idOf("/a"): {Replicas: 50, Bytes: n.Report(nil)[0].Capacity}}
	require.False(t, n.Report(full)[0].Overcommitted(), "a disk that has accepted replicas must not shed them")
}

func TestUnusableDisksGetNothing(t *testing.T) {
	for device, want := range map[string]health.DiskFault{
		"os": health.DiskUnmounted, "kubelet": health.DiskUnmounted, "": health.DiskUnmounted, "a": health.DiskDuplicate,
		"b": health.DiskFailing,
	} {
		n := newNode(Config{})
		if n.devices["/b"] = device; device == "b" {
			n.disks[2].probe.err = syscall.EIO
		}
		require.Equal(t, "/a", n.choose(Request{}, nil))
		require.Equal(t, want, n.Report(nil)[1].Fault)
		_, err := n.Of("disk-0-" + idOf("/b"))
		require.ErrorIs(t, err, ErrFailed)
		require.ErrorIs(t, n.Check("disk-0-"+idOf("/b"), Request{}, nil), ErrNoDisk)
	}
	_, err := newNode(Config{}).Of("disk-0-00000000")
	require.ErrorIs(t, err, ErrNotListed)
}

func TestADirectoryIsNotADisk(t *testing.T) {
	root, dir := t.TempDir(), t.TempDir()
	s := New(Config{Root: root, KubeletDir: root, Disks: []Spec{{Path: dir}, {Path: "/proc"}}})
	require.Equal(t, health.DiskUnmounted, s.All()[1].Fault())
	require.Empty(t, s.All()[2].Fault())

	deviceOf, err := mountedDevices()
	require.NoError(t, err)
	require.Empty(t, deviceOf("/not-a-mount-point"), "it is on the root file system")
	require.Empty(t, deviceOf("/dev/shm/disk"), "it is in memory")
}

func TestTenantShare(t *testing.T) {
	const total = 10 << 20
	root, changes := t.TempDir(), 0
	s := New(Config{Root: root, TenantPercent: 30, Changed: func() { changes++ },
		Measure: func(string) (Space, error) { return Space{Total: total}, nil }})
	for _, file := range []string{"shop/disk-0/arena", "shop/disk-1/journal/1", "bank/disk-0/arena", "bank/local-0/file"} {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, file)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(root, file), make([]byte, 2<<20), 0o600))
	}
	require.NoError(t, os.Truncate(root+"/bank/disk-0/arena", gib))
	d := s.All()[0]
	s.measureTenants(d)
	require.True(t, d.Full("shop"))
	require.False(t, d.Full("bank"), "holes and local volumes do not count")

	require.NoError(t, os.RemoveAll(root+"/shop/disk-1"))
	s.measureTenants(d)
	require.False(t, d.Full("shop"))
	require.Equal(t, 2, changes)
}
