package host

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/local"
)

// stop makes the host's fake replica fail with err.
func (d *tenant) stop(h *Host, err error) {
	r := h.hostedNow("data-db-0")
	<-r.done // wait until the replica is open
	p := r.open().(*fakeGroup)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.err = err
}

func (d *tenant) ready() {
	d.change("data-db-0", func(o *v1alpha1.Volume) { o.Phase = v1alpha1.VolumeReady })
}

// TestCorruptReplicaIsReplaced checks that a corrupt replica is replaced by exactly one new replica
// with a new ID, and that the process keeps running.
func TestCorruptReplicaIsReplaced(t *testing.T) {
	d := newTenant(t)
	owner, b, c := d.threeReplicas()
	d.ready()
	d.await("all replicas to be served", func() bool { return b.hostedNow("data-db-0") != nil && c.hostedNow("data-db-0") != nil }, owner, b, c)
	old := d.object("data-db-0").Members
	d.stop(b, &journal.DamageError{File: "x.seg"})
	d.await("another replica", func() bool { return len(d.object("data-db-0").Members) == 4 }, owner, b, c)
	o := d.object("data-db-0")
	require.Equal(t, map[string]string{"a": "voter", "b": "leavinglearner", "c": "voter"}, roles(o))
	for _, m := range old {
		require.Equal(t, m.Node == "b", o.Member(m.Replica).Lost)
	}
	require.Equal(t, map[string]int{"data-db-0": 1}, b.losses.counts())
	require.Empty(t, b.ended)
}

// TestCorruptReplicaIsKeptIfNeededForQuorum checks that a corrupt replica is not marked as lost,
// and stays a voter, if the volume would otherwise lose quorum.
func TestCorruptReplicaIsKeptIfNeededForQuorum(t *testing.T) {
	d := newTenant(t)
	owner, b, c := d.threeReplicas()
	d.ready()
	d.await("all replicas to be served", func() bool { return b.hostedNow("data-db-0") != nil && c.hostedNow("data-db-0") != nil }, owner, b, c)
	d.change("data-db-0", func(o *v1alpha1.Volume) {
		for i := range o.Members {
			if o.Members[i].Node == "c" {
				o.Members[i].Lost, o.Members[i].Role = true, v1alpha1.RoleLeaving
			}
		}
	})
	d.stop(b, fmt.Errorf("test: %w", store.ErrCorrupt))
	for range 50 {
		b.poll(b.ctx)
	}
	require.Equal(t, map[string]string{"a": "voter", "b": "voter", "c": "leaving"}, roles(d.object("data-db-0")))
	require.Equal(t, "Damaged", b.Reporter().Hosted()[0].State)
	require.Empty(t, b.ended)
}

// TestCorruptDiskDirectoryIsBypassed checks that a keeper creates the replacement replica in a new
// disk directory if the old directory is corrupt.
func TestCorruptDiskDirectoryIsBypassed(t *testing.T) {
	d := newTenant(t)
	owner, b, c := d.threeReplicas()
	d.ready()
	d.await("all replicas to be served", func() bool { return b.hostedNow("data-db-0") != nil && c.hostedNow("data-db-0") != nil }, owner, b, c)
	d.shutDown(b)
	super := filepath.Join(d.dir, "b", "disk-0", "superblock")
	require.NoError(t, os.WriteFile(super, make([]byte, 8192), 0o600))
	b = d.process("b", "keeper-b")
	d.await("another replica", func() bool { return len(d.object("data-db-0").Members) == 4 }, owner, b, c)
	o := d.object("data-db-0")
	require.Equal(t, "disk-1", o.Members[3].Disk)
	require.Equal(t, map[string]string{"a": "voter", "b": "leavinglearner", "c": "voter"}, roles(o))
}

// TestStoppedReplicaRestartsProcess checks that a stopped replica makes its process exit, so that
// the next process can open the replica. That includes a replica that needs a state transfer.
func TestStoppedReplicaRestartsProcess(t *testing.T) {
	d := newTenant(t)
	owner, b, c := d.threeReplicas()
	d.ready()
	d.await("all replicas to be served", func() bool { return b.hostedNow("data-db-0") != nil && c.hostedNow("data-db-0") != nil }, owner, b, c)
	d.stop(owner, errors.New("the disk has failed"))
	d.await("the owner's fatal error", func() bool { return len(owner.ended) == 1 }, owner)
	d.stop(b, fmt.Errorf("%w: %w", local.ErrReplace, store.ErrCorrupt))
	b.poll(b.ctx)
	require.Empty(t, b.ended, "a keeper does not exit immediately")
	b.hostedNow("data-db-0").stopped = time.Now().Add(-time.Hour)
	b.poll(b.ctx)
	require.Len(t, b.ended, 1)
	require.Len(t, d.object("data-db-0").Members, 3)
}
