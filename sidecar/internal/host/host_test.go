package host

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/internal/disks"
	"github.com/remora-storage/remora/sidecar/internal/failure"
)

// tenant is a test fixture with a tenant's nodes, Volume objects and hosts. The hosts use fake
// replica groups.
type tenant struct {
	t    *testing.T
	dir  string
	auth authority.Files
}

func newTenant(t *testing.T) *tenant {
	d := &tenant{t: t, dir: t.TempDir()}
	d.auth = authority.Files{Dir: filepath.Join(d.dir, "volumes")}
	require.NoError(t, os.MkdirAll(d.auth.Dir, 0o700))
	return d
}

// volume creates a Volume object and its key, as the dev supervisor does.
func (d *tenant) volume(name, ownerNode string, nodes ...string) {
	o, err := authority.New("default", name)
	require.NoError(d.t, err)
	o.Replicas, o.Nodes, o.OwnerNode = 3, nodes, ownerNode
	_, err = d.auth.Update(d.t.Context(), o)
	require.NoError(d.t, err)
	require.NoError(d.t, os.MkdirAll(filepath.Join(d.dir, "keys"), 0o700))
	require.NoError(d.t, os.WriteFile(filepath.Join(d.dir, "keys", name+".key"), []byte(strings.Repeat("ab", 32)), 0o600))
}

// key returns the ID of the key that all test volumes use.
func (d *tenant) key() string {
	keys, err := seal.New(bytes.Repeat([]byte{0xab}, 32), "default")
	require.NoError(d.t, err)
	return keys.ID()
}

func (d *tenant) change(name string, change func(*v1alpha1.Volume)) {
	_, err := authority.Modify(d.t.Context(), d.auth, name, func(o *v1alpha1.Volume) error { change(o); return nil })
	require.NoError(d.t, err)
}

func (d *tenant) object(name string) v1alpha1.Volume {
	o, err := d.auth.Get(d.t.Context(), name)
	require.NoError(d.t, err)
	return o
}

// await polls the hosts until ok returns true.
func (d *tenant) await(what string, ok func() bool, hosts ...*Host) {
	d.t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
		for _, h := range hosts {
			h.poll(h.ctx)
		}
		if ok() {
			return
		}
	}
	d.t.Fatalf("timed out waiting for %s: %+v", what, d.hosts(hosts))
}

func (d *tenant) hosts(hosts []*Host) (all []any) {
	list, err := d.auth.List(d.t.Context())
	all = append(all, list, err)
	for _, h := range hosts {
		all = append(all, h.Reporter().Hosted(), h.errs.last)
	}
	return all
}

// process creates a Host that reconciles only when the test polls it. A Host without volumes is a
// keeper.
func (d *tenant) process(node, pod string, volumes ...string) *Host {
	var own []string
	for _, v := range volumes {
		own = append(own, v+"-"+pod)
	}
	owns := func(volume string) bool { return slices.Contains(own, volume) }
	root, logger := filepath.Join(d.dir, node), slog.New(slog.DiscardHandler)
	require.NoError(d.t, os.MkdirAll(root, 0o700))
	h := New(Config{
		Tenant: "default", Node: node, Pod: pod, Keeper: len(volumes) == 0, Owns: owns,
		Objects: d.auth, KeyDir: filepath.Join(d.dir, "keys"), Networked: true,
		Disks: disks.New(disks.Config{Root: root, Tenant: "default", SegmentBytes: 1 << 20, Owns: owns,
			FS: disk.OS, Rand: rand.Reader, Logger: logger}),
		Advise: noAdvice, FS: disk.OS, Rand: rand.Reader, Logger: logger,
	})
	h.opener.open = openFakeGroup
	h.peers.listen = func(context.Context) (network, error) { return fakeNetwork(node + ":" + pod), nil }
	h.ctx, h.stop = context.WithCancel(context.Background())
	for _, volume := range own {
		h.AddOwner(volume, nil)
	}
	d.t.Cleanup(func() { d.shutDown(h) })
	return h
}

