package sidecar

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// pair returns a sidecar with two single-replica volumes that share a disk directory.
func (p *testNode) pair() (s *sidecar, data, logs *volume) {
	cfg := p.config()
	cfg.now = time.Now
	other := cfg.Volumes[0]
	other.Name = "logs"
	cfg.Volumes = append(cfg.Volumes, other)
	s = startSidecar(p.t, cfg)
	return s, s.volumes[0], s.volumes[1]
}

func (p *testNode) open(v *volume) error {
	v.client = &holder.Client{SessionID: 7, State: holder.Fresh}
	return v.openReplica(p.t.Context())
}

// TestAVolumeThatIsClosedKeepsItsJournal checks that the other volumes in a disk directory do not
// free journal segments that a closed volume still needs.
func TestAVolumeThatIsClosedKeepsItsJournal(t *testing.T) {
	p := newTestNode(t)
	s, data, logs := p.pair()
	require.NoError(t, p.open(data))
	require.NoError(t, p.open(logs))
	p.put(data, "a", 9000, 1)
	require.NoError(t, data.closeReplica())
	p.put(logs, "small", 100, 2)
	for i := range byte(40) { // the writes are small enough to go through the journal
		p.put(logs, "b", 100_000, i)
	}
	require.NoError(t, logs.closeReplica())
	require.NoError(t, s.disks.Close())

	s, data, logs = p.pair() // the same holds for a volume that is not open yet
	require.NoError(t, p.open(logs))
	for i := range byte(40) {
		p.put(logs, "b", 100_000, i)
	}
	require.NoError(t, p.get(logs, "b", 100_000, 39))
	require.NoError(t, logs.closeReplica()) // closing writes a checkpoint
	require.NoError(t, p.open(data))
	require.NoError(t, p.get(data, "a", 9000, 1))
	require.NoError(t, data.closeReplica())
	require.NoError(t, s.disks.Close())
}

func TestIdleVolumeDoesNotPinJournal(t *testing.T) {
	longtest.Skip(t)
	p := newTestNode(t)
	p.seal = v1alpha1.SealingOff
	s, data, logs := p.pair()
	require.NoError(t, p.open(data))
	require.NoError(t, p.open(logs))
	p.put(data, "a", 9000, 1)
	segments, err := filepath.Glob(filepath.Join(p.dir, "disks", "disk-0", "journal", "*.seg"))
	require.NoError(t, err)
	for i := 0; err == nil; i++ {
		require.Less(t, i, 3000, "the first journal segment is not freed after 300 MB of writes")
		p.put(logs, "b", 100_000, byte(i))
		_, err = os.Stat(segments[0])
	}
	require.NoError(t, errors.Join(data.closeReplica(), logs.closeReplica(), s.disks.Close()))

	s, data, _ = p.pair()
	require.NoError(t, p.open(data))
	require.NoError(t, p.get(data, "a", 9000, 1))
	require.NoError(t, errors.Join(data.closeReplica(), s.disks.Close()))
}
