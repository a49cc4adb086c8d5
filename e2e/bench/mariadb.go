package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"
)

// The table has about 100 MiB, three times the buffer pool. All I/O settings are MariaDB's defaults.
const (
	mariaDBRows       = "--table-size=400000"
	mariaDBBufferPool = "--innodb-buffer-pool-size=32M"
)

func (b *bench) mariaDBSocket() string { return filepath.Join(b.dir, "mariadb.sock") }

// withMariaDB calls do while a server runs on a side. The server accepts no network connections.
func (b *bench) withMariaDB(ctx context.Context, s side, do func() error) (err error) {
	cmd := exec.Command("mariadbd", "--no-defaults", "--user=root", "--skip-networking", "--skip-grant-tables",
		"--datadir="+filepath.Join(s.dir, "mariadb"), "--socket="+b.mariaDBSocket(), mariaDBBufferPool,
		"--log-error="+filepath.Join(b.dir, "mariadb.log"))
	ownGroup(cmd)
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("%w; install the packages mariadb-server-core and sysbench", err)
	}
	exited := make(chan struct{})
	go func() { _ = cmd.Wait(); close(exited) }() // the server log records the exit reason
	defer func() { err = errors.Join(err, stop(cmd.Process.Pid, syscall.SIGTERM, exited, 2*time.Minute)) }()
	if err := b.shell(ctx, "until [ -S %s ]; do sleep 0.1; done", b.mariaDBSocket()); err != nil {
		return err
	}
	return do()
}

func (b *bench) sysbench(ctx context.Context, args ...string) ([]byte, error) {
	common := []string{"oltp_read_write", "--db-driver=mysql", "--mysql-socket=" + b.mariaDBSocket(), mariaDBRows, "--rand-type=uniform"}
	return b.run(ctx, 2*b.cfg.Timed+5*time.Minute, exec.Command("sysbench", append(common, args...)...))
}

func prepareMariaDB(ctx context.Context, b *bench, s side) error {
	if err := b.shell(ctx, "mkdir -p %s", filepath.Join(s.dir, "mariadb", "sbtest")); err != nil {
		return err
	}
	return b.withMariaDB(ctx, s, func() error {
		_, err := b.sysbench(ctx, "prepare")
		return err
	})
}

var sysbenchRate = regexp.MustCompile(`transactions: +\d+ +\(([0-9.]+) per sec`)

func measureMariaDB(ctx context.Context, b *bench, s side) (got sample, err error) {
	measure := func() (sample, error) {
		out, err := b.sysbench(ctx, "--threads=16", fmt.Sprintf("--time=%.0f", max(b.cfg.Timed, 5*time.Second).Seconds()), "run")
		found := sysbenchRate.FindSubmatch(out)
		if found == nil {
			return nil, errors.Join(err, fmt.Errorf("sysbench: no transaction rate in output %.300q", out))
		}
		rate, err := strconv.ParseFloat(string(found[1]), 64)
		return sample{"tps": rate}, err
	}
	err = b.withMariaDB(ctx, s, func() (err error) {
		got, err = b.measureCold(ctx, measure)
		return err
	})
	return got, err
}
