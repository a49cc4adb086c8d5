package simulation

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/faketime"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// volumeKind configures the world and its classes for one kind of volume.
type volumeKind struct {
	name                     string
	shared, remote, raw, one bool
	block, cold              bool
}

func volumeKinds() []volumeKind {
	return []volumeKind{{name: "ordinary"}, {name: "one replica", one: true}, {name: "block", block: true}, {name: "raw", raw: true},
		{name: "remote", remote: true}, {name: "shared", shared: true}, {name: "cold", cold: true}}
}

// pair is a cluster without faults, with one claim that has been written to, has a snapshot and is unused.
type pair struct {
	*world
	class  string
	target *corev1.PersistentVolumeClaim // of the next operation
}

// operation is something that takes time, and that a user or the other site starts.
type operation struct {
	name string
	// prepare, unless nil, brings the claim into the state that the operation is meant for. It is called
	// only for the first operation.
	prepare func(*pair)
	start   func(*pair) *attempt
}

// attempt follows one operation.
type attempt struct {
	request volume.Request
	on      pvc.Handle
	// done reports whether the operation has completed, and withdrawn whether the other one has made it
	// pointless, as its user would expect. withdrawn may be nil.
	done, withdrawn func() bool
	// refusal returns the message with which the operation has been refused, or "".
	refusal func() string
	// retried is set if Kubernetes repeats a refused request, so that a refusal is final only in the end.
	retried bool

	outcome string
	queued  bool
}

func operations() []operation {
	return []operation{
		{"mount", nil, (*pair).mount},
		{"snapshot", nil, (*pair).snapshot},
		{"clone", nil, func(p *pair) *attempt { a, _ := p.clone(); return a }},
		{"become a clone", nil, func(p *pair) (a *attempt) { a, p.target = p.clone(); return a }},
		{"hand over", nil, (*pair).handOver},
		{"revert", nil, (*pair).revert},
		{"move", nil, (*pair).move},
		{"demote", nil, func(p *pair) *attempt { return p.changeRole(volume.Demote) }},
		{"promote", (*pair).becomeStandby, func(p *pair) *attempt { return p.changeRole(volume.Promote) }},
		{"be superseded", nil, (*pair).supersede},
		{"discard", (*pair).becomeSuperseded, func(p *pair) *attempt { return p.changeRole(volume.Discard) }},
	}
}

// TestEveryPairOfOperations starts each operation while each other one is under way. Both must complete,
// possibly after waiting, or be refused with a fix. The safety invariants hold throughout.
func TestEveryPairOfOperations(t *testing.T) {
	tuneRuntime(t)
	counts, seed := map[string]int{}, uint64(0)
	for _, kind := range volumeKinds()[:longtest.Seeds(len(volumeKinds()))] {
		for _, first := range operations() {
			for _, second := range operations() {
				seed++
				t.Run(kind.name+"/"+first.name+"/"+second.name, func(t *testing.T) {
					faketime.Test(t, func(t *testing.T) {
						cryptotest.SetGlobalRandom(t, seed)
						p := newPair(seed, kind)
						defer p.stop()
						outcome := p.run(first, second)
						require.NoError(t, p.violation, "for the events, add -events to the flags of this subtest")
						counts[outcome]++
					})
				})
			}
		}
	}
	t.Log("outcomes of the second operation:", counts)
}

var printEvents = flag.Bool("events", false, "print the events of TestEveryPairOfOperations")

func newPair(seed uint64, kind volumeKind) *pair {
	w := newWorld(seed, map[string]int{}, nil)
	if *printEvents {
		w.events = os.Stdout
	}
	w.calm, w.standbys, w.remote, w.raw = true, true, kind.shared || kind.remote, kind.raw
	w.install(func(class *v1alpha1.VolumeClass, storage *storagev1.StorageClass) {
		s := &class.Spec
		s.Replicas, s.EvictAbove, s.Snapshots.Keep = new(3), "", nil
		switch storage.VolumeBindingMode = new(storagev1.VolumeBindingImmediate); {
		case kind.one:
			s.Replicas = new(1)
		case kind.cold:
			s.EvictAbove, s.Standby = "1Gi", &v1alpha1.StandbyPolicy{}
		case kind.block:
			storage.Parameters[spec.AttrMode] = string(spec.ModeBlock)
		}
	})
	for w.addNode() {
	}
	p := &pair{world: w, class: w.admin.classes[map[bool]int{true: 1}[kind.remote]].Name}
	p.target = w.newClaim("shop", p.class, gibibyte)
	if kind.raw {
		p.target.Spec.VolumeMode = new(corev1.PersistentVolumeBlock)
	}
	w.create(p.target)
	p.fill(kind)
	return p
}

