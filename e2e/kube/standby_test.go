//go:build kube

package kube

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
)

var (
	standbySize = flag.Int("standby-size", 1, "content of the volume in TestStandbyRecoveryTime, in GiB")
	standbyWarm = flag.Bool("standby-warm", true, "whether the standby of TestStandbyRecoveryTime is warm")
	standbyFor  = flag.Duration("standby-for", 3*time.Minute, "duration of TestStandbyLag")
)

// TestManualStandby follows docs/backup/standby.md with PostgreSQL and a warm standby.
func TestManualStandby(t *testing.T) {
	s := newSites(t, "replicas: 3, standby: {warm: true}", 2)
	s.east.writeRandom("db-0", "/data/incompressible", 64) // a full transfer would exceed every limit below
	s.setUpStandby()
	s.west.refused("was not demoted", "promote", "-l", "app=db")
	s.east.refused("is in use by pod db-0", "demote", "-l", "app=db")
	s.switchOver(s.east, s.west)
	s.switchOver(s.west, s.east)
	s.drill()

	acked, _ := s.disaster()
	destroyed := s.east.destroyed.Load()
	s.powerOn()
	s.east.awaitRole(v1alpha1.SiteSuperseded)
	s.east.awaitDoctor("was superseded")
	s.east.refused("--discard", "demote", "db-data")
	s.east.refused("--discard", "promote", "--force", "db-data")
	plain := s.east.storageClass("plain", "parameters: {class: replicated}")
	for _, part := range []string{"data", "wal"} {
		s.east.apply(fromClaim(claim("rescued-"+part, plain, "16Gi"), "db-"+part))
	}
	s.east.until("the webhook", func() bool { return s.east.tryApply(splitPostgres("rescued")) == nil })
	s.east.requireConsistentPostgres("rescued")
	s.east.requireCommits(s.east.ready("rescued"), acked.numbers)
	s.east.kubectl("delete", "pod/rescued", "pvc/rescued-data", "pvc/rescued-wal", "--wait=false")
	require.Equal(t, destroyed, s.east.destroyed.Load(), "the superseded site has deleted or overwritten objects")

	downloaded := s.east.downloaded.Load()
	s.step("Failback", "scale").run()
	s.step("Failback", "demote").run()
	s.switchOver(s.west, s.east)
	require.Less(t, s.east.downloaded.Load()-downloaded, int64(48<<20), "the failback must reuse a former replica")
	for _, o := range s.east.volumes() {
		s.east.requireSameReplicas(o.Name)
	}
}

// switchOver moves the database under load, and compares the bytes that each site transfers with those that
// have changed.
func (s *sites) switchOver(from, to *site) {
	if examples := s.examples; from == s.west {
		s.examples = append(slices.Clone(examples), "east", "west", "west", "east")
		defer func() { s.examples = examples }()
	}
	// The measurement starts at a snapshot, once the local copy, which stays 30 s behind, has reached it.
	baseline := fmt.Sprint("baseline-", time.Now().Unix())
	from.mustRemora("snapshot", "create", "db-data", "--name", baseline)
	from.mustRemora("snapshot", "create", "db-wal")
	time.Sleep(40 * time.Second)
	to.catchUp()
	p, before := from.serving(), from.blockSums()
	up, down := from.uploaded.Load()+to.uploaded.Load(), from.downloaded.Load()+to.downloaded.Load()
	stop := from.load(p, 200)
	from.until("transactions", from.moreTransactions(p, 1500))
	// On SIGTERM, PostgreSQL would wait for its clients. Its usual images are stopped with SIGINT.
	s.step("Planned switchover", "--replicas=0").run()
	_, _ = from.try("exec", "db-0", "--", "sh", "-c", "kill -INT 1") // the container may end first
	began := time.Now()
	s.step("Planned switchover", "wait").run()
	acked := stop()
	s.step("Planned switchover", "demote").run()
	s.step("Planned switchover", "promote").run()
	s.step("Planned switchover", "--replicas=1").run()
	p = to.serving()
	took := time.Since(began)
	from.catchUp()
	up, down = from.uploaded.Load()+to.uploaded.Load()-up, from.downloaded.Load()+to.downloaded.Load()-down
	changed := int64(0)
	for sum := range to.blockSums() {
		if !before[sum] {
			changed += 4096
		}
	}
	to.requireCommits(p, acked.numbers)
	to.until("the snapshots of the previous site", func() bool { return strings.Contains(to.mustRemora("snapshot", "list", "db-data"), baseline) })
	to.mustRemora("snapshot", "delete", baseline)
	s.t.Logf("FIGURE switchover in %v: %d KiB changed, %d KiB uploaded, %d KiB downloaded", took, changed>>10, up>>10, down>>10)
	require.LessOrEqual(s.t, max(up, down), changed*3/2)
}

