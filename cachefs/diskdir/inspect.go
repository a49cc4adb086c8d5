package diskdir

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
)

// SuperKind is the kind of directory that a superblock describes.
type SuperKind int

// Kinds of superblocks.
const (
	NoSuper      SuperKind = iota // neither copy has a known magic number
	DiskSuper                     // superblock of a disk directory
	ReplicaSuper                  // superblock of a replica
)

// SuperCopy is one of the two copies of a superblock, as read from disk.
type SuperCopy struct {
	Offset     int64           `json:"offset"` // byte offset in the file
	Generation uint64          `json:"generation"`
	Body       json.RawMessage `json:"body,omitempty"`
	Blank      bool            `json:"blank"` // all zeros, or past the end of the file
	Err        error           `json:"-"`     // why the copy is invalid; nil if it is valid

	// These fields come from the first sector, whether or not the checksum is valid.
	claimedGeneration uint64
	severalSectors    bool
}

// IsOtherVersion reports whether c is intact, and in a format that this binary does not read.
func (c *SuperCopy) IsOtherVersion() bool { return errors.Is(c.Err, errVersion) }

// sectorSize is the smallest unit that a disk writes atomically.
const sectorSize = 512

// MayBeTorn reports whether a power cut during a write could explain why c is invalid. That
// requires c to span several sectors, and its header to have the generation directly before or
// after that of the valid copy other.
func (c *SuperCopy) MayBeTorn(other *SuperCopy) bool {
	adjacent := c.claimedGeneration == other.Generation+1 || c.claimedGeneration+1 == other.Generation
	return other.Err == nil && adjacent && c.severalSectors
}

// Super holds both copies of a superblock as read from disk, for inspection tools.
type Super struct {
	Kind   SuperKind
	Copies [2]SuperCopy
}

// InspectSuper reads a directory's superblock without modifying it. It returns only I/O errors;
// decoding errors are in the result.
func InspectSuper(fs disk.FS, dir string) (Super, error) {
	f, err := fs.Open(filepath.Join(dir, "superblock"))
	if err != nil {
		return Super{}, err
	}
	b := make([]byte, 2*copySize)
	_, err = f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return Super{}, errors.Join(fmt.Errorf("read superblock of %s: %w", dir, err), f.Close())
	}
	return inspectSuper(b), f.Close()
}

// inspectSuper decodes both copies of a superblock.
func inspectSuper(b []byte) Super {
	s := Super{}
	for i := range 2 {
		switch [8]byte(b[i*copySize:]) {
		case diskMagic:
			s.Kind = DiskSuper
		case replicaMagic:
			s.Kind = ReplicaSuper
		}
	}
	magic := diskMagic
	if s.Kind == ReplicaSuper {
		magic = replicaMagic
	}
	for i := range s.Copies {
		page := b[i*copySize : (i+1)*copySize]
		c := SuperCopy{Offset: int64(i) * copySize, Blank: len(bytes.Trim(page, "\x00")) == 0}
		c.Generation, c.Body, c.Err = decodeSuper(magic, page)
		c.claimedGeneration = binary.LittleEndian.Uint64(page[12:])
		c.severalSectors = page[sectorSize-1] != 0 // JSON contains no zero bytes, and the padding is all zeros
		s.Copies[i] = c
	}
	return s
}

// newest returns the valid copy with the highest generation.
func (s *Super) newest() (*SuperCopy, error) {
	var best *SuperCopy
	for i := range s.Copies {
		if c := &s.Copies[i]; c.Err == nil && (best == nil || c.Generation > best.Generation) {
			best = c
		}
	}
	if best == nil {
		return nil, s.Copies[0].Err
	}
	return best, nil
}

// DiskInfo is the content of a disk directory's superblock.
type DiskInfo = diskSuper

// Disk decodes the newest valid copy as the superblock of a disk directory.
func (s *Super) Disk() (DiskInfo, error) {
	var info DiskInfo
	return info, s.read(DiskSuper, &info)
}

// ReplicaState is the content of a replica's superblock.
type ReplicaState struct {
	ReplicaInfo
	Checkpoint  store.Checkpoint
	JournalFrom uint64
	GroupState  GroupState
}

// Replica decodes the newest valid copy as the superblock of a replica.
func (s *Super) Replica() (ReplicaState, error) {
	r := Replica{}
	err := s.read(ReplicaSuper, &r.super)
	return ReplicaState{r.Info(), r.Checkpoint(), r.JournalFrom(), r.GroupState()}, err
}

func (s *Super) read(kind SuperKind, v any) error {
	c, err := s.newest()
	if err != nil {
		return err
	}
	if s.Kind != kind {
		return errors.New("superblock is of the wrong kind (disk directory or replica)")
	}
	return json.Unmarshal(c.Body, v)
}

// Identity returns the disk ID in the binary form that the journal uses.
func (d *diskSuper) Identity() ([16]byte, error) {
	b, err := hex.DecodeString(d.DiskID)
	if err != nil || len(b) != 16 {
		return [16]byte{}, fmt.Errorf("disk ID %q: want 32 hexadecimal digits", d.DiskID)
	}
	return [16]byte(b), nil
}
