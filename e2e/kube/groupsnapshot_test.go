//go:build kube

package kube

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

var groupRounds = flag.Int("group-rounds", 20, "group snapshots that TestGroupSnapshotsOfPostgres restores")

// groupSnapshot returns a VolumeGroupSnapshot of the claims with the label group=label.
func groupSnapshot(name, label string) string {
	return fmt.Sprintf(`{apiVersion: groupsnapshot.storage.k8s.io/v1, kind: VolumeGroupSnapshot, metadata: {name: %s},
spec: {source: {selector: {matchLabels: {group: %s}}}}}`, name, label)
}

// groupSnapshot takes a VolumeGroupSnapshot, and returns its readyMembers.
func (s *space) groupSnapshot(name, label string, claims int) (members map[string]string) {
	s.t.Helper()
	s.apply(groupSnapshot(name, label))
	s.until("the members of VolumeGroupSnapshot "+name, func() bool {
		members = s.readyMembers(name)
		return len(members) == claims
	})
	return members
}

// readyMembers returns the names of a group's ready VolumeSnapshots, by claim.
func (s *space) readyMembers(group string) map[string]string {
	members := map[string]string{}
	var all snapv1.VolumeSnapshotList
	_ = s.k.objects.List(s.t.Context(), &all, client.InNamespace(s.name)) // the caller retries
	for _, o := range all.Items {
		if st := o.Status; st != nil && *cmp.Or(st.VolumeGroupSnapshotName, new("")) == group && *cmp.Or(st.ReadyToUse, new(false)) {
			members[*cmp.Or(o.Spec.Source.PersistentVolumeClaimName, new(""))] = o.Name
		}
	}
	return members
}

// splitPostgres returns a pod with its data on the claim NAME-data, and its WAL on the claim NAME-wal.
func splitPostgres(name string) string {
	volumes, server := splitServer(name)
	return barePod(name, "", volumes, server)
}

func splitServer(name string) (volumes, server string) {
	server = strings.NewReplacer("initdb ", "initdb -X /wal/pg ", "volumeMounts: [", "volumeMounts: [{name: wal, mountPath: /wal}, ",
		"exec postgres", "chmod 700 /data/pg; exec postgres -c shared_buffers=1MB").Replace(postgresServer())
	return fmt.Sprintf(`volumes: [{name: data, persistentVolumeClaim: {claimName: %s-data}},
{name: wal, persistentVolumeClaim: {claimName: %[1]s-wal}}],`, name), server
}

// requireConsistentPostgres checks the pages, the indexes and pgbench's balances, and returns the number
// of transactions.
func (s *space) requireConsistentPostgres(pod string) (transactions int) {
	s.t.Helper()
	p := s.ready(pod)
	s.until("PostgreSQL", func() bool { return s.commits(p) })
	require.Empty(s.t, s.postgres(p, "pg_amcheck", "--heapallindexed", "--parent-check"))
	require.Equal(s.t, "t", s.postgres(p, "psql", "-Atc", `select (select sum(abalance) from pgbench_accounts) =
		(select sum(delta) from pgbench_history) and (select sum(bbalance) from pgbench_branches) = (select sum(delta) from pgbench_history)`))
	transactions, err := strconv.Atoi(s.postgres(p, "psql", "-Atc", "select count(*) from pgbench_history"))
	require.NoError(s.t, err)
	return transactions
}

// TestGroupSnapshotsOfPostgres snapshots the data and the WAL together under pgbench. The small buffer
// pool makes PostgreSQL write data pages all the time. Each group is restored, and one is reverted to.
func TestGroupSnapshotsOfPostgres(t *testing.T) {
	b, s, class := newSnapshotSpace(t)
	for _, name := range []string{"db-data", "db-wal"} {
		s.apply(claim(name, class, "1Gi"))
		s.kubectl("label", "pvc", name, "group=db")
	}
	s.apply(splitPostgres("db"))
	p := s.ready("db")
	s.initPostgres(p)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	bench := postgresClient(ctx, p, "pgbench", "-n", "-c4", "-T3600")
	require.NoError(t, bench.Start())
	s.until("transactions", func() bool { return s.postgres(p, "psql", "-Atc", "select count(*) from pgbench_history") != "0" })
	var groups []map[string]string
	for i := range *groupRounds {
		groups = append(groups, s.groupSnapshot(fmt.Sprint("group-", i), "db", 2))
	}
	stop()
	require.ErrorContains(t, bench.Wait(), "killed")

	restore := func(i int) {
		for _, part := range []string{"-data", "-wal"} {
			s.apply(fromSnapshot(claim(fmt.Sprint("copy-", i, part), class, "1Gi"), groups[i]["db"+part]))
		}
		s.apply(splitPostgres(fmt.Sprint("copy-", i)))
	}
	transactions := make([]int, len(groups))
	restore(0)
	for i := range groups {
		if i+1 < len(groups) {
			restore(i + 1)
		}
		name := fmt.Sprint("copy-", i)
		transactions[i] = s.requireConsistentPostgres(name)
		require.True(t, i == 0 || transactions[i] > transactions[i-1], transactions)
		s.kubectl("delete", "pod/"+name, "pvc/"+name+"-data", "pvc/"+name+"-wal", "--wait=false")
	}
	t.Logf("FIGURE %d groups restored, with these transactions: %v", len(groups), transactions)

	s.mustRemora("snapshot", "revert", "group-0", "--restart")
	s.apply(splitPostgres("db"))
	require.Equal(t, transactions[0], s.requireConsistentPostgres("db"))
	s.mustRemora("snapshot", "delete", s.object(s.bound("db-data")).Status.Revert.Safety)
	s.kubectl("delete", "volumegroupsnapshots", "--all", "--timeout=3m")
	s.until("the snapshots to leave the bucket", func() bool { return len(b.packs(t)) == 0 })
}

// TestGroupsOfMixedClaims snapshots a claim in use together with an unused one, and refuses a group
// across buckets.
func TestGroupsOfMixedClaims(t *testing.T) {
	parallel(t)
	_, s, _ := newSnapshotSpace(t)
	s.kubectl("apply", "--dry-run=server", "-f", filepath.Join(here.root, "examples", "group-snapshot.yaml"))
	class, sums := s.immediate("now", ""), map[string]string{}
	for _, name := range []string{"used", "unused"} {
		s.apply(claim(name, class, "1Gi"))
		s.kubectl("label", "pvc", name, "group=mixed")
		s.mount(name)
		sums[name] = s.writeRandom(name, "/data/file", 2)
	}
	s.kubectl("delete", "pod", "unused")
	members := s.groupSnapshot("mixed", "mixed", 2)
	for name, sum := range sums {
		s.apply(fromSnapshot(claim("copy-"+name, class, "1Gi"), members[name]))
		s.mount("copy-" + name)
		require.Equal(t, sum, s.readDirect("copy-"+name, "/data/file"))
	}

	s.backedClass(newBackup(t), "keepFor: 0s,")
	s.apply(claim("elsewhere", s.storageClass("elsewhere", "parameters: {class: "+s.name+"}"), "1Gi"))
	s.kubectl("label", "pvc", "elsewhere", "group=mixed")
	s.bound("elsewhere")
	s.apply(groupSnapshot("across", "mixed"))
	s.awaitEvent("across", "SnapshotFailed", "use different buckets")
	s.kubectl("delete", "volumegroupsnapshot/across", "pvc/elsewhere", "--timeout=2m")
}
