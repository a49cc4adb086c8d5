//go:build kube

package kube

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/hack/image"
)

const (
	cnpgVersion = "1.30.2" // must match e2e/cluster/cnpg/go.mod
	cnpgImage   = "remora.test/cloudnative-pg:" + cnpgVersion
	// operatorWatch is how long the operator must leave a healthy instance alone.
	operatorWatch = 5 * time.Minute
)

// installCNPG installs CloudNativePG from its release manifest, with only the image replaced. It
// returns the name of a PostgreSQL image for the operator.
func (s *space) installCNPG() (postgres string) {
	t := s.t
	manager, source, err := binaries.Operator(t.Context(), os.Stderr)
	require.NoError(t, err)
	files, err := postgresFiles(t.Context(), "pg_ctl", "pg_controldata", "pg_isready", "pg_basebackup", "pg_rewind", "pg_archivecleanup")
	require.NoError(t, err)
	shell, err := busyboxFiles(t.Context())
	require.NoError(t, err)
	// The operator reads the major version from the tag, and runs PostgreSQL as user 26.
	postgres = "remora.test/cnpg-postgres:" + filepath.Base(filepath.Dir(postgresDirectory())) + ".0"
	files = append(files, image.File{Path: "/etc/passwd", Mode: 0o644, Data: []byte("postgres:x:26:26::/var/lib/postgresql:/bin/sh\n")})
	binary := "/operator/manager_" + runtime.GOARCH
	s.loadImages(localImage(postgres, "/bin/sh", append(files, shell...)...), localImage(cnpgImage, "/manager",
		image.File{Path: binary, Mode: 0o755, From: manager}, image.File{Path: "/manager", Mode: fs.ModeSymlink | 0o777, Link: binary}))

	release, err := os.ReadFile(filepath.Join(source, "releases", "cnpg-"+cnpgVersion+".yaml"))
	require.NoError(t, err)
	manifest := regexp.MustCompile(`\S+/cloudnative-pg:`+regexp.QuoteMeta(cnpgVersion)).ReplaceAllString(string(release), cnpgImage)
	manifest = strings.ReplaceAll(manifest, "imagePullPolicy: Always", "imagePullPolicy: IfNotPresent")
	_, err = s.k.run(t.Context(), manifest, "apply", "--server-side", "-f", "-")
	require.NoError(t, err)
	t.Cleanup(func() {
		if !t.Failed() || !*keep {
			_, err := s.k.run(context.WithoutCancel(t.Context()), manifest, "delete", "--timeout=240s", "-f", "-")
			require.NoError(t, err)
		}
	})
	_, err = s.k.run(t.Context(), "", "-n", "cnpg-system", "rollout", "status", "deployment", "--timeout=240s")
	require.NoError(t, err)
	return postgres
}

// cnpgHealthy reports whether the operator considers the cluster "shop" healthy.
func (s *space) cnpgHealthy() bool {
	out, _ := s.try("get", "clusters.postgresql.cnpg.io", "shop", "-o", "jsonpath={.status.phase} {.status.readyInstances}")
	return out == "Cluster in healthy state 1"
}

