//go:build kube

package kube

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"

	"github.com/stretchr/testify/require"
)

var (
	chaosTime = flag.Duration("chaos", 2*time.Minute, "how long TestChaos starts new rounds")
	// The default seed begins with a blackout.
	chaosSeed = flag.Uint64("chaos-seed", 35732533, "seed of TestChaos; 0 chooses one")
	chaosRaw  = flag.Bool("chaos-raw", false, "give all workloads of TestChaos raw devices, instead of some of those that it adds")
	chaosOnly = flag.String("chaos-faults", "", "comma-separated faults that TestChaos injects; empty for all")
	chaosActs = flag.String("chaos-actions", "", "comma-separated actions that users perform in TestChaos; empty for all")
)

// chaos is the state of TestChaos. The test's goroutine performs the actions of users, another
// goroutine injects the fault of the round, and each workload has a goroutine for its client.
type chaos struct {
	*space
	mover        *space // the namespace from which volumes are imported
	bucket       *backup
	seed         uint64
	began        time.Time
	writeEvery   time.Duration // the delay between two writes of a client
	named        int           // the number in the newest name of a workload or snapshot
	workloads    []*workload
	snapshots    []*chaosSnapshot
	recoveryKeys []string // the files of the private keys, oldest first
	place        int      // selects the bucket of the classes; see prefixOf
	evicts       bool     // the class of the cold workloads has its limit
	reason       string   // why the current wait has not ended

	excuses                      excuses
	writes, acknowledged, checks atomic.Uint64
	violation                    atomic.Pointer[error]

	mu     sync.Mutex
	counts map[string]int
}

// TestChaos runs applications on all kinds of volumes, while users change them and the cluster fails.
//
//  1. Each workload has a client outside the cluster, which records its writes in a ledger. On every
//     new connection, the client reads all data and compares it with the ledger.
//  2. A round injects one fault. Meanwhile, users perform actions. A clone or a restored snapshot
//     inherits the ledger of its source.
//  3. After the fault, every workload must pass its check and accept writes again.
//  4. At the end, every snapshot is restored, replicas are compared, and everything is deleted.
//
// The seed chooses the workloads, actions and faults. Their timing differs from run to run.
func TestChaos(t *testing.T) {
	startSnapshotController(t)
	c := newChaos(t, remoteTuning)
	t.Logf("seed %d; repeat with: make chaos SEED=%[1]d MINUTES=%.0f ARGS='-chaos-faults=%s -chaos-actions=%s -chaos-raw=%t'",
		c.seed, math.Ceil(chaosTime.Minutes()), *chaosOnly, *chaosActs, *chaosRaw)
	defer c.report()
	random := rand.New(rand.NewPCG(c.seed, 0))
	faultOf, actions := faultsInTurn(random, c.seed, selectedFaults(t)), newDeck(random, selectedActions(t))
	// Whatever the first kind is, any two features occur together in three of four combinations.
	first := random.IntN(16)
	for _, flipped := range []int{0b0000, 0b0111, 0b1011} {
		c.start(kindOf(first ^ flipped))
	}
	c.start(kindOf(first ^ 0b1100).through(remoteMount))
	c.start(kindOf(first).through(sharedMount))
	c.verify(c.workloads...)
	c.awaitRedundancy()
	c.began = time.Now()
	for round := uint64(1); time.Since(c.began) < *chaosTime; round++ {
		c.round(rand.New(rand.NewPCG(c.seed, round)), faultOf(round), actions)
		c.verify(c.workloads...)
		c.endExcuses()
	}
	c.logf("no more faults")
	c.finish()
}

// remoteTuning holds the class settings that only the workloads with remoteMount have.
const remoteTuning = "remoteWrites: pipelined, peerReads: whenBusy,"