// shutDown closes a Host and its disk directories. It is idempotent.
func (d *tenant) shutDown(h *Host) {
	if h.ctx.Err() == nil {
		require.NoError(d.t, errors.Join(h.Close(), h.cfg.Disks.Close()))
	}
}

func noAdvice(err error) error { return err }

type fakeNetwork string

func (n fakeNetwork) Addr() string { return string(n) }
func (n fakeNetwork) Close() error { return nil }

// fakeGroup is a hostedGroup that is always caught up. Tests set the rest of its status.
type fakeGroup struct {
	what     opening
	mu       sync.Mutex
	filled   bool
	alone    bool
	err      error
	override *memberStatus // if set, replaces the whole status
}

func openFakeGroup(_ context.Context, _ *Replica, what opening) (hostedGroup, error) {
	return &fakeGroup{what: what}, nil
}

func (p *fakeGroup) Member() memberStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.override != nil {
		return *p.override
	}
	return memberStatus{CaughtUp: true, Filled: p.filled, WentAlone: p.alone, Err: p.err}
}

func (p *fakeGroup) Close(context.Context) error { return p.what.replica.Close() }

// TestDiskDirectoryInUseIsTakenOverLater checks that a host logs a locked disk directory once, and
// serves the directory after the other process has exited.
func TestDiskDirectoryInUseIsTakenOverLater(t *testing.T) {
	d := newTenant(t)
	owner, b, c := d.threeReplicas()
	var logged bytes.Buffer
	second := d.process("b", "keeper-b2")
	second.cfg.Logger = slog.New(slog.NewTextHandler(&logged, nil))
	for range 3 {
		second.poll(second.ctx)
	}
	require.Empty(t, second.Reporter().Hosted())
	require.Equal(t, 1, strings.Count(logged.String(), "in use by another process; skipping it"), logged.String())
	require.Contains(t, logged.String(), filepath.Join(d.dir, "b", "disk-0"))
	d.shutDown(b)
	d.await("the second keeper to serve the replica", func() bool { return len(second.Reporter().Hosted()) == 1 }, owner, second, c)
}

func roles(o v1alpha1.Volume) map[string]string {
	m := map[string]string{}
	for _, member := range o.Members {
		m[member.Node] += member.Role
	}
	return m
}

// threeReplicas creates a volume with its pod on node a and keepers on nodes b and c.
func (d *tenant) threeReplicas() (owner, b, c *Host) {
	d.volume("data-db-0", "a", "a", "b", "c")
	owner, b, c = d.process("a", "db-0", "data"), d.process("b", "keeper-b"), d.process("c", "keeper-c")
	joined := make(chan error, 1)
	go func() { _, err := owner.JoinOwn(d.t.Context(), "data-db-0", d.key()); joined <- err }()
	d.await("bootstrap", func() bool { return len(joined) == 1 }, owner, b, c)
	require.NoError(d.t, <-joined)
	return owner, b, c
}

func TestBootstrapWaitsForAllMembers(t *testing.T) {
	d := newTenant(t)
	d.volume("data-db-0", "a", "a", "b", "c")
	b, c := d.process("b", "keeper-b"), d.process("c", "keeper-c")
	d.await("two members", func() bool { return len(d.object("data-db-0").Members) == 2 }, b, c)
	b.poll(b.ctx)
	require.Equal(t, v1alpha1.VolumePending, d.object("data-db-0").Phase, "the owner's replica has not joined")
	require.Empty(t, b.Reporter().Hosted())

	owner := d.process("a", "db-0", "data")
	joined := make(chan error, 1)
	go func() { _, err := owner.JoinOwn(t.Context(), "data-db-0", d.key()); joined <- err }()
	d.await("an open replica of the owner", func() bool { return len(joined) == 1 }, owner, b, c)
	require.NoError(t, <-joined)
	d.await("addresses", func() bool {
		for _, m := range d.object("data-db-0").Members {
			if m.Address == "" {
				return false
			}
		}
		return true
	}, owner, b, c)
	o := d.object("data-db-0")
	require.Equal(t, v1alpha1.VolumeBootstrapping, o.Phase)
	require.Equal(t, d.key(), o.KeyID)
	require.Equal(t, map[string]string{"a": "voter", "b": "voter", "c": "voter"}, roles(o))
	for _, m := range o.Members {
		require.Equal(t, m.Node+":"+m.Pod, m.Address)
	}
	// The replica on node b opens in the background.
	d.await("readiness", func() bool { return b.Reporter().Ready() == nil }, b)
}

