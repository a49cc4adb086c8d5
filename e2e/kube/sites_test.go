//go:build kube

package kube

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// sites is one namespace in two clusters that share a bucket: east is the usual test cluster, and west has its
// own control plane and one node. Both have the StatefulSet db, with its data and its WAL on two claims.
type sites struct {
	*operator  // runs the commands of docs/backup/standby.md
	east, west *site
	backup     *backup
}

// site is one of the sites, with its use of the bucket.
type site struct {
	*space
	storage              string // the name of the StorageClass
	cutOff               atomic.Bool
	uploaded, downloaded atomic.Int64 // bytes
	destroyed            atomic.Int64 // objects that it has deleted or overwritten
}

// startSecondCluster starts the second cluster, with Remora, until the test ends.
func startSecondCluster(t *testing.T) *kube {
	ctx := context.WithoutCancel(t.Context())
	k := &kube{root: here.root, kubectl: here.kubectl, config: strings.Replace(here.config, "/state/pki/", "/state-second/pki/", 1)}
	require.NoError(t, k.cluster(ctx, "second", "down"))
	t.Cleanup(func() {
		if !t.Failed() || !*keep {
			require.NoError(t, k.cluster(ctx, "second", "down"))
		}
	})
	require.NoError(t, k.cluster(ctx, "second", "up"))
	require.NoError(t, k.cluster(ctx, "second", "load", filepath.Join(k.root, "bin", "e2e-images.tar"), filepath.Join(k.root, "bin", "remora-image.tar")))
	require.NoError(t, k.connect())
	require.NoError(t, k.install(ctx, "self-signed"))
	return k
}

// newSites starts PostgreSQL at east, with pgbench's tables at a scale. settings are those of the class.
func newSites(t *testing.T, settings string, scale int) *sites {
	b, first := newBackup(t), newFaultySpace(t)
	second := &space{t: t, k: startSecondCluster(t), name: first.name}
	second.createNamespace()
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("west:\n", second.k.state(t.Context(), second.name), second.k.state(t.Context(), "remora-system"))
		}
	})
	s := &sites{operator: newOperator(first), east: &site{space: first}, west: &site{space: second}, backup: b}
	b.intercept.Store(new(s.meter))
	s.useContexts()
	for _, at := range []*site{s.east, s.west} {
		at.systemSecret(at.name, "--from-literal=AWS_ACCESS_KEY_ID="+b.access, "--from-literal=AWS_SECRET_ACCESS_KEY="+b.secret)
		class := fmt.Sprintf(`{ship: 5s, keepFor: 0s, %s, bucket: {url: %q, secret: %s, recoveryKey: %s}}`, settings, b.url, at.name, b.public)
		at.class(at.name, class)
		at.storage = at.storageClass("mirrored", "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+at.name+"}")
	}
	example, err := os.ReadFile(filepath.Join(here.root, "examples", "standby-claims.yaml"))
	require.NoError(t, err)
	claims := strings.ReplaceAll(string(example), "mirrored", s.east.storage)
	require.NoError(t, os.WriteFile(filepath.Join(s.dir, "standby-claims.yaml"), []byte(claims), 0o600))
	require.NoError(t, os.Symlink(b.keyFile, filepath.Join(s.dir, "recovery.key")))
	s.east.apply(regexp.MustCompile(`(?m)^  annotations:.*$`).ReplaceAllString(claims, ""))
	s.east.apply(splitDatabase())
	p := s.east.serving()
	s.east.postgres(p, "pgbench", "-i", "-q", "-s", strconv.Itoa(scale))
	s.east.postgres(p, "psql", "-c", "create extension amcheck", "-c", "checkpoint")
	return s
}

