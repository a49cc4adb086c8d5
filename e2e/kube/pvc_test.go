//go:build kube

package kube

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func claimSpec(class, size string) string {
	return fmt.Sprintf(`{accessModes: [ReadWriteOnce], storageClassName: %s, resources: {requests: {storage: %s}}}`, class, size)
}

func claim(name, class, size string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %s}, spec: %s}`, name, claimSpec(class, size))
}

// usesClaim returns the field of a pod spec that provides a claim as the volume "data".
func usesClaim(name string) string {
	return "volumes: [{name: data, persistentVolumeClaim: {claimName: " + name + "}}],"
}

// claimTemplate returns a pod template without any Remora annotation. The argument more holds extra
// spec fields, each followed by a comma.
func claimTemplate(name, more string, containers ...string) string {
	return fmt.Sprintf(`{metadata: {labels: {app: %s}}, spec: {terminationGracePeriodSeconds: 20, %s, %s containers: [%s]}}`,
		name, podSecurity, more, strings.Join(containers, ",\n"))
}

func claimedStatefulSet(name, class, size string, containers ...string) string {
	return fmt.Sprintf(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: %[1]s}, spec: {serviceName: %[1]s,
selector: {matchLabels: {app: %[1]s}}, persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete},
volumeClaimTemplates: [{metadata: {name: data}, spec: %[2]s}], template: %[3]s}}`,
		name, claimSpec(class, size), claimTemplate(name, "", containers...))
}

// storageClass creates a StorageClass with the given extra fields, and returns its name.
func (s *space) storageClass(suffix, fields string) string {
	name := s.name + "-" + suffix
	s.apply(fmt.Sprintf(`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: %s},
provisioner: csi.remora.dev, allowVolumeExpansion: true, %s}`, name, fields))
	s.deleteAfterTest("storageclass", name)
	return name
}

// claim returns the named claim, or an empty object if the claim cannot be read.
func (s *space) claim(name string) *corev1.PersistentVolumeClaim {
	c := &corev1.PersistentVolumeClaim{}
	_ = s.k.objects.Get(s.t.Context(), client.ObjectKey{Namespace: s.name, Name: name}, c)
	return c
}

// bound waits until a claim is bound, and returns the name of its PersistentVolume.
func (s *space) bound(name string) string {
	s.t.Helper()
	s.until("claim "+name+" to be bound", func() bool { return s.claim(name).Status.Phase == corev1.ClaimBound })
	return s.claim(name).Spec.VolumeName
}

func (s *space) expand(name, size string) {
	s.t.Helper()
	s.kubectl("patch", "pvc", name, "-p", `{"spec":{"resources":{"requests":{"storage":"`+size+`"}}}}`)
	s.until("claim "+name+" to grow", func() bool { return s.claim(name).Status.Capacity.Storage().String() == size })
}

// mebibytes returns the size of the file system at /data.
func (s *space) mebibytes(pod, container string) int {
	s.t.Helper()
	var blocks, size int
	_, err := fmt.Sscan(s.kubectl("exec", pod, "-c", container, "--", "stat", "-f", "-c", "%b %S", "/data"), &blocks, &size)
	require.NoError(s.t, err)
	return blocks * size >> 20
}

func (s *space) gone(kind, name string) {
	s.t.Helper()
	s.until(kind+" "+name+" to be deleted", func() bool {
		out, err := s.try("get", kind, name, "--ignore-not-found", "-o", "name")
		return err == nil && out == ""
	})
}

// awaitEvent waits for an event about the named object whose message contains text.
func (s *space) awaitEvent(object, reason, text string) {
	s.t.Helper()
	s.until(fmt.Sprintf("the event %s of %s with %q", reason, object, text), func() bool {
		for _, e := range s.eventsOf(s.name, reason) {
			if strings.HasPrefix(e.InvolvedObject.Name, object) && strings.Contains(e.Message, text) {
				return true
			}
		}
		return false
	})
}

