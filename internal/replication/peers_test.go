package replication_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	mrand "math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// trio is a replica group in one process, usually of three nodes. Each node has an in-memory disk,
// and the network can be partitioned.
type trio struct {
	t     *testing.T
	key   []byte
	epoch record.Epoch
	mu    sync.Mutex
	nodes map[uint64]*node
	cut   map[[2]uint64]bool // blocked links, keyed by sender and receiver

	object    []members.Member // the members in the simulated Volume object
	at        uint64
	filled    map[uint64]bool
	copies    int                    // desired number of voters; 0 means 3
	tick      time.Duration          // 0 means 10 ms
	log       int64                  // PeersConfig.LogBytes
	forge     func(sentFrame) []byte // if set, returns the body to deliver instead
	tap       func(sentFrame)        // if set, observes every delivered frame
	keep      int64                  // PeersConfig.KeepBytes
	slow      chan struct{}          // if set, bulk requests block until it is closed
	fillRate  int64                  // PeersConfig.FillRate
	noContent uint64                 // the node whose content requests all fail
	after     func(time.Duration, func())
	unsummed  atomic.Int64 // number of large parts that were sent without checksums
	batched   bool         // deliver frames with Deliver and Commit, like the transport

	retain int64 // bytes of log that a leader retains on disk; 0 means none, so that state transfers happen
	// If holdState is set, every state transfer calls stateBegan and then waits until holdState is
	// closed.
	holdState  chan struct{}
	stateBegan func()
	holdLog    bool // hold the transfers of the retained log in the same way
	verbose    bool // also collect informational log messages
	// intercept may delay or fail a bulk request; nil lets all pass.
	intercept func(ctx context.Context, peer uint64, request []byte) error
	// opened, if set, is called when a node has opened its replica, before it receives any message.
	opened func(*node, *replication.Group)
}

// node is one replica of a trio.
type node struct {
	trio  *trio
	id    uint64
	fs    disk.FS
	logs  logBuffer
	inbox chan func(g *replication.Group)
	disk  *replication.Disk
	dir   *diskdir.Dir
	group *replication.Group
	keys  *seal.Keys
	fs1   *cachefs.FS
	alone bool // open the replica without a peer configuration
	force bool // PeersConfig.Force
	dead  bool // the node has lost power and sends nothing
	ended sync.WaitGroup

	memory   *store.SharedMemory // may be nil
	linkRate atomic.Int64        // bytes per second at which frames arrive; 0 means unlimited
}

func newTrio(t *testing.T, founders ...uint64) *trio { return newSlowTrio(t, 0, founders...) }

// newSlowTrio is like newTrio, with a custom tick duration.
func newSlowTrio(t *testing.T, tick time.Duration, founders ...uint64) *trio {
	c := &trio{t: t, tick: tick, key: make([]byte, seal.KeySize), nodes: map[uint64]*node{}, cut: map[[2]uint64]bool{}, filled: map[uint64]bool{}}
	_, _ = rand.Read(c.key)
	for _, id := range founders {
		c.object = append(c.object, members.Member{ID: id, Role: members.Voter})
	}
	for _, id := range founders {
		c.add(id, founders)
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			n.stop()
		}
	})
	return c
}

func (c *trio) add(id uint64, founders []uint64) *node {
	n := c.empty(id)
	n.start(founders)
	return n
}

// empty creates a node with an empty replica.
func (c *trio) empty(id uint64) *node {
	return c.emptyOn(faultfs.New(mrand.New(mrand.NewPCG(id, 1))), id)
}

func (c *trio) emptyOn(fs disk.FS, id uint64) *node {
	n := &node{trio: c, id: id, fs: fs}
	dir, err := diskdir.Open(n.fs, "disk-0", "tenant", 4<<20, rand.Reader)
	require.NoError(c.t, err)
	r, err := dir.CreateReplica(diskdir.ReplicaInfo{Replica: diskdir.ID(id), Group: 9, VolumeUID: "uid", Volume: "v"})
	require.NoError(c.t, err)
	require.NoError(c.t, r.Close())
	require.NoError(c.t, dir.Close())
	c.mu.Lock()
	c.nodes[id] = n
	c.mu.Unlock()
	return n
}

