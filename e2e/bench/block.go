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

// withLimits removes the limits of all rows, unless the volume has one replica in filesystem mode.
func withLimits(cfg Config, all []workload) []workload {
	if cfg.Mode != "block" && cfg.Replicas <= 1 {
		return all
	}
	for _, w := range all {
		for i := range w.rows {
			w.rows[i].limit = 0
		}
	}
	return all
}
