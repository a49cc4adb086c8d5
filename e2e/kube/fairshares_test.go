//go:build kube

package kube

import (
	"context"
	"flag"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	fairRelease = flag.String("fair-release", "", "Git commit of a release on which TestFairShares only measures, for comparison")
	// The default suits the test cluster, whose three nodes share one disk and a few CPUs.
	fairValues = flag.String("fair-values", "syncLatencyTarget: 2ms\nminFairShare: 4Mi\nbackgroundRate: 64Mi",
		"Helm values, as YAML, with which TestFairShares runs; empty keeps those of the installation")
)

// term returns the Raft term of the replica in a pod.
func (s *space) term(pod string) string {
	s.t.Helper()
	out := s.kubectl("get", "--raw", fmt.Sprintf("/api/v1/namespaces/%s/pods/%s:9440/proxy/status", s.name, pod))
	term := regexp.MustCompile(`"term": *[1-9]\d*`).FindString(out)
	require.NotEmpty(s.t, term, out)
	return term
}

// TestFairShares measures the fsync latency of a quiet tenant, in turn alone and beside a tenant that
// writes at full speed and two rebuilds. It needs an idle machine.
func TestFairShares(t *testing.T) {
	admin := newFaultySpace(t)
	fio := admin.loadFio()
	if *fairRelease != "" {
		admin.loadReleased(*fairRelease, "remora:released")
		t.Cleanup(func() { require.NoError(t, admin.k.install(context.WithoutCancel(t.Context()), "self-signed")) })
		require.NoError(t, admin.k.installFrom(t.Context(), "bin/e2e-released", "tree/manifests/overlays/self-signed", "remora:released"))
		admin.awaitOldPods()
	} else if *fairValues != "" {
		admin.configure(*fairValues)
	}
	quiet, noisy, rebuilt := admin.neighbor("quiet"), admin.neighbor("noisy"), admin.neighbor("rebuilt")
	quiet.apply(statefulSet("db", 1, idleContainer()))
	noisy.apply(statefulSet("db", 1, fio))
	rebuilt.apply(oneReplica(statefulSet("db", 1, fio)))
	for s, replicas := range map[*space]int{quiet: 3, noisy: 3, rebuilt: 1} {
		s.ready("db-0")
		s.inSync("data-db-0", replicas)
	}
	rebuilt.fio("db-0", "--rw=write --bs=1m --direct=1 --end_fsync=1 --size=3g")
	p99 := func() time.Duration {
		latency, err := time.ParseDuration(strings.TrimSpace(quiet.inPod("db-0", "tools syncs /data/log")))
		require.NoError(t, err)
		return latency
	}
	terms := quiet.term("db-0") + noisy.term("db-0")
	var alone, settling, beside []time.Duration
	for round := range 5 {
		alone = append(alone, p99())
		require.NoError(t, rebuilt.setSpec("data-db-0", `{"replicas":3}`))
		rebuilding := func() int { return strings.Count(rebuilt.mustRemora("status", "data-db-0"), "Syncing") }
		rebuilt.until("two rebuilds", func() bool { return rebuilding() == 2 })
		noisy.inPod("db-0", "fio --name=job --filename=/data/fio --size=512m --rw=write --bs=1m --direct=1 --fsync=16 "+
			"--time_based --runtime=23 >/tmp/log 2>&1 &")
		// The shares adapt only while the quiet tenant writes.
		settling = append(settling, p99())
		beside = append(beside, p99())
		require.Equal(t, 2, rebuilding(), "the rebuilds ended too early")
		require.NoError(t, rebuilt.setSpec("data-db-0", `{"replicas":1}`))
		flood := noisy.inPod("db-0", "until grep -o 'WRITE: bw=[^ ]*' /tmp/log; do sleep 0.2; done")
		t.Logf("p99 %v alone, %v and then %v beside %s", alone[round], settling[round], beside[round], strings.TrimSpace(flood))
		rebuilt.inSync("data-db-0", 1)
		rebuilt.until("the replicas to be deleted", func() bool { return len(rebuilt.object("data-db-0").Status.Garbage) == 0 })
		noisy.inSync("data-db-0", 3)
	}
	t.Logf("FIGURE fsync p99 alone: %s; as the load starts: %s; beside the load: %s",
		quantiles(alone), quantiles(settling), quantiles(beside))
	t.Log("FIGURE Raft terms before and after:", terms, quiet.term("db-0")+noisy.term("db-0"))
	if *fairRelease == "" {
		assert.Equal(t, terms, quiet.term("db-0")+noisy.term("db-0"), "a leader changed")
		assert.LessOrEqual(t, beside[2], 2*alone[2], "the medians") // quantiles has sorted them
	}
}
