package dev

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
)

// checkDiskFormat returns an error if a binary cannot open the replicas of a place. Switching to it
// would block I/O for the whole hang budget.
func (s *supervisor) checkDiskFormat(ctx context.Context, binary string, at place) error {
	disks := s.layout.disks(at.node, at.namespace)
	files, _ := fs.Glob(os.DirFS(disks), "*/replicas/*/"+store.SealFileName) // the pattern is valid
	for _, file := range files {
		replica := filepath.Join(disks, filepath.Dir(file))
		if diskdir.IsRetired(disk.OS, replica) {
			continue
		}
		if !s.knowsOnlyFormat1(ctx, binary) {
			return nil
		}
		return fmt.Errorf("opens only disk format 1, but %s has format 2; "+
			"convert the replicas back first (docs/operate/upgrade.md#disk-format-2)", replica)
	}
	return nil
}

// knowsOnlyFormat1 reports whether a binary lists its formats, and none for disk directories.
func (s *supervisor) knowsOnlyFormat1(ctx context.Context, binary string) bool {
	names := s.formatsOf(ctx, binary)
	return names != nil && !slices.Contains(names, "disk directory")
}

// formatsOf returns the names of the formats that a binary lists, or nil if it does not list any.
func (s *supervisor) formatsOf(ctx context.Context, binary string) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, helpTimeout)
	defer cancel()
	var version struct{ Formats []struct{ Name string } }
	out, err := s.spawner.Try(ctx, binary, "version", "-o", "json")
	if err != nil || json.Unmarshal(out, &version) != nil {
		return nil
	}
	for _, f := range version.Formats {
		names = append(names, f.Name)
	}
	return names
}
