package main

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"
)

// sharedConfig configures `bench shared`, which compares a shared volume with GlusterFS and CephFS.
type sharedConfig struct {
	remora, dir, json string
	other             string // the binary of the system "other"
	isolated          string // working directory; set only in the child of runIsolated
	systems           []string
	rows              []string // "files", "pgbench" and the names of treeWorkloads
	rtt               time.Duration
	rounds            int
	files             int   // small files per measurement, divided among the clients
	sizeMiB           int64 // sequential data per measurement, divided among the clients
	pgbench, keep     bool
}

func parseShared(args []string) (cfg sharedConfig, err error) {
	allRows := []string{"files", "pgbench"}
	for _, w := range treeWorkloads() {
		allRows = append(allRows, w.name)
	}
	flags := flag.NewFlagSet("bench shared", flag.ContinueOnError)
	flags.StringVar(&cfg.remora, "remora", "bin/remora", "path of the remora binary to measure")
	flags.StringVar(&cfg.other, "other", "", "path of a second remora binary, which is measured as the system `other`")
	flags.StringVar(&cfg.dir, "dir", "", "directory for the data of all systems (default: a new directory in /var/tmp)")
	flags.StringVar(&cfg.json, "json", "bin/bench-shared.json", "file for the samples of all rounds; empty for none")
	flags.StringVar(&cfg.isolated, "isolated", "", "internal to bench")
	systems := flags.String("systems", "remora,gluster,ceph", "comma-separated systems to measure")
	rows := flags.String("rows", strings.Join(allRows, ","), "comma-separated workloads to measure")
	flags.DurationVar(&cfg.rtt, "rtt", 0, "round-trip time that is added to the network during measurements, such as 4ms")
	flags.IntVar(&cfg.rounds, "rounds", 5, "number of rounds")
	flags.IntVar(&cfg.files, "files", 300, "number of 4 KiB files per measurement, divided among the clients")
	flags.Int64Var(&cfg.sizeMiB, "size", 96, "MiB per sequential measurement, divided among the clients")
	flags.BoolVar(&cfg.pgbench, "pgbench", true, "also run pgbench on the shared volume and on an ordinary volume")
	flags.BoolVar(&cfg.keep, "keep", false, "keep the working directory, which contains the logs")
	if err := flags.Parse(args); err != nil {
		return cfg, err
	}
	if flags.NArg() > 0 {
		return cfg, fmt.Errorf("shared: unexpected argument %q: only flags are accepted, see -help", flags.Arg(0))
	}
	if cfg.systems, err = chooseFrom("-systems", *systems, []string{"remora", "gluster", "ceph"}); err != nil {
		return cfg, err
	} else if cfg.other != "" {
		cfg.systems = append(cfg.systems, "other")
	}
	if cfg.rows, err = chooseFrom("-rows", *rows, allRows); err != nil {
		return cfg, err
	}
	if cfg.rtt < 0 || cfg.rtt > time.Second {
		return cfg, fmt.Errorf("shared: -rtt %v: must be from 0 to 1s, such as 4ms", cfg.rtt)
	}
	if cfg.rounds < 1 || cfg.files < sharedMounts || cfg.sizeMiB < sharedMounts {
		return cfg, fmt.Errorf("shared: -rounds %d, -files %d, -size %d: -rounds must be at least 1, and the others at least %d",
			cfg.rounds, cfg.files, cfg.sizeMiB, sharedMounts)
	}
	cfg.pgbench = cfg.pgbench && slices.Contains(cfg.systems, "remora") && slices.Contains(cfg.rows, "pgbench")
	return cfg, nil
}

// chooseFrom splits the value of a flag that lists some of the allowed names.
func chooseFrom(flag, value string, allowed []string) ([]string, error) {
	names := strings.Split(value, ",")
	for i, name := range names {
		if !slices.Contains(allowed, name) || slices.Contains(names[:i], name) {
			return nil, fmt.Errorf("shared: %s %q; allowed: %s, each at most once", flag, value, strings.Join(allowed, ", "))
		}
	}
	return names, nil
}

// trees returns the selected treeWorkloads.
func (cfg sharedConfig) trees() []treeWorkload {
	return slices.DeleteFunc(treeWorkloads(), func(w treeWorkload) bool { return !slices.Contains(cfg.rows, w.name) })
}

// binary returns the remora binary of a system, or "" for GlusterFS and CephFS.
func (cfg sharedConfig) binary(system string) string {
	return map[string]string{"remora": cfg.remora, "remora-rwo": cfg.remora, "other": cfg.other}[system]
}