// newChaos creates the namespaces and the classes for all kinds of workloads.
func newChaos(t *testing.T, tuning string) *chaos {
	c := &chaos{bucket: newBackup(t), seed: *chaosSeed, began: time.Now(), evicts: true, counts: map[string]int{},
		writeEvery: chaosPause}
	for c.seed == 0 {
		c.seed = rand.Uint64N(1e9)
	}
	c.space, c.recoveryKeys = newFaultySpace(t), []string{c.bucket.keyFile}
	url := c.bucket.url + "/" + c.prefixOf(false)
	c.backedClass(&backup{url: url, access: c.bucket.access, secret: c.bucket.secret, public: c.bucket.public}, "keepFor: 1h,")
	c.mover = c.neighbor("mover")
	c.mover.annotateNamespace(v1alpha1.AnnotationHandOverTo, c.name)
	c.annotateNamespace(v1alpha1.AnnotationCloneTo, c.mover.name)
	c.class(c.volumeClass(true), fmt.Sprintf(`{replicas: 3, keepFor: 1h, evictAbove: 16Mi,
bucket: {url: %q, secret: %s, recoveryKey: %s}}`, url, c.name, c.bucket.public))
	c.class(c.remoteClass(), fmt.Sprintf(`{%s keepFor: 1h, %s
bucket: {url: %q, secret: %s, recoveryKey: %s}}`,
		witnessedRemotely, tuning, url, c.name, c.bucket.public))
	c.class(c.standbyClass(), fmt.Sprintf(`{replicas: 3, keepFor: 1h, ship: 2s, standby: {warm: true},
bucket: {url: %q, secret: %s, recoveryKey: %s}}`, c.bucket.url+"/"+c.prefixOf(true), c.name, c.bucket.public))
	for _, k := range []workloadKind{{}, {block: true}, {cold: true}, {block: true, cold: true}, {mount: remoteMount},
		{mount: remoteMount, block: true}, {mount: sharedMount}, {mount: sharedMount, cold: true}, {standby: true}, {standby: true, block: true}} {
		c.storageClass(strings.TrimPrefix(c.storageClassOf(k), c.name+"-"), fmt.Sprintf("parameters: {class: %s, mode: %s, sharing: %s}",
			c.classOf(k), either(k.block, "block", "filesystem"), either(k.mount == sharedMount, "cluster", "node")))
	}
	return c
}

// round injects a fault after a random delay. Users act until the fault is over.
func (c *chaos) round(random *rand.Rand, f fault, actions *deck[action]) {
	target := faultTarget{node: allNodes[random.IntN(len(allNodes))], lasts: time.Duration(5+random.IntN(25)) * time.Second}
	delay := time.Duration(random.IntN(4000)) * time.Millisecond
	inject := func() {
		c.logf("fault %s (%s, %v)", f.name, target.node, target.lasts.Round(time.Second))
		if err := f.inject(c, target); err != nil {
			c.violate(fmt.Errorf("fault %s: %w", f.name, err))
			return
		}
		c.count("fault", f.name)
	}
	if f.gray {
		c.waitForHealthyCluster()
		c.awaitSteadyPods()
	}
	if f.alone {
		c.awaitRedundancy()
		inject()
	} else {
		var injector sync.WaitGroup
		defer injector.Wait()
		over, end := context.WithCancel(c.t.Context())
		injector.Go(func() {
			defer end()
			pause(over, delay)
			inject()
		})
		for over.Err() == nil {
			c.act(random, actions.draw())
		}
	}
	if f.failsNodes {
		c.await("all nodes to run Remora", func() bool {
			return len(c.readyPods("node")) == len(allNodes) && len(c.readyPods("keeper")) == len(allNodes)
		})
	}
}

// awaitRedundancy waits until every volume has three members in sync.
func (c *chaos) awaitRedundancy() {
	for _, w := range c.workloads {
		c.await("three replicas of "+w.String(), func() bool {
			status := c.object(w.volume).Status
			if status.Copies != either(w.mount == remoteMount, "2/2", "3/3") || len(status.Members) != 3 {
				return false
			}
			out, _ := c.remora("status", w.volume)
			return strings.Count(out, "InSync") == 3
		})
	}
}

