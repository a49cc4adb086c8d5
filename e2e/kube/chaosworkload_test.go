//go:build kube

package kube

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/e2e/internal/ledger"
)

// workloadKind is a combination of the features that the chaos test runs side by side.
type workloadKind struct {
	standby                      bool // its class ships the log, and is fenced
	postgres, claim, block, cold bool
	mount                        mountKind
	raw                          bool
}

// mountKind is how the pods of a workload reach its volume.
type mountKind string

const (
	localMount  mountKind = "replica"
	remoteMount mountKind = "remote" // the pod alternates between a node with a replica and that of the witness
	sharedMount mountKind = "shared"
)

// through returns the nearest kind that can have the given mounts.
func (k workloadKind) through(m mountKind) workloadKind {
	if k.mount = m; m == sharedMount {
		k.postgres, k.claim, k.block = false, true, false
	}
	return k
}

// asDevice returns the nearest kind that has a raw device.
func (k workloadKind) asDevice() workloadKind {
	k.raw, k.postgres, k.claim, k.block = true, false, true, false
	return k
}

// inMode adapts a manifest to the kind's volumeMode.
func (k workloadKind) inMode(manifest string) string { return either(k.raw, raw(manifest), manifest) }

func (k workloadKind) String() string {
	return strings.Join([]string{either(k.postgres, "postgres", "writer"), either(k.claim, "claim", "annotated"),
		either(k.raw, "raw", either(k.block, "block", "filesystem")), either(k.cold, "cold", "local"),
		string(k.mount)}, "/") + either(k.standby, "/standby", "")
}

func either[T any](first bool, a, b T) T {
	if first {
		return a
	}
	return b
}

// kindOf returns the kind that the low four bits of n select.
func kindOf(n int) workloadKind {
	return workloadKind{false, n&1 != 0, n&2 != 0, n&4 != 0, n&8 != 0, localMount, false}
}

// workload is an application with one volume. Its claim, if it has one, has the same name.
type workload struct {
	workloadKind
	name      string
	volume    string // the name of the Volume
	mebibytes int
	from      string // the annotation "from" of a restored annotated volume
	atReplica bool   // a workload with remoteMount currently runs on a node with a replica
	history   *ledger.History
	client    *ledgerClient
	stop      func() // stops the client
}

func (w *workload) String() string { return fmt.Sprintf("%s (%s)", w.name, w.workloadKind) }

func (w *workload) size() string { return fmt.Sprintf("%dMi", w.mebibytes) }

// shares reports whether the workload is a Deployment with a claim.
func (w *workload) shares() bool { return w.claim && !w.postgres }

func (w *workload) resource() string {
	return either(w.shares(), "deployment/", "statefulset/") + w.name
}

// chaosPostgres starts PostgreSQL. A fault may interrupt initdb, so it works in another directory.
const chaosPostgres = `set -e
if [ ! -e /data/pg ]; then
	rm -rf /data/new
	initdb -D /data/new -A trust --no-locale -k --wal-segsize=1 >/dev/null
	echo 'host all all all trust' >>/data/new/pg_hba.conf
	sync /data/new/pg_hba.conf
	mv /data/new /data/pg
	sync /data
fi
rm -f /data/pg/postmaster.pid /tmp/.s.PGSQL*
chmod 700 /data/pg
exec postgres -D /data/pg -k /tmp -h '*' -c dynamic_shared_memory_type=mmap -c cluster_name=$POD_UID \
	-c shared_buffers=2MB -c max_wal_size=8MB -c min_wal_size=2MB -c recovery_init_sync_method=syncfs`

func (c *chaos) manifest(w *workload) string {
	// Without a CPU request, initdb can starve for minutes on a busy machine.
	container := fmt.Sprintf(`{name: app, image: %s, command: [sh, -c, %q], %s, volumeMounts: [{name: data, mountPath: /data}],
resources: {requests: {cpu: 50m}},
env: [{name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}]}`, either(w.postgres, postgresImage, toolsImage),
		either(w.postgres, chaosPostgres, "exec tools blocks /data :"+blocksPort), restricted)
	annotations, volumes := "", usesClaim(w.name)
	if !w.claim {
		volumes = "volumes: [{name: data, emptyDir: {}}],"
		annotations = fmt.Sprintf("remora.dev/volumes: data, data.remora.dev/class: %s, data.remora.dev/size: %s, data.remora.dev/mode: %s",
			c.classOf(w.workloadKind), w.size(), either(w.block, "block", "filesystem"))
		if w.from != "" {
			annotations += ", data.remora.dev/from: '" + w.from + "'"
		}
	}
	if w.mount == remoteMount {
		volumes += selectNode(either(w.atReplica, "n1", "n3"))
	}
	// The toleration stands in for the five minutes that other clusters wait before they evict the
	// pods of a lost node.
	return fmt.Sprintf(`{apiVersion: apps/v1, kind: %[1]s, metadata: {name: %[2]s}, spec: {selector: {matchLabels: {app: %[2]s}},
template: {metadata: {labels: {app: %[2]s}, annotations: {%[3]s}}, spec: {terminationGracePeriodSeconds: 5,
tolerations: [{operator: Exists, effect: NoExecute}], %[4]s, %[5]s containers: [%[6]s]}}}}`,
		either(w.shares(), "Deployment", "StatefulSet"), w.name, annotations, podSecurity, volumes, w.inMode(container))
}