func TestTakeoverReusesReplicas(t *testing.T) {
	d := newTenant(t)
	owner, b, c := d.threeReplicas()
	first := d.object("data-db-0").Members
	for _, h := range []*Host{owner, b, c} {
		d.shutDown(h)
	}
	// Start other processes on the same disks: a keeper replaces the pod, and the pod of another
	// volume replaces a keeper.
	d.volume("data-db-1", "b", "b", "c", "a")
	keeper, db1 := d.process("a", "keeper-a"), d.process("b", "db-1", "data")
	d.await("the take-over", func() bool {
		o := d.object("data-db-0")
		return o.Members[0].Node != "" && podOn(o, "a") == "keeper-a" && podOn(o, "b") == "db-1"
	}, keeper, db1)
	o := d.object("data-db-0")
	require.Len(t, o.Members, 3)
	for i := range first {
		require.Equal(t, first[i].Replica, o.Members[i].Replica)
	}
}

// racingStore is a Volume store that runs a competing change just before the first update.
type racingStore struct {
	authority.Files
	first func()
}

func (r *racingStore) Update(ctx context.Context, v v1alpha1.Volume) (v1alpha1.Volume, error) {
	if first := r.first; first != nil {
		r.first = nil
		first()
	}
	return r.Files.Update(ctx, v)
}

// TestUnneededEmptyReplicaIsRemoved checks that a join that loses a race deletes its empty replica,
// so that no orphaned directory remains.
func TestUnneededEmptyReplicaIsRemoved(t *testing.T) {
	d := newTenant(t)
	owner, b, c := d.threeReplicas()
	d.ready()
	replicas := func(node string) (names []string) {
		list, err := filepath.Glob(filepath.Join(d.dir, node, "*", "replicas", "*"))
		require.NoError(t, err)
		return list
	}
	require.Len(t, replicas("b"), 1)
	_, err := b.joiner.join(t.Context(), "data-db-0", nil)
	require.NoError(t, err)
	require.Len(t, replicas("b"), 1, "a node that has a replica creates no second one")

	d.lose("data-db-0", "c", "d")
	e := d.process("d", "keeper-d")
	made := 0
	e.cfg.Objects = &racingStore{d.auth, func() {
		made = len(replicas("d"))
		// Move the replica's placement to another node.
		d.change("data-db-0", func(o *v1alpha1.Volume) { o.Nodes = []string{"a", "b", "e"} })
	}}
	_, err = e.joiner.join(t.Context(), "data-db-0", nil)
	require.NoError(t, err)
	require.Equal(t, 1, made, "the replica existed before the Volume object was updated")
	require.Empty(t, replicas("d"))
	d.change("data-db-0", func(o *v1alpha1.Volume) { o.Nodes = []string{"a", "b", "d"} })
	o, err := e.joiner.join(t.Context(), "data-db-0", nil)
	require.NoError(t, err)
	require.Len(t, replicas("d"), 1)
	require.Equal(t, v1alpha1.RoleLearner, roles(o)["d"])
	for _, h := range []*Host{owner, b, c, e} {
		d.shutDown(h)
	}
}

func podOn(o v1alpha1.Volume, node string) string {
	for _, m := range o.Members {
		if m.Node == node {
			return m.Pod
		}
	}
	return ""
}

// joined runs JoinOwn while polling all hosts.
func (d *tenant) joined(h *Host, volume string, others ...*Host) error {
	d.t.Helper()
	done := make(chan error, 1)
	go func() { _, err := h.JoinOwn(d.t.Context(), volume, d.key()); done <- err }()
	d.await("JoinOwn to return", func() bool { return len(done) == 1 }, append(others, h)...)
	return <-done
}

