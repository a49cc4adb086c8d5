package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"strings"
	"time"
)

// Config says how long a Bucket tries.
type Config struct {
	Patience   time.Duration // of one call, from its first failed request on; 0 is a minute. The context can end it earlier
	FirstPause time.Duration // after a failed request, then doubled; 0 is 100 ms
	MaxPause   time.Duration // 0 is 10 s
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

// Bucket is a bucket that can be relied on; see the package comment. All methods may be called at once.
type Bucket struct {
	end    Endpoint
	cfg    Config
	health health
}

// New returns the bucket behind an endpoint.
func New(end Endpoint, cfg Config) *Bucket { return &Bucket{end: end, cfg: cfg.withDefaults()} }

// PutNew stores an object that does not exist yet. If it is there with this very content, that is a success, whoever stored it; with other
// content it is ErrExists.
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

// Replace writes an object anew that still has the tag; with an empty one, the object must not exist. The content is small, and was never
// written before. ErrChanged says that the object has other content now, and an empty tag that it exists; whether this content was there in
// between is not known.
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

// Get fills p from the offset on and says which object that was. If the object ends before p is full, n is what there was and the error
// wraps io.ErrUnexpectedEOF. What is read in parts is of one object; a whole object is compared with its checksum if the server has it.
// With ErrCorrupt, p[:n] is what the server has stored, for callers that can verify parts of it.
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
		if err != nil && n < len(p) { // one that comes after the last byte does not matter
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
		case errors.Is(err, io.ErrUnexpectedEOF) && !retried(err): // else the response was cut off, not the object
			return p[:n], info, nil
		case err != nil:
			return nil, info, err
		case info.Size > int64(limit):
			return nil, info, fmt.Errorf("bucket: get %s: object size of %d bytes exceeds the limit of %d bytes",
				key, info.Size, limit)
		}
		p = make([]byte, info.Size+1)
	}
}

// Head describes an object.
func (b *Bucket) Head(ctx context.Context, key string) (info Info, err error) {
	err = b.try(ctx, "head", key, func() (progress bool, err error) {
		info, err = b.end.Head(ctx, key)
		return false, err
	})
	return info, err
}

// Delete removes an object. That there is none is a success.
func (b *Bucket) Delete(ctx context.Context, key string) error {
	return b.try(ctx, "delete", key, func() (progress bool, err error) { return false, b.end.Delete(ctx, key) })
}

// compare tells whether an object has this size and checksum. If the server does not keep the checksum, the object is read.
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

// get makes one request, and does not take a part for the whole.
func (b *Bucket) get(ctx context.Context, key string, p []byte, offset int64, same ETag) (int, Info, error) {
	n, info, err := b.end.Get(ctx, key, p, offset, same)
	if err == nil && n < len(p) && offset+int64(n) < info.Size {
		err = fmt.Errorf("%w: the response was truncated", ErrUnavailable)
	}
	return n, info, err
}

// try makes requests until one succeeds, fails for good, or the patience is over. Progress makes it patient again.
func (b *Bucket) try(ctx context.Context, verb, key string, request func() (progress bool, err error)) error {
	if key == "" || strings.HasPrefix(key, "/") || strings.HasSuffix(key, "/") {
		return fmt.Errorf("bucket: %s %q: object key must not be empty, or start or end with a slash", verb, key)
	}
	pause, end := b.cfg.FirstPause, time.Time{}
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
			pause, end = b.cfg.FirstPause, time.Now().Add(b.cfg.Patience)
		}
		wait := pause/2 + rand.N(pause/2+1) // so that many who were refused at once do not come back at once
		if !retried(err) || ctx.Err() != nil || time.Now().Add(wait).After(end) {
			return fmt.Errorf("bucket: %s %s: %w", verb, key, err)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("bucket: %s %s: %w (%w)", verb, key, ctx.Err(), err)
		case <-time.After(wait):
		}
		pause = min(2*pause, b.cfg.MaxPause)
	}
}