// moreTransactions returns a condition that holds once pgbench has added n transactions.
func (s *site) moreTransactions(p *corev1.Pod, n int) func() bool {
	const count = "select count(*) from pgbench_history"
	query := fmt.Sprintf("select (%s) > %s + %d", count, s.postgres(p, "psql", "-Atc", count), n)
	return func() bool { return s.postgres(p, "psql", "-Atc", query) == "t" }
}

// drill starts a copy of the database at west, whose standbys must keep following.
func (s *sites) drill() {
	s.env = append(s.env, "TIME="+time.Now().Format(time.RFC3339Nano))
	s.west.catchUp()
	s.step("Drill", "db-data").run()
	s.step("Drill", "db-wal").run()
	s.west.apply(splitPostgres("drill"))
	s.west.requireConsistentPostgres("drill")
	s.west.kubectl("delete", "pod/drill", "pvc/drill-data", "pvc/drill-wal", "--wait=false")
	s.west.catchUp()
}

// recovery describes a forced promotion.
type recovery struct{ lost, took time.Duration }

// disaster powers east off under load, and promotes west. It returns what east had acknowledged.
func (s *sites) disaster() (acked commitLog, r recovery) {
	p := s.east.serving()
	stop := s.east.load(p, 200)
	s.east.until("transactions", s.east.moreTransactions(p, 2000))
	s.west.catchUp()
	recoverable := time.Now().Add(-s.west.lag())
	s.clusterCommand(append([]string{"node-kill"}, allNodes...)...)
	s.clusterCommand("api-down")
	s.t.Cleanup(func() { require.NoError(s.t, s.k.cluster(context.Background(), "api-up")) })
	acked = stop()

	began := time.Now()
	require.Contains(s.t, s.step("Disaster", "promote").run(), "can be lost")
	s.step("Disaster", "scale").run()
	var newest []byte
	s.west.until("PostgreSQL", func() bool { // a commit would reuse the number of a lost one
		p = s.west.ready("db-0")
		newest, _ = postgresClient(s.t.Context(), p, "psql", "-Atc", "select max(n) from acknowledged").Output()
		return len(newest) > 0
	})
	r.took = time.Since(began)
	kept := len(acked.numbers)
	lag := acked.times[kept-1].Sub(recoverable) // when the power failed
	if i := slices.Index(acked.numbers, strings.TrimSpace(string(newest))); i >= 0 && i+1 < kept {
		r.lost, kept = acked.times[kept-1].Sub(acked.times[i]), i+1
		require.True(s.t, acked.times[kept].After(recoverable), "a commit before the recoverable time is lost")
	}
	s.t.Logf("FIGURE forced promotion: PostgreSQL answers after %v, without %v of commits; the lag was %v", r.took, r.lost, lag)
	s.west.requireCommits(p, acked.numbers[:kept])
	return acked, r
}

func (s *sites) powerOn() {
	s.clusterCommand("api-up")
	for _, node := range allNodes {
		s.clusterCommand("node-up", node)
	}
	s.waitForHealthyCluster()
}

// TestStandbyRecoveryTime measures a forced promotion of a volume that is filled with copies of a table.
func TestStandbyRecoveryTime(t *testing.T) {
	s := newSites(t, fmt.Sprintf("replicas: 1, standby: {warm: %t}", *standbyWarm), 5)
	table := s.east.postgres(s.east.serving(), "psql", "-Atc", "select pg_relation_filepath('pgbench_accounts')")
	for i := range *standbySize { // the table has 64 MiB
		s.east.inPod("db-0", fmt.Sprintf("for j in $(seq 16); do dd if=/data/pg/%s of=/data/copy-%d-$j bs=1M conv=fsync; done", table, i))
	}
	t.Log("FIGURE MiB in the volume:", s.east.inPod("db-0", "du -sm /data"))
	s.setUpStandby()
	s.west.until("the local copy, which stays 30 s behind, to have the bulk load", func() bool {
		before := s.west.downloaded.Load()
		time.Sleep(45 * time.Second)
		return s.west.downloaded.Load()-before < 8<<20
	})
	_, r := s.disaster()
	s.powerOn()
	require.LessOrEqual(t, r.lost, 10*time.Second)
	require.LessOrEqual(t, r.took, 30*time.Second)
}

