package simulation

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/placement"
	"github.com/remora-storage/remora/webhook/spec"
)

const (
	system = "remora-system"
	steps  = 32 // in which users act and faults occur
)

// world is the state of one run.
type world struct {
	scheduler
	ctx       context.Context // of everything but the controller
	began     time.Time
	counts    map[string]int
	events    io.Writer // nil unless the events are needed
	violation error
	serial    int  // makes names and UIDs unique
	changed   bool // something has happened since the last turn began
	calm      bool // the faults have ended
	calmSince time.Time
	remote    bool // pods get remote mounts; see remoteEvery
	raw       bool // most claims request raw devices
	standbys  bool // another site shares the bucket; see standbyEvery

	api        apiServer
	tombstones map[*corev1.ConfigMap]volume.Tombstone // decoded
	controller *incarnation                           // nil while no controller runs
	nodes      []*node
	groups     map[string]*group // by volume ID
	buckets    []*tenantBucket
	keyService keyService
	faults     faults
	admin      admin
	promises   promises
	rollback   rollback
	moves      moves
	others     others
	sites      map[string]*history // by volume ID
}

func newWorld(seed uint64, counts map[string]int, events io.Writer) *world {
	w := &world{ctx: context.Background(), began: time.Now(), counts: counts, events: events,
		api: apiServer{objects: store{}}, tombstones: map[*corev1.ConfigMap]volume.Tombstone{},
		groups: map[string]*group{}, promises: newPromises(), rollback: newRollback(),
		remote: seed%remoteEvery == 0, raw: seed%rawEvery == 0, standbys: seed%standbyEvery == 0,
		sites: map[string]*history{}}
	w.rng, w.arrived, w.settle = rand.New(rand.NewPCG(seed, 49)), make(chan struct{}, 1), w.settleController
	return w
}

// run returns the first violation.
func (w *world) run() error {
	w.install(nil)
	w.createClaim()
	for range 4 { // until its pod runs
		w.turn()
		w.sleep(time.Second)
	}
	choices := w.chooseActions()
	for range steps {
		if w.checkSafety(); w.violation != nil {
			return w.violation
		}
		for range oneOf(w, 1, 1, 1, 2) {
			w.perform(choices)
		}
		w.turn()
		w.sleep(w.stepDuration())
	}
	for _, phase := range []func(){w.endFaults, w.bringVolumesBack, w.awaitMoves, w.awaitCoverage, w.awaitPods, w.awaitPlacement,
		w.surviveGrayFailure, w.replacePool, w.awaitEmptyCluster} {
		if w.violation == nil {
			phase()
		}
	}
	return w.violation
}

func (w *world) stepDuration() time.Duration {
	switch n := w.rng.IntN(100); {
	case n < 75:
		return w.between(200*time.Millisecond, 4*time.Second)
	case n < 95:
		return w.between(10*time.Second, 30*time.Second)
	}
	return w.between(time.Minute, 2*time.Minute)
}

// install creates a cluster with Remora, and starts the controller. adjust, unless nil, overrides the
// random choices for each class and its StorageClass.
func (w *world) install(adjust func(*v1alpha1.VolumeClass, *storagev1.StorageClass)) {
	w.create(&corev1.Namespace{ObjectMeta: named("", metav1.NamespaceSystem)})
	for _, name := range []string{"shop", "lab"} {
		w.create(&corev1.Namespace{Name: name,
			Labels: map[string]string{spec.Domain + "/injection": "enabled"},
			Annotations: map[string]string{v1alpha1.AnnotationCloneTo: "*",
				v1alpha1.AnnotationHandOverTo: map[string]string{grantor: "*"}[name]}})
	}
	w.create(&policyv1.PodDisruptionBudget{ObjectMeta: named(system, rules.Guard)})
	own := &corev1.Pod{ObjectMeta: named(system, controllerPod), Spec: corev1.PodSpec{Containers: []corev1.Container{{}}}}
	own.Labels = map[string]string{labelName: "remora-controller"}
	setRunning(own, true)
	w.create(own)
	for range oneOf(w, 3, 4, 4, 5) {
		w.addNode()
	}
	w.keyService = keyService{version: 1, minVersion: 1, enabled: w.chance(40)}
	w.moves.policy = oneOf(w, placement.Pressure, placement.Even)
	w.installClasses(adjust)
	w.startController()
}

// turn lets Kubernetes and the nodes react to the current state, and then starts a pass of the
// controller.
func (w *world) turn() {
	w.changed = false
	w.runKubernetes()
	w.runSnapshotter()
	for _, n := range w.nodes {
		if n.up && !n.noAPI && (w.calm || w.chance(85)) {
			n.turn()
		}
	}
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		w.replicate(o)
	}
	w.runAdmin()
	w.restartRevertedPods()
	w.startPass()
}

// stop ends all goroutines.
func (w *world) stop() {
	w.killController()
	synctest.Wait()
}

func (w *world) log(format string, args ...any) {
	if w.events != nil {
		fmt.Fprintf(w.events, "%9.3f %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
	}
}

// count records that something took effect.
func (w *world) count(what string) { w.counts[what]++ }

// violate fails the run, unless err is nil.
func (w *world) violate(property string, err error) {
	if err != nil && w.violation == nil {
		w.violation = fmt.Errorf("violation of %q: %w", property, err)
		w.log("%v", w.violation)
	}
}

// must is for errors that mean that the simulation itself is wrong.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

// newName returns a name that the run has not used before.
func (w *world) newName(prefix string) string {
	w.serial++
	return fmt.Sprint(prefix, "-", w.serial)
}

func named(namespace, name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: namespace, Name: name}
}
