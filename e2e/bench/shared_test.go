package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestSharedWorkloads(t *testing.T) {
	dir := t.TempDir()
	args := sharedArgs{Dirs: []string{filepath.Join(dir, "a"), filepath.Join(dir, "b")}, Files: 3, Size: mib}
	for _, w := range sharedWorkloads() {
		args.Workload = w.name
		if rate, err := runShared(args); err != nil || rate <= 0 {
			t.Fatalf("%s: got rate %v, error %v", w.name, rate, err)
		}
	}
	// A file system that loses data must not get a result.
	if err := os.Truncate(sharedClient{dir: args.Dirs[1]}.small(2), 0); err != nil {
		t.Fatal(err)
	}
	args.Workload = "read"
	if _, err := runShared(args); err == nil {
		t.Error("reading a truncated file succeeded")
	}
}

func TestMedianAndRange(t *testing.T) {
	if got, want := medianAndRange([]float64{300, 100, 900, 200, 400}), "300 (100-900)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
