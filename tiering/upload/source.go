package upload

import (
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// Source is the immutable state to upload. Its methods behave like those of store.Exporter and must be
// safe for concurrent use.
type Source interface {
	Position() store.Checkpoint
	Get(key []byte) ([]byte, bool, error)
	Scan(lower, upper []byte, visit func(key, value []byte) error) error
	Seals(id record.BlobID, first, count uint32) ([]record.Seal, error)
	ExportTo(w store.Want, old store.Content) (store.Content, error)
	Each(visit func(key, value []byte) error) error
}

// prefetcher is a Source that can start several reads at once; see store.FrozenState.Prefetch.
type prefetcher interface{ Prefetch([]store.Want) }

// lazySource is a Source that may know the seals of blocks that it has not downloaded yet.
type lazySource interface {
	AbsentSeals(absent store.Want) ([]record.Seal, error)
}

// absentSeals returns the known seals of absent blocks, by block.
func (u *Upload) absentSeals(absent store.Want) (map[uint32]record.Seal, error) {
	lazy, ok := u.cfg.Store.(lazySource)
	if !ok || absent.IsZero() {
		return nil, nil
	}
	seals, err := lazy.AbsentSeals(absent)
	byBlock := make(map[uint32]record.Seal, len(seals))
	for _, s := range seals {
		byBlock[s.Block] = s
	}
	return byBlock, err
}

// ErrMissingBlocks means that blocks to upload are missing from the store or corrupt.
var ErrMissingBlocks = errors.New("this replica has missing or corrupt blocks")

// fileError carries a file path but omits it from the error text, which may be logged.
type fileError struct {
	error
	path string
}

func (e *fileError) Unwrap() error { return e.error }

func (u *Upload) missingBlocksError(ino meta.Ino, why error) error {
	return &fileError{fmt.Errorf("%w in inode %d: %w", ErrMissingBlocks, ino, why), meta.Paths(u.cfg.Store.Scan, ino)[0]}
}

// Explain formats an upload error for the user who requested the snapshot. Unlike err.Error, it
// includes the path of the affected file.
func Explain(err error) string {
	if e, ok := errors.AsType[*fileError](err); ok {
		return fmt.Sprintf("%q in the volume cannot be read; to find out why, run remora bucket verify (cold "+
			"data) or remora verify --scrub (data on disk): %v", e.path, err)
	}
	return err.Error()
}