func (c *chaos) volumeClass(cold bool) string { return c.name + either(cold, "-cold", "") }

// remoteClass is the class of all workloads with remoteMount. It evicts nothing.
func (c *chaos) remoteClass() string { return c.name + "-remote" }

func (c *chaos) classOf(k workloadKind) string {
	if k.standby {
		return c.standbyClass()
	}
	return either(k.mount == remoteMount, c.remoteClass(), c.volumeClass(k.cold))
}

func (c *chaos) storageClassOf(k workloadKind) string {
	return c.name + "-" + either(k.mount == remoteMount, "remote", either(k.cold, "cold", "local")) + either(k.block, "-block", "") +
		either(k.mount == sharedMount, "-shared", "") + either(k.standby, "-standby", "")
}

func (c *chaos) claimOf(w *workload) string { return w.claimIn(c.storageClassOf(w.workloadKind)) }

func (w *workload) claimIn(class string) string {
	return w.inMode(either(w.mount == sharedMount, sharedAcrossNodes, claim)(w.name, class, w.size()))
}

// newWorkload returns a workload with an empty volume, which does not exist in the cluster yet.
func (c *chaos) newWorkload(k workloadKind) *workload {
	c.named++
	name := fmt.Sprint("w", c.named)
	return &workload{workloadKind: k, name: name, volume: "data-" + name + "-0", mebibytes: 512, history: ledger.New(chaosBlocks)}
}

// deploy applies a workload. If it has a claim, deploy applies the manifest of that claim first, and
// waits until the claim is bound.
func (c *chaos) deploy(w *workload, claim string) {
	if w.claim {
		c.mustApply(claim)
		c.await("claim "+w.name+" to be bound", func() bool {
			have := c.claim(w.name)
			w.volume = have.Spec.VolumeName
			return have.Status.Phase == corev1.ClaimBound
		})
	}
	c.mustApply(c.manifest(w))
}

// startClient starts the client of a deployed workload.
func (c *chaos) startClient(w *workload) {
	w.client = &ledgerClient{c: c, w: w, random: rand.New(rand.NewPCG(c.seed, uint64(c.named)))}
	if w.history.Acknowledged() > 0 {
		w.client.filled = chaosBlocks
	}
	ctx, cancel := context.WithCancel(c.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.client.run(ctx)
	}()
	w.stop = func() { cancel(); <-done }
	c.t.Cleanup(w.stop)
	c.workloads = append(c.workloads, w)
	c.count("workload", w.workloadKind.String())
}

// verify waits until the client of each workload has checked all data and written again.
func (c *chaos) verify(workloads ...*workload) {
	for _, w := range workloads {
		w.client.checked.Store(false)
		w.client.recheck.Store(true)
	}
	for _, w := range workloads {
		c.await(w.String()+" to serve its client", w.client.checked.Load)
	}
}

// undeploy deletes a workload and its pods, but not its volume.
func (c *chaos) undeploy(w *workload) {
	c.must("delete", w.resource(), "--ignore-not-found", "--wait=false")
	c.await("the pods of "+w.name+" to be deleted", func() bool {
		pods, err := c.podsOf(w)
		return err == nil && len(pods) == 0
	})
}

// remove deletes a workload and its data for good.
func (c *chaos) remove(w *workload) {
	w.stop()
	c.workloads = slices.DeleteFunc(c.workloads, func(other *workload) bool { return other == w })
	c.must("patch", "volumes.remora.dev", w.volume, "--type=merge", "-p", `{"spec":{"keepFor":"1s"}}`)
	c.undeploy(w)
	c.deleteVolume(w)
}

// deleteVolume deletes the claim or the Volume of a workload that has no pods.
func (c *chaos) deleteVolume(w *workload) {
	if w.claim {
		c.setReclaimPolicy(w, corev1.PersistentVolumeReclaimDelete)
		c.must("delete", "pvc", w.name, "--ignore-not-found", "--wait=false")
	} else {
		c.must("delete", "volumes.remora.dev", w.volume, "--ignore-not-found", "--wait=false")
	}
	c.awaitAbsent("volumes.remora.dev", w.volume)
}

// setReclaimPolicy changes the PersistentVolume of a workload's claim, and returns its name.
func (c *chaos) setReclaimPolicy(w *workload, policy corev1.PersistentVolumeReclaimPolicy) (pv string) {
	c.await("the PersistentVolume of "+w.name, func() bool { pv = c.claim(w.name).Spec.VolumeName; return pv != "" })
	c.must("patch", "pv", pv, "-p", fmt.Sprintf(`{"spec":{"persistentVolumeReclaimPolicy":%q}}`, policy))
	return pv
}

func (c *chaos) podsOf(w *workload) ([]corev1.Pod, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	var list corev1.PodList
	err := c.k.objects.List(ctx, &list, client.InNamespace(c.name), client.MatchingLabels{"app": w.name})
	return list.Items, err
}

// podOf returns the newest running pod of a workload, or nil.
func (c *chaos) podOf(w *workload) (newest *corev1.Pod) {
	pods, _ := c.podsOf(w) // there is no pod during an API server outage
	for _, p := range pods {
		running := p.DeletionTimestamp == nil && p.Status.Phase == corev1.PodRunning
		if running && (newest == nil || newest.CreationTimestamp.Before(&p.CreationTimestamp)) {
			newest = &p
		}
	}
	return newest
}
