package replication_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/internal/replication/recordlog"
)

// newWitnessed returns a group of two full replicas and a witness, node 3. The leader's log is
// small, so a replica falls out of it after a short outage.
func newWitnessed(t *testing.T) *trio {
	c := newTrio(t)
	c.log = 64 << 10
	for id := range uint64(3) {
		c.object = append(c.object, members.Member{ID: id + 1, Role: members.Voter, Witness: id == 2})
	}
	for id := range uint64(3) {
		c.add(id+1, []uint64{1, 2, 3})
	}
	return c
}

// awaitGroup waits until the node's view of the group satisfies a condition.
func (n *node) awaitGroup(what string, is func(*consensus.Status) bool) {
	n.trio.t.Helper()
	require.Eventually(n.trio.t, func() bool {
		n.trio.mu.Lock()
		groups := map[uint64]*replication.Group{}
		for id, o := range n.trio.nodes {
			if o.group != nil {
				groups[id] = o.group
			}
		}
		n.trio.mu.Unlock()
		for id, g := range groups { // without holding trio.mu, because Filled reads the members
			filled := g.Filled()
			n.trio.mu.Lock()
			n.trio.filled[id] = filled
			n.trio.mu.Unlock()
		}
		return is(n.group.Status().Group)
	}, time.Minute, 5*time.Millisecond, "%s: %+v", what, n.group.Status().Group)
}

// TestWitnessBringsUpToDate lets one replica and the witness acknowledge writes while the other
// replica is down, and then loses the up-to-date replica permanently. The witness must supply the
// missing records, and the remaining replica must become the leader.
func TestWitnessBringsUpToDate(t *testing.T) {
	c := newWitnessed(t)
	c.nodes[1].own(true)
	c.nodes[1].file("before", 3<<20)
	c.nodes[2].crash()
	for i := range 8 {
		c.nodes[1].file(fmt.Sprintf("without-%d", i), 1<<20)
	}
	c.lose(1)
	o := c.nodes[2]
	o.start(nil)
	o.own(false)
	o.check("before", 3<<20)
	for i := range 8 {
		o.check(fmt.Sprintf("without-%d", i), 1<<20)
	}
	o.file("after", 1<<20)
	require.False(t, o.group.Status().Replaced, "the replica must catch up without a state transfer")
	o.awaitGroup("the replica with content leads", func(s *consensus.Status) bool { return s.Leader == 2 })
	c.replace(1, 4)
	p := c.add(4, nil)
	o.awaitGroup("the Volume object shows that the lost replica is replaced", func(*consensus.Status) bool {
		return !slices.ContainsFunc(c.members(), func(m members.Member) bool { return m.ID == 1 || m.Role != members.Voter })
	})
	c.lose(2)
	p.own(false)
	p.check("without-3", 1<<20)
	p.check("after", 1<<20)
}

func sorted(ids []uint64) []uint64 { return slices.Sorted(slices.Values(ids)) }

// TestWitnessLogAvoidsStateTransfer checks that a replica that has fallen out of the leader's log
// catches up from the witness's log, and keeps its state.
func TestWitnessLogAvoidsStateTransfer(t *testing.T) {
	c := newWitnessed(t)
	n := c.nodes[1]
	n.own(true)
	n.file("before", 3<<20)
	c.agree()
	c.nodes[2].crash()
	for i := range 8 {
		n.file(fmt.Sprintf("without-%d", i), 1<<20)
	}
	c.nodes[2].start(nil)
	c.agree()
	require.False(t, c.nodes[2].group.Status().Replaced, "the replica must catch up without a state transfer")
	// The witness misses records while it is down, and may have to restart its log at the leader's
	// index.
	c.nodes[3].crash()
	n.file("more", 1<<20)
	c.nodes[3].start(nil)
	n.file("with", 1<<20)
	c.agree()
	c.lose(1)
	c.nodes[2].own(false)
	c.nodes[2].check("without-7", 1<<20)
	c.nodes[2].check("more", 1<<20)
	c.nodes[2].check("with", 1<<20)
}

// TestWitnessTruncates checks that a witness retains exactly the records that some replica has not
// checkpointed, also across restarts.
func TestWitnessTruncates(t *testing.T) {
	c := newWitnessed(t)
	c.keep = 4 << 20 // replicas take a checkpoint once the witness retains 1 MiB for them
	c.nodes[3].stop()
	c.nodes[3].start(nil)
	n := c.nodes[1]
	n.own(true)
	kept := func() *recordlog.WitnessStatus { return c.nodes[3].group.Status().Witness }
	require.Nil(t, n.group.Status().Witness)
	for i := range 6 {
		n.file(fmt.Sprintf("file-%d", i), 1<<20)
	}
	require.Eventually(t, func() bool { return kept().From > 1 && kept().Bytes <= 1<<20 },
		time.Minute, 5*time.Millisecond, "the witness must truncate its log once both replicas have checkpoints")
	c.keep = 64 << 20 // a higher limit, so that node 2 is not evicted
	c.nodes[3].crash()
	c.nodes[3].start(nil)
	c.nodes[2].crash()
	for i := range 8 {
		n.file(fmt.Sprintf("without-%d", i), 1<<20)
	}
	c.nodes[3].crash()
	c.nodes[3].start(nil)
	n.file("more", 1<<20)
	require.Greater(t, kept().Bytes, int64(8<<20), "the witness must keep all records that node 2 is missing")
	c.nodes[2].start(nil)
	c.agree()
	c.nodes[3].stop()
	c.keep = 4 << 20
	c.nodes[3].start(nil)
	for i := range 4 { // node 2 takes checkpoints again
		n.file(fmt.Sprintf("with-%d", i), 1<<20)
	}
	require.Eventually(t, func() bool { return kept().Bytes <= 1<<20 }, time.Minute, 5*time.Millisecond)
	c.agree()
}