// lose does what `remora dev fail-node` does to a Volume object: it marks the node's member as lost
// and places the replica on another node.
func (d *tenant) lose(volume, node, by string) {
	d.change(volume, func(o *v1alpha1.Volume) {
		for i := range o.Nodes {
			if o.Nodes[i] == node {
				o.Nodes[i] = by
			}
		}
		m := &o.Members[memberOn(*o, node)]
		m.Role, m.Lost = v1alpha1.RoleLeaving, true
	})
}

func ids(o v1alpha1.Volume, nodes ...string) (list []uint64) {
	for _, n := range nodes {
		id, _ := diskdir.ParseID(o.Members[memberOn(o, n)].Replica)
		list = append(list, uint64(id))
	}
	return list
}

// TestALostNodeIsReplaced follows the steps of `remora dev fail-node`, in which the pod moves to an
// empty node.
func TestALostNodeIsReplaced(t *testing.T) {
	d := newTenant(t)
	owner, b, c := d.threeReplicas()
	d.change("data-db-0", func(o *v1alpha1.Volume) { o.Phase = v1alpha1.VolumeReady })
	d.shutDown(owner)
	d.lose("data-db-0", "a", "d")
	moved := d.process("d", "db-0", "data")
	require.NoError(t, d.joined(moved, "data-db-0", b, c), "the owner serves as a learner")
	o := d.object("data-db-0")
	require.Equal(t, map[string]string{"a": "leaving", "b": "voter", "c": "voter", "d": "learner"}, roles(o))
	require.False(t, o.Members[memberOn(o, "d")].Filled)

	r := moved.hostedNow("data-db-0").open().(*fakeGroup)
	r.mu.Lock()
	r.filled = true
	r.mu.Unlock()
	d.await("the learner to be marked as rebuilt", func() bool { o = d.object("data-db-0"); return o.Members[memberOn(o, "d")].Filled }, moved)

	// The leader records two membership changes: the learner is added, and then it replaces the
	// lost voter. A change with an older log index is ignored.
	require.NoError(t, b.volumes.recordMembers(t.Context(), "data-db-0", 10, ids(o, "a", "b", "c"), ids(o, "d")))
	require.Equal(t, map[string]string{"a": "leaving", "b": "voter", "c": "voter", "d": "learner"}, roles(d.object("data-db-0")))
	require.NoError(t, b.volumes.recordMembers(t.Context(), "data-db-0", 20, ids(o, "b", "c", "d"), nil))
	want := map[string]string{"b": "voter", "c": "voter", "d": "voter"}
	require.Equal(t, want, roles(d.object("data-db-0")))
	require.NoError(t, c.volumes.recordMembers(t.Context(), "data-db-0", 15, ids(o, "a", "b", "c"), ids(o, "d")))
	require.Equal(t, want, roles(d.object("data-db-0")))
}

func TestRemovedReplicaIsClosed(t *testing.T) {
	d := newTenant(t)
	_, _, c := d.threeReplicas()
	d.await("a replica on c", func() bool { return len(c.Reporter().Hosted()) == 1 }, c)
	id := c.Reporter().Hosted()[0].ID
	d.change("data-db-0", func(o *v1alpha1.Volume) {
		o.Nodes, o.Members = o.Nodes[:2], o.Members[:memberOn(*o, "c")]
	})
	d.change("data-db-0", func(o *v1alpha1.Volume) {
		for i := range o.Members {
			require.NotEqual(t, "c", o.Members[i].Node)
		}
	})
	d.await("no replica on c", func() bool { return len(c.Reporter().Hosted()) == 0 }, c)
	require.DirExists(t, filepath.Join(d.dir, "c", "disk-0", "replicas", id), "the directory of a removed replica is kept")
}

