package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// postgres is a PostgreSQL server whose data directory is on a side. PostgreSQL refuses to run as
// root, so if bench is root, it starts the server as the postgres user.
type postgres struct {
	bench *bench
	bin   string
	data  string
	run   string // directory for the socket and log, outside both sides
	cred  *syscall.Credential
}

func newPostgres(b *bench, s side) (*postgres, error) {
	bins, err := filepath.Glob("/usr/lib/postgresql/*/bin")
	if err != nil || len(bins) == 0 {
		return nil, errors.New("PostgreSQL not found in /usr/lib/postgresql/*/bin; run hack/scripts/need bench")
	}
	p := &postgres{bench: b, bin: slices.Max(bins), data: filepath.Join(s.dir, "pgdata"), run: filepath.Join(b.dir, "pg-"+s.name)}
	if os.Geteuid() != 0 {
		return p, os.MkdirAll(p.run, 0o755)
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		return nil, err
	}
	uid, uidErr := strconv.ParseUint(u.Uid, 10, 32)
	gid, gidErr := strconv.ParseUint(u.Gid, 10, 32)
	if err := errors.Join(uidErr, gidErr); err != nil {
		return nil, err
	}
	p.cred = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	return p, errors.Join(os.MkdirAll(p.run, 0o755), os.Chown(p.run, int(uid), int(gid)))
}

func (p *postgres) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(p.bin, name), args...)
	cmd.Dir = "/"
	cmd.Env = append(os.Environ(), "PGHOST="+p.run, "PGUSER=postgres", "PGDATABASE=postgres", "LC_ALL=C.UTF-8")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: p.cred}
	return cmd
}

// with starts the server, calls do once the server is ready, and always stops the server.
func (p *postgres) with(ctx context.Context, do func() error) (err error) {
	log, err := os.Create(filepath.Join(p.run, "log"))
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	cmd := p.command("postgres", "-D", p.data, "-k", p.run, "-c", "listen_addresses=")
	cmd.Stdout, cmd.Stderr = log, log
	ownGroup(cmd)
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	go func() { _ = cmd.Wait(); close(exited) }() // the server log records the exit reason
	defer func() { err = errors.Join(err, p.stop(cmd.Process.Pid, exited)) }()

	for deadline := time.Now().Add(time.Minute); ; {
		if _, err := p.bench.run(ctx, 10*time.Second, p.command("pg_isready", "-q")); err == nil {
			return do()
		}
		select {
		case <-exited:
			text, _ := os.ReadFile(log.Name()) // best effort: only adds detail to the error below
			return fmt.Errorf("postgres exited during startup%s", lastLines(string(text)))
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(100 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			return errors.New("postgres is not ready after one minute")
		}
	}
}

// stop tries a fast shutdown, then an immediate shutdown, then SIGKILL. Before SIGKILL, it aborts
// the FUSE connections, because the server may be blocked on a mount.
func (p *postgres) stop(pid int, exited <-chan struct{}) error {
	if stop(pid, syscall.SIGINT, exited, 30*time.Second) == nil || stop(pid, syscall.SIGQUIT, exited, 10*time.Second) == nil {
		return nil
	}
	abortMounts(p.bench.dir, p.bench.logf)
	return fmt.Errorf("postgres had to be killed: %w", errors.Join(stop(pid, syscall.SIGKILL, exited, 10*time.Second)))
}

// pgInit returns a function that creates a database cluster and the pgbench tables.
func pgInit(scale int) func(context.Context, *bench, side) error {
	return func(ctx context.Context, b *bench, s side) error {
		p, err := newPostgres(b, s)
		if err != nil {
			return err
		}
		if err := b.shell(ctx, "rm -rf %s && mkdir -m 700 %s", p.data, p.data); err != nil {
			return err
		}
		if p.cred != nil {
			if err := b.shell(ctx, "chown postgres: %s", p.data); err != nil {
				return err
			}
		}
		initdb := p.command("initdb", "-D", p.data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-instructions")
		if _, err := b.run(ctx, 3*time.Minute, initdb); err != nil {
			return err
		}
		return p.with(ctx, func() error {
			_, err := b.run(ctx, 5*time.Minute, p.command("pgbench", "-q", "-i", "-s", strconv.Itoa(scale)))
			return err
		})
	}
}

var (
	tps          = regexp.MustCompile(`(?m)^tps = ([0-9.]+)`)
	transactions = regexp.MustCompile(`(?m)^number of transactions actually processed: ([0-9]+)`)
)

// pgBench returns a measurement that runs pgbench. It starts and stops the server for each sample,
// because background writes of the other side's idle server would distort the result.
func pgBench(clients int) func(context.Context, *bench, side) (sample, error) {
	return func(ctx context.Context, b *bench, s side) (sample, error) {
		p, err := newPostgres(b, s)
		if err != nil {
			return nil, err
		}
		var got sample
		err = p.with(ctx, func() error {
			got, err = p.pgbench(ctx, "-c", strconv.Itoa(clients), "-j", "2")
			return err
		})
		return got, err
	}
}

// pgbench measures the running server.
func (p *postgres) pgbench(ctx context.Context, args ...string) (sample, error) {
	timed := max(p.bench.cfg.Timed, 5*time.Second)
	out, err := p.bench.run(ctx, timed+2*time.Minute, p.command("pgbench", append(args, "-n", "-T", strconv.Itoa(int(timed.Seconds())))...))
	if err != nil {
		return nil, err
	}
	found, done := tps.FindSubmatch(out), transactions.FindSubmatch(out)
	if found == nil || done == nil {
		return nil, fmt.Errorf("pgbench: no tps or transaction count in output %.300q", out)
	}
	value, err := strconv.ParseFloat(string(found[1]), 64)
	count, countErr := strconv.ParseFloat(string(done[1]), 64)
	return sample{"tps": value, operationsDone: count}, errors.Join(err, countErr)
}
