package cachefs

import (
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/telemetry"
)

// missingBlocksError reports that blocks of a chunk cannot be read from the local store because
// they are absent or corrupt.
type missingBlocksError struct {
	id           chunkID
	first, count uint32
	at           *store.Extent // the blocks that failed their checksum; nil if the blocks are absent
	cause        error
}

func wrapAbsent(id chunkID, first, count uint32, err error) error {
	var absent *store.AbsentError
	if !errors.As(err, &absent) {
		return err
	}
	return &missingBlocksError{id: id, first: first, count: count, cause: err}
}

func (e *missingBlocksError) Error() string {
	return fmt.Sprintf("read inode %d chunk %d from block %d: %v", e.id.ino, e.id.index, e.first, e.cause)
}

func (e *missingBlocksError) Unwrap() error { return e.cause }

// Is makes the error match store.ErrCorrupt. Callers see the error only if there is no Source or
// the Source cannot provide the blocks either.
func (e *missingBlocksError) Is(target error) bool { return target == store.ErrCorrupt }

// maxFetchAttempts limits how often an operation is retried for the same missing blocks. Fetched
// blocks stay readable unless the disk is faulty.
const maxFetchAttempts = 3

// fetcher fetches the blocks that one operation is missing, and counts the attempts. After a fetch,
// the operation runs again; up to that point it has made no changes, or only idempotent ones. The
// operation must release all locks first, because fetching is slow and records must continue to be
// applied.
type fetcher struct {
	fs    *FS
	io    *telemetry.IO
	tries map[fetchedAt]int
}

type fetchedAt struct {
	id    chunkID
	first uint32
}

// fetch fetches the blocks that err reports as missing. It returns nil if the operation should be
// retried, and otherwise the operation's final error.
func (f *fetcher) fetch(err error) error {
	var missingErr *missingBlocksError
	if f.fs.cfg.Source == nil || !errors.As(err, &missingErr) {
		return err
	}
	at := fetchedAt{missingErr.id, missingErr.first}
	if f.tries == nil {
		f.tries = map[fetchedAt]int{}
	}
	if f.tries[at]++; f.tries[at] > maxFetchAttempts {
		return err
	}
	why := f.io.Fetch(f.fs.fetches, int(missingErr.count)*record.BlockSize, func(ctx context.Context) error {
		return f.fs.cfg.Source.Fetch(ctx, missingErr.id.ino, missingErr.id.index, missingErr.first, missingErr.count)
	})
	if why != nil {
		return errors.Join(err, fmt.Errorf("cannot fetch the blocks from a peer or the bucket: %w", why))
	}
	return nil
}