// splitDatabase returns the StatefulSet db.
func splitDatabase() string {
	volumes, server := splitServer("db")
	return fmt.Sprintf(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {serviceName: db,
selector: {matchLabels: {app: db}}, template: %s}}`, claimTemplate("db", volumes, strings.Replace(server, "=1MB", "=32MB", 1)))
}

// useContexts gives the operator the kubectl contexts east and west.
func (s *sites) useContexts() {
	both := clientcmdapi.NewConfig()
	for name, at := range map[string]*site{"east": s.east, "west": s.west} {
		one, err := clientcmd.LoadFromFile(at.k.config)
		require.NoError(s.t, err)
		current := one.Contexts[one.CurrentContext]
		both.Clusters[name], both.AuthInfos[name] = one.Clusters[current.Cluster], one.AuthInfos[current.AuthInfo]
		both.Contexts[name] = &clientcmdapi.Context{Cluster: name, AuthInfo: name}
	}
	file := filepath.Join(s.dir, "contexts")
	require.NoError(s.t, clientcmd.WriteToFile(*both, file))
	s.env = append(s.env, "KUBECONFIG="+file)
}

// meter counts or refuses the requests of each site.
func (s *sites) meter(w http.ResponseWriter, r *http.Request, next http.Handler) {
	from := s.east
	if strings.HasPrefix(r.RemoteAddr, "10.251.7.") || strings.HasPrefix(r.RemoteAddr, "10.250.0.17:") {
		from = s.west
	}
	if from.cutOff.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	ofVolumes := strings.Contains(r.URL.Path, "/tenant/"+s.name+"/")
	if ofVolumes && (r.Method == http.MethodDelete || r.Method == http.MethodPut && r.Header.Get("If-None-Match") == "") {
		from.destroyed.Add(1)
	}
	from.uploaded.Add(r.ContentLength)
	if next.ServeHTTP(w, r); r.Method == http.MethodGet {
		n, _ := strconv.ParseInt(w.Header().Get("Content-Length"), 10, 64) // 0 after a failure
		from.downloaded.Add(n)
	}
}

// setUpStandby creates the standbys at west, and a pod that waits for them.
func (s *sites) setUpStandby() {
	s.step("Set up a standby", "create secret").run()
	s.step("Set up a standby", "apply").run()
	s.step("Set up a standby", "wait pvc").run()
	s.step("Set up a standby", "delete secret").run()
	s.west.apply(splitDatabase())
	s.west.awaitEvent("db-0", "VolumeIsStandby", "promote")
	s.west.catchUp()
	require.Regexp(s.t, `db-data +Standby`, s.step("Set up a standby", "standby status").run())
}

// volumes returns the Volumes of the database.
func (s *site) volumes() []*v1alpha1.VolumeObject {
	return []*v1alpha1.VolumeObject{s.object(s.bound("db-data")), s.object(s.bound("db-wal"))}
}

// lag returns the larger lag of the two standbys.
func (s *site) lag() (worst time.Duration) {
	for _, o := range s.volumes() {
		lag, known := o.StandbyLag(time.Now())
		if worst = max(worst, lag); !known {
			return math.MaxInt64
		}
	}
	return worst
}

// catchUp waits until the standbys can recover the current time, and their local copies are ready.
func (s *site) catchUp() {
	s.t.Helper()
	began := time.Now()
	s.until("the standbys", func() bool {
		return s.lag() < time.Since(began) && !slices.ContainsFunc(s.volumes(), func(o *v1alpha1.VolumeObject) bool {
			task := o.Status.Standby.Keeper
			return (task.Warm || task.SeedReplica != "") && !task.Report.Ready
		})
	})
}

func (s *site) awaitRole(role v1alpha1.SiteRole) {
	s.t.Helper()
	s.until("the role "+string(role), func() bool {
		return !slices.ContainsFunc(s.volumes(), func(o *v1alpha1.VolumeObject) bool { return o.Status.Standby.Role != role })
	})
}

// serving waits until the database commits a transaction.
func (s *site) serving() (p *corev1.Pod) {
	s.t.Helper()
	s.until("PostgreSQL", func() bool {
		p = s.ready("db-0")
		return s.commits(p)
	})
	return p
}

func (s *site) refused(text string, args ...string) {
	s.t.Helper()
	out, err := s.remora(append([]string{"standby"}, args...)...)
	require.Error(s.t, err, out)
	require.Contains(s.t, fmt.Sprint(out, err), text)
}

// commitLog is what a server has acknowledged to a client outside the clusters.
type commitLog struct {
	numbers []string
	times   []time.Time
}

// load runs pgbench at a rate, and a client that records its commits, until stop is called.
func (s *site) load(p *corev1.Pod, rate int) (stop func() commitLog) {
	ctx, cancel := context.WithCancel(s.t.Context())
	bench, inserter := postgresClient(ctx, p, "pgbench", "-n", "-c4", "-T86400", "-R", strconv.Itoa(rate)), postgresClient(ctx, p, "psql", "-qAt")
	inserter.Stdin = strings.NewReader("insert into acknowledged default values returning n \\watch 0.05\n")
	responses, err := inserter.StdoutPipe()
	require.NoError(s.t, errors.Join(err, bench.Start(), inserter.Start()))
	done := make(chan commitLog, 1)
	go func() {
		var acked commitLog
		for lines := bufio.NewScanner(responses); lines.Scan(); {
			acked.numbers, acked.times = append(acked.numbers, lines.Text()), append(acked.times, time.Now())
		}
		_, _ = bench.Wait(), inserter.Wait() // they were killed, or have lost their server
		done <- acked
	}()
	return func() commitLog {
		cancel()
		acked := <-done
		require.NotEmpty(s.t, acked.numbers)
		return acked
	}
}

// blockSums returns the checksums of the blocks in the database's files.
func (s *site) blockSums() map[string]bool {
	sums := map[string]bool{}
	for sum := range strings.FieldsSeq(s.inPod("db-0", "tools sums /data/pg /wal/pg")) {
		sums[sum] = true
	}
	return sums
}
