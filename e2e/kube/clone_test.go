//go:build kube

package kube

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// TestCloneWithoutBucket clones a claim under load from a keeper's replica, and then the single replica
// of an unused block volume onto another node.
func TestCloneWithoutBucket(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(claimedStatefulSet("db", "remora", "1Gi", writerContainer("data", "-pause", "5ms")))
	p := s.ready("db-0")
	s.waitForWrites(p)
	sum := s.writeRandom("db-0", "/data/file", 24)
	synced, _ := progress(s.logs("db-0", "writer"))
	s.apply(fromClaim(claim("clone", "remora", "2Gi"), "data-db-0"))
	s.apply(barePod("clone", "", usesClaim("clone"), writerContainer("data", "-pause", "20ms")))
	require.GreaterOrEqual(t, s.waitForResume("clone"), synced)
	require.Equal(t, sum, s.readDirect("clone", "/data/file"))
	require.NotEqual(t, s.object(s.bound("data-db-0")).Status.KeyID, s.object(s.bound("clone")).Status.KeyID)
	s.requireSameReplicas(s.bound("clone"))
	s.waitForWrites(p)
	require.Zero(t, restarts(s.pod("db-0"), "writer"))
	s.kubectl("delete", "pod/clone", "statefulset/db", "--wait=false")

	class := s.storageClass("one", "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+singleClass+", mode: block}")
	s.apply(claim("single", class, "1Gi"))
	elsewhere := otherThan(s.mount("single").Spec.NodeName)[0]
	sum = s.writeRandom("single", "/data/file", 8)
	s.apply(fromClaim(claim("twin", class, "1Gi"), "single"))
	s.apply(barePod("twin", "", usesClaim("twin")+selectNode(elsewhere), idleContainer()))
	s.awaitEvent("twin", "ProvisioningFailed", "uses the only replica")
	s.kubectl("delete", "pod", "single")
	s.ready("twin")
	require.Equal(t, sum, s.readDirect("twin", "/data/file"))
	s.mount("single")
	require.Equal(t, sum, s.readDirect("single", "/data/file"))
}

func selectNode(node string) string { return " nodeSelector: {kubernetes.io/hostname: " + node + "}," }

// TestCloneToAnotherNamespace copies a claim and a VolumeSnapshot, but only after a grant.
func TestCloneToAnotherNamespace(t *testing.T) {
	parallel(t)
	b, s, class := newSnapshotSpace(t)
	staging := s.neighbor("staging")
	s.apply(claim("source", class, "1Gi"))
	s.mount("source")
	want := map[string]string{"restored": s.writeRandom("source", "/data/file", 40)}
	s.volumeSnapshot("monday", "source")
	want["cloned"] = s.writeRandom("source", "/data/file", 8)
	for name, manifest := range map[string]string{"restored": fromSnapshot(claim("restored", class, "1Gi"), "monday"),
		"cloned": fromClaim(claim("cloned", class, "1Gi"), "source")} {
		staging.apply(strings.Replace(manifest, "metadata: {", "metadata: {annotations: {remora.dev/source-namespace: "+s.name+"}, ", 1))
		staging.apply(barePod(name, "", usesClaim(name), idleContainer()))
		staging.awaitEvent(name, "ProvisioningFailed", "has not granted its data")
	}
	s.annotateNamespace(v1alpha1.AnnotationCloneTo, "other, "+staging.name)
	for name, sum := range want {
		staging.ready(name)
		require.Equal(t, sum, staging.readDirect(name, "/data/file"))
		require.NotEqual(t, s.object(s.bound("source")).Status.KeyID, staging.object(staging.bound(name)).Status.KeyID)
	}
	s.kubectl("delete", "volumesnapshot", "monday", "--timeout=2m")
	s.until("the temporary snapshots to leave the bucket", func() bool { return len(b.packs(t)) == 0 })
	staging.requireSameReplicas(staging.bound("cloned"))
}

// TestCloneTime measures the time from the creation of a clone to PostgreSQL's first response with three
// voters, for databases of 1 and 10 GiB. It needs an idle machine and 30 GiB of disk.
func TestCloneTime(t *testing.T) {
	_, s, class := newSnapshotSpace(t)
	sizes, times := []int{1, 10}, map[int][]time.Duration{}
	for _, size := range sizes {
		name := fmt.Sprint("source-", size)
		s.apply(claim(name, class, "16Gi"))
		s.apply(barePod(name, "", usesClaim(name), postgresServer()))
		p := s.ready(name)
		s.initPostgres(p)
		require.NoError(t, s.setSpec(s.bound(name), `{"replicas":1}`)) // saves space; the clones have three
		s.inSync(s.bound(name), 1)
		// Each row takes one page, which keeps the WAL and the CPU time small.
		s.postgres(p, "psql", "-c", fmt.Sprintf("create table ballast with (fillfactor=10) as select n, repeat(md5(n::text), 14) "+
			"from generate_series(1, %d) n", size<<17), "-c", "alter table ballast set (autovacuum_enabled=off)", "-c", "checkpoint")
		t.Log(name, "has", s.postgres(p, "psql", "-Atc", "select pg_size_pretty(pg_database_size('postgres'))"))
		s.volumeSnapshot(name, name)
	}
	for round := range 5 {
		for _, size := range sizes {
			source, name := fmt.Sprint("source-", size), fmt.Sprintf("clone-%d-%d", size, round)
			const count = "select count(*) from acknowledged"
			require.True(t, s.commits(s.pod(source)))
			want, began := s.postgres(s.pod(source), "psql", "-Atc", count), time.Now()
			s.apply(fromClaim(claim(name, class, "16Gi"), source) + "\n---\n" + barePod(name, "", usesClaim(name), postgresServer()))
			p := s.ready(name)
			s.until("PostgreSQL in "+name, func() bool {
				out, err := postgresClient(t.Context(), p, "psql", "-Atc", count).Output()
				return err == nil && assert.Equal(t, want, strings.TrimSpace(string(out)))
			})
			times[size] = append(times[size], time.Since(began))
			pv := s.bound(name)
			require.Equal(t, 3, new(s.object(pv).Volume()).LiveReplicas(), "voters")
			s.kubectl("delete", "pod/"+name, "pvc/"+name)
			s.gone("pv", pv)
		}
	}
	t.Logf("FIGURE clone to first response: 1 GiB %v; 10 GiB %v", times[1], times[10])
	t.Logf("FIGURE 1 GiB: %s; 10 GiB: %s", quantiles(times[1]), quantiles(times[10]))
	require.InEpsilon(t, times[1][2], times[10][2], 0.2, "the medians") // quantiles has sorted them
}
