package diskdir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"

	"github.com/remora-storage/remora/cachefs/store"
)

// Format is the format version of a disk directory. A release that does not know it refuses the whole
// directory, because the replicas share one journal. The zero value means that none is specified.
type Format uint16

const (
	// FormatSealsInMetadata keeps all seals in the metadata. Every release opens it.
	FormatSealsInMetadata Format = 1
	// FormatSealFile allows replicas to have a seal file.
	FormatSealFile Format = 2
	// NewestFormat is the newest format that this binary opens.
	NewestFormat = FormatSealFile
)

// String returns the version number.
func (f Format) String() string { return strconv.Itoa(int(f)) }

// Format returns the directory's format.
func (d *Dir) Format() Format { return d.block.format }

// SetFormat durably changes the directory's format. Calls must be serialized with Format.
func (d *Dir) SetFormat(f Format) error {
	old := d.block.format
	if old == f && !d.block.mixed {
		return nil
	}
	d.block.format, d.block.mixed = f, true
	for range 2 { // a release uses either copy if it cannot read the other
		if err := d.block.save(d.super); err != nil {
			d.block.format = old
			return fmt.Errorf("change the disk directory to format %v: %w", f, err)
		}
	}
	d.block.mixed = false
	return nil
}

// NeededFormat returns the oldest format that allows the files of all replicas that are not retired.
func (d *Dir) NeededFormat() (Format, error) {
	parent := filepath.Join(d.path, "replicas")
	names, err := d.fs.List(parent)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	for _, name := range names {
		if _, err := ParseID(name); err != nil {
			continue
		}
		_, err := d.fs.Stat(filepath.Join(parent, name, store.SealFileName))
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return 0, err
		case !IsRetired(d.fs, filepath.Join(parent, name)):
			return FormatSealFile, nil
		}
	}
	return FormatSealsInMetadata, nil
}