// TestTwoPodsOnANode checks that each pod on a node gets its own disk directory.
func TestTwoPodsOnANode(t *testing.T) {
	d := newTenant(t)
	d.threeReplicas()
	d.volume("data-web-0", "a", "a", "b", "c")
	second := d.process("a", "web-0", "data")
	o := d.object("data-web-0")
	require.Equal(t, v1alpha1.VolumePending, o.Phase)
	b, c := d.process("x", "none"), d.process("y", "none")
	done := make(chan error, 1)
	go func() { _, err := second.JoinOwn(t.Context(), "data-web-0", d.key()); done <- err }()
	d.await("the second pod's member", func() bool { return len(d.object("data-web-0").Members) == 1 }, second, b, c)
	require.Equal(t, "disk-1", d.object("data-web-0").Members[0].Disk)
	d.change("data-web-0", func(o *v1alpha1.Volume) { // make JoinOwn return, since no other node will join
		o.Members[0].Lost, o.Members[0].Role = true, v1alpha1.RoleVoter
	})
	d.await("JoinOwn to return", func() bool { return len(done) == 1 }, second)
	var lost *failure.MajorityLostError
	require.ErrorAs(t, <-done, &lost)
}

func TestTwoOfThreeDisksLost(t *testing.T) {
	d := newTenant(t)
	owner, b, c := d.threeReplicas()
	d.shutDown(owner)
	d.lose("data-db-0", "a", "d")
	d.lose("data-db-0", "b", "e")
	moved, e := d.process("d", "db-0", "data"), d.process("e", "keeper-e")
	err := d.joined(moved, "data-db-0", b, c, e)
	require.ErrorContains(t, err, "2 of 3 disks are lost")
	var lost *failure.MajorityLostError
	require.ErrorAs(t, err, &lost)
	require.False(t, lost.Volume.Members[memberOn(lost.Volume, "c")].Lost, "the error names a survivor for accept-loss")
	e.poll(e.ctx)
	o := d.object("data-db-0")
	require.Len(t, o.Members, 3, "no replica is created without quorum")

	// An operator accepts the loss. The replica on c continues alone, and gets no new members until
	// its log has recorded that change.
	survivor := o.Members[memberOn(o, "c")]
	d.change("data-db-0", func(o *v1alpha1.Volume) {
		o.Survivor, o.Members = survivor.Replica, []v1alpha1.Member{survivor}
		o.Members[0].Role = v1alpha1.RoleVoter
	})
	e.poll(e.ctx)
	c.poll(c.ctx)
	require.Len(t, d.object("data-db-0").Members, 1)
	require.Len(t, c.volumes.members("data-db-0"), 1)
	require.NoError(t, c.volumes.recordMembers(t.Context(), "data-db-0", 100, ids(o, "c"), nil))
	c.poll(c.ctx)
	require.Equal(t, survivor.Replica, d.object("data-db-0").Survivor, "the survivor's checkpoint lacks the new membership")
	for _, r := range c.replicas.list() {
		if g, ok := r.open().(*fakeGroup); ok {
			g.mu.Lock()
			g.alone = true
			g.mu.Unlock()
		}
	}
	c.poll(c.ctx)
	require.Empty(t, d.object("data-db-0").Survivor)
	require.NoError(t, d.joined(moved, "data-db-0", c, e))
	d.await("a learner on e", func() bool { return memberOn(d.object("data-db-0"), "e") >= 0 }, e)
	require.Equal(t, map[string]string{"c": "voter", "d": "learner", "e": "learner"}, roles(d.object("data-db-0")))
}

