//go:build kube

package kube

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// awaitFindings waits until the output of doctor matches all patterns at once, and returns it.
func (s *space) awaitFindings(patterns ...string) (out string) {
	s.t.Helper()
	missing := patterns
	defer func() { s.t.Logf("doctor:\n%s\nmissing: %q", out, missing) }()
	s.until("the findings of doctor", func() bool {
		out, _ = s.remora("doctor")
		missing = slices.DeleteFunc(slices.Clone(patterns), func(p string) bool { return regexp.MustCompile(p).MatchString(out) })
		return len(missing) == 0
	})
	return out
}

// TestDoctorExplainsWaitingPods starts pods that wait for different causes, some of which are not
// Remora's, and follows some of the advice.
func TestDoctorExplainsWaitingPods(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	claimPod := func(name, claim, more string) { s.apply(barePod(name, "", usesClaim(claim)+more, idleContainer())) }
	waitsForClaim := func(name, manifest string) { s.apply(manifest); claimPod(name, name, "") }
	s.apply(claim("shared", "remora", "100Mi"))
	claimPod("owner", "shared", selectNode("n1"))
	s.class(s.name+"-closed", "{replicas: 1, namespaces: [other]}")
	s.class(s.name+"-tags", "{replicas: 1, diskTags: [none]}")
	for _, name := range []string{"missing", "closed", "tags"} {
		class := s.storageClass(name, "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+s.name+"-"+name+"}")
		waitsForClaim(name, claim(name, class, "100Mi"))
	}
	waitsForClaim("raw", withSpec(claim("raw", "remora", "100Mi"), "selector: {matchLabels: {a: b}}"))
	waitsForClaim("clone", fromClaim(claim("clone", "remora", "100Mi"), "nothing"))
	s.annotateNamespace("remora.dev/budget", "4Gi")
	s.apply(barePod("large", annotated("data"), "", idleContainer()))
	s.apply(barePod("no-cpu", annotated("data"), selectNode("nowhere"), idleContainer()))
	waitsForClaim("foreign", claim("foreign", "another-driver", "100Mi"))
	s.class(s.name+"-small", "{replicas: 1}")
	s.applyBacked(statefulSet("db", 0, idleContainer()), s.name+"-small", "")
	s.kubectl("patch", "volumeclass", s.name+"-small", "--type=merge", "-p", `{"spec":{"maxSize":"1Gi"}}`)
	s.ready("owner")
	s.kubectl("scale", "statefulset/db", "--replicas=1")
	claimPod("second", "shared", "nodeName: n2,")
	s.kubectl("delete", "volumes.remora.dev", s.bound("shared"), "--wait=false")
	s.apply(claim("bound", s.storageClass("now", "parameters: {class: "+singleClass+"}"), "100Mi"))
	s.apply(barePod("opted-out", `labels: {remora.dev/inject: "false"}`, usesClaim("bound"), idleContainer()))

	pod := func(name, text string) string { return "pod " + s.name + "/" + name + ": cannot start: " + text }
	out := s.awaitFindings(
		pod("missing", "claim missing is Pending: VolumeClass .*-missing does not exist"),
		pod("closed", ".*is not available in namespace"),
		pod("tags", "no node that can run it has a suitable disk"),
		pod("raw", ".*spec.selector"),
		pod("clone", ".*its dataSource .*/nothing does not exist"),
		pod("large", ".*budget"),
		pod("second", "Volume .* is being deleted"),
		pod("opted-out", "it has no sidecar to serve claim bound, because it has opted out"),
		"statefulset "+s.name+"/db: cannot create its pods: Remora rejects them: .*size",
		"volume "+s.name+"/pvc-.*: its deletion waits: pod owner on node n1")
	for _, name := range []string{"owner", "no-cpu", "foreign"} {
		require.NotContains(t, out, "pod "+s.name+"/"+name+":")
	}

	s.class(s.name+"-missing", "{replicas: 1}")
	s.ready("missing")
	out, _ = s.remora("doctor")
	require.NotContains(t, out, s.name+"/missing")
	s.kubectl("delete", "pods,statefulsets,pvc,volumes.remora.dev", "--all")
}