// TestDegradeToOneReplicaAtWitnessLimit checks that an unavailable replica is evicted at the
// witness's limit, and that the volume continues with a single voter. The witness votes again once
// a new replica is rebuilt.
func TestDegradeToOneReplicaAtWitnessLimit(t *testing.T) {
	longtest.Skip(t)
	c := newWitnessed(t)
	c.keep = 4 << 20
	for _, id := range []uint64{3} {
		c.nodes[id].stop()
		c.nodes[id].start(nil)
	}
	n := c.nodes[1]
	n.own(true)
	n.file("before", 1<<20)
	c.lose(2)
	for i := range 6 {
		n.file(fmt.Sprintf("without-%d", i), 1<<20)
	}
	n.awaitGroup("one voter is left",
		func(s *consensus.Status) bool { return slices.Equal(s.Voters, []uint64{1}) && !s.Joint })
	require.Equal(t, []uint64{3}, n.group.Status().Group.Learners)
	c.nodes[3].stop() // the remaining voter does not need the witness
	n.file("alone", 1<<20)
	c.nodes[3].start(nil)
	c.mu.Lock()
	c.object = append(c.object, members.Member{ID: 4, Role: members.Learner})
	c.mu.Unlock()
	c.add(4, nil)
	n.awaitGroup("there are three voters again",
		func(s *consensus.Status) bool { return slices.Equal(sorted(s.Voters), []uint64{1, 3, 4}) && !s.Joint })
	n.file("after", 1<<20)
	c.agree()
	c.lose(1)
	c.nodes[4].own(false)
	for i := range 6 {
		c.nodes[4].check(fmt.Sprintf("without-%d", i), 1<<20)
	}
	c.nodes[4].check("alone", 1<<20)
	c.nodes[4].check("after", 1<<20)
}

// TestWitnessReplaced checks that a witness that is lost with its disk is replaced by a new
// witness, and that the new witness does not replace a full replica.
func TestWitnessReplaced(t *testing.T) {
	c := newWitnessed(t)
	n := c.nodes[1]
	n.own(true)
	n.file("before", 3<<20)
	c.lose(3)
	n.file("without", 3<<20)
	c.mu.Lock()
	c.object[2].Role = members.Leaving
	c.object = append(c.object, members.Member{ID: 4, Role: members.Learner, Witness: true})
	c.mu.Unlock()
	c.add(4, nil)
	n.awaitGroup("the new witness votes",
		func(s *consensus.Status) bool { return slices.Equal(sorted(s.Voters), []uint64{1, 2, 4}) && !s.Joint })
	c.nodes[2].crash()
	n.file("with", 3<<20)
	c.lose(1)
	c.nodes[2].start(nil)
	c.nodes[2].own(false)
	for _, name := range []string{"before", "without", "with"} {
		c.nodes[2].check(name, 3<<20)
	}
}

// TestWitnessStoresNoSecrets checks that the witness's disk contains no key, no plaintext and no
// volume state.
func TestWitnessStoresNoSecrets(t *testing.T) {
	c := newWitnessed(t)
	n := c.nodes[1]
	n.own(true)
	n.file("a-secret-name", 3<<20)
	c.nodes[3].crash()
	found := 0
	var walk func(dir string)
	walk = func(dir string) {
		fs := c.nodes[3].fs
		names, err := fs.List(dir)
		require.NoError(t, err)
		for _, name := range names {
			path := filepath.Join(dir, name)
			if info, err := fs.Stat(path); err == nil && info.IsDir() {
				walk(path)
				continue
			}
			f, err := fs.Open(path)
			require.NoError(t, err)
			info, err := f.Stat()
			require.NoError(t, err)
			b := make([]byte, info.Size())
			_, err = f.ReadAt(b, 0)
			if !errors.Is(err, io.EOF) {
				require.NoError(t, err)
			}
			require.NoError(t, f.Close())
			require.NotContains(t, string(b), "a-secret-name", path)
			require.False(t, bytes.Contains(b, c.key), path)
			found += len(b)
			require.NotContains(t, []string{"arena", "salts"}, name, path)
		}
	}
	walk("disk-0")
	require.Greater(t, found, 3<<20, "the witness must have stored the records")
	_, err := c.nodes[3].fs.Stat("disk-0/replicas/0000000000000003/meta")
	require.Error(t, err)
}

// TestWitnessDoesNotLead checks that an elected witness transfers leadership to a full replica.
func TestWitnessDoesNotLead(t *testing.T) {
	c := newWitnessed(t)
	n := c.nodes[1]
	n.own(true)
	for i := range 5 {
		n.file(fmt.Sprintf("file-%d", i), 100_000)
		c.nodes[3].group.Lead()
		n.awaitGroup("a replica with content leads",
			func(s *consensus.Status) bool { return s.Leader == 1 || s.Leader == 2 })
	}
	n.check("file-3", 100_000)
	c.agree()
}
