// Package diskdir manages disk directories. A disk directory belongs to one tenant and contains one
// journal and any number of replicas. A superblock is the small file that identifies a disk
// directory or a replica (see FORMAT.md).
//
// The package guarantees that only one process uses a disk directory at a time, and that a replica
// survives a power cut once CreateReplica has returned. A directory of another tenant, volume or
// format version is rejected and left unchanged.
package diskdir

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"

	"github.com/remora-storage/remora/disk"
)

// A superblock has two copies of one page each, which are written alternately. A torn write can
// thus destroy only the newer copy.
const (
	copySize     = 4096
	superHeader  = 32
	superVersion = 1
)

// FormatVersion is the version of every new superblock. That of a disk directory may be raised later
// (see Format).
const FormatVersion = superVersion

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// NotOursError reports that a superblock is missing or corrupt, or belongs to another tenant,
// replica or format version.
type NotOursError struct {
	Path   string
	Reason string
	Sound  bool // nothing is corrupt: the directory belongs to another tenant or format version
}

var errVersion = errors.New("use the version that wrote it, or a newer one")

func (e *NotOursError) Error() string {
	return fmt.Sprintf("%s: %s", e.Path, e.Reason)
}

// superblock is an open superblock file.
type superblock struct {
	file       disk.File
	path       string
	magic      [8]byte
	generation uint64
	format     Format // the higher version of the two copies
	mixed      bool   // the copies may have different versions
	read       []byte // the raw copy that openSuper selected
	corrupt    bool   // openSuper found the other copy corrupt
}

func encodeSuper(magic [8]byte, format Format, generation uint64, v any) ([]byte, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	if len(body) > copySize-superHeader {
		return nil, fmt.Errorf("superblock of %d bytes exceeds the limit of %d", len(body), copySize-superHeader)
	}
	b := make([]byte, copySize)
	copy(b, magic[:])
	le := binary.LittleEndian
	le.PutUint16(b[8:], uint16(format))
	le.PutUint64(b[12:], generation)
	le.PutUint32(b[20:], uint32(len(body)))
	copy(b[superHeader:], body)
	le.PutUint32(b[28:], superSum(b[:superHeader+len(body)]))
	return b, nil
}

// decodeSuper decodes one copy of a superblock.
func decodeSuper(magic [8]byte, b []byte) (generation uint64, body []byte, err error) {
	le := binary.LittleEndian
	if len(b) < copySize || [8]byte(b[:8]) != magic {
		return 0, nil, errors.New("no superblock")
	}
	n := int(le.Uint32(b[20:]))
	if n > copySize-superHeader || superSum(b[:superHeader+n]) != le.Uint32(b[28:]) {
		return 0, nil, errors.New("superblock is corrupt")
	}
	newest := Format(superVersion)
	if magic == diskMagic {
		newest = NewestFormat
	}
	if v := formatOf(b); v == 0 || v > newest {
		return 0, nil, fmt.Errorf("superblock has format version %d, but this binary supports version %d: %w",
			v, newest, errVersion)
	}
	return le.Uint64(b[12:]), b[superHeader : superHeader+n], nil
}

func formatOf(page []byte) Format { return Format(binary.LittleEndian.Uint16(page[8:])) }

// superSum returns the CRC32C of a superblock, excluding its checksum field.
func superSum(b []byte) uint32 {
	return crc32.Update(crc32.Checksum(b[:28], castagnoli), castagnoli, b[superHeader:])
}

// createSuper creates a superblock file, and syncs both the file and its directory.
func createSuper(fs disk.FS, dir string, magic [8]byte, v any) (*superblock, error) {
	s := &superblock{path: filepath.Join(dir, "superblock"), magic: magic, format: superVersion}
	var err error
	if s.file, err = fs.OpenReadWrite(s.path, disk.Category); err != nil {
		return nil, err
	}
	_ = disk.WriteInPlace(s.file) // otherwise a checkpoint would need free space on btrfs
	for range 2 {
		if err = s.save(v); err != nil {
			return nil, errors.Join(err, s.close())
		}
	}
	if err = disk.SyncDir(fs, dir); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// openSuper opens a superblock and decodes its newest valid copy into v.
func openSuper(fs disk.FS, dir string, magic [8]byte, v any) (*superblock, error) {
	s := &superblock{path: filepath.Join(dir, "superblock"), magic: magic}
	if _, err := fs.Stat(s.path); err != nil {
		return nil, &NotOursError{dir, "has no superblock", false}
	}
	var err error
	if s.file, err = fs.OpenReadWrite(s.path, disk.Category); err != nil {
		return nil, err
	}
	b, err := s.readCopies(fs)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read %s: %w", s.path, err), s.close())
	}
	var best []byte
	var reason error
	sound := false
	for i := range 2 {
		g, body, err := decodeSuper(magic, b[i*copySize:(i+1)*copySize])
		if err != nil {
			reason, sound = err, sound || errors.Is(err, errVersion)
			continue
		}
		format := formatOf(b[i*copySize:])
		s.mixed, s.format = best != nil && format != s.format, max(s.format, format)
		if best == nil || g > s.generation {
			s.generation, best, s.read = g, body, b[i*copySize:(i+1)*copySize]
		}
	}
	if best == nil {
		return nil, errors.Join(&NotOursError{s.path, reason.Error(), sound}, s.close())
	}
	s.corrupt = reason != nil && !sound
	if err := json.Unmarshal(best, v); err != nil {
		return nil, errors.Join(&NotOursError{s.path, err.Error(), false}, s.close())
	}
	return s, nil
}

// readCopies returns both copies. If only one of them is in a bad sector, it reads as zeros.
func (s *superblock) readCopies(fs disk.FS) ([]byte, error) {
	b, unreadable := make([]byte, 2*copySize), false
	for off := 0; off < len(b); off += copySize {
		_, err := s.file.ReadAt(b[off:off+copySize], int64(off))
		if err = disk.MarkBadSector(fs, filepath.Dir(s.path), err); errors.Is(err, disk.ErrBadSector) && !unreadable {
			unreadable = true
			clear(b[off : off+copySize])
		} else if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
	}
	return b, nil
}

// save overwrites the older copy with v and syncs it.
func (s *superblock) save(v any) error {
	g := s.generation + 1
	b, err := encodeSuper(s.magic, s.format, g, v)
	if err != nil {
		return err
	}
	if _, err := s.file.WriteAt(b, int64(g%2)*copySize); err != nil {
		return fmt.Errorf("write %s: %w", s.path, err)
	}
	if err := s.file.SyncData(); disk.IsNoSpace(err) {
		// Do not wrap ENOSPC. A failed sync is final, and callers would retry if they saw ENOSPC.
		return fmt.Errorf("sync %s: %s", s.path, err.Error())
	} else if err != nil {
		return fmt.Errorf("sync %s: %w", s.path, err)
	}
	s.generation = g
	return nil
}

// harden makes the copy that openSuper read durable, by rewriting, syncing and verifying it. A sync
// alone is not enough: if the original writer's sync failed, the kernel serves the page from its
// cache but considers it clean, and a power cut loses it.
func (s *superblock) harden(fs disk.FS) error {
	if _, err := s.file.WriteAt(s.read, int64(s.generation%2)*copySize); err != nil {
		return fmt.Errorf("write %s: %w", s.path, err)
	}
	if err := disk.Harden(s.file, s.read, int64(s.generation%2)*copySize); err != nil {
		return fmt.Errorf("sync %s: %w", s.path, err)
	}
	return disk.SyncDir(fs, filepath.Dir(s.path))
}

func (s *superblock) close() error { return s.file.Close() }
