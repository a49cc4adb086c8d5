package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/readbudget"
)

// Config configures the retries of a Bucket.
type Config struct {
	// Patience is how long a call retries after its first failed request, unless its context ends
	// earlier. 0 means one minute.
	Patience   time.Duration
	FirstPause time.Duration // initial backoff, doubled after each failure; 0 means 100 ms
	MaxPause   time.Duration // maximum backoff; 0 means 10 s
}

func (c Config) withDefaults() Config {
	set := func(p *time.Duration, v time.Duration) {
		if *p == 0 {
			*p = v
		}
	}
	set(&c.Patience, time.Minute)
	set(&c.FirstPause, 100*time.Millisecond)
	set(&c.MaxPause, 10*time.Second)
	return c
}

// Bucket wraps an Endpoint with retries and handles lost responses, as the package comment
// describes. It is safe for concurrent use.
type Bucket struct {
	end    Endpoint
	cfg    Config
	health health
}

// New returns a Bucket that sends its requests to end.
func New(end Endpoint, cfg Config) *Bucket { return &Bucket{end: end, cfg: cfg.withDefaults()} }

// PutNew creates an object. If the object already exists with the same content, PutNew succeeds, no
// matter who wrote it. If it exists with different content, PutNew returns ErrExists.
func (b *Bucket) PutNew(ctx context.Context, key string, body Body) (ETag, error) {
	var tag ETag
	err := b.try(ctx, "put", key, func() (progress bool, err error) {
		tag, err = b.end.Put(ctx, key, body, Condition{})
		if !errors.Is(err, ErrExists) {
			return false, err
		}
		info, same, err := b.compare(ctx, key, body.Size, body.CRC32C)
		if errors.Is(err, ErrNotFound) {
			return false, fmt.Errorf("%w: the object was deleted concurrently", ErrUnavailable)
		} else if err == nil && !same {
			err = ErrExists
		}
		tag = info.ETag
		return false, err
	})
	return tag, err
}

// Replace overwrites an object if its ETag is still old. If old is empty, the object must not
// exist. The content must be small and must never have been written before. ErrChanged means that
// the object now has different content; this content may or may not have been stored in between.
func (b *Bucket) Replace(ctx context.Context, key string, old ETag, content []byte) (ETag, error) {
	body := Bytes(content)
	var tag ETag
	err := b.try(ctx, "replace", key, func() (progress bool, err error) {
		tag, err = b.end.Put(ctx, key, body, Condition{Same: old})
		if !errors.Is(err, ErrExists) && !errors.Is(err, ErrChanged) {
			return false, err
		}
		stored := make([]byte, len(content)+1)
		n, info, err := b.get(ctx, key, stored, 0, "")
		if errors.Is(err, ErrNotFound) && old == "" {
			err = ErrStaleKey
		} else if errors.Is(err, ErrNotFound) || err == nil && !bytes.Equal(stored[:n], content) {
			err = ErrChanged
		}
		tag = info.ETag
		return false, err
	})
	return tag, err
}

// An object is corrupt after corruptAfter identical downloads with a wrong checksum, which rules out
// the network, over at least corruptFor. Some servers return the old object with the new checksum
// while it is being replaced.
const (
	corruptAfter = 4
	corruptFor   = 3 * time.Second
)

// Get reads len(p) bytes at offset and returns the object's Info. If the object ends before p is
// full, n is the number of bytes read and the error wraps io.ErrUnexpectedEOF. A read that takes
// several requests never mixes versions of the object. A read of the whole object is verified
// against the server's checksum, if there is one. With ErrCorrupt, p[:n] is what the server has
// stored, for callers that can verify parts of it.
func (b *Bucket) Get(ctx context.Context, key string, p []byte, offset int64) (n int, info Info, err error) {
	var lastSum uint32
	mismatches, since := 0, time.Time{}
	err = b.try(ctx, "get", key, func() (progress bool, err error) {
		more, now, err := b.get(ctx, key, p[n:], offset+int64(n), info.ETag)
		if errors.Is(err, ErrChanged) {
			n, info = 0, Info{}
			return false, fmt.Errorf("%w: the object was replaced during the read", ErrUnavailable)
		}
		if n > 0 && now.ETag != "" && now.Size != info.Size {
			n, info = 0, Info{}
			return false, fmt.Errorf("%w: the server reported two different sizes for the same object", ErrDamaged)
		}
		n += more
		if now.ETag != "" {
			info = now
		}
		if err != nil && n < len(p) { // an error after the last byte does not matter
			return more > 0, err
		}
		if whole := offset == 0 && int64(n) == info.Size; whole && info.Summed && Sum(p[:n]) != info.CRC32C {
			if sum := Sum(p[:n]); mismatches == 0 || sum != lastSum {
				lastSum, mismatches, since = sum, 0, time.Now()
			}
			if mismatches++; mismatches >= corruptAfter && time.Since(since) >= min(corruptFor, b.cfg.Patience/4) {
				return false, ErrCorrupt
			}
			n, info = 0, Info{}
			return false, ErrDamaged
		}
		if n < len(p) {
			return false, fmt.Errorf("%w: the object has %d bytes", io.ErrUnexpectedEOF, info.Size)
		}
		return false, nil
	})
	return n, info, err
}

