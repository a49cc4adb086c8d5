package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
	"github.com/remora-storage/remora/disk"
)

// installBatch is the size, in bytes, at which Install commits a batch to Pebble.
const installBatch = 1 << 20

// Install replaces the metadata of the store in cfg.Dir with a state transfer from a peer. The
// store must not be open, and must be empty or hold an older state of the same volume. next returns
// the transferred keys in order, and io.EOF after the last key. The result is durable when Install
// returns. The caller then saves at as the replica's checkpoint and opens the store with it.
//
// Local data is kept if it is current in the transferred state, which the sender's list of missing
// blocks can also prove (see missing.go). All other data becomes absent. cfg.Checkpoint must be the
// replica's last durable checkpoint. Data newer than that may not be durable and is always dropped;
// to keep it, apply the log and make a checkpoint first.
//
// A crash during Install leaves the directory either unchanged or in a state that Open rejects. The
// caller must record that an installation is in progress, and repeat it with the same
// cfg.Checkpoint after a crash or ErrCorrupt.
//
// The slots of dropped data become free. They are punched after the next Open, once Adopt has
// claimed the slots that the journal needs. Recovery can then no longer verify other journal frames
// that refer to those slots, so the journal must prove that these frames are durable before Install
// begins.
func Install(cfg Config, at Checkpoint, next func() (key, value []byte, err error)) error {
	return new(install).into(cfg, at, next)
}

func (in *install) into(cfg Config, at Checkpoint, next func() (key, value []byte, err error)) error {
	if err := removeFrozen(cfg); err != nil {
		return fmt.Errorf("install state transfer: %w", err)
	}
	db, err := openToInstall(cfg)
	if err != nil {
		return fmt.Errorf("install state transfer: %w", err)
	}
	in.db, in.batch = db, db.pebble.NewBatch()
	err = in.run(at, next)
	batchErr, failed := in.batch.Close(), db.failure()
	db.beginClose()
	err = markCorruption(disk.MarkBadSector(cfg.FS, cfg.Dir, errors.Join(err, batchErr, failed, db.close())))
	if err == nil {
		err = disk.SyncDir(cfg.FS, cfg.Dir)
	}
	// The old metadata is too corrupt to decide what to keep, so the next Install starts from
	// scratch.
	if errors.Is(err, ErrCorrupt) {
		cfg.Logger.Error("metadata is corrupt; removing it, all data will be fetched again", "err", err)
		err = errors.Join(err, cfg.FS.RemoveAll(filepath.Join(cfg.Dir, "meta")))
	}
	if err != nil {
		return fmt.Errorf("install state transfer at index %d: %w", at.Index, err)
	}
	return nil
}

// openToInstall opens the metadata. If the metadata is corrupt or missing, it creates an empty
// database, and no data is kept.
func openToInstall(cfg Config) (*metaDB, error) {
	db, err := openMeta(cfg)
	if err == nil || !errors.Is(err, ErrCorrupt) {
		return db, err
	}
	cfg.Logger.Error("metadata is corrupt; replacing it, all data will be fetched again", "err", err)
	if err := cfg.FS.RemoveAll(filepath.Join(cfg.Dir, "meta")); err != nil {
		return nil, err
	}
	cfg.Checkpoint = Checkpoint{}
	return openMeta(cfg)
}

// install holds the state of one call to Install.
//
// All changes go to Pebble, which persists batches in order. The first batch sets the "installing"
// marker and the last batch clears it. In between, the replicated keys are replaced, and the local
// keys of all blobs that are not marked as kept are deleted.
type install struct {
	db      *metaDB
	batch   *pebble.Batch
	last    []byte // the last key received
	absent  int64  // bytes of data that will be absent
	kept    int    // blobs that are kept because they are current
	saved   int    // outdated blobs that are partly kept (see missing.go and unchanged.go)
	dropped int
	empty   bool                        // the store had no data, so no chunk needs a lookup
	revised map[record.BlobID]residency // final residency of the saved blobs, written by finish
	reuse   *comparison                 // nil except in Reinstall
}

func (in *install) run(at Checkpoint, next func() (key, value []byte, err error)) error {
	if err := errors.Join(in.batch.Set(installingKey, nil, nil), in.commit()); err != nil {
		return err
	}
	found := in.db.scan([]byte{residencyPrefix}, []byte{residencyPrefix + 1}, func(_, _ []byte) error { return errStopScan })
	if in.empty = found == nil; found != nil && !errors.Is(found, errStopScan) {
		return found
	}
	// The deletions must precede the transferred keys, because operations within a batch are
	// ordered.
	err := errors.Join(in.batch.DeleteRange([]byte{0}, []byte{meta.LocalPrefix}, nil), in.batch.Delete(appliedKey, nil),
		in.batch.Delete(responsesKey, nil), in.batch.DeleteRange([]byte{keptPrefix}, []byte{missingPrefix + 1}, nil))
	if err != nil {
		return err
	}
	for {
		key, value, err := next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil {
			err = in.take(key, value)
		}
		if err != nil {
			return err
		}
	}
	if err := in.drop(); err != nil {
		return err
	}
	return in.finish(at)
}

// keptPrefix, followed by a blob ID, marks a blob whose data Install has kept. The value identifies
// the blob's chunk. The key is deleted when the store becomes complete.
const keptPrefix = meta.LocalPrefix + 3

