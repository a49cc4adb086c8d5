package main

import (
	"context"
	"os/exec"
	"path/filepath"
	"time"
)

func trees() []workload {
	return []workload{{name: "tree", extra: true, measure: sourceTree, rows: []row{
		{metric: "untar", title: "untar the Linux source", unit: "1/min"},
		{metric: "synced", title: "  untar, including syncfs", unit: "1/min"},
		{metric: "status", title: "  git status, five times", unit: "1/min"},
		{metric: "make", title: "  make -j2 of kconfig and dtc", unit: "1/min"},
	}}}
}

// sourceTree measures a developer's workflow on the Linux source: untar, git status and make. The
// Git repository is created without blobs, because git status does not read them.
func sourceTree(ctx context.Context, b *bench, s side) (sample, error) {
	linux, err := filepath.Abs(b.cfg.Linux)
	if err != nil {
		return nil, err
	}
	got := sample{}
	for _, step := range []struct{ metric, script string }{
		// Warm up guest memory, which is slow on first use; see bench.measure.
		{"", `cat "$1" >/dev/null; cp "$1" warm; rm warm`},
		{"untar", `tar -xf "$1" --strip-components=1`},
		{"synced", `sync -f .`},
		{"", `git init -q; git ls-files -oz | git update-index --add --info-only -z --stdin
			git update-ref HEAD $(git -c user.name=bench -c user.email=bench@example.test \
				commit-tree -m all $(git write-tree --missing-ok)); git status; sync -f .`},
		{"status", `for i in 1 2 3 4 5; do git status; done`},
		{"make", `make -s -j2 ARCH=arm64 defconfig scripts_dtc`},
		{"", `cd ..; rm -rf tree`},
	} {
		cmd := exec.Command("sh", "-ec", `mkdir -p "$0"; cd "$0"; `+step.script, filepath.Join(s.dir, "tree"), linux)
		start := time.Now()
		if _, err := b.run(ctx, 10*time.Minute, cmd); err != nil {
			return nil, err
		}
		if step.metric != "" {
			got[step.metric] = 1 / time.Since(start).Minutes()
		}
	}
	got["synced"] = 1 / (1/got["untar"] + 1/got["synced"])
	return got, nil
}