// TestStandbyLease cuts east off from the bucket while its clients can still reach it. The standby is not warm.
func TestStandbyLease(t *testing.T) {
	s := newSites(t, "replicas: 3, standby: {lease: 10s}", 2)
	s.east.writeRandom("db-0", "/data/incompressible", 64)
	s.east.mustRemora("snapshot", "create", "db-data")
	s.refuseBadStandbys()
	s.setUpStandby()
	p := s.east.serving()
	stop := s.east.load(p, 50)
	s.east.cutOff.Store(true)
	s.east.awaitDoctor("writes to db-wal are stopped")
	s.east.cutOff.Store(false)
	s.east.until("writes to resume", s.east.moreTransactions(s.east.serving(), 100))
	s.west.catchUp()

	s.east.cutOff.Store(true)
	s.west.mustRemora("standby", "promote", "--force", "-l", "app=db")
	promoted := time.Now()
	s.west.requireConsistentPostgres(s.west.serving().Name)
	destroyed := s.east.destroyed.Load()
	s.east.cutOff.Store(false)
	s.east.awaitRole(v1alpha1.SiteSuperseded)
	s.east.awaitEvent("db-0", "VolumeIsStandby", "was superseded")
	acked := stop()
	margin := promoted.Sub(acked.times[len(acked.times)-1])
	t.Logf("FIGURE the last acknowledgment of east precedes the promotion of west by %v", margin)
	require.Positive(t, margin)
	require.Equal(t, destroyed, s.east.destroyed.Load())

	s.east.mustRemora("standby", "demote", "--discard", "-l", "app=db")
	s.east.catchUp()
	require.Less(t, s.west.uploaded.Load(), int64(32<<20), "the first snapshot of west must be incremental")
	s.switchOver(s.west, s.east)

	// The request of the last promotion of west has no effect.
	old := s.west.volumes()[0]
	s.west.kubectl("annotate", "volumes.remora.dev", old.Name, fmt.Sprintf("%s=force-promote/%d", v1alpha1.AnnotationStandby, old.Status.Generation-1))
	s.west.awaitEvent("db-data", "StandbyRefused", "has no effect")
	destroyed = s.west.destroyed.Load()
	s.west.kubectl("delete", "statefulset/db", "pvc/db-data", "pvc/db-wal")
	s.west.until("the purge", func() bool {
		return s.west.kubectl("get", "volumes.remora.dev", "-o=name")+s.west.kubectl("get", "configmaps", "-n", v1alpha1.KeysNamespace, "-l", "remora.dev/deleted", "-o=name") == ""
	})
	require.Equal(t, destroyed, s.west.destroyed.Load())
	s.east.mustRemora("snapshot", "create", "db-data")
}

func (s *sites) refuseBadStandbys() {
	refused := func(at *site, name, of, class, size, text string) {
		at.apply(strings.Replace(claim(name, class, size), "metadata: {", "metadata: {annotations: {remora.dev/standby-of: "+of+"}, ", 1))
		at.awaitEvent(name, "ProvisioningFailed", text)
		at.kubectl("delete", "pvc", name)
	}
	require.ErrorContains(s.t, s.tryApply(`{apiVersion: remora.dev/v1alpha1, kind: VolumeClass, metadata: {name: no-ship}, spec: {standby: {}}}`), "needs spec.ship")
	refused(s.east, "same-cluster", "db-wal", s.east.storage, "4Gi", "has that volume already")
	refused(s.west, "typo", "db-dta", s.west.storage, "4Gi", "has no volume of that name")
	refused(s.west, "plain", "db-wal", "remora", "4Gi", "cannot have standbys")
	s.west.system("create", "secret", "generic", "remora-recovery", "--from-file="+newBackup(s.t).keyFile)
	refused(s.west, "wrong-key", "db-wal", s.west.storage, "4Gi", "recovery key")
	s.west.system("delete", "secret", "remora-recovery")
	s.step("Set up a standby", "create secret").run()
	refused(s.west, "small", "db-wal", s.west.storage, "1Gi", "at least 4Gi")
	s.step("Set up a standby", "delete secret").run()
}

// TestStandbyLag samples the lag once a second, while the sidecar is killed up to 12 times and its node
// fails once.
func TestStandbyLag(t *testing.T) {
	s := newSites(t, "replicas: 3, standby: {warm: true}", 10)
	s.setUpStandby()
	var lags []time.Duration
	ctx, cancel := context.WithTimeout(t.Context(), *standbyFor)
	var sampler sync.WaitGroup
	defer sampler.Wait()
	defer cancel()
	sampler.Go(func() {
		for backoff.Sleep(ctx, time.Second) {
			lags = append(lags, s.west.lag())
		}
	})
	p := s.east.serving()
	stop := s.east.load(p, 30)
	for round := 0; backoff.Sleep(ctx, *standbyFor/14); round++ {
		if round != 6 {
			s.east.restartSidecar(p.Name)
			continue
		}
		s.clusterCommand("node-kill", p.Spec.NodeName)
		stop()
		s.east.podAfter(p)
		s.clusterCommand("node-up", p.Spec.NodeName)
		p = s.east.serving()
		stop = s.east.load(p, 30)
	}
	sampler.Wait()
	s.east.until("transactions", s.east.moreTransactions(p, 100)) // the failover may have only just ended
	acked := stop()
	slices.Sort(lags)
	t.Logf("FIGURE lag in %d samples: median %v, worst %v", len(lags), lags[len(lags)/2], lags[len(lags)-1])
	s.west.catchUp()
	s.west.mustRemora("standby", "promote", "--force", "-l", "app=db")
	s.west.requireCommits(s.west.serving(), acked.numbers)
	require.LessOrEqual(t, lags[len(lags)/2], 10*time.Second)
	require.LessOrEqual(t, lags[len(lags)-1], time.Minute)
}
