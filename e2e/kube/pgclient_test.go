//go:build kube

package kube

import (
	"bufio"
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// This file runs PostgreSQL's clients outside the cluster, so that their record of acknowledged
// commits survives any fault inside it.

// postgresServer returns a container that runs PostgreSQL on the volume "data", and accepts
// connections at the pod's address.
func postgresServer() string {
	return strings.Replace(shell("server", "data", `set -e
[ -e /data/pg ] || { initdb -D /data/pg -A trust --no-locale -k >/dev/null; echo 'host all all all trust' >>/data/pg/pg_hba.conf; }
exec postgres -D /data/pg -k /tmp -h '*' -c dynamic_shared_memory_type=mmap`), toolsImage, postgresImage, 1)
}

// postgresClient returns a command that runs a client program against the server in a pod.
func postgresClient(ctx context.Context, p *corev1.Pod, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(postgresDirectory(), program), args...)
	cmd.Env = []string{"PGHOST=" + p.Status.PodIP, "PGUSER=app", "PGDATABASE=postgres", "PGCONNECT_TIMEOUT=2"}
	return cmd
}

// postgres runs a client program and returns its output. It fails the test on an error.
func (s *space) postgres(p *corev1.Pod, program string, args ...string) string {
	s.t.Helper()
	cmd := postgresClient(s.t.Context(), p, program, args...)
	cmd.Env = append(cmd.Env, "PGCONNECT_TIMEOUT=60") // this call is not retried, and the machine may be busy
	out, err := cmd.CombinedOutput()
	require.NoError(s.t, err, "%s", out)
	return strings.TrimSpace(string(out))
}

// commits reports whether the server commits a transaction.
func (s *space) commits(p *corev1.Pod) bool {
	return postgresClient(s.t.Context(), p, "psql", "-c",
		"create table if not exists acknowledged (n serial primary key); insert into acknowledged default values").Run() == nil
}

// initPostgres waits for the server, and creates the tables that the clients use.
func (s *space) initPostgres(p *corev1.Pod) {
	s.t.Helper()
	s.until("PostgreSQL", func() bool { return s.commits(p) })
	s.postgres(p, "pgbench", "-i", "-q")
	s.postgres(p, "psql", "-c", "create extension amcheck")
}

// insertRows returns a command that inserts one row per transaction. It prints each row's number
// after the server has acknowledged the commit.
func insertRows(ctx context.Context, p *corev1.Pod) *exec.Cmd {
	cmd := postgresClient(ctx, p, "psql", "-qAt")
	cmd.Stdin = strings.NewReader(strings.Repeat("insert into acknowledged default values returning n;\n", 100_000))
	return cmd
}

// killNodeUnderLoad powers off the server's node under pgbench. It returns the rows that the server
// had acknowledged, and the time of the power cut.
func (s *space) killNodeUnderLoad(p *corev1.Pod) (numbers []string, cut time.Time) {
	s.t.Helper()
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	bench, inserter := postgresClient(ctx, p, "pgbench", "-n", "-c4", "-T600"), insertRows(ctx, p)
	responses, err := inserter.StdoutPipe()
	require.NoError(s.t, errors.Join(err, bench.Start(), inserter.Start()))
	for lines := bufio.NewScanner(responses); lines.Scan(); {
		if numbers = append(numbers, lines.Text()); len(numbers) == 200 {
			cut = time.Now()
			s.clusterCommand("node-kill", p.Spec.NodeName)
			stop()
		}
	}
	stop()
	_, _ = bench.Wait(), inserter.Wait() // both processes were killed
	require.NotZero(s.t, cut, "the client exited before the node was killed")
	return numbers, cut
}

// requireCommits checks that the rows that insertRows printed exist, that pgbench's balances add
// up, and that the tables and indexes are intact. A number that was issued twice fails the check.
func (s *space) requireCommits(p *corev1.Pod, numbers []string) {
	s.t.Helper()
	count := postgresClient(s.t.Context(), p, "psql", "-At")
	count.Stdin = strings.NewReader("select count(*) from acknowledged where n in (" + strings.Join(numbers, ",") + ")")
	out, err := count.CombinedOutput()
	require.NoError(s.t, err, "%s", out)
	require.Equal(s.t, strconv.Itoa(len(numbers)), strings.TrimSpace(string(out)), "acknowledged commits")
	require.Equal(s.t, "t", s.postgres(p, "psql", "-Atc",
		"select (select sum(abalance) from pgbench_accounts) = (select coalesce(sum(delta), 0) from pgbench_history)"))
	require.Empty(s.t, s.postgres(p, "pg_amcheck", "--heapallindexed", "--schema=public"))
}