// TestClaimedStatefulSet follows a StatefulSet that names only the StorageClass through its life:
// provisioning, expansion, a lost node, deletion, and the recovery of its data.
func TestClaimedStatefulSet(t *testing.T) {
	s := newFaultySpace(t)
	manifest := tolerateNodeLoss(claimedStatefulSet("db", "remora", "1Gi", writerContainer("data", "-pause", "20ms")))
	s.apply(manifest)
	p, volume := s.ready("db-0"), s.bound("data-db-0")
	s.inSync(volume, 3)
	s.waitForWrites(p)
	require.Contains(t, s.mustRemora("status", "data-db-0"), volume+"  data-db-0")
	require.Contains(t, s.mustRemora("top", "--once"), volume+" (claim data-db-0, pod db-0)")
	require.Equal(t, "1000\n", s.kubectl("exec", "db-0", "-c", "writer", "--", "stat", "-c", "%g", "/data"), "fsGroup")

	s.expand("data-db-0", "2Gi")
	require.Equal(t, 2048, s.mebibytes("db-0", "writer"))
	s.awaitKubeletStats(p.Spec.NodeName, "data-db-0")

	s.clusterCommand("node-kill", p.Spec.NodeName)
	acknowledged, _ := progress(s.logOnNode(p, "writer"))
	s.podAfter(p)
	require.GreaterOrEqual(t, s.waitForResume("db-0"), acknowledged)
	s.clusterCommand("node-up", p.Spec.NodeName)
	s.waitForHealthyCluster()
	s.requireSameReplicas(volume)

	s.kubectl("delete", "statefulset", "db")
	s.gone("pv", volume)
	require.Empty(t, s.object(volume).Name)
	require.Contains(t, s.mustRemora("undelete"), "data-db-0")
	s.mustRemora("undelete", "data-db-0")
	s.mustRemora("claim", volume)
	s.deleteAfterTest("pv", s.bound("data-db-0"))
	_, err := s.k.run(t.Context(), claim("data-db-0", "remora", "3Gi"), "-n", s.name, "apply", "--server-side", "-f", "-")
	require.NoError(t, err, "Helm must be able to grow a recovered claim")
	s.apply(manifest)
	require.GreaterOrEqual(t, s.waitForResume("db-0"), acknowledged)
}

