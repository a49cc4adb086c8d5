package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Local is a decoded replica-local key (at or above meta.LocalPrefix) with its value. Exactly one
// field is set, except for the table of saved responses, for which none is.
type Local struct {
	Incomplete bool // the key belongs to a rebuild, so blocks may be absent
	Applied    *Checkpoint
	Residency  *Residency
	Seals      *Seals
	Eviction   *Eviction
}

// Residency describes which blocks of a blob are present and in which arena slot.
type Residency struct {
	Blob  record.BlobID
	Slot  uint32
	Last  meta.Change // the blob's last change that the blocks reflect
	Here  meta.Bitmap
	Filed meta.Bitmap // the present blocks whose seals are in the seal file
}

// Seals holds the seals of a group of blocks starting at First. The seal of a hole is zero.
type Seals struct {
	Blob  record.BlobID
	First uint32
	Seals [sealGroup]record.Seal
}

// DecodeLocal decodes a replica-local key and its value.
func DecodeLocal(key, value []byte) (Local, error) {
	bad := func(err error) (Local, error) {
		return Local{}, fmt.Errorf("%w: local key %x with a value of %d bytes: %w", ErrCorrupt, key, len(value), err)
	}
	switch {
	case string(key) == string(appliedKey):
		index, a, err := decodeApplied(value)
		if err != nil {
			return bad(err)
		}
		return Local{Applied: &Checkpoint{index, a}}, nil
	case string(key) == string(responsesKey):
		_, err := decodeResponses(value)
		if err != nil {
			return bad(err)
		}
		return Local{}, nil
	case string(key) == string(incompleteKey) && len(value) == 0:
		return Local{Incomplete: true}, nil
	case len(key) == 9 && key[0] == keptPrefix && len(value) == 16:
		return Local{Incomplete: true}, nil
	case len(key) == 9 && key[0] == missingPrefix:
		if _, err := decodeMissing(value); err != nil {
			return bad(err)
		}
		return Local{Incomplete: true}, nil
	case len(key) == 9 && key[0] == evictedPrefix:
		e, err := decodeEviction(key, value)
		if err != nil {
			return bad(err)
		}
		return Local{Eviction: &e}, nil
	case len(key) == 9 && key[0] == residencyPrefix:
		r, err := decodeResidency(value)
		if err != nil {
			return bad(err)
		}
		return Local{Residency: &Residency{Blob: keyBlob(key), Slot: r.slot, Last: r.last, Here: r.present,
			Filed: r.filedBlocks()}}, nil
	case len(key) == 10 && key[0] == sealPrefix && key[9] < sealGroups && len(value) == sealGroup*record.SealSize:
		s := &Seals{Blob: keyBlob(key), First: uint32(key[9]) * sealGroup}
		for i := range s.Seals {
			s.Seals[i] = record.DecodeSeal(value[i*record.SealSize:])
		}
		return Local{Seals: s}, nil
	}
	return bad(errors.New("unknown key or invalid value"))
}

func (r *residency) filedBlocks() (blocks meta.Bitmap) {
	for g := range r.filed.Groups.All() {
		blocks = blocks.Or(meta.BitmapOf(uint32(g*sealGroup), sealGroup))
	}
	return blocks.And(r.present)
}

func keyBlob(key []byte) record.BlobID { return record.BlobID(binary.BigEndian.Uint64(key[1:])) }

// BlockOffset returns the byte offset of a block in the arena.
func BlockOffset(slot, block uint32) int64 { return offset(slot, block) }

// VerifyTables verifies the checksums of all live Pebble tables, and calls visit for each corrupt
// file.
func (s *Store) VerifyTables(ctx context.Context, visit func(file string, err error)) error {
	levels, err := s.db.pebble.SSTables()
	if err != nil {
		return fmt.Errorf("list metadata files: %w", markCorruption(err))
	}
	seen := map[string]bool{}
	for _, level := range levels {
		for i := range level {
			if err := ctx.Err(); err != nil {
				return err
			}
			name := fmt.Sprintf("%s.sst", level[i].BackingSSTNum)
			if seen[name] {
				continue
			}
			seen[name] = true
			if err := s.db.verifyTable(ctx, name); err != nil {
				visit(name, err)
			}
		}
	}
	if len(seen) == 0 {
		return nil
	}
	return markCorruption(s.db.pebble.CheckLevels(nil))
}

func (db *metaDB) verifyTable(ctx context.Context, name string) error {
	return verifyTable(ctx, filepath.Join(db.cfg.Dir, "meta", name), db.pebbleOptions())
}

// VerifyTable verifies the checksums of one Pebble table. It works even if the store is too corrupt
// to open.
func VerifyTable(ctx context.Context, cfg Config, name string) error {
	return newMetaDB(cfg, &retryFS{FS: cfg.FS, logger: cfg.Logger}, &storeMemory{}).verifyTable(ctx, name)
}

func verifyTable(ctx context.Context, path string, o *pebble.Options) error {
	f, err := o.FS.Open(path)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	r, err := sstable.NewReader(ctx, readable, o.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, readable.Close())
	}
	return errors.Join(r.ValidateBlockChecksums(), r.Close())
}

// Offset returns the byte offset of a present block in the arena. It is meant for tests and
// inspection tools.
func (s *Store) Offset(id record.BlobID, block uint32) (int64, error) {
	e, err := s.Locate(id, block, 1)
	return offset(e.slot, block), err
}
