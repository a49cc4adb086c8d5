package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	sharedMounts = 3 // clients of each shared file system
	sharedScript = "e2e/bench/shared.sh"
)

// shared runs the subcommand `bench shared`:
//
//  1. It installs missing packages, creates the working directory and runs itself in new
//     namespaces.
//  2. The child starts each system with three replicas and three FUSE clients.
//  3. In each round, the child runs every workload on one system after the other, with one client
//     and with three. The order of the systems rotates between rounds.
//  4. The child writes the report and exits, which stops all daemons.
//  5. The parent removes the working directory.
func shared(args []string) (err error) {
	cfg, err := parseShared(args)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	b := &bench{cfg: Config{Remora: cfg.remora, Dir: cfg.dir, Keep: cfg.keep, RTT: cfg.rtt}, dir: cfg.isolated,
		logf: func(format string, args ...any) { _, _ = fmt.Fprintf(os.Stderr, format+"\n", args...) }}
	if cfg.isolated != "" {
		if err := prepareNamespaces(b.dir); err != nil {
			return err
		}
		return (&comparison{bench: b, cfg: cfg}).run(ctx)
	}
	needed := slices.DeleteFunc(slices.Clone(cfg.systems), func(name string) bool { return cfg.binary(name) != "" })
	for _, w := range cfg.trees() {
		needed = append(needed, w.tree)
	}
	for _, name := range needed {
		if _, err := b.run(ctx, 20*time.Minute, exec.Command(sharedScript, "install", name)); err != nil {
			return fmt.Errorf("install %s: %w", name, err)
		}
	}
	if err := b.makeDir(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	return runIsolated(ctx, append([]string{"shared", "-isolated", b.dir}, args...))
}

// sharedSystem is a running file system with three replicas.
type sharedSystem struct {
	name   string
	mounts []string // one for each client
}

// comparison holds the state of `bench shared` inside the namespaces.
type comparison struct {
	bench     *bench
	cfg       sharedConfig
	systems   []sharedSystem
	databases []side // where pgbench runs
	report    sharedReport
}

func (c *comparison) run(ctx context.Context) (err error) {
	b, started := c.bench, time.Now()
	defer func() {
		for _, r := range b.rigs {
			err = errors.Join(err, r.close())
		}
		abortMounts(b.dir, func(string, ...any) {}) // the clients of GlusterFS and CephFS
	}()
	if err := c.setUp(ctx); err != nil {
		return err
	}
	if c.report.Host, err = b.host(ctx); err != nil {
		return err
	}
	for round := 0; round < c.cfg.rounds && err == nil; round++ {
		start := time.Now()
		if err = c.round(ctx, round); err == nil {
			c.report.Rounds++
			b.logf("round %d/%d took %.0f s", round+1, c.cfg.rounds, time.Since(start).Seconds())
		}
	}
	c.report.Files, c.report.SizeMiB, c.report.Took = c.cfg.files, c.cfg.sizeMiB, time.Since(started).Seconds()
	c.report.RTT = c.cfg.rtt
	return errors.Join(err, c.report.write(os.Stdout, c.cfg.json))
}

func (c *comparison) setUp(ctx context.Context) error {
	b := c.bench
	b.sides = []side{{name: "disk", dir: b.dir}} // for host and dropCaches
	if err := c.delayNetwork(ctx); err != nil {
		return err
	}
	for _, name := range c.cfg.systems {
		start, began := c.startOther, time.Now()
		if c.cfg.binary(name) != "" {
			start = c.startRemora
		}
		mounts, err := start(ctx, name)
		if err != nil {
			return fmt.Errorf("start %s: %w", name, err)
		}
		if live, err := fuseMounts(filepath.Join(b.dir, name)); err != nil || len(live) != sharedMounts {
			return errors.Join(fmt.Errorf("start %s: found %d FUSE mounts, want %d", name, len(live), sharedMounts), err)
		}
		c.systems = append(c.systems, sharedSystem{name, mounts})
		c.report.Systems = append(c.report.Systems, name)
		b.logf("started %s in %.0f s", name, time.Since(began).Seconds())
	}
	if err := c.installTrees(ctx); err != nil || !c.cfg.pgbench {
		return err
	}
	return c.setUpDatabases(ctx)
}

// delayNetwork prepares the network for -rtt. The requests of the web client are not delayed.
func (c *comparison) delayNetwork(ctx context.Context) error {
	if c.cfg.rtt == 0 {
		return nil
	}
	c.bench.hardware = &hardware{}
	return errors.Join(c.bench.shell(ctx, "for end in --sport --dport; do iptables-legacy -w -A OUTPUT -p tcp $end %s -j ACCEPT; done", wikiPort),
		c.bench.startNetwork(ctx))
}

// startRig starts a rig for a manifest, and returns the mount points of the rig's pods.
func (c *comparison) startRig(ctx context.Context, name, manifest string) ([]string, error) {
	b := c.bench
	r, err := startRig(ctx, Config{Remora: c.cfg.binary(name), Volume: manifest}, filepath.Join(b.dir, name), b.logf)
	if err != nil {
		return nil, err
	}
	b.rig, b.rigs = r, append(b.rigs, r)
	if _, _, err := b.waitInSync(ctx, time.Minute); err != nil {
		return nil, err
	}
	st, err := r.status(ctx)
	var mounts []string
	for _, pod := range st.Pods {
		for _, v := range pod.Volumes {
			if v.Mount != "" {
				mounts = append(mounts, v.Mount)
			}
		}
	}
	if err == nil && len(mounts) == 0 {
		err = fmt.Errorf("remora status: no mounts in %+v", st)
	}
	return mounts, err
}

func (c *comparison) startRemora(ctx context.Context, name string) ([]string, error) {
	mounts, err := c.startRig(ctx, name, "e2e/bench/shared.yaml")
	if err == nil && c.cfg.pgbench {
		c.databases = append(c.databases, side{name: name, dir: mounts[0]})
	}
	return mounts, err
}

// startOther starts GlusterFS or CephFS, and returns the mount points of its clients.
func (c *comparison) startOther(ctx context.Context, name string) ([]string, error) {
	b, dir := c.bench, filepath.Join(c.bench.dir, name)
	if _, err := b.run(ctx, 4*time.Minute, exec.Command(sharedScript, "start", name, dir)); err != nil {
		text, _ := os.ReadFile(filepath.Join(dir, "start.log")) // best effort: only adds detail to the error
		return nil, fmt.Errorf("%w%s", err, lastLines(string(text)))
	}
	client := map[string]string{"gluster": "glusterfs", "ceph": "ceph-fuse"}[name]
	out, err := b.run(ctx, 10*time.Second, exec.Command(client, "--version"))
	version, _, _ := strings.Cut(string(out), "\n")
	c.report.Versions = append(c.report.Versions, version)
	var mounts []string
	for i := range sharedMounts {
		mounts = append(mounts, filepath.Join(dir, fmt.Sprintf("client-%d", i)))
	}
	return mounts, err
}

// setUpDatabases starts an ordinary three-replica volume, and creates the pgbench tables on that
// volume and on the shared volume.
func (c *comparison) setUpDatabases(ctx context.Context) error {
	const name = "remora-rwo"
	mounts, err := c.startRig(ctx, name, "e2e/bench/failover.yaml")
	if err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	c.databases = append(c.databases, side{name: name, dir: mounts[0]})
	c.report.Systems = append(c.report.Systems, name)
	for _, s := range c.databases {
		start := time.Now()
		if err := pgInit(2)(ctx, c.bench, s); err != nil {
			return fmt.Errorf("prepare pgbench on %s: %w", s.name, err)
		}
		c.bench.logf("prepared pgbench on %s in %.0f s", s.name, time.Since(start).Seconds())
	}
	return nil
}

func (c *comparison) round(ctx context.Context, round int) error {
	if err := c.roundOfTrees(ctx, round); err != nil {
		return err
	}
	for _, clients := range []int{1, sharedMounts} {
		if !slices.Contains(c.cfg.rows, "files") {
			break
		}
		for _, w := range sharedWorkloads() {
			for i := range c.systems {
				s := c.systems[(i+round)%len(c.systems)]
				args := sharedArgs{Workload: w.name, Files: c.cfg.files / clients, Size: c.cfg.sizeMiB / int64(clients) * mib}
				for client := range clients {
					mount := s.mounts[(client+w.shift)%len(s.mounts)]
					args.Dirs = append(args.Dirs, filepath.Join(mount, fmt.Sprintf("r%d-n%d-c%d", round, clients, client)))
				}
				row := sharedRow{Title: w.title, Unit: w.unit, Clients: clients}
				err := c.measure(ctx, row, s.name, func() (rate float64, err error) {
					err = c.bench.worker(ctx, "shared", args, &rate)
					return rate, err
				})
				if err != nil {
					return err
				}
			}
		}
	}
	for i := range c.databases {
		s := c.databases[(i+round)%len(c.databases)]
		row := sharedRow{Title: "pgbench, scale 2, 2 connections", Unit: "tps", Clients: 1}
		err := c.measure(ctx, row, s.name, func() (float64, error) {
			got, err := pgBench(2)(ctx, c.bench, s)
			return got["tps"], err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// measure drops the kernel's caches, takes one sample and adds the sample to the report.
func (c *comparison) measure(ctx context.Context, row sharedRow, system string, take func() (float64, error)) error {
	if err := c.bench.dropCaches(ctx); err != nil {
		return err
	}
	return c.sample(row, system, take)
}

// sample takes one sample with the network's delay, and adds the sample to the report.
func (c *comparison) sample(row sharedRow, system string, take func() (float64, error)) error {
	start, value := time.Now(), 0.0
	_, err := c.bench.hardware.delayed(func() (_ sample, err error) {
		value, err = take()
		return nil, err
	})
	if err != nil {
		return fmt.Errorf("%s on %s, clients=%d: %w", row.Title, system, row.Clients, err)
	}
	c.report.add(row, system, value)
	c.bench.logf("%-10s clients=%d %-34s %7s %-8s (%.1f s)", system, row.Clients, row.Title, number(&value), row.Unit,
		time.Since(start).Seconds())
	return nil
}