// fill writes to the claim before and after its snapshot "base", and stops its pod.
func (p *pair) fill(kind volumeKind) {
	p.createWorkload("shop", p.target.Name, "", 1)
	p.await("the first pod runs", func() bool {
		o := p.volume()
		if o == nil || p.siteOf(o) == nil || !kind.one && !p.isRedundant(o) || p.pickRunningPod() == nil {
			return false
		} else if kind.remote && !o.Status.Remote {
			p.restartPod() // until it runs on a node without a replica
			return false
		}
		return p.writeSomewhere()
	})
	base := &v1alpha1.Snapshot{ObjectMeta: named("shop", "base"), Spec: v1alpha1.SnapshotSpec{Claim: p.target.Name}}
	p.create(base)
	p.await("the first snapshot is stored", func() bool { return p.phaseOf(base) == v1alpha1.SnapshotStored && p.writeSomewhere() })
	if kind.cold {
		p.await("the replicas evict", func() bool {
			for _, m := range p.volume().Status.Members {
				if o, n := p.volume(), p.node(m.Node); o.Status.EvictAbove > 0 && p.running(o, m) != nil {
					n.evict(n.observe(o), p.running(o, m))
				}
			}
			return p.counts["outcome: a replica evicts data"] >= 3
		})
	}
	removeAll[*appsv1.StatefulSet](p.world, nil)
	p.await("the pod ends", func() bool { return len(p.podsOfUsers()) == 0 && len(p.volume().Status.Clients) == 0 })
	p.step(time.Second)
}

func (p *pair) podsOfUsers() []*corev1.Pod {
	return where(p.api.objects, func(pod *corev1.Pod) bool { return pod.Namespace != system })
}

func (p *pair) step(d time.Duration) {
	p.turn()
	p.sleep(d)
	p.checkSafety()
}

func (p *pair) await(what string, done func() bool) {
	for deadline := time.Now().Add(10 * time.Minute); p.violation == nil && !done(); p.step(2 * time.Second) {
		if time.Now().After(deadline) {
			p.violate(what, errors.New("timed out"))
		}
	}
}

// volume returns the Volume of the target, which need not be bound, or nil.
func (p *pair) volume() *v1alpha1.VolumeObject {
	return oneOf(p.world, where(p.api.objects, func(o *v1alpha1.VolumeObject) bool {
		return o.Namespace == p.target.Namespace && o.Spec.Claim == p.target.Name
	})...)
}

// run returns the outcome of the second operation.
func (p *pair) run(first, second operation) string {
	if first.prepare != nil && p.violation == nil {
		first.prepare(p)
	}
	if p.violation != nil {
		return ""
	}
	was := volume.ActivityOf(p.volume()).States
	p.log("FIRST: %s", first.name)
	a := first.start(p)
	// Continue until the first operation shows, and then for up to two more steps.
	for steps, extra := 0, p.rng.IntN(3); steps < 400 && extra >= 0; steps++ {
		p.step(50 * time.Millisecond)
		if o := p.volume(); o != nil && (p.follow(a) || p.activityOf(o).States != was || first.name == "mount" || first.name == "snapshot") {
			extra--
		}
	}
	if p.volume() == nil {
		return "the first operation is refused"
	}
	p.log("SECOND: %s", second.name)
	b := second.start(p)
	for deadline, pause := time.Now().Add(8*time.Minute), 200*time.Millisecond; p.violation == nil && time.Now().Before(deadline); {
		if ended := []bool{p.follow(a), p.follow(b)}; ended[0] && ended[1] {
			break
		}
		p.step(pause)
		if pause = min(2*pause, time.Minute); p.changed {
			pause = time.Second
		}
	}
	p.violate("the first operation completes, or is refused with a fix", p.conclude(a))
	p.violate("the second operation completes, or is refused with a fix", p.conclude(b))
	return b.outcome
}

func (p *pair) activityOf(o *v1alpha1.VolumeObject) volume.Activity {
	return volume.ActivityOf(o, slices.Collect(each[*v1alpha1.VolumeObject](p.api.objects))...)
}

// follow reports whether an attempt has its outcome.
func (p *pair) follow(a *attempt) bool {
	if o := p.volumeOf(a.on); o != nil && a.outcome == "" {
		a.queued = a.queued || p.activityOf(o).Admit(a.request).Verdict == volume.Queue
	}
	switch {
	case a.outcome != "":
	case a.done() && a.queued:
		a.outcome = "waited and completed"
	case a.done():
		a.outcome = "completed"
	case a.withdrawn != nil && a.withdrawn():
		a.outcome = "withdrawn"
	case !a.retried && a.refusal() != "":
		a.outcome = "refused"
	}
	return a.outcome != ""
}

