// Package checktest runs `remora check` on the disk images of crash tests. A crash alone never
// corrupts a replica, so every finding in such an image is a false diagnosis or a bug in recovery.
package checktest

import (
	"context"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/check"
)

// Run runs `remora check` on the directory dir of a crash image, with key for every volume
// (nil: they are not encrypted). The image is not changed, and its hooks see no call.
func Run(image disk.FS, dir string, key []byte) (check.Report, error) {
	mem, inMemory := image.(*faultfs.FS)
	if inMemory {
		image = mem.Image(rand.New(rand.NewPCG(1, 1)), faultfs.Killed, nil)
	}
	keys := faultfs.New(rand.New(rand.NewPCG(1, 1)))
	if key != nil {
		f, err := keys.Create("key", disk.Category)
		if err == nil {
			_, err = f.Write(hex.AppendEncode(nil, key))
		}
		if err != nil {
			return check.Report{}, err
		}
	}
	report, err := check.Run(context.Background(), check.Config{FS: withKey{image, keys}, Dir: dir, KeyDir: "keys"})
	if inMemory {
		report.Findings = slices.DeleteFunc(report.Findings, isTornSector)
	}
	return report, err
}

// isTornSector reports whether a finding is about one copy of a superblock. Unlike a real disk,
// faultfs tears writes within a sector, which the check rightly takes for corruption.
func isTornSector(f check.Finding) bool {
	return f.What == "superblock" && strings.HasSuffix(f.Means, "is valid and is used")
}

// withKey serves one key under every name that ends in .key, so that a real disk needs no key file.
type withKey struct {
	disk.FS
	keys disk.FS
}

// Open implements disk.FS.
func (w withKey) Open(name string, opts ...disk.OpenOption) (disk.File, error) {
	if filepath.Ext(name) == ".key" {
		return w.keys.Open("key", opts...)
	}
	return w.FS.Open(name, opts...)
}

// Unwrap implements disk.FS.
func (w withKey) Unwrap() disk.FS { return w.FS }

// Intact is Run with the findings as an error.
func Intact(image disk.FS, dir string, key []byte) error {
	report, err := Run(image, dir, key)
	if err == nil && report.Bad() {
		err = fmt.Errorf("remora check reports corruption after a crash: %v", report.Findings)
	}
	return err
}
