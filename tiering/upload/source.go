package upload

import (
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// Source is the state that is uploaded, and does not change. Its methods are those of a store.Store, and
// may be called at once.
type Source interface {
	Position() store.Checkpoint
	Get(key []byte) ([]byte, bool, error)
	Scan(lower, upper []byte, visit func(key, value []byte) error) error
	Seals(id record.BlobID, first, count uint32) ([]record.Seal, error)
	ExportTo(w store.Want, old store.Content) (store.Content, error)
	Snapshot() (*store.Snapshot, error)
}

// ErrLacking: blocks are not in the store, or are damaged there.
var ErrMissingBlocks = errors.New("this replica has missing or corrupt blocks")

// fileError keeps the path out of its text, which may be logged.
type fileError struct {
	error
	path string
}

func (e *fileError) Unwrap() error { return e.error }

func (u *Upload) missingBlocksError(ino meta.Ino, why error) error {
	return &fileError{fmt.Errorf("%w in inode %d: %w", ErrMissingBlocks, ino, why), meta.Paths(u.cfg.Store.Scan, ino)[0]}
}

// Explain is the text of an upload's error for who has asked for the snapshot: with the name of the file.
func Explain(err error) string {
	if e, ok := errors.AsType[*fileError](err); ok {
		return fmt.Sprintf("%q in the volume cannot be read; to find out why, run remora bucket verify (cold "+
			"data) or remora verify --scrub (data on disk): %v", e.path, err)
	}
	return err.Error()
}