func (n *node) start(founders []uint64) {
	require.NoError(n.trio.t, n.tryStart(founders))
}

// tryStart starts the node, and returns the error if its replica cannot be opened.
func (n *node) tryStart(founders []uint64) error {
	t := n.trio.t
	level := slog.LevelWarn
	if n.trio.verbose {
		level = slog.LevelInfo
	}
	log := slog.New(slog.NewTextHandler(testWriter{t, n.id, &n.logs}, &slog.HandlerOptions{Level: level}))
	dir, err := diskdir.Open(n.fs, "disk-0", "tenant", 4<<20, rand.Reader)
	require.NoError(t, err)
	n.dir = dir
	n.disk, err = replication.OpenDisk(replication.Config{FS: n.fs, Rand: rand.Reader, Logger: log, CheckpointBytes: 1 << 20, MemTableBytes: 256 << 10,
		Memory: n.memory}, dir)
	require.NoError(t, err)
	n.keys, err = seal.New(n.trio.key, "tenant")
	require.NoError(t, err)
	r, err := dir.OpenReplica(diskdir.ID(n.id))
	require.NoError(t, err)
	inbox := make(chan func(*replication.Group), 4096)
	peers := &replication.PeersConfig{Founders: founders, Tick: cmp.Or(n.trio.tick, 10*time.Millisecond), SendShared: n.sendSummed, Fetch: n.fetch, Members: n.trio.members, Copies: n.trio.wanted, Node: func(id uint64) string { return fmt.Sprintf("node-%d", id) },
		Changed: n.trio.changed, LogBytes: n.trio.log, KeepBytes: n.trio.keep, RetainBytes: cmp.Or(n.trio.retain, -1), FillRate: n.trio.fillRate, Witness: n.trio.isWitness(n.id), After: n.trio.after, Force: n.force}
	if peers.Witness {
		n.keys = nil
	}
	if n.alone {
		peers = nil
	}
	g, err := n.disk.OpenGroup(replication.GroupConfig{Replica: r, Keys: n.keys, Logger: log, Peers: peers})
	if err != nil {
		require.NoError(t, errors.Join(r.Close(), n.disk.Close()))
		return err
	}
	if n.trio.opened != nil {
		n.trio.opened(n, g)
	}
	n.trio.mu.Lock()
	n.group, n.inbox, n.dead = g, inbox, false
	n.trio.mu.Unlock()
	n.ended.Go(func() {
		for deliver := range inbox {
			deliver(g)
		}
	})
	return nil
}

func (n *node) stop() {
	n.trio.mu.Lock()
	g, inbox := n.group, n.inbox
	n.group, n.inbox = nil, nil
	n.trio.mu.Unlock()
	if g == nil {
		return
	}
	if n.fs1 != nil {
		n.fs1.Close()
		n.fs1 = nil
	}
	close(inbox)
	n.ended.Wait()
	_ = g.Close(context.Background())
	_ = n.disk.Close()
}

// crash simulates a power failure of the node.
func (n *node) crash() {
	n.trio.mu.Lock()
	n.dead = true // later syncs must not be acknowledged to peers
	n.trio.mu.Unlock()
	after := n.fs.(*faultfs.FS).Image(mrand.New(mrand.NewPCG(n.id, 2)), faultfs.LoseAll, nil)
	n.stop()
	n.fs = after
}

