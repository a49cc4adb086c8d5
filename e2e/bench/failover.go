package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// failoverConfig configures `bench failover`, which repeatedly fails the node of a pod and measures
// how long the pod's three-replica volume is unavailable.
type failoverConfig struct {
	remora, dir string
	rounds      int
	sizeMiB     int64
	files       int
	changed     int64         // MiB to change while a peer is down; 0 fails nodes permanently
	timeout     time.Duration // how long to wait for three in-sync replicas
}

func parseFailover(args []string) (cfg failoverConfig, err error) {
	flags := flag.NewFlagSet("bench failover", flag.ContinueOnError)
	flags.StringVar(&cfg.remora, "remora", "bin/remora", "path of the remora binary to measure")
	flags.StringVar(&cfg.dir, "dir", "",
		"working directory, with free space of four times -size (default: a new directory in /var/tmp)")
	flags.IntVar(&cfg.rounds, "rounds", 20, "number of node failures to measure")
	flags.Int64Var(&cfg.sizeMiB, "size", 10, "size of the data file in the volume, in MiB")
	flags.IntVar(&cfg.files, "files", 0, "number of additional empty files, 1,000 per directory")
	flags.Int64Var(&cfg.changed, "changed", 0,
		"if set, a peer's node fails instead of the pod's and returns with its disk after this many MiB have changed")
	flags.DurationVar(&cfg.timeout, "timeout", 10*time.Minute, "how long to wait for three in-sync replicas before failing")
	if err := flags.Parse(args); err != nil {
		return cfg, err
	}
	if flags.NArg() > 0 {
		return cfg, fmt.Errorf("failover: unexpected argument %q: only flags are accepted, see -help", flags.Arg(0))
	}
	if cfg.changed < 0 || cfg.changed > cfg.sizeMiB {
		return cfg, fmt.Errorf("failover: -changed %d; allowed: 0 to -size, which is %d", cfg.changed, cfg.sizeMiB)
	}
	if cfg.rounds < 1 || cfg.sizeMiB < 1 || cfg.files < 0 || cfg.files%1000 != 0 {
		return cfg, fmt.Errorf("failover: -rounds %d, -size %d, -files %d: "+
			"-rounds and -size must be at least 1, and -files a non-negative multiple of 1000",
			cfg.rounds, cfg.sizeMiB, cfg.files)
	}
	return cfg, nil
}

// failoverResult holds the measurements of one failover round.
type failoverResult struct {
	mounted    time.Duration // from the node failure to the mount on another node
	afterStart time.Duration // from the pod's start on the new node to the mount
	used       time.Duration // from the node failure to the first write, fsync and read
	complete   time.Duration // from the node failure until three voters are in sync
	metaBytes  int64         // size of the metadata sent in the state transfer
	metaTook   time.Duration
}

