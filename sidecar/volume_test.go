package sidecar

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/webhook/spec"
)

// testNode holds a node's disk directories, Volume objects and keys, and the settings of a pod on
// that node.
type testNode struct {
	t    *testing.T
	dir  string
	pod  string
	node string
	size int64
	seal v1alpha1.Sealing
}

func newTestNode(t *testing.T) *testNode {
	p := &testNode{t: t, dir: t.TempDir(), pod: "db-0", node: "node-0", size: 1 << 30, seal: v1alpha1.SealingOn}
	require.NoError(t, os.MkdirAll(filepath.Join(p.dir, "volumes"), 0o700))
	return p
}

func (p *testNode) settings() Config {
	return Config{Mode: "dev", Pod: p.pod, Namespace: "default", Node: p.node, Disks: filepath.Join(p.dir, "disks"),
		Authority: "file:" + filepath.Join(p.dir, "volumes"), Keys: "file:" + filepath.Join(p.dir, "keys"), Holder: "unix:/none",
		Logger: slog.New(slog.DiscardHandler), SegmentBytes: 1 << 20,
		Volumes: []spec.Volume{{Name: "data", Size: p.size, Class: "default", Replicas: 1, Sealing: p.seal}}}
}

func (p *testNode) config() Config {
	cfg, err := p.settings().withDefaults()
	require.NoError(p.t, err)
	return cfg
}

// start opens the volume as a sidecar does before it serves the mount. The function end closes
// everything.
func (p *testNode) start() (v *volume, end func(), err error) {
	s := startSidecar(p.t, p.config())
	v = s.volumes[0]
	v.client = &holder.Client{}
	err = v.openReplica(p.t.Context())
	return v, func() {
		v.close()
		require.NoError(p.t, s.host.Close())
		require.NoError(p.t, s.disks.Close())
	}, err
}

func (p *testNode) refused(want string) {
	_, end, err := p.start()
	end()
	require.ErrorContains(p.t, err, want)
}

func (p *testNode) served() *volume {
	v, end, err := p.start()
	require.NoError(p.t, err)
	require.NoError(p.t, v.binding.MarkReady(p.t.Context()))
	end()
	return v
}

func TestRestartAdvancesEpochAndKeepsReplica(t *testing.T) {
	p := newTestNode(t)
	first := p.served()
	second := p.served()
	require.EqualValues(t, 1, first.binding.Object().Epoch)
	require.EqualValues(t, 2, second.binding.Object().Epoch)
	require.EqualValues(t, 2, second.binding.Object().Incarnation)
	require.Equal(t, first.binding.Object().Members, second.binding.Object().Members)
	require.Equal(t, v1alpha1.VolumeReady, second.binding.Object().Phase)
}

// TestAnEmptyDiskDoesNotBootstrap checks that an existing volume is never initialized again, even
// if its disk is empty.
func TestAnEmptyDiskDoesNotBootstrap(t *testing.T) {
	p := newTestNode(t)
	p.served()
	require.NoError(t, os.Rename(filepath.Join(p.dir, "disks"), filepath.Join(p.dir, "elsewhere")))
	p.refused("refusing to replace it with an empty one")
	require.NoError(t, os.RemoveAll(filepath.Join(p.dir, "disks")))
	require.NoError(t, os.Rename(filepath.Join(p.dir, "elsewhere"), filepath.Join(p.dir, "disks")))
	p.served()
}

func TestSingleReplicaIsBoundToItsNode(t *testing.T) {
	p := newTestNode(t)
	p.served()
	p.node = "node-1"
	p.refused("is on node node-0, but the pod is on node-1")
}

func TestAVolumeGrowsAndDoesNotShrink(t *testing.T) {
	p := newTestNode(t)
	p.served()
	p.size = 2 << 30
	require.EqualValues(t, 2<<30, p.served().binding.Object().Size)
	p.size = 1 << 30
	p.refused("a volume cannot shrink")
	p.size = 2 << 30
	p.served()
}

func TestLargerVolumeSizeOverridesAnnotation(t *testing.T) {
	p := newTestNode(t)
	o := p.served().binding.Object()
	_, err := authority.Modify(t.Context(), authority.Files{Dir: filepath.Join(p.dir, "volumes")}, o.Name,
		func(o *v1alpha1.Volume) error { o.Size = 3 << 30; return nil })
	require.NoError(t, err)
	for range 2 {
		require.EqualValues(t, 3<<30, p.served().fs.Statfs().Size)
	}
	p.size /= 2
	p.refused(`a volume cannot shrink; allowed: 1Gi or more`)
}

func TestWrongKeyIsRejected(t *testing.T) {
	p := newTestNode(t)
	p.served()
	key := filepath.Join(p.dir, "keys", "data-db-0.key")
	right, err := os.ReadFile(key)
	require.NoError(t, err)
	for want, content := range map[string]string{
		"restore the correct key":    strings.Repeat("ab", 32),
		"want 64 hexadecimal digits": "too short",
	} {
		require.NoError(t, os.WriteFile(key, []byte(content), 0o600))
		p.refused(want)
	}
	require.NoError(t, os.Remove(key))
	p.refused("no such file")
	require.NoFileExists(t, key, "a missing key must not be regenerated")
	require.NoError(t, os.WriteFile(key, right, 0o600))
	p.seal = v1alpha1.SealingOff
	p.refused("encryption cannot be changed after a volume is created")
	p.seal = v1alpha1.SealingOn
	p.served()
}

func TestForeignOrCorruptSuperblockIsRejected(t *testing.T) {
	p := newTestNode(t)
	v := p.served()
	member := v.binding.Object().Members[0]
	replica := filepath.Join(p.dir, "disks", member.Disk, "replicas", member.Replica, "superblock")
	b, err := os.ReadFile(replica)
	require.NoError(t, err)

	// Replace the replica's superblock with that of another pod's replica.
	other := *p
	other.pod = "db-1"
	o := other.served().binding.Object().Members[0]
	require.NotEqual(t, member.Disk, o.Disk, "a disk directory with another pod's replica is not shared")
	foreign, err := os.ReadFile(filepath.Join(p.dir, "disks", o.Disk, "replicas", o.Replica, "superblock"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(replica, foreign, 0o600))
	p.refused("a replica cannot be copied")

	// The replica opens with one corrupt copy of the superblock, but not with two. Corrupt copies
	// are not overwritten.
	require.NoError(t, os.WriteFile(replica, b, 0o600))
	b[100] ^= 1
	require.NoError(t, os.WriteFile(replica, b, 0o600))
	p.served()
	b[4096+100] ^= 1
	require.NoError(t, os.WriteFile(replica, b, 0o600))
	p.refused("superblock is corrupt")
}

// startSidecar assembles a sidecar and starts its host.
func startSidecar(t *testing.T, cfg Config) *sidecar {
	s, err := newSidecar(cfg)
	require.NoError(t, err)
	s.host.Start(t.Context())
	t.Cleanup(func() {
		s.host.Stop()
		require.NoError(t, s.closeTrace())
	})
	return s
}

// closeReplica closes a volume and its replica while the sidecar keeps running.
func (v *volume) closeReplica() error {
	if v.close(); v.hosted == nil {
		return nil
	}
	return v.hosted.Close()
}
