package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

// side is one of the directories that a run compares.
type side struct {
	name string
	dir  string
	// sidecars returns the PIDs of the processes that serve dir. It is nil if there are none.
	sidecars func(context.Context) ([]int, error)
	// metrics returns the FUSE request counts of those processes. It is nil if they are not
	// counted.
	metrics func(context.Context) (requests, error)
	// fio, if set, replaces fio and drives another storage system, so only fio workloads can run.
	fio     string
	dataGiB int64    // see variant
	only    []string // see variant
}

// runs reports whether a workload can run on the side.
func (s side) runs(w workload) bool {
	return (s.fio == "" || w.fio) && (s.only == nil || slices.Contains(s.only, w.name))
}

// bench holds the state of a benchmark run.
type bench struct {
	cfg      Config
	dir      string       // working directory; holds both sides on one disk
	rig      *rig         // serves the measured volume; nil with -target
	rigs     []*rig       // all running rigs
	floor    *floorDaemon // nil without -floor
	hardware *hardware    // nil unless it is emulated
	commands []*exec.Cmd  // other storage systems on that hardware
	// sides holds the baseline, the volume and, with -floor, -mode block or -also, further sides.
	sides []side
	// requests holds the volume's FUSE requests per operation, in the order of measurement.
	requests []RequestRow
	logf     func(string, ...any)
}