// sendSummed is like send, but also verifies the checksums. In production, a wrong checksum would
// close the connection to the peer.
func (n *node) sendSummed(to uint64, kind uint8, shared replication.Shared, parts ...[]byte) {
	sums := shared.Sums
	for i, p := range parts {
		if i < len(sums) && sums[i] != nil {
			for k := range len(p) / record.BlockSize {
				if record.Checksum(p[k*record.BlockSize:][:record.BlockSize]) != sums[i](k) {
					// Use Errorf instead of a fatal assertion, because the caller holds locks.
					n.trio.t.Errorf("the checksum of block %d of part %d of a frame of kind %d is wrong", k, i, kind)
					break
				}
			}
		} else if len(p) > 1<<19 {
			n.trio.unsummed.Add(1)
		}
	}
	n.send(to, kind, parts...)
}

func (n *node) send(to uint64, kind uint8, parts ...[]byte) {
	body := bytes.Join(parts, nil)
	c := n.trio
	c.mu.Lock()
	defer c.mu.Unlock()
	peer := c.nodes[to]
	if n.dead || peer == nil || peer.inbox == nil || c.cut[[2]uint64{n.id, to}] {
		return
	}
	if c.forge != nil {
		body = c.forge(sentFrame{n.id, to, kind, body})
	}
	if c.tap != nil {
		c.tap(sentFrame{n.id, to, kind, bytes.Clone(body)})
	}
	batched := c.batched
	select {
	case peer.inbox <- func(g *replication.Group) {
		if rate := peer.linkRate.Load(); rate > 0 {
			time.Sleep(time.Duration(len(body)) * time.Second / time.Duration(rate))
		}
		receive, drained := g.Receive, func() {}
		if batched {
			receive, drained = func(kind uint8, from uint64, body []byte) error { return g.Deliver(kind, from, body, nil) }, peer.disk.Commit
		}
		if err := receive(kind, n.id, body); err != nil {
			c.t.Logf("from %d to %d: %v", n.id, to, err)
		}
		drained()
	}:
	default:
	}
}

// fetch sends a bulk request to another node.
func (n *node) fetch(ctx context.Context, from uint64, request []byte) (io.ReadCloser, error) {
	c := n.trio
	if c.intercept != nil {
		if err := c.intercept(ctx, from, request); err != nil {
			return nil, err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	peer := c.nodes[from]
	if peer == nil || peer.group == nil || c.cut[[2]uint64{n.id, from}] || n.id == c.noContent && asksForContent(request) {
		return nil, fmt.Errorf("node %d is unreachable", from)
	}
	g, slow := peer.group, c.slow
	r, w := io.Pipe()
	go func() {
		if slow != nil {
			select {
			case <-slow:
			case <-ctx.Done():
			}
		}
		_ = w.CloseWithError(g.Bulk(ctx, request, w))
	}()
	if (request[0] == wire.BulkState || request[0] == wire.BulkRetained && c.holdLog) && c.holdState != nil {
		return &heldReader{ReadCloser: r, began: c.stateBegan, hold: c.holdState}, nil
	}
	return r, nil
}

func asksForContent(request []byte) bool {
	return request[0] == wire.BulkContent || request[0] == wire.BulkContents
}

// heldReader pauses after its first read.
type heldReader struct {
	io.ReadCloser
	began func()
	hold  chan struct{}
}

func (r *heldReader) Read(b []byte) (int, error) {
	n, err := r.ReadCloser.Read(b)
	if hold := r.hold; err == nil && hold != nil {
		r.hold = nil
		r.began()
		<-hold
	}
	return n, err
}

// wanted returns the desired number of voters.
func (c *trio) wanted() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return cmp.Or(c.copies, 3)
}

// members returns the members in the simulated Volume object.
func (c *trio) members() []members.Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := slices.Clone(c.object)
	for i := range all {
		if n := c.nodes[all[i].ID]; n != nil && n.group != nil && all[i].Role == members.Learner {
			all[i].Filled = c.filled[all[i].ID]
		}
	}
	return all
}

