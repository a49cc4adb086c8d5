package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

func (cfg Config) validateMode() error {
	switch {
	case cfg.Mode != "filesystem" && cfg.Mode != "block":
		return fmt.Errorf("-mode %q: must be filesystem or block", cfg.Mode)
	case cfg.FS != "ext4" && (cfg.FS != "xfs" || cfg.Mode != "block"):
		return fmt.Errorf("-fs %q: must be ext4, or xfs with -mode block", cfg.FS)
	case cfg.Mode == "block" && (cfg.Floor || cfg.Target != ""):
		return errors.New("-mode block cannot be combined with -floor or -target")
	case cfg.Linux == "" && slices.Contains(cfg.Only, "tree"):
		return errors.New("-only tree requires -linux FILE; create the file with: " +
			"xz -dc /usr/src/linux-source-*.tar.xz >linux.tar")
	}
	return nil
}

// addFiles adds a filesystem-mode volume as a third side when -mode block is set.
func (b *bench) addFiles(ctx context.Context) error {
	if b.cfg.Mode != "block" {
		return nil
	}
	files, err := b.sideOf(ctx, variant{name: "files", replicas: b.cfg.Replicas})
	b.sides[1].name = "block"
	b.sides = append(b.sides, files)
	return err
}

// withGoals adapts the goals of all rows, which are those of one replica in filesystem mode.
func withGoals(cfg Config, all []workload) []workload {
	if cfg.Mode != "block" && cfg.Replicas <= 1 {
		return all
	}
	goals := map[string]float64{
		"w1 iops": 0.45, "w2 iops": 0.5, "w4 mib_s": 0.5, "w5 hot_mib_s": 0.95,
		"w6 create": 0.9, "w6 stat_first": 0.9, "w6 rename": 0.9, "w6 unlink": 0.9, "w6f create": 0.5,
		"sqlite tps": 0.4, "pgbench tps": 0.7, "tree untar": 0.9, "tree status": 0.9, "tree make": 0.9,
	}
	if cfg.Replicas > 1 {
		goals = map[string]float64{"pgbench tps": 0.55}
	}
	if cfg.Against != "plain" {
		clear(goals)
	}
	for _, w := range all {
		for i, r := range w.rows {
			w.rows[i].goal, w.rows[i].limit = goals[w.name+" "+r.metric], 0
		}
	}
	return all
}
