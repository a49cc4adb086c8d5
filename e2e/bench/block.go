package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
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

// inMode returns the configuration to start `remora dev` with. For -mode block, it writes a version
// of the manifest in which all volumes are block volumes.
func (b *bench) inMode() (Config, error) {
	cfg := b.cfg
	if cfg.Mode != "block" {
		return cfg, nil
	}
	manifest, err := os.ReadFile(cfg.Volume)
	if err != nil {
		return cfg, err
	}
	size := regexp.MustCompile(`(?m)^( +\S+\.remora\.dev/)size:`)
	if !size.Match(manifest) {
		return cfg, fmt.Errorf("-mode block: manifest %s must have VOLUME.remora.dev/size on a line of its own", cfg.Volume)
	}
	manifest = size.ReplaceAll(manifest, []byte("${1}mode: block\n${1}fs: "+cfg.FS+"\n$0"))
	cfg.Volume = filepath.Join(b.dir, "block.yaml")
	return cfg, os.WriteFile(cfg.Volume, manifest, 0o644)
}

// addFiles adds a filesystem-mode volume as a third side when -mode block is set.
func (b *bench) addFiles(ctx context.Context) (err error) {
	if b.cfg.Mode != "block" {
		return nil
	}
	if b.other, err = startRig(ctx, b.cfg, filepath.Join(b.dir, "files"), b.logf); err != nil {
		return err
	}
	files, err := b.volume(ctx, b.other, "files", "data")
	files.metrics = nil
	b.sides[1].name = "block"
	b.sides = append(b.sides, files)
	return err
}

// withGoals replaces the goals of all rows with those for block volumes when -mode block is set.
func withGoals(cfg Config, all []workload) []workload {
	if cfg.Mode != "block" {
		return all
	}
	goals := map[string]float64{
		"w1 iops": 0.45, "w2 iops": 0.5, "w4 mib_s": 0.5, "w5 hot_mib_s": 0.95,
		"w6 create": 0.9, "w6 stat_first": 0.9, "w6 rename": 0.9, "w6 unlink": 0.9, "w6f create": 0.5,
		"sqlite tps": 0.4, "pgbench tps": 0.7, "tree untar": 0.9, "tree status": 0.9, "tree make": 0.9,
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