// Run runs the benchmark and writes the report:
//
//  1. It creates a working directory with the baseline and the volume of a `remora dev`.
//  2. It records the memory usage of the idle sidecar.
//  3. It prepares each workload on both sides, without measuring.
//  4. In each round, it measures every workload on one side after the other. The order of the sides
//     alternates between rounds.
//  5. It records the memory usage again, writes the report and stops everything that it started.
//
// A workload that fails is reported and then skipped. The other workloads continue. Run returns an
// error if a workload has failed, or if a row has missed the goal that the report shows.
func Run(ctx context.Context, cfg Config) (err error) {
	b := &bench{cfg: cfg, logf: func(format string, args ...any) { _, _ = fmt.Fprintf(cfg.Log, format+"\n", args...) }}
	if err := b.makeDir(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	if err := b.makeSides(ctx); err != nil {
		return err
	}
	report, err := b.describe(ctx)
	if err != nil {
		return err
	}
	if err := b.recordIdleMemory(ctx, report, "idle"); err != nil {
		return err
	}
	failed := b.rounds(ctx, report)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := b.recordIdleMemory(ctx, report, "after"); err != nil {
		return err
	}
	report.Requests = b.requests
	report.finish()
	if err := report.write(cfg); err != nil {
		return err
	}
	return errors.Join(failed, report.missed())
}

func (b *bench) makeDir() error {
	if b.cfg.Dir == "" {
		dir, err := os.MkdirTemp("/var/tmp", "remora-bench-")
		b.dir = dir
		return errors.Join(err, os.Chmod(dir, 0o755)) // the postgres user needs search permission
	}
	dir, err := filepath.Abs(b.cfg.Dir)
	if err != nil {
		return err
	}
	b.dir = filepath.Join(dir, fmt.Sprintf("remora-bench-%d", os.Getpid()))
	return os.MkdirAll(b.dir, 0o755)
}

func (b *bench) makeSides(ctx context.Context) error {
	plain := side{name: "plain", dir: filepath.Join(b.dir, "plain")}
	if b.cfg.emulates() {
		if err := b.startHardware(ctx); err != nil {
			return err
		}
		plain.dir = filepath.Join(b.hardware.disks[0], "plain")
	}
	if err := os.Mkdir(plain.dir, 0o755); err != nil {
		return err
	}
	if b.cfg.Target != "" {
		target, err := filepath.Abs(b.cfg.Target)
		if err != nil {
			return err
		}
		if target, err = os.MkdirTemp(target, "remora-bench-"); err != nil {
			return fmt.Errorf("-target %q: must be a writable directory: %w", b.cfg.Target, err)
		}
		b.sides = []side{plain, {name: "target", dir: target}}
		return os.Chmod(target, 0o755)
	}
	if err := b.mountPeers(); err != nil {
		return err
	}
	r, err := b.startVariant(ctx, b.cfg.variant("remora"))
	if err != nil {
		return err
	}
	b.rig = r
	sealed, err := b.volume(ctx, b.rig, "remora", "data")
	if err != nil {
		return err
	}
	b.sides = []side{plain, sealed}
	switch b.cfg.Against {
	case "plain":
		err = b.addFiles(ctx)
	case "unsealed":
		b.sides[1].name = "sealed"
		b.sides[0], err = b.volume(ctx, b.rig, "unsealed", "open")
	case "one":
		b.sides[1].name = "three"
		b.sides[0], err = b.volume(ctx, b.rig, "one", "one")
	case "bare":
		b.sides[1].name = "three"
		b.sides[0], err = b.bare()
	}
	if b.cfg.other() != "" {
		other := b.cfg.variant("other")
		other.binary = b.cfg.other()
		b.sides[0], err = b.sideOf(ctx, other)
	}
	if rival := b.cfg.rival(); rival != "" && err == nil {
		b.sides[1].name = "three"
		b.sides[0] = side{name: "rival"}
		if b.sides[0].dir, err = os.MkdirTemp(rival, "remora-bench-"); err == nil {
			err = os.Chmod(b.sides[0].dir, 0o755)
		}
	}
	if b.cfg.Floor && err == nil {
		if b.floor, err = b.startFloor(ctx); err == nil {
			b.sides = append(b.sides, side{name: "floor", dir: b.floor.dir, sidecars: b.floor.sidecars})
		}
	}
	if err != nil {
		return err
	}
	return b.addVariants(ctx)
}

// addVariants adds the sides of -also.
func (b *bench) addVariants(ctx context.Context) error {
	for _, v := range b.cfg.Also {
		if slices.ContainsFunc(b.sides, func(s side) bool { return s.name == v.name }) {
			return fmt.Errorf("-also %s: another side has this name; choose another", v.name)
		}
		s, err := b.sideOf(ctx, v.inherit(b.cfg))
		if err != nil {
			return err
		}
		b.sides = append(b.sides, s)
	}
	return nil
}

// volume returns a side called as, on the named volume of r.
func (b *bench) volume(ctx context.Context, r *rig, as, name string) (side, error) {
	mount, err := r.mount(ctx, name)
	if err != nil {
		return side{}, err
	}
	b.logf("%s: volume at %s", as, mount)
	dir := filepath.Join(mount, "bench")
	return side{name: as, dir: dir, sidecars: r.sidecars, metrics: r.requests}, b.shell(ctx, "mkdir %s", dir)
}

// close stops all processes and removes the working directory. It keeps the directory with -keep,
// or if a FUSE mount below it could not be unmounted.
func (b *bench) close() error {
	var err error
	for _, r := range b.rigs {
		err = errors.Join(err, r.close())
	}
	if b.floor != nil {
		err = errors.Join(err, b.floor.close())
	}
	err = errors.Join(err, b.stopHardware())
	mounts, mountErr := fuseMounts(b.dir)
	err = errors.Join(err, mountErr, b.unmountPeers())
	if len(mounts) > 0 || b.cfg.Keep {
		b.logf("keeping directory %s", b.dir)
		return err
	}
	if b.cfg.rival() != "" && len(b.sides) > 1 {
		err = errors.Join(err, os.RemoveAll(b.sides[0].dir))
	}
	if b.cfg.Target != "" && len(b.sides) > 1 {
		err = errors.Join(err, os.RemoveAll(b.sides[1].dir))
	}
	return errors.Join(err, os.RemoveAll(b.dir))
}

// recordIdleMemory adds the sidecar's memory usage after two idle seconds to the report.
func (b *bench) recordIdleMemory(ctx context.Context, report *Report, when string) error {
	remora := b.sides[1]
	if remora.sidecars == nil {
		return nil
	}
	return b.afterIdle(ctx, func() error {
		rss, anonymous, err := memory(ctx, remora)
		if err != nil {
			return fmt.Errorf("read the sidecar's memory usage: %w", err)
		}
		pids, err := remora.sidecars(ctx)
		if err != nil {
			return fmt.Errorf("list the sidecars: %w", err)
		}
		report.Memory["processes"] = float64(len(pids))
		report.Memory[when+"_mib"] = float64(rss) / mib
		report.Memory[when+"_anonymous_mib"] = float64(anonymous) / mib
		return nil
	})
}

// afterIdle leaves the sidecar idle for two seconds and then calls look.
func (b *bench) afterIdle(ctx context.Context, look func() error) error {
	select {
	case <-time.After(2 * time.Second):
		return look()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// rounds prepares and measures every selected workload.
func (b *bench) rounds(ctx context.Context, report *Report) error {
	var failed []error
	broken := map[string]bool{}
	fail := func(w workload, s side, err error) {
		broken[w.name] = true
		err = fmt.Errorf("%s on %s: %w", w.name, s.name, err)
		failed = append(failed, err)
		report.Failures = append(report.Failures, err.Error())
		b.logf("FAILED %v", err)
	}
	for _, w := range chosen(b.cfg) {
		for _, s := range b.sides {
			if w.prepare == nil || s.fio != "" || !s.runs(w) || broken[w.name] || ctx.Err() != nil {
				continue
			}
			start := time.Now()
			if err := w.prepare(ctx, b, s); err != nil {
				fail(w, s, err)
			}
			b.logf("prepared %-8s %-7s %5.1f s", w.name, s.name, time.Since(start).Seconds())
		}
	}
	for round := range b.cfg.Rounds {
		for _, w := range chosen(b.cfg) {
			for i := range b.sides {
				s := b.sides[(i+round)%len(b.sides)]
				if !s.runs(w) || broken[w.name] || ctx.Err() != nil {
					continue
				}
				got, err := b.measure(ctx, w, s)
				if err != nil {
					fail(w, s, err)
					continue
				}
				report.add(w.name, s.name, got)
				b.logf("round %d/%d %-8s %-7s %s", round+1, b.cfg.Rounds, w.name, s.name, w.short(got))
			}
		}
	}
	return errors.Join(failed...)
}

// measure takes one sample of a workload, starting with an empty page cache.
//
// Short workloads get a discarded warm-up run. In a virtual machine, the first use of guest memory
// causes a page fault on the host: 512 MiB of page cache fill at 1.2 GB/s the first time and at 5
// GB/s afterward. Without the warm-up, only the first side would pay that cost. The measured run
// reuses the pages that the warm-up run frees.
func (b *bench) measure(ctx context.Context, w workload, s side) (sample, error) {
	if w.startsServer {
		return w.measure(ctx, b, s)
	} else if w.warm {
		if _, err := w.measure(ctx, b, s); err != nil {
			return nil, err
		}
	}
	if err := b.dropPageCache(ctx); err != nil {
		return nil, err
	}
	var got sample
	err := b.countRequests(ctx, s, w.counts, func() (float64, error) {
		var err error
		got, err = b.hardware.delayed(func() (sample, error) { return w.measure(ctx, b, s) })
		return got[operationsDone], err
	})
	return got, err
}

// short formats a sample as one line.
func (w workload) short(got sample) string {
	text := ""
	for _, r := range w.rows {
		if value, ok := got[r.metric]; ok {
			text += fmt.Sprintf(" %s=%.4g", r.metric, value)
		}
	}
	return text
}