func keptKey(id record.BlobID) []byte {
	return binary.BigEndian.AppendUint64([]byte{keptPrefix}, uint64(id))
}

// take processes one key of the state transfer.
func (in *install) take(key, value []byte) error {
	if string(key) <= string(in.last) {
		return fmt.Errorf("%w: state transfer keys are out of order: %x follows %x", ErrMalformed, key, in.last)
	}
	in.last = append(in.last[:0], key...)
	if string(key) == string(responsesKey) {
		if _, err := decodeResponses(value); err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		return in.set(key, value)
	}
	if key[0] == missingPrefix {
		return in.takeMissing(key, value)
	}
	k, err := meta.ParseKey(key)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if k.Kind == meta.KeyChunk {
		w, err := decodeChunkRow(key, value)
		if err == nil {
			err = in.keep(&w)
		}
		if err != nil {
			return err
		}
	}
	return in.set(key, value)
}

func (in *install) set(key, value []byte) error {
	if err := in.batch.Set(key, value, nil); err != nil {
		return err
	}
	return in.commitSome()
}

func (in *install) commitSome() error {
	if in.batch.Len() < installBatch {
		return nil
	}
	return in.commit()
}

func (in *install) commit() error {
	err := errors.Join(in.db.commit(in.batch), in.batch.Close(), in.db.admit())
	in.batch = in.db.pebble.NewBatch()
	return err
}

// keep marks a chunk's local data as kept if it is current and durable, and records which of the
// chunk's blocks are absent.
func (in *install) keep(w *Want) error {
	absent := w.Blocks
	v, ok, err := in.residency(w.Blob)
	if err != nil {
		return err
	}
	if ok {
		r, err := decodeResidency(v)
		if err != nil {
			return err
		}
		beyond := r.present.Without(w.Blocks)
		current := r.last == w.Last && beyond.IsZero()
		if in.reuse != nil && (!current || in.reuse.Verify) {
			same, err := in.keepEqual(w, r, current)
			if err != nil {
				return err
			}
			absent, current = absent.Without(same), false
		}
		if current {
			if current, err = in.usable(w.Blob, &r); err != nil {
				return err
			}
		}
		if current {
			absent = w.Blocks.Without(r.present)
			in.kept++
			if err := in.batch.Set(keptKey(w.Blob), chunkOf(w), nil); err != nil {
				return err
			}
		}
	}
	in.absent += int64(absent.Count()) * record.BlockSize
	if absent.IsZero() {
		return nil
	}
	l := missingBlocks{w.Ino, w.Chunk, []missingSet{{w.Last, absent}}}
	return in.set(missingKey(w.Blob), l.append(nil))
}

// usable reports whether a local blob is durable, and its filed seals are intact.
func (in *install) usable(id record.BlobID, r *residency) (bool, error) {
	if !atOrBefore(r.last, lastChange(in.db.cfg.Checkpoint.Acceptance)) {
		return false, nil
	}
	err := disk.MarkBadSector(in.db.cfg.FS, in.db.cfg.Dir, in.db.seals.Verify(r.location(id), r.filed))
	if errors.Is(err, sealfile.ErrMismatch) || errors.Is(err, disk.ErrBadSector) {
		in.db.cfg.Logger.Error("seals are corrupt; the data of this blob will be fetched again", "err", err)
		// A later write to part of an unreadable page would fail, because the kernel reads the page first.
		return false, in.db.seals.release(slotRun{first: r.slot, count: 1})
	}
	return err == nil, err
}

// residency returns the encoded residency that a blob had before the installation.
func (in *install) residency(id record.BlobID) (value []byte, found bool, _ error) {
	if in.empty {
		return nil, false, nil
	}
	return in.db.get(residencyKey(id))
}

// drop deletes the residency and seals of all blobs that are not kept.
func (in *install) drop() error {
	if err := in.commit(); err != nil {
		return err
	}
	blob, stays := record.BlobID(0), false
	return in.db.scan([]byte{residencyPrefix}, []byte{sealPrefix + 1}, func(key, _ []byte) error {
		if id := keyBlob(key); id != blob {
			blob = id
			var err error
			if _, stays, err = in.db.get(keptKey(id)); err != nil {
				return err
			}
		}
		if stays {
			return nil
		}
		if key[0] == residencyPrefix {
			in.dropped++
		}
		if err := in.batch.Delete(key, nil); err != nil {
			return err
		}
		return in.commitSome()
	})
}

// finish writes the new position, clears the "installing" marker and makes the store durable.
func (in *install) finish(at Checkpoint) error {
	err := errors.Join(in.commit(), in.batch.Set(appliedKey, encodeApplied(nil, at), nil), in.batch.Set(incompleteKey, nil, nil),
		in.batch.Delete(installingKey, nil))
	for _, id := range slices.Sorted(maps.Keys(in.revised)) {
		r := in.revised[id]
		err = errors.Join(err, in.batch.Set(residencyKey(id), r.append(nil), nil))
	}
	err = errors.Join(err, in.commit())
	if err == nil {
		err = in.db.flush()
	}
	in.db.cfg.Logger.Info("state transfer installed", "index", at.Index, "kept", in.kept,
		"saved", in.saved, "dropped", in.dropped, "absent_bytes", in.absent)
	return err
}

func chunkOf(w *Want) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, uint64(w.Ino)), w.Chunk)
}
