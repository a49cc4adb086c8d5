package cold

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// prefetchRequests is the number of concurrent downloads of one call to Prefetch.
const prefetchRequests = 12

var (
	// ErrDownload means that Prefetch could not get data from the bucket.
	ErrDownload = errors.New("cannot download from the bucket")
	// ErrDiskFull means that the disk filled up during Prefetch, and eviction could not free space.
	ErrDiskFull = errors.New("the disk is full")
)

// TooLargeError means that the data selected for Prefetch cannot stay on disk.
type TooLargeError struct {
	Bytes   int64 // size of the selection
	Allowed int64 // size of the largest selection that can stay
	Limit   int64 // the size limit, or 0 if the disk is the tighter bound
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("the selection has %d bytes, but only %d can stay on disk", e.Bytes, e.Allowed)
}

// Progress counts the bytes of a running Prefetch.
type Progress struct {
	Total      atomic.Int64 // size of the selection; 0 until it is known
	Done       atomic.Int64 // bytes of the selection that are known to be on disk
	Downloaded atomic.Int64 // the part of Done that was cold
}

// Prefetch downloads the cold data of a file or directory tree, and marks all of its data as
// recently used. An empty path selects the volume. Data that was downloaded stays on disk if
// Prefetch fails or ctx is canceled.
func (t *Tier) Prefetch(ctx context.Context, path string, p *Progress) error {
	return t.withStore(ctx, func(ctx context.Context, s *store.Store) error {
		sel, err := selectPath(s, path)
		if err != nil {
			return err
		}
		// The span starts here, because the errors above contain file names.
		return t.cfg.Observe(ctx, "prefetch", func(ctx context.Context) error {
			var total int64
			if err := sel.each(ctx, func(w store.Want) error { total += w.Bytes(); return nil }); err != nil {
				return err
			}
			if err := t.checkFits(total); err != nil {
				return err
			}
			p.Total.Store(total)
			if err := t.prefetchAll(ctx, sel, p); err != nil || p.Downloaded.Load() == 0 {
				return err
			}
			return t.cfg.Replica.Checkpoint(ctx)
		})
	})
}

// checkFits returns a TooLargeError unless a selection of the given size can stay on disk.
func (t *Tier) checkFits(bytes int64) error {
	st := t.Status()
	e := &TooLargeError{Bytes: bytes, Allowed: t.limit(st.Resident)}
	if e.Allowed == t.cfg.Limit() {
		e.Limit = e.Allowed
	}
	if e.Allowed == 0 {
		e.Allowed = st.Resident + t.cfg.Replica.DiskRoom()
	} else if bytes < st.Resident+st.Evicted+st.Absent || bytes > e.Allowed {
		e.Allowed = e.Allowed / 8 * 7 // other data may start an eviction, which stops here
	}
	if bytes > e.Allowed {
		return e
	}
	return nil
}

func (t *Tier) prefetchAll(ctx context.Context, sel selection, p *Progress) error {
	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(prefetchRequests)
	err := sel.each(ctx, func(w store.Want) error {
		t.usage.promote(w.Blob)
		t.lastUse.read(w.Blob)
		h, err := sel.s.Evictor.Holding(w.Ino, w.Chunk)
		if err != nil {
			return err
		}
		cold := t.cold(h)
		coldBytes := int64(cold.Count()) * record.BlockSize
		if coldBytes == 0 {
			p.Done.Add(w.Bytes())
			return nil
		}
		if t.throttle(ctx); t.cfg.Replica.DiskRoom() < fillBytes && !t.MakeRoom(ctx, fillBytes) {
			return ErrDiskFull
		}
		requests.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, t.timeout)
			defer cancel()
			if err := t.download(ctx, sel.s, chunkID{w.Ino, w.Chunk}, cold, false); err != nil {
				return fmt.Errorf("%w: %w", ErrDownload, err)
			}
			p.Done.Add(w.Bytes())
			p.Downloaded.Add(coldBytes)
			return nil
		})
		return nil
	})
	if errDownload := requests.Wait(); errDownload != nil {
		return errDownload
	}
	return err
}