// GetAll returns a whole object of at most limit bytes.
func (b *Bucket) GetAll(ctx context.Context, key string, limit int) ([]byte, Info, error) {
	p := make([]byte, min(limit, 64<<10)+1)
	for {
		n, info, err := b.Get(ctx, key, p, 0)
		switch {
		// A retryable ErrUnexpectedEOF means a truncated response, not the end of the object.
		case errors.Is(err, io.ErrUnexpectedEOF) && !retried(err):
			return p[:n], info, nil
		case err != nil:
			return nil, info, err
		case info.Size > int64(limit):
			return nil, info, fmt.Errorf("bucket: get %s: object size of %d bytes exceeds the limit of %d bytes",
				key, info.Size, limit)
		}
		if err := readbudget.Hold(ctx, readbudget.Download, info.Size); err != nil {
			return nil, info, fmt.Errorf("bucket: get %s: %w", key, err)
		}
		p = make([]byte, info.Size+1)
	}
}

// Head returns the size, ETag and checksum of an object.
func (b *Bucket) Head(ctx context.Context, key string) (info Info, err error) {
	err = b.try(ctx, "head", key, func() (progress bool, err error) {
		info, err = b.end.Head(ctx, key)
		return false, err
	})
	return info, err
}

// Delete removes an object. Deleting a missing object succeeds.
func (b *Bucket) Delete(ctx context.Context, key string) error {
	return b.try(ctx, "delete", key, func() (progress bool, err error) { return false, b.end.Delete(ctx, key) })
}

// compare reports whether an object has the given size and checksum. If the server does not store
// checksums, compare downloads the object.
func (b *Bucket) compare(ctx context.Context, key string, size int64, sum uint32) (info Info, same bool, err error) {
	info, err = b.end.Head(ctx, key)
	if err != nil || info.Size != size || info.Summed {
		return info, err == nil && info.Size == size && info.CRC32C == sum, err
	}
	var found uint32
	p := make([]byte, 256<<10)
	for at := int64(0); at < size; {
		n, _, err := b.get(ctx, key, p[:min(int64(len(p)), size-at)], at, info.ETag)
		if err != nil {
			return info, false, err
		}
		found = crc32.Update(found, castagnoli, p[:n])
		at += int64(n)
	}
	return info, found == sum, nil
}

// get makes a single GET request and treats a short response as an error.
func (b *Bucket) get(ctx context.Context, key string, p []byte, offset int64, same ETag) (int, Info, error) {
	n, info, err := b.end.Get(ctx, key, p, offset, same)
	if err == nil && n < len(p) && offset+int64(n) < info.Size {
		err = fmt.Errorf("%w: the response was truncated", ErrUnavailable)
	}
	return n, info, err
}

// try calls request until it succeeds, fails permanently, or Config.Patience runs out. Progress
// resets the timeout and the backoff.
func (b *Bucket) try(ctx context.Context, verb, key string, request func() (progress bool, err error)) error {
	if key == "" || strings.HasPrefix(key, "/") || strings.HasSuffix(key, "/") {
		return fmt.Errorf("bucket: %s %q: object key must not be empty, or start or end with a slash", verb, key)
	}
	retry, end := backoff.Exponential{First: b.cfg.FirstPause, Max: b.cfg.MaxPause, Jitter: true}, time.Time{}
	for {
		progress, err := request()
		b.health.note(verb == "put" || verb == "replace", err)
		if err == nil {
			return nil
		}
		if errors.Is(err, context.DeadlineExceeded) && !retried(err) {
			err = fmt.Errorf("bucket request timed out: %w", err)
		}
		if progress || end.IsZero() {
			retry.Reset()
			end = time.Now().Add(b.cfg.Patience)
		}
		wait := retry.Next()
		if !retried(err) || ctx.Err() != nil || time.Now().Add(wait).After(end) {
			return fmt.Errorf("bucket: %s %s: %w", verb, key, err)
		}
		if !backoff.Sleep(ctx, wait) {
			return fmt.Errorf("bucket: %s %s: %w (%w)", verb, key, ctx.Err(), err)
		}
	}
}
