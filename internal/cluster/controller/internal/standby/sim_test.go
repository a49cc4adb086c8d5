package standby_test

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/volume"
)

// The simulation has three sites and one bucket. It runs the real reconciler, catalog, shipper, fence, local
// copy, store and file system. The API server, Raft and time are models. Any request to the bucket or the API
// server can be the last of its process, and other sites act between the requests of a controller or an owner.

var (
	seeds     = flag.Uint64("seeds", 12, "number of seeds to simulate")
	firstSeed = flag.Uint64("from", 1, "first seed; with -seeds=1, its actions are printed")
)

// The guarantees that the simulation checks.
const (
	fenced      = "a superseded site deletes or supersedes nothing"
	lossless    = "a planned switchover loses no write"
	oneHistory  = "two histories are never combined"
	truthfulLag = "a promotion restores the reported time"
	keptWrites  = "unshipped writes are deleted only with --discard"
	oneWriter   = "with a lease, two sites never acknowledge writes at once"
	staysClosed = "a site that has refused a write acknowledges none"
	truthfulLog = "the old site never reports as shipped what the new one lacks"
	onRequest   = "a reapplied request never promotes"
	live        = "the sites recover after the faults"
)

type world struct {
	t      *testing.T
	seed   uint64
	rng    *rand.Rand
	counts map[string]int

	server   *faulty.Endpoint
	faults   faulty.Faults
	calm     bool // the faults have stopped
	key      []byte
	class    v1alpha1.VolumeClassSpec
	lease    time.Duration
	maxSkew  time.Duration
	sites    []*cluster
	versions []version // by the number of their write; 0 is the empty volume
	line     *replica  // of the newest site that has restored the volume

	timeChosen bool // a user has requested a promotion to a point in time
}

func TestSimulation(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	// Pools keep closed stores alive for one more collection, so each heap target would be a multiple of the last.
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 30))
	counts := map[string]int{}
	withSimulatedTime(t, func(t *testing.T) {
		for seed := *firstSeed; seed < *firstSeed+longtest.Seeds(*seeds); seed++ {
			newWorld(t, seed, counts).run()
		}
	})
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%8d %s", counts[name], name)
	}
}

// withSimulatedTime is like synctest.Test. Two collections first empty the pools of zstd encoders, whose channels
// belong to the previous test.
func withSimulatedTime(t *testing.T, test func(*testing.T)) {
	runtime.GC()
	runtime.GC()
	synctest.Test(t, test)
}

func newWorld(t *testing.T, seed uint64, counts map[string]int) *world {
	w := &world{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 56)), counts: counts, server: faulty.New(), calm: true,
		versions: []version{{}}}
	w.class = v1alpha1.VolumeClassSpec{Ship: "5s", Sealing: v1alpha1.SealingOff, Standby: &v1alpha1.StandbyPolicy{Warm: w.oneIn(2)}}
	if w.class.Bucket.URL = "s3://bucket"; !w.oneIn(4) {
		w.key, w.class.Sealing = bytes.Repeat([]byte{7}, seal.KeySize), v1alpha1.SealingOn
	}
	if w.oneIn(2) {
		w.lease, w.class.Standby.Lease = time.Minute, "1m"
	}
	if w.faults.RejectConditions = w.oneIn(4); w.faults.RejectConditions {
		counts["store without conditional PUT"]++
	}
	w.server.Fail(w.faults)
	w.maxSkew = []time.Duration{0, 0, 3 * time.Second, 20 * time.Minute}[w.rng.IntN(4)]
	for _, name := range []string{"east", "west", "north"} {
		w.sites = append(w.sites, w.newCluster(name))
	}
	return w
}

func (w *world) oneIn(n int) bool { return w.rng.IntN(n) == 0 }

func (w *world) require(ok bool, guarantee, format string, args ...any) {
	if w.t.Helper(); !ok {
		w.t.Fatalf("seed %d: violation of %q: %s", w.seed, guarantee, fmt.Sprintf(format, args...))
	}
}

func (w *world) must(err error) {
	w.t.Helper()
	w.require(err == nil, live, "%v", err)
}

func (w *world) note(c *cluster, what string, err error) {
	if w.counts[what]++; *seeds == 1 {
		w.t.Log(time.Now().Format(time.TimeOnly), c.name, c.role(), what, err)
	}
}

func (w *world) run() {
	defer func() {
		for _, c := range w.sites {
			c.closeReplica()
		}
	}()
	w.sites[0].createVolume()
	w.settle()
	faults := w.faults
	faults.Seed, faults.Passing, faults.Lost, faults.Late, faults.Stall = w.seed, .01, .03, .02, time.Second
	w.server.Fail(faults)
	w.calm = false
	steps := 70
	if w.seed%20 == 0 {
		steps = 400
	}
	for range steps {
		w.act()
	}
	w.server.Fail(w.faults)
	w.server.Settle()
	if w.calm = true; w.seed%4 == 0 {
		w.recover()
	}
}