// failover runs the subcommand `bench failover`.
func failover(args []string) (err error) {
	cfg, err := parseFailover(args)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	b := &bench{cfg: Config{Remora: cfg.remora, Dir: cfg.dir, Volume: "e2e/bench/failover.yaml"},
		logf: func(format string, args ...any) { _, _ = fmt.Fprintf(os.Stderr, format+"\n", args...) }}
	if err := b.makeDir(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	if b.rig, err = startRig(ctx, b.cfg, filepath.Join(b.dir, "remora"), b.logf); err != nil {
		return err
	}
	mount, err := b.rig.mount(ctx, "data")
	if err != nil {
		return err
	}
	if err := b.populateVolume(ctx, cfg, mount); err != nil {
		return err
	}
	if cfg.changed > 0 {
		return b.measureReturns(ctx, cfg, mount)
	}
	var rounds []failoverResult
	for range cfg.rounds {
		r, err := b.failNode(ctx, cfg)
		if err != nil {
			return fmt.Errorf("round %d: %w", len(rounds)+1, err)
		}
		rounds = append(rounds, r)
		b.logf("round %d/%d: mounted after %v (%v after pod start), first I/O after %v, "+
			"three replicas in sync after %v; transferred %.1f MiB of metadata in %v",
			len(rounds), cfg.rounds, ms(r.mounted), ms(r.afterStart), ms(r.used), ms(r.complete),
			float64(r.metaBytes)/mib, ms(r.metaTook))
	}
	report(cfg, rounds)
	return nil
}

func ms(d time.Duration) time.Duration { return d.Round(time.Millisecond) }

func (b *bench) populateVolume(ctx context.Context, cfg failoverConfig, mount string) error {
	start := time.Now()
	if err := b.longWorker(ctx, "lay", fileArgs{filepath.Join(mount, "content"), cfg.sizeMiB * mib}, nil); err != nil {
		return err
	}
	if cfg.files > 0 {
		args := emptyFilesArgs{Dir: filepath.Join(mount, "files"), Dirs: cfg.files / 1000, Each: 1000}
		if err := b.longWorker(ctx, "fill", args, nil); err != nil {
			return err
		}
	}
	if err := b.worker(ctx, "sync", []string{mount}, nil); err != nil {
		return err
	}
	_, _, err := b.waitInSync(ctx, cfg.timeout)
	b.logf("populated the volume with %d MiB and %d files in %v", cfg.sizeMiB, cfg.files, ms(time.Since(start)))
	return err
}

var afterStart = regexp.MustCompile(`is mounted again, (\S+) after it started on the new node`)

// failNode fails the pod's node and waits until the volume has three in-sync replicas again.
func (b *bench) failNode(ctx context.Context, cfg failoverConfig) (r failoverResult, err error) {
	_, node, err := b.waitInSync(ctx, cfg.timeout)
	if err != nil {
		return r, err
	}
	log, err := os.ReadFile(b.rig.log)
	if err != nil {
		return r, err
	}
	start := time.Now()
	out, err := b.run(ctx, cfg.timeout, exec.Command(cfg.remora, "dev", "fail-node", node, "--dir", b.rig.dir))
	if err != nil {
		return r, err
	}
	r.mounted = time.Since(start)
	if found := afterStart.FindSubmatch(out); found != nil {
		if r.afterStart, err = time.ParseDuration(string(found[1])); err != nil {
			return r, err
		}
	} else {
		return r, fmt.Errorf("fail-node output does not report the pod's mount time: %s", out)
	}
	mount, err := b.rig.mount(ctx, "data")
	if err != nil {
		return r, err
	}
	if err := b.worker(ctx, "touch", touchArgs{mount, cfg.sizeMiB * mib}, nil); err != nil {
		return r, err
	}
	r.used = time.Since(start)
	if _, _, err := b.waitInSync(ctx, cfg.timeout); err != nil {
		return r, err
	}
	r.complete = time.Since(start)
	r.metaBytes, r.metaTook, err = b.largestStateTransfer(len(log))
	return r, err
}

var caughtUp = regexp.MustCompile(`state transfer complete .*bytes=(\d+) took=(\S+)`)

// largestStateTransfer returns the size and duration of the largest state transfer that the
// supervisor logged after byte offset since.
func (b *bench) largestStateTransfer(since int) (bytes int64, took time.Duration, err error) {
	log, err := os.ReadFile(b.rig.log)
	if err != nil {
		return 0, 0, err
	}
	for _, found := range caughtUp.FindAllSubmatch(log[min(since, len(log)):], -1) {
		n, numberErr := strconv.ParseInt(string(found[1]), 10, 64)
		d, timeErr := time.ParseDuration(string(found[2]))
		if err := errors.Join(numberErr, timeErr); err != nil {
			return 0, 0, err
		}
		if n > bytes {
			bytes, took = n, d
		}
	}
	return bytes, took, nil
}

// waitInSync waits until the volume is mounted and has three in-sync voters without missing blocks.
// It returns the mount point and the pod's node.
func (b *bench) waitInSync(ctx context.Context, limit time.Duration) (mount, node string, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		st, err := b.rig.status(ctx)
		if err != nil && ctx.Err() == nil {
			return "", "", err
		}
		for _, pod := range st.Pods {
			for _, v := range pod.Volumes {
				inSync := v.State == "Mounted" && len(v.Replicas) == 3
				for _, r := range v.Replicas {
					inSync = inSync && r.Role == "voter" && r.State == "InSync" && r.Missing == 0
				}
				if inSync {
					return v.Mount, pod.Node, nil
				}
			}
		}
		select {
		case <-ctx.Done():
			return "", "", fmt.Errorf("wait for three in-sync replicas: %w; last status: %+v", ctx.Err(), st)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

type touchArgs struct {
	Mount string
	Size  int64 // size of the data file in bytes
}

// touch imitates an application that has just started: it writes, syncs and reads back a small
// file, and reads 4 KiB from the middle of the data file.
func touch(args touchArgs) (sample, error) {
	want := []byte(rand.Text())
	path := filepath.Join(args.Mount, "touched")
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if _, err := f.Write(want); err != nil {
		return nil, err
	}
	if err := f.Sync(); err != nil {
		return nil, err
	}
	if got, err := os.ReadFile(path); err != nil || !slices.Equal(got, want) {
		return nil, fmt.Errorf("read back %q, want %q: %w", got, want, err)
	}
	content, err := os.Open(filepath.Join(args.Mount, "content"))
	if err != nil {
		return nil, err
	}
	defer content.Close()
	_, err = content.ReadAt(make([]byte, 4096), args.Size/2)
	return sample{}, err
}

// report prints a table that summarizes all failover rounds.
func report(cfg failoverConfig, rounds []failoverResult) {
	fmt.Printf("%d rounds, %d MiB of content, %d files\n\n"+
		"| seconds from the failure of the node | p50 | p99 | most |\n| --- | --- | --- | --- |\n",
		len(rounds), cfg.sizeMiB, cfg.files)
	line := func(what string, of func(failoverResult) time.Duration) (p50 float64) {
		var all []float64
		for _, r := range rounds {
			all = append(all, of(r).Seconds())
		}
		slices.Sort(all)
		p50 = *median(all)
		fmt.Printf("| %s | %.2f | %.2f | %.2f |\n", what, p50, all[(len(all)*99-1)/100], all[len(all)-1])
		return p50
	}
	line("mounted on another node", func(r failoverResult) time.Duration { return r.mounted })
	line("  of which, from pod start to mount", func(r failoverResult) time.Duration { return r.afterStart })
	line("first I/O done (write, fsync, read)", func(r failoverResult) time.Duration { return r.used })
	complete := line("three replicas in sync", func(r failoverResult) time.Duration { return r.complete })
	took := line("state transfer, from request to install", func(r failoverResult) time.Duration { return r.metaTook })
	var bytes []float64
	for _, r := range rounds {
		bytes = append(bytes, float64(r.metaBytes)/mib)
	}
	fmt.Printf("\nmetadata: %.1f MiB, %.0f MiB/s; content: %.0f MiB/s, averaged until three replicas were in sync\n",
		*median(bytes), *median(bytes)/took, float64(cfg.sizeMiB)/complete)
}