// changed updates the simulated Volume object with the membership that the leader reports.
func (c *trio) changed(index uint64, voters, learners []uint64, leads bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !leads || index < c.at {
		return
	}
	c.at = index
	c.object = slices.DeleteFunc(c.object, func(m members.Member) bool {
		return m.Role != members.Learner && !slices.Contains(voters, m.ID) && !slices.Contains(learners, m.ID)
	})
	for i := range c.object {
		if m := &c.object[i]; m.Role == members.Voter && slices.Contains(learners, m.ID) {
			m.Role = members.Learner
		}
		if m := &c.object[i]; m.Role == members.Learner && slices.Contains(voters, m.ID) {
			m.Role = members.Voter
		}
	}
}

func (c *trio) isWitness(id uint64) bool {
	return slices.ContainsFunc(c.members(), func(m members.Member) bool { return m.ID == id && m.Witness })
}

// replace marks a voter as leaving, and adds a learner to replace it.
func (c *trio) replace(old, by uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.object {
		if c.object[i].ID == old {
			c.object[i].Role = members.Leaving
		}
	}
	c.object = append(c.object, members.Member{ID: by, Role: members.Learner})
}

// own makes the node the owner: it begins a new epoch and opens the file system.
func (n *node) own(format bool) {
	t := n.trio.t
	_, err := n.group.Recover(t.Context())
	require.NoError(t, err)
	n.trio.epoch++
	name := record.Name{Epoch: n.trio.epoch, Incarnation: record.Incarnation(n.trio.epoch)}
	salt := make([]byte, 8+seal.SaltSize)
	meta.PutEpoch(salt, n.trio.epoch)
	_, _ = rand.Read(salt[8:])
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, n.group.BeginEpoch(ctx, &record.Record{Kind: record.Owner, Name: name,
		Muts: []record.Mutation{{Key: meta.SaltKey(uint32(name.Incarnation)), Value: salt}}}))
	n.fs1, err = cachefs.Open(ctx, cachefs.Config{Log: n.group, State: n.group.Store(), Source: n.group, Keys: n.keys, Epoch: name.Epoch, Incarnation: name.Incarnation,
		Session: uint64(n.trio.epoch), NewSession: true, Size: 1 << 30, Free: n.group.Free, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, format)
	require.NoError(t, err)
}

// state returns the replicated metadata keys, which must be equal on all replicas.
func (n *node) state() map[string]string {
	all := map[string]string{}
	require.NoError(n.trio.t, n.group.Store().Scan([]byte{0}, []byte{meta.LocalPrefix}, func(k, v []byte) error {
		all[string(k)] = string(v)
		return nil
	}))
	return all
}

// agree waits until all nodes have applied the committed log, and checks that their states are
// equal.
func (c *trio) agree() {
	var last record.Index
	for _, n := range c.nodes {
		if n.group != nil {
			st := n.group.Status() // a sync can return before the owner's slower disk has the record
			last = max(last, st.Committed, record.Index(st.Group.Commit))
		}
	}
	var want map[string]string
	for id, n := range c.nodes {
		if n.group == nil || n.group.Status().Witness != nil {
			continue
		}
		// A replica has no store during a state transfer.
		applied := func() bool {
			st := n.group.Status()
			return st.Applied >= last && !st.ReplacingState && n.group.Store() != nil
		}
		require.Eventually(c.t, applied, time.Minute, time.Millisecond, "node %d: %+v", id, n.group.Status().Group)
		if got := n.state(); want == nil {
			want = got
		} else {
			require.Equal(c.t, len(want), len(got))
			require.Equal(c.t, want, got, "node %d", id)
		}
	}
}

type testWriter struct {
	t  *testing.T
	id uint64
	// logs collects everything that is written.
	logs *logBuffer
}

// logBuffer holds the log output of a node.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *logBuffer) has(text string) bool { return s.count(text) > 0 }

func (s *logBuffer) count(text string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return bytes.Count(s.b.Bytes(), []byte(text))
}

func (s *logBuffer) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.b.Reset()
}

func (w testWriter) Write(b []byte) (int, error) {
	w.logs.mu.Lock()
	w.logs.b.Write(b)
	w.logs.mu.Unlock()
	if w.t.Context().Err() == nil {
		w.t.Logf("%d: %s", w.id, bytes.TrimSpace(b))
	}
	return len(b), nil
}