// act lets a site that is not in the middle of a request take a random step.
func (w *world) act() {
	c := w.sites[w.rng.IntN(len(w.sites))]
	if c.busy {
		return
	}
	c.busy = true
	defer func() { c.busy = false }()
	time.Sleep(100 * time.Millisecond)
	c.cutOff = c.cutOff && !w.oneIn(12)
	switch n, role := w.rng.IntN(100), c.role(); {
	case n < 75 && (role == v1alpha1.SitePromoting || role == v1alpha1.SiteDemoting):
		c.reconcile()
		c.runNode()
		c.reconcile()
		time.Sleep(w.lease / 4)
	case n < 55 && c.owner != nil:
		c.runOwner()
	case n < 10 || n < 55 && role == v1alpha1.SiteActive:
		c.runNode()
	case n < 65:
		c.reconcile()
	case n < 82:
		c.runUser()
	case n < 86:
		c.deleteSnapshots()
	case n < 91:
		c.cutOff = !c.cutOff && w.oneIn(4)
	case n < 93:
		c.stopPod()
	default:
		time.Sleep([]time.Duration{2, 10, 30, 70}[w.rng.IntN(4)] * time.Second)
	}
}

// settle runs all sites until their roles are stable, and the active one has shipped a write.
func (w *world) settle() {
	for round, quiet := 0, 0; quiet < 2; round++ {
		quiet++
		for _, c := range w.sites {
			before := c.object.Status.Generation
			if c.reconcile(); c.role() != v1alpha1.SiteStandby {
				c.runNode()
			}
			if c.owner != nil {
				c.runOwner()
			}
			changing := slices.Contains([]v1alpha1.SiteRole{v1alpha1.SiteImporting, v1alpha1.SitePromoting, v1alpha1.SiteDemoting}, c.role())
			if changing || c.object.Status.Generation != before {
				quiet = 0
				w.require(round < 20, live, "%s: %+v", c.name, c.object.Status.Standby)
			}
		}
		time.Sleep(40 * time.Second)
	}
}

// recover makes one site active and the others standbys, and then switches back and forth.
func (w *world) recover() {
	isActive := func(c *cluster) bool { return c.role() == v1alpha1.SiteActive }
	for _, c := range w.sites {
		if c.cutOff = false; c.role() == v1alpha1.SitePromoting && strings.Count(c.object.Status.Standby.Accepted, "/") > 1 {
			c.request(volume.ForcePromote, time.Time{}) // its time may have expired
		}
	}
	w.settle()
	for _, c := range w.sites {
		if c.role() == v1alpha1.SiteSuperseded {
			c.stopPod()
			c.request(volume.Discard, time.Time{})
		}
	}
	w.settle()
	if !slices.ContainsFunc(w.sites, isActive) {
		time.Sleep(time.Hour)
		w.sites[0].request(volume.ForcePromote, time.Time{})
		w.settle()
	}
	i := slices.IndexFunc(w.sites, isActive)
	w.require(i >= 0 && !slices.ContainsFunc(w.sites[i+1:], isActive), live, "there is not exactly one active site")
	next := w.sites[(i+1+w.rng.IntN(2))%3]
	lag, known := next.object.StandbyLag(time.Now())
	w.require(known && lag < 2*time.Minute+w.maxSkew, live, "the lag is %v", lag)
	w.switchOver(w.sites[i], next, w.settle)
	w.switchOver(next, w.sites[i], w.sites[i].startWithoutShipping)
	if w.switchOver(w.sites[i], next, w.settle); w.lease == 0 {
		w.shareEpoch(next, w.sites[i])
	}
}

// shareEpoch lets a site and its forced successor write different records under one name. The first site then
// takes the volume back, and must not keep its own write.
func (w *world) shareEpoch(first, second *cluster) {
	first.stopPod()
	time.Sleep(time.Hour)
	second.request(volume.ForcePromote, time.Time{})
	second.startWithoutShipping()
	first.modify(func(v *v1alpha1.Volume) { volume.AdvanceEpoch(v, uint64(first.stored().Site.Epoch)-v.Epoch) })
	first.startPod()
	for _, c := range []*cluster{first, second} {
		c.write()
		c.stopPod()
	}
	second.request(volume.Demote, time.Time{})
	first.reconcile()
	first.request(volume.Discard, time.Time{})
	w.settle()
	first.request(volume.Promote, time.Time{})
	w.settle()
	w.require(first.role() == v1alpha1.SiteActive, live, "%s: %+v", first.name, first.object.Status.Standby)
}

// switchOver hands over a volume that has an unshipped write. complete carries out the promotion.
func (w *world) switchOver(from, to *cluster, complete func()) {
	from.write()
	from.stopPod()
	from.request(volume.Demote, time.Time{})
	w.settle()
	to.request(volume.Promote, time.Time{})
	complete()
	w.require(to.role() == v1alpha1.SiteActive, live, "%s: %+v", to.name, to.object.Status.Standby)
}

// startWithoutShipping completes a promotion, and starts a pod. The bucket then has nothing of this site.
func (c *cluster) startWithoutShipping() {
	for round := 0; c.owner == nil; round++ {
		c.require(round < 20, live, "%s: %+v", c.name, c.object.Status.Standby)
		time.Sleep(10 * time.Second)
		c.reconcile()
		c.runNode()
	}
	c.must(c.owner.fence.Renew(c.t.Context()))
}