// finish restores the remaining snapshots, compares the replicas, and deletes everything.
func (c *chaos) finish() {
	for _, s := range c.snapshots {
		c.restore(s, false)
	}
	c.awaitRedundancy()
	for _, w := range c.workloads {
		require.Contains(c.t, c.mustRemora("verify", w.volume, "--timeout=4m"), "all replicas are the same", w.String())
	}
	c.verify(c.workloads...)
	for len(c.snapshots) > 0 {
		c.deleteSnapshot(c.snapshots[0])
	}
	for _, w := range c.workloads {
		w.stop()
		c.must("delete", w.resource(), "--wait=false")
	}
	for len(c.workloads) > 0 {
		c.remove(c.workloads[0])
	}
	c.await("all replicas to be deleted", func() bool {
		left, err := filepath.Glob(c.dataPath("*", c.name, "*", "replicas", "*"))
		files, _ := filepath.Glob(c.dataPath("*", c.name, "*", "replicas", "*", "*")) // the pattern is valid
		c.pending(fmt.Sprint(left, " with the files ", files))
		return err == nil && len(left) == 0
	})
}

// await polls until ok returns true. It fails the test at the first violation, and with the
// diagnosis of doctor if the wait times out.
func (c *chaos) await(what string, ok func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(*waitTimeout); ; pause(c.t.Context(), 500*time.Millisecond) {
		if err := c.violation.Load(); err != nil {
			require.FailNow(c.t, "VIOLATION", "%v", *err)
		}
		if ok() {
			c.pending("")
			return
		}
		if time.Now().After(deadline) {
			c.failStuck(what)
		}
	}
}

// pending records why the current wait has not ended, for the message of a timeout.
func (c *chaos) pending(reason string) { c.reason = reason }

func (c *chaos) failStuck(what string) {
	c.t.Helper()
	for _, w := range c.workloads {
		c.t.Logf("%s, Volume %s: the client's latest error is %v", w, w.volume, w.client.lastErr.Load())
	}
	if load, err := os.ReadFile("/proc/loadavg"); err == nil {
		c.logf("load average: %s", load)
	}
	status, _ := c.remora("status")
	diagnosis, _ := c.remora("doctor") // fails if it finds a problem
	require.FailNow(c.t, "STUCK", "timed out after %v waiting for %s: %s\n%s\n%s", *waitTimeout, what, c.reason, status, diagnosis)
}

// retry repeats an operation until it succeeds.
func (c *chaos) retry(what string, operation func() error) {
	c.t.Helper()
	c.await(what, func() bool {
		err := operation()
		if err != nil {
			c.pending(err.Error())
			pause(c.t.Context(), 2*time.Second)
		}
		return err == nil
	})
}

// must repeats an idempotent kubectl command until it succeeds.
func (c *chaos) must(args ...string) {
	c.t.Helper()
	c.retry("kubectl "+strings.Join(args, " "), func() error { _, err := c.try(args...); return err })
}

func (c *chaos) mustApply(manifest string) {
	c.t.Helper()
	c.retry("kubectl apply", func() error { return c.tryApply(manifest) })
}

func (c *chaos) awaitAbsent(kind, name string) {
	c.t.Helper()
	c.must("wait", "--for=delete", kind+"/"+name, "--timeout=20s")
}

// violate records the first violation. Any goroutine may call it.
func (c *chaos) violate(err error) { c.violation.CompareAndSwap(nil, &err) }

func (c *chaos) logf(format string, args ...any) {
	c.t.Helper()
	c.t.Logf("%s %s", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func (c *chaos) count(kind, name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts[kind+" "+name]++
}

// report logs how often each action and fault was completed.
func (c *chaos) report() {
	c.mu.Lock()
	defer c.mu.Unlock()
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(c.counts)) {
		fmt.Fprintf(&text, "\n%5d %s", c.counts[name], name)
	}
	c.t.Logf("FIGURE seed %d, %v: %d writes acknowledged, %d checks of a whole volume%s", c.seed,
		time.Since(c.began).Round(time.Second), c.acknowledged.Load(), c.checks.Load(), &text)
}

// deck draws each of its cards once, in random order, before it repeats any.
type deck[T any] struct {
	random    *rand.Rand
	all, left []T
}

func newDeck[T any](random *rand.Rand, cards []T) *deck[T] {
	return &deck[T]{random: rand.New(rand.NewPCG(random.Uint64(), 0)), all: cards}
}

func (d *deck[T]) draw() T {
	if len(d.left) == 0 {
		d.left = slices.Clone(d.all)
		d.random.Shuffle(len(d.left), func(i, j int) { d.left[i], d.left[j] = d.left[j], d.left[i] })
	}
	card := d.left[0]
	d.left = d.left[1:]
	return card
}