// file writes a file and syncs it.
func (n *node) file(name string, size int) {
	n.unsynced(name, size)
	require.NoError(n.trio.t, n.fs1.Sync(n.trio.t.Context(), &cachefs.Caller{}))
}

func (n *node) unsynced(name string, size int) {
	t := n.trio.t
	caller := &cachefs.Caller{}
	a, err := n.fs1.Create(caller, meta.Root, name, cachefs.Node{Mode: syscall.S_IFREG | 0o600})
	require.NoError(t, err)
	content := contentOf(name, size)
	for off := 0; off < size; off += 1 << 20 {
		_, err := n.fs1.Write(caller, a.Ino, uint64(off), content[off:min(size, off+1<<20)], false)
		require.NoError(t, err)
	}
}

func (n *node) check(name string, size int) {
	t := n.trio.t
	a, err := n.fs1.Lookup(meta.Root, name)
	require.NoError(t, err)
	got := make([]byte, size+1)
	k, err := n.fs1.Read(&cachefs.Caller{}, a.Ino, 0, got)
	require.NoError(t, err)
	require.Equal(t, contentOf(name, size), got[:k])
}

func contentOf(name string, size int) []byte {
	return bytes.Repeat([]byte(name+"|"), size/(len(name)+1)+1)[:size]
}

func TestThreeReplicas(t *testing.T) {
	c := newTrio(t, 1, 2, 3)
	n := c.nodes[1]
	n.own(true)
	for i := range 20 {
		n.file(fmt.Sprintf("small-%d", i), 100*i)
	}
	n.file("large", 5<<20)
	c.agree()
	c.nodes[3].crash() // a follower crashes and restarts
	n.file("without", 300_000)
	c.nodes[3].start(nil)
	n.file("with", 300_000)
	c.agree()
	n.crash() // the owner crashes, and node 2 takes over
	o := c.nodes[2]
	o.own(false)
	for i := range 20 {
		o.check(fmt.Sprintf("small-%d", i), 100*i)
	}
	o.check("large", 5<<20)
	o.check("without", 300_000)
	o.check("with", 300_000)
	o.file("after", 10_000)
	n.start(nil)
	c.agree()
}

// TestMovedOwner loses the owner's node with its disk. A new, empty replica on another node
// immediately owns the volume, as a learner. It is then rebuilt and replaces the lost voter.
func TestMovedOwner(t *testing.T) {
	c := newTrio(t, 1, 2, 3)
	n := c.nodes[1]
	n.own(true)
	for i := range 20 {
		n.file(fmt.Sprintf("small-%d", i), 100*i)
	}
	n.file("large", 9<<20)
	c.lose(1)
	c.replace(1, 4)
	o := c.add(4, nil)
	o.own(false)
	o.check("small-7", 700)
	o.check("large", 9<<20)
	o.file("after", 3<<20)
	require.Eventually(t, func() bool {
		// Call Filled without holding c.mu, because the group acquires c.mu in send while holding
		// its own lock.
		filled := o.group.Filled()
		c.mu.Lock()
		c.filled[4] = filled
		c.mu.Unlock()
		s := o.group.Status().Group
		// Until the lost voter is removed, a second loss would cost the quorum.
		return slices.Contains(s.Voters, 4) && !slices.Contains(s.Voters, 1) && !s.Joint
	}, time.Minute, 10*time.Millisecond, "%+v", o.group.Status().Group)
	c.agree()
	c.lose(2) // node 4 is now a complete replica, so another node can be lost
	o.file("later", 1<<20)
	c.lose(3)
	o.check("large", 9<<20)
	o.check("after", 3<<20)
	o.check("later", 1<<20)
}

// lose removes a node permanently.
func (c *trio) lose(id uint64) {
	n := c.nodes[id]
	n.stop()
	c.mu.Lock()
	delete(c.nodes, id)
	c.mu.Unlock()
}