// TestCloudNativePG runs examples/cloudnativepg.yaml with the unmodified operator. The instance must
// keep its pod while its claims grow under load, and keep all commits when its node is lost.
func TestCloudNativePG(t *testing.T) {
	s := newFaultySpace(t)
	example, err := os.ReadFile(filepath.Join(s.k.root, "examples", "cloudnativepg.yaml"))
	require.NoError(t, err)
	// The clients log in as the superuser "app", without a password.
	manifest := string(example) + "  imageName: " + s.installCNPG() + `
  postgresql: {pg_hba: [host all all all trust]}
  bootstrap: {initdb: {postInitSQL: [create role app superuser login], owner: shop, database: shop}}
`
	s.until("the operator's webhook", func() bool { return s.tryApply(manifest) == nil })
	s.until("a healthy cluster", s.cnpgHealthy)
	first, healthy := s.ready("shop-1"), time.Now()
	volumes := []string{s.bound("shop-1"), s.bound("shop-1-wal")}
	s.initPostgres(first)
	started := s.postgres(first, "psql", "-Atc", "select pg_postmaster_start_time()")

	bench := postgresClient(t.Context(), first, "pgbench", "-n", "-c4", "-T60")
	var report strings.Builder
	bench.Stdout, bench.Stderr = &report, &report
	require.NoError(t, bench.Start())
	finished := make(chan error, 1)
	go func() { finished <- bench.Wait() }()
	s.kubectl("patch", "clusters.postgresql.cnpg.io", "shop", "--type=merge", "-p", `{"spec":{"storage":{"size":"4Gi"},"walStorage":{"size":"3Gi"}}}`)
	for claim, want := range map[string]struct{ path, size, kibibytes string }{
		"shop-1": {"data", "4Gi", "4194304"}, "shop-1-wal": {"wal", "3Gi", "3145728"},
	} {
		s.until("claim "+claim+" to grow", func() bool { return s.claim(claim).Status.Capacity.Storage().String() == want.size })
		require.Contains(t, s.kubectl("exec", "shop-1", "-c", "postgres", "--", "df", "-k", "/var/lib/postgresql/"+want.path), want.kibibytes)
	}
	require.Empty(t, finished, "pgbench ended before the claims had grown")
	require.NoError(t, <-finished, report.String())
	require.Contains(t, report.String(), "number of failed transactions: 0")

	for ; time.Since(healthy) < operatorWatch; time.Sleep(time.Second) {
		require.Equal(t, first.UID, s.ready("shop-1").UID, "the operator replaced the pod")
	}
	require.Zero(t, restarts(s.pod("shop-1"), "postgres")+restarts(s.pod("shop-1"), "remora"))
	require.Equal(t, started, s.postgres(first, "psql", "-Atc", "select pg_postmaster_start_time()"))

	for _, v := range volumes {
		s.inSync(v, 3)
	}
	numbers, cut := s.killNodeUnderLoad(first)
	next := s.podAfter(first)
	s.until("a commit on the new node", func() bool { return s.commits(next) })
	t.Logf("FIGURE %d commits acknowledged; power cut to first commit: %v", len(numbers), time.Since(cut).Round(time.Millisecond))
	s.requireCommits(next, numbers)
	s.clusterCommand("node-up", first.Spec.NodeName)
	s.until("a healthy cluster", s.cnpgHealthy)
	s.waitForHealthyCluster()
	for _, v := range volumes {
		s.requireSameReplicas(v)
	}
	s.kubectl("delete", "clusters.postgresql.cnpg.io", "shop")
	for _, v := range volumes {
		s.gone("pv", v)
	}
}

// TestCloudNativePGSnapshots has the operator back up a cluster with VolumeSnapshots, and
// bootstrap a second cluster from them. The backup is offline, because an online one needs a WAL archive.
func TestCloudNativePGSnapshots(t *testing.T) {
	_, s, class := newSnapshotSpace(t)
	postgres := s.installCNPG()
	cluster := func(name, bootstrap string) string {
		return fmt.Sprintf(`{apiVersion: postgresql.cnpg.io/v1, kind: Cluster, metadata: {name: %s}, spec: {instances: 1, imageName: %s,
storage: {storageClass: %s, size: 2Gi}, walStorage: {storageClass: %[3]s, size: 2Gi}, postgresql: {pg_hba: [host all all all trust]},
smartShutdownTimeout: 1, backup: {volumeSnapshot: {className: remora, online: false}}, bootstrap: {%s}}}`, name, postgres, class, bootstrap)
	}
	s.until("the operator's webhook", func() bool {
		return s.tryApply(cluster("shop", "initdb: {postInitSQL: [create role app superuser login], owner: shop, database: shop}")) == nil
	})
	s.until("a healthy cluster", s.cnpgHealthy)
	p := s.ready("shop-1")
	s.initPostgres(p)
	s.postgres(p, "pgbench", "-n", "-c4", "-T5")
	const balance = "select sum(abalance), (select count(*) from pgbench_history) from pgbench_accounts"
	want := s.postgres(p, "psql", "-Atc", balance)
	s.apply(`{apiVersion: postgresql.cnpg.io/v1, kind: Backup, metadata: {name: monday}, spec: {method: volumeSnapshot, cluster: {name: shop}}}`)
	s.kubectl("wait", "backups.postgresql.cnpg.io/monday", "--for=jsonpath={.status.phase}=completed", "--timeout=4m")
	s.until("the first cluster to resume", func() bool { return s.commits(p) })
	s.postgres(p, "pgbench", "-n", "-t10")

	const kind = "apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot"
	s.apply(cluster("copy", "recovery: {owner: shop, database: shop, volumeSnapshots: {storage: {"+kind+", name: monday}, "+
		"walStorage: {"+kind+", name: monday-wal}}}"))
	p = s.ready("copy-1")
	s.until("a commit in the second cluster", func() bool { return s.commits(p) })
	require.Equal(t, want, s.postgres(p, "psql", "-Atc", balance))
	s.postgres(p, "pg_amcheck")
	s.requireSameReplicas(s.bound("copy-1"))
	s.kubectl("delete", "clusters.postgresql.cnpg.io", "--all")
}