func TestPeerAuthorization(t *testing.T) {
	d := newTenant(t)
	_, b, c := d.threeReplicas()
	d.await("the keepers to register", func() bool {
		return podOn(d.object("data-db-0"), "b") == "keeper-b" && podOn(d.object("data-db-0"), "c") == "keeper-c"
	}, b, c)
	o := d.object("data-db-0")
	group, err := diskdir.ParseID(o.Group)
	require.NoError(t, err)
	from, to := ids(o, "b")[0], ids(o, "c")[0]
	good := identity.Identity{Tenant: "default", Pod: "keeper-b", Volumes: []string{"data-db-0"}}
	require.NoError(t, c.peers.Authorize(good, uint64(group), from, to))
	for want, p := range map[string]identity.Identity{
		"is not authorized":              {Tenant: "other", Pod: "keeper-b", Volumes: good.Volumes},
		"is served by \"keeper-b\"":      {Tenant: "default", Pod: "keeper-x", Volumes: good.Volumes},
		"does not name volume data-db-0": {Tenant: "default", Pod: "keeper-b", Volumes: []string{"data-db-1"}},
	} {
		require.ErrorContains(t, c.peers.Authorize(p, uint64(group), from, to), want)
	}
	require.ErrorContains(t, c.peers.Authorize(good, uint64(group), 1, to), "is not a member")
	require.ErrorContains(t, c.peers.Authorize(good, uint64(group), from, 1), "is not a member")
	require.ErrorContains(t, c.peers.Authorize(good, 1, from, to), "does not belong to any volume")

	// The object has changed since c last polled, so c must reread the object before it rejects a
	// peer.
	d.change("data-db-0", func(o *v1alpha1.Volume) { o.Members[memberOn(*o, "b")].Pod = "keeper-x" })
	require.NoError(t, c.peers.Authorize(identity.Identity{Tenant: "default", Pod: "keeper-x", Volumes: good.Volumes}, uint64(group), from, to))
	require.ErrorContains(t, c.peers.Authorize(good, uint64(group), from, to), "is served by \"keeper-x\"")
	d.change("data-db-0", func(o *v1alpha1.Volume) { o.Members[memberOn(*o, "b")].Lost = true })
	require.NoError(t, c.volumes.refresh(t.Context()))
	require.ErrorContains(t, c.peers.Authorize(identity.Identity{Tenant: "default", Pod: "keeper-x", Volumes: good.Volumes}, uint64(group), from, to), "is marked as lost")
}

// TestCopiedReplicaDirectoryIsRejected checks that a replica is identified by its superblock and
// not by its directory name.
func TestCopiedReplicaDirectoryIsRejected(t *testing.T) {
	d := newTenant(t)
	_, b, _ := d.threeReplicas()
	d.shutDown(b)
	o := d.object("data-db-0")
	id := o.Members[memberOn(o, "b")].Replica
	replicas := filepath.Join(d.dir, "b", "disk-0", "replicas")
	d.volume("data-db-1", "x", "b", "x", "y")
	other := d.process("b", "keeper-b")
	d.await("a replica of the other volume", func() bool { return len(d.object("data-db-1").Members) == 1 }, other)
	d.shutDown(other)
	require.NoError(t, os.RemoveAll(filepath.Join(replicas, id)))
	require.NoError(t, os.CopyFS(filepath.Join(replicas, id), os.DirFS(filepath.Join(replicas, d.object("data-db-1").Members[0].Replica))))
	other = d.process("b", "keeper-b")
	d.await("the replica to be rejected", func() bool { r := other.Reporter().Hosted(); return len(r) == 1 && r[0].Error != "" }, other)
	require.Contains(t, other.Reporter().Hosted()[0].Error, "a replica cannot be copied")
	require.Equal(t, "Damaged", other.Reporter().Hosted()[0].State)
}

func memberOn(o v1alpha1.Volume, node string) int {
	for i, m := range o.Members {
		if m.Node == node {
			return i
		}
	}
	return -1
}

// TestSurvivorIsServedWithoutQuorum checks that a surviving replica is opened although its volume
// cannot be served, so that an operator can inspect the replica before accepting the loss.
func TestSurvivorIsServedWithoutQuorum(t *testing.T) {
	d := newTenant(t)
	owner, _, _ := d.threeReplicas()
	d.shutDown(owner)
	d.lose("data-db-0", "b", "d")
	d.lose("data-db-0", "c", "e")
	shouldRetry := d.process("a", "db-0", "data")
	var lost *failure.MajorityLostError
	require.ErrorAs(t, d.joined(shouldRetry, "data-db-0"), &lost)
	d.await("the survivor", func() bool { r := shouldRetry.Reporter().Hosted(); return len(r) == 1 && r[0].Error == "" }, shouldRetry)
}

// hostedNow returns the host's data replica of a volume, or nil. It ignores witnesses.
func (h *Host) hostedNow(volume string) *Replica {
	for _, r := range h.replicas.list() {
		if r.volume == volume && !r.witness {
			return r
		}
	}
	return nil
}