// TestDoctorExplainsOutages stops two nodes, so that a keeper, a drain and a new pod wait.
func TestDoctorExplainsOutages(t *testing.T) {
	s := newFaultySpace(t)
	p := s.startDatabase()
	others := otherThan(p.Spec.NodeName)
	s.apply(barePod("single", oneReplica(annotated("data")), selectNode(others[0]), idleContainer()))
	s.ready("single")
	s.kubectl("delete", "pod", "single")
	s.until("the guards", func() bool { return len(s.readyPods("guard")) == 3 })

	s.clusterCommand("node-kill", others[0])
	s.awaitFindings("node " + others[0] + ": is not ready")
	s.until("the webhook", func() bool {
		return s.tryApply(barePod("single", oneReplica(annotated("data")), "", idleContainer())) == nil
	})
	s.kubectl("cordon", others[1])
	keeper := s.readyPods("keeper")[others[1]].Name
	s.system("delete", "pod", keeper, "--wait=false")
	cause := fmt.Sprintf(".*%s/data-db-0: the replica on %s is on a node that is not ready\n.*bring node %[2]s back", s.name, others[0])
	s.awaitFindings(
		"pod "+s.name+"/single: cannot start: it must run on node "+others[0]+", which has the only replica",
		"pod remora-system/"+keeper+": its deletion waits: it has no shutdown permit"+cause,
		"node "+others[1]+": is cordoned, and a drain waits"+cause)

	s.clusterCommand("node-up", others[0])
	s.kubectl("uncordon", others[1])
	s.ready("single")
	s.awaitFindings("ok +pods and deletions")
}

// TestSettingsNotInEffect changes a class under running pods, and labels a namespace too late.
func TestSettingsNotInEffect(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.kubectl("label", "namespace", s.name, "remora.dev/injection-")
	s.apply(barePod("early", "", "volumes: [{name: data, emptyDir: {}}],", idleContainer()))
	// Admission rejects such a pod, but it can be older than the policy.
	s.kubectl("annotate", "pod", "early", "remora.dev/volumes=data", "data.remora.dev/size=1Gi")
	s.kubectl("label", "namespace", s.name, "remora.dev/injection=enabled")
	s.class(s.name, "{replicas: 1}")
	s.applyBacked(statefulSet("db", 1, idleContainer()), s.name, "")
	s.apply(claim("www", s.storageClass("own", "parameters: {class: "+s.name+"}"), "100Mi"))
	s.mount("www")
	s.ready("db-0")
	inEffect := func(durability, directIO string) {
		s.until("status to show "+durability+" and "+directIO, func() bool {
			pattern := fmt.Sprintf(`"durability": %q,\s+"directIO": %q`, durability, directIO)
			return len(regexp.MustCompile(pattern).FindAllString(s.mustRemora("status", "-o", "json"), -1)) == 2
		})
		require.Regexp(t, durability+" +"+directIO, s.mustRemora("status"))
	}
	inEffect("fsync", "concurrent")
	s.awaitEvent("early", "NotInjected", "is not in effect")
	require.Empty(t, s.eventsOf(s.name, "SettingNotApplied"))

	require.NoError(t, s.patchClass(`{"durability":"write","directIO":"serial","replicas":3}`))
	s.apply(`{apiVersion: remora.dev/v1alpha1, kind: SnapshotSchedule, metadata: {name: yearly},
spec: {schedule: "@yearly", selector: {matchLabels: {app: db}}, keep: {last: 1}}}`)
	for _, pod := range []string{"db-0", "www"} {
		s.awaitEvent(pod, "SettingNotApplied", "durability: write")
		s.awaitEvent(pod, "SettingNotApplied", "directIO: serial")
	}
	s.awaitEvent("data-db-0", "SettingNotApplied", "replicas: 3")
	s.awaitEvent("yearly", "SettingNotApplied", "has no bucket")
	inEffect("fsync", "concurrent")

	s.kubectl("delete", "pod", "db-0", "www")
	s.mount("www")
	inEffect("write", "serial")
	sidecar := s.kubectl("get", "--raw", "/api/v1/namespaces/"+s.name+"/pods/www:9440/proxy/status")
	require.True(t, strings.Contains(sidecar, `"durability":"write","directIO":"serial"`), sidecar)
	s.kubectl("delete", "statefulsets,pods,pvc,volumes.remora.dev", "--all")
}