func (p *pair) conclude(a *attempt) error {
	if p.follow(a) && a.outcome != "refused" {
		return nil
	} else if a.outcome = "refused"; !strings.Contains(a.refusal(), "fix: ") {
		return fmt.Errorf("it has not completed, and its message is %q", a.refusal())
	}
	return nil
}

// warningAfter returns a function that returns the message of the latest warning with one of the reasons
// from now on.
func (p *pair) warningAfter(reasons ...string) func() string {
	before := len(p.api.warnings)
	return func() string {
		for _, e := range slices.Backward(p.api.warnings[before:]) {
			if slices.Contains(reasons, e.Reason) && !strings.Contains(e.Message, "status.generation") {
				return e.Message
			}
		}
		return ""
	}
}

func (p *pair) newAttempt(r volume.Request) *attempt {
	claim := p.target
	return &attempt{request: r, on: pvc.HandleOf(p.volume()), withdrawn: func() bool {
		current := p.claim(claim.Namespace, claim.Name)
		return current == nil || deleting(current) // it was handed over
	}}
}

func (p *pair) mount() *attempt {
	a, set := p.newAttempt(volume.ToMount), p.createWorkload(p.target.Namespace, p.target.Name, "", 1)
	a.done = func() bool {
		pod := find[*corev1.Pod](p.api.objects, set.Namespace, set.Name+"-0")
		return pod != nil && pod.Status.Phase == corev1.PodRunning
	}
	a.retried, a.refusal = true, func() string {
		for _, f := range p.diagnose() {
			if f.About == "pod "+set.Namespace+"/"+set.Name+"-0" && f.Fix != "" && !strings.HasPrefix(f.Fix, "wait") {
				return f.Text + "; fix: " + f.Fix
			}
		}
		return ""
	}
	return a
}

func (p *pair) phaseOf(s *v1alpha1.Snapshot) v1alpha1.SnapshotPhase {
	return find[*v1alpha1.Snapshot](p.api.objects, s.Namespace, s.Name).Status.Phase
}

func (p *pair) snapshot() *attempt {
	a := p.newAttempt(volume.ToSnapshot)
	s := &v1alpha1.Snapshot{ObjectMeta: named(p.target.Namespace, p.newName("snap")), Spec: v1alpha1.SnapshotSpec{Claim: p.target.Name}}
	p.promises.expected[s.Name] = p.promises.expected[p.target.Name]
	p.create(s)
	a.done, a.refusal = func() bool { return p.phaseOf(s) == v1alpha1.SnapshotStored }, p.warningAfter("SnapshotFailed")
	return a
}

// clone also returns the new claim.
func (p *pair) clone() (*attempt, *corev1.PersistentVolumeClaim) {
	a, claim := p.newAttempt(volume.ToClone), p.newClaim(p.target.Namespace, p.class, gibibyte)
	claim.Spec.VolumeMode = p.target.Spec.VolumeMode
	claim.Spec.DataSource = &corev1.TypedLocalObjectReference{Kind: string(v1alpha1.SourceClaim), Name: p.target.Name}
	claim.Spec.DataSourceRef = &corev1.TypedObjectReference{Kind: string(v1alpha1.SourceClaim), Name: p.target.Name}
	p.promises.expected[claim.Name] = p.promises.expected[p.target.Name]
	p.create(claim)
	a.done = func() bool {
		current := p.claim(claim.Namespace, claim.Name)
		return current != nil && current.Status.Phase == corev1.ClaimBound
	}
	sourceGone := a.withdrawn
	a.withdrawn = func() bool { return sourceGone() || p.claim(claim.Namespace, claim.Name) == nil }
	a.retried, a.refusal = true, p.warningAfter("ProvisioningFailed")
	return a, claim
}

func (p *pair) handOver() *attempt {
	p.await("the claim is bound", func() bool {
		return p.claim(p.target.Namespace, p.target.Name).Status.Phase == corev1.ClaimBound
	})
	a := p.newAttempt(volume.ToHandOver)
	claim := p.handOverClaim(p.claim(p.target.Namespace, p.target.Name), p.volume())
	p.stopWorkloads(claim)
	p.target = claim
	a.done = func() bool { o := p.volumeOfClaim(claim); return o != nil && !o.AwaitsSource() }
	a.withdrawn = func() bool { return p.claim(claim.Namespace, claim.Name) == nil }
	a.retried, a.refusal = true, p.warningAfter("VolumeRefused", "ProvisioningFailed")
	return a
}

