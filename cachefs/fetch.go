package cachefs

import (
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/telemetry"
)

// lackError: blocks of a chunk cannot be read from the state, because they are not here, or bad.
type missingBlocksError struct {
	id           chunkID
	first, count uint32
	at           *store.Extent // what does not fit its seals; nil where blocks are absent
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

// Is makes it damage where there is no Source, or the Source knows no copy either.
func (e *missingBlocksError) Is(target error) bool { return target == store.ErrCorrupt }

// fetchTries bounds how often an operation begins again for want of the same blocks. What was brought stays, unless the disk is rotten.
const maxFetchAttempts = 3

// fetcher is what an operation has fetched. An operation that lacks blocks is run again when the Source has brought them: it has changed
// nothing by then, or what it may do twice. It lets go of all locks first: what is fetched takes its time, and Apply goes on meanwhile.
type fetcher struct {
	fs    *FS
	io    *telemetry.IO
	tries map[fetchedAt]int
}

type fetchedAt struct {
	id    chunkID
	first uint32
}

// fetch brings what the operation lacked that ended with err. With nil it is to be run again; else it has failed with what is returned.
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