// TestSharedClaim rolls a Deployment with the default strategy, so that its pods overlap on one node.
// A bare pod holds a lock and writes to the same claim throughout, while the volume changes owners.
func TestSharedClaim(t *testing.T) {
	parallel(t)
	for name, parameters := range map[string]string{"filesystem": "{}", "xfs": "{mode: block, fs: xfs}"} {
		t.Run(name, func(t *testing.T) {
			parallel(t)
			s := newSpace(t)
			s.apply(claim("web", s.storageClass("a", "parameters: "+parameters), "1Gi"))
			s.apply(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {selector: {matchLabels: {app: web}}, template: ` +
				claimTemplate("web", usesClaim("web"), shell("app", "data", "echo $HOSTNAME >>/data/pods; exec tools wait")) + `}}`)
			first := s.ready(s.podOf("app=web"))
			locker := strings.Replace(shell("lock", "data", "exec tools lock /data/lock -hold"),
				"mountPath: /data", "mountPath: /data, subPath: locks", 1)
			s.apply(barePod("guest", "", usesClaim("web"), writerContainer("data", "-pause", "20ms"), locker))
			guest := s.ready("guest")
			require.Equal(t, first.Spec.NodeName, guest.Spec.NodeName)
			s.waitForWrites(guest)

			require.Equal(t, "Recreate", s.kubectl("get", "deployment/web", "-o", "jsonpath={.spec.strategy.type}"))
			s.kubectl("rollout", "restart", "deployment/web")
			s.kubectl("rollout", "status", "deployment/web", "--timeout=240s")
			s.awaitEvent("guest", "VolumeTakenOver", first.Name)
			t.Log("FIGURE longest call of the guest:", s.waitForWrites(guest))
			second := s.podOf("app=web", first.Name)
			inSecond := func(args ...string) (string, error) {
				return s.try(append([]string{"exec", second, "-c", "app", "--"}, args...)...)
			}
			_, err := inSecond("sh", "-c", "tools lock /data/locks/lock >&2")
			require.ErrorContains(t, err, "temporarily unavailable", "the guest's lock must survive the handover")
			s.expand("web", "2Gi")
			require.Greater(t, s.mebibytes(second, "app"), 1900)
			s.waitForWrites(guest)
			require.Zero(t, restarts(s.pod("guest"), "writer")+restarts(s.pod("guest"), "lock")+restarts(s.pod("guest"), "remora"))

			s.kubectl("delete", "pod", "guest")
			out, err := inSecond("sh", "-ec", "tools lock /data/locks/lock; cat /data/pods; sync /data/pods")
			require.NoError(t, err)
			require.Equal(t, []string{first.Name, second}, strings.Fields(out))
			s.requireSameReplicas(s.bound("web"))
		})
	}
}

// TestClaimsOutlivePods uses two claims together in a Job, and then separately on two nodes.
func TestClaimsOutlivePods(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	both := `volumes: [{name: data, persistentVolumeClaim: {claimName: a}}, {name: b, persistentVolumeClaim: {claimName: b}}], restartPolicy: Never,`
	s.apply(`{apiVersion: batch/v1, kind: Job, metadata: {name: init}, spec: {template: ` +
		claimTemplate("init", both, shell("a", "data", "echo a >/data/name"), shell("b", "b", "echo b >/data/name")) + `}}`)
	s.podOf("app=init") // the pod precedes its claims
	s.apply(claim("a", "remora", "1Gi"))
	s.apply(claim("b", "remora", "1Gi"))
	s.kubectl("wait", "--for=condition=complete", "job/init", "--timeout=240s")
	for name, node := range map[string]string{"a": "n1", "b": "n2"} {
		volumes := strings.Replace(usesClaim(name), "}}", ", readOnly: true}}", 1)
		s.apply(barePod(name, "", volumes+" nodeSelector: {kubernetes.io/hostname: "+node+"},", shell("app", "data", "exec tools wait")))
	}
	scratch := "volumes: [{name: data, ephemeral: {volumeClaimTemplate: {spec: " + claimSpec("remora", "1Gi") + "}}}],"
	s.apply(barePod("scratch", "", scratch, writerContainer("data", "-pause", "20ms")))
	for _, name := range []string{"a", "b"} {
		s.ready(name)
		require.Equal(t, name+"\n", s.kubectl("exec", name, "-c", "app", "--", "cat", "/data/name"))
		_, err := s.try("exec", name, "-c", "app", "--", "touch", "/data/name")
		require.ErrorContains(t, err, "Read-only file system")
	}
	s.apply(barePod("late", "", usesClaim("a")+" nodeSelector: {kubernetes.io/hostname: n3},", shell("app", "data", "exec tools wait")))
	s.awaitEvent("late", "VolumeBusy", "in use by pod a on node n1")
	other := barePod("other", "", usesClaim("b")+" nodeSelector: {kubernetes.io/hostname: n2},", shell("app", "data", "exec tools wait"))
	s.apply(strings.Replace(other, "fsGroup: 1000", "fsGroup: 2000", 1))
	s.awaitEvent("other", "FSGroupNotApplied", "fsGroup 2000 is not applied to claim b")

	s.waitForWrites(s.ready("scratch"))
	volume := s.bound("scratch-data")
	require.Equal(t, "0s", s.object(volume).Spec.KeepFor)
	s.kubectl("delete", "pod", "scratch", "a")
	s.gone("pv", volume)
	s.ready("late")
}

// TestAnnotatedToClaim grows an annotated volume while it is in use, and then turns it into a claim.
// With the policy Retain, the data then survives the deletion of its namespace.
func TestAnnotatedToClaim(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	p := s.startDatabase()
	require.NoError(t, s.setSpec("data-db-0", fmt.Sprintf(`{"size":%d}`, 9<<30)))
	s.until("the volume to grow", func() bool { return s.mebibytes("db-0", "writer") == 9<<10 })
	s.mustRemora("claim", "data-db-0")
	pv := s.bound("data-db-0")
	s.deleteAfterTest("pv", pv)
	s.waitForWrites(p)
	s.kubectl("delete", "statefulset", "db", "--cascade=foreground")
	manifest := claimedStatefulSet("db", "remora", "9Gi", writerContainer("data", "-pause", "20ms"))
	s.apply(manifest)
	records := s.waitForResume("db-0")
	require.Positive(t, records)

	s.kubectl("delete", "namespace", s.name, "--timeout=240s")
	s.createNamespace()
	s.kubectl("patch", "pv", pv, "--type=json", "-p", `[{"op":"remove","path":"/spec/claimRef/uid"}]`)
	s.apply(manifest)
	require.GreaterOrEqual(t, s.waitForResume("db-0"), records)
	require.Equal(t, pv, s.bound("data-db-0"))
}

// TestBadClaims checks that each unsupported request gets an event that names its cause.
func TestBadClaims(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	with := func(name, field string) string {
		return strings.Replace(claim(name, "remora", "1Gi"), "accessModes: [ReadWriteOnce]", field, 1)
	}
	const once = "accessModes: [ReadWriteOnce], "
	cases := []struct{ name, manifest, text string }{
		{"typo", claim("typo", s.storageClass("typo", "parameters: {clas: default}"), "1Gi"), "unknown parameter"},
		{"options", claim("options", s.storageClass("options", "mountOptions: [noatime]"), "1Gi"), "mountOptions"},
		{"many", with("many", "accessModes: [ReadWriteMany]"), "ReadWriteMany"},
		{"selector", with("selector", once+"selector: {matchLabels: {a: b}}"), "spec.selector"},
		{"huge", claim("huge", "remora", "7Ei"), "spec.resources.requests.storage"},
	}
	for _, c := range cases {
		s.apply(c.manifest)
	}
	for _, c := range cases {
		s.awaitEvent(c.name, "ProvisioningFailed", c.text)
	}

	s.apply(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: ` + s.name + `}, spec: {capacity: {storage: 1Gi},
accessModes: [ReadWriteOnce], storageClassName: remora, claimRef: {namespace: ` + s.name + `, name: foreign},
csi: {driver: csi.remora.dev, volumeHandle: default/data-db-0/id}}}`)
	s.deleteAfterTest("pv", s.name)
	s.apply(claim("foreign", "remora", "1Gi"))
	s.apply(barePod("foreign", "", usesClaim("foreign"), shell("app", "data", "exec tools wait")))
	s.awaitEvent("foreign", "VolumeRefused", "has not granted its data to namespace "+s.name)
	s.awaitEvent("foreign", "VolumeRefused", "claim foreign has a PersistentVolume that names a Volume of namespace default")

	s.kubectl("label", "namespace", s.name, "remora.dev/injection-")
	s.apply(claimedStatefulSet("db", "remora", "1Gi", writerContainer("data", "-pause", "20ms")))
	s.awaitEvent("data-db-0", "NotOptedIn", "kubectl label namespace "+s.name)
	s.until("the pod without a sidecar", func() bool { return s.pod("db-0") != nil })
	s.until("doctor to report the claim", func() bool {
		out, _ := s.remora("doctor")
		return regexp.MustCompile(`claims are Pending.*data-db-0`).MatchString(out)
	})
	s.kubectl("label", "namespace", s.name, "remora.dev/injection=enabled")
	s.waitForWrites(s.ready("db-0"))
	_, err := s.try("patch", "pvc", "data-db-0", "-p", `{"spec":{"resources":{"requests":{"storage":"7Ei"}}}}`)
	require.ErrorContains(t, err, "exceeds the maximum")
}

// TestClaimSnapshot restores a snapshot into a claim with another name, and, after the original claim
// was deleted, into a claim with the same name.
func TestClaimSnapshot(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newSpace(t)
	s.backedClass(b, "")
	class := s.storageClass("a", "parameters: {class: "+s.name+"}")
	start := func(name, from string) {
		manifest := claimedStatefulSet(name, class, "1Gi", shell("app", "data", "exec tools wait"))
		if from != "" {
			manifest = strings.Replace(manifest, "{name: data}", "{name: data, annotations: {remora.dev/from: '"+from+"'}}", 1)
		}
		s.apply(manifest)
		s.ready(name + "-0")
	}
	start("db", "")
	sum := s.inPod("db-0", "head -c 2000000 /dev/urandom >/data/file; md5sum /data/file")
	require.Contains(t, s.mustRemora("snapshot", "create", "monday", "-l", "app=db"), "monday: data-db-0@1")
	start("copy", "data-db-0@monday")
	require.Equal(t, sum, s.inPod("copy-0", "md5sum /data/file"))
	s.kubectl("delete", "statefulset", "db")
	s.gone("pvc", "data-db-0")
	start("db", "@monday")
	require.Equal(t, sum, s.inPod("db-0", "md5sum /data/file"))
	s.requireSameReplicas(s.bound("data-db-0"))
}

func (s *space) awaitKubeletStats(node, claim string) {
	s.until("the kubelet's statistics", func() bool {
		out, _ := s.try("get", "--raw", "/api/v1/nodes/"+node+"/proxy/metrics")
		return strings.Contains(out, `kubelet_volume_stats_capacity_bytes{namespace="`+s.name+`",persistentvolumeclaim="`+claim+`"}`)
	})
}