func (p *pair) revert() *attempt {
	a, text := p.newAttempt(volume.ToRevert), volume.RevertRequest{Target: "base", Number: p.volume().Reverts() + 1}.String()
	claim, handedOver := p.target, a.withdrawn
	edit(p.world, claim, func(c *corev1.PersistentVolumeClaim) {
		metav1.SetMetaDataAnnotation(&c.ObjectMeta, v1alpha1.AnnotationRevert, text)
	})
	a.done = func() bool {
		o := p.volumeOf(a.on)
		return o != nil && o.Status.Revert.Request == text && o.Status.Revert.Phase == v1alpha1.RevertSucceeded
	}
	a.withdrawn = func() bool { // a second request takes the place of the first
		return handedOver() || p.claim(claim.Namespace, claim.Name).Annotations[v1alpha1.AnnotationRevert] != text
	}
	failed := p.warningAfter("RevertFailed")
	a.refusal = func() string {
		if message := failed(); !strings.Contains(message, "was canceled") {
			return message
		}
		return ""
	}
	return a
}

func (p *pair) move() *attempt {
	a, o := p.newAttempt(volume.ToMove), p.volume()
	nodes := volume.Nodes(new(o.Volume()))
	m := v1alpha1.Move{From: cmp.Or(oneOf(p.world, nodes...), p.nodes[0].name)}
	m.To = p.pickNode(func(n *node) bool {
		return n.zone == p.node(m.From).zone && n.name != m.From
	}).name
	p.annotateMove(o, m)
	a.done = func() bool {
		now := p.volumeOf(a.on)
		if now == nil || now.Annotations[v1alpha1.AnnotationMove] != "" || now.Status.Move.To != "" {
			return false
		}
		// A second move may have returned the replica since the last look, under a new ID.
		returned := slices.ContainsFunc(now.Status.Members, func(is v1alpha1.Member) bool {
			return is.Node == m.From && !slices.ContainsFunc(o.Status.Members, func(was v1alpha1.Member) bool { return was.Replica == is.Replica })
		})
		return returned || volume.HasMember(new(now.Volume()), m.To)
	}
	a.withdrawn = func() bool { // the volume has no replicas any more, or a second request has replaced this one
		now := p.volumeOf(a.on)
		return now == nil || deleting(now) || now.Status.Standby.Demotions > o.Status.Standby.Demotions ||
			cmp.Or(now.Annotations[v1alpha1.AnnotationMove], rules.FormatMove(m)) != rules.FormatMove(m) && now.Status.Move != m
	}
	a.refusal = p.warningAfter(rules.ReasonMoveRefused, rules.ReasonMoveAborted)
	return a
}

// changeRole repeats its request until the controller has answered it, as kubectl remora standby does.
func (p *pair) changeRole(action volume.SiteAction) *attempt {
	request, want := volume.ToDemote, v1alpha1.SiteStandby
	if action == volume.Promote {
		request, want = volume.ToPromote, v1alpha1.SiteActive
	}
	a, sent, answered := p.newAttempt(request), p.requestSite(p.volume(), action), false
	a.refusal = p.warningAfter("StandbyRefused")
	a.done = func() bool {
		o := p.volumeOf(a.on)
		if o == nil {
			return false
		} else if answered = answered || o.Status.Standby.Request == sent; !answered && a.refusal() == "" &&
			o.Annotations[v1alpha1.AnnotationStandby] == "" {
			sent = p.requestSite(o, action)
		}
		return answered && o.Status.Standby.Role == want
	}
	a.withdrawn = func() bool { // by the opposite request, or by the other site
		o := p.volumeOf(a.on)
		return o == nil || deleting(o) || answered && a.refusal() == "" &&
			(o.Status.Standby.Request != sent && o.Status.Standby.Role == v1alpha1.SiteActive || o.Status.Standby.Role == v1alpha1.SiteSuperseded)
	}
	return a
}

func (p *pair) supersede() *attempt {
	a := p.newAttempt(volume.ToMount)
	taken := p.takeOver(p.volume())
	a.done = func() bool {
		o := p.volumeOf(a.on)
		return !taken || o != nil && volume.ActivityOf(o).Is(volume.Superseded|volume.Standby)
	}
	a.refusal = func() string { return "" }
	return a
}

func (p *pair) becomeStandby() {
	a := p.changeRole(volume.Demote)
	p.await("the claim becomes a standby", a.done)
}

func (p *pair) becomeSuperseded() { p.await("the claim is superseded", p.supersede().done) }
