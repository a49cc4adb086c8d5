package move

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/semaphore"

	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

const (
	// maxObject is larger than any object of a volume. Tenants can write others, which are left behind.
	maxObject = 128 << 20
	// The objects that are copied at once have at most memory bytes, unless one alone is larger. Each
	// counts for at least minCost.
	memory  = 48 << 20
	minCost = memory / 16
)

// copyFolder copies the objects under a prefix, except a catalog.
func (m *Move) copyFolder(ctx context.Context, folder string) error {
	if m.verified[folder] == nil {
		m.verified[folder] = map[string]bool{}
	}
	verified := m.verified[folder]
	gone := maps.Clone(verified)
	var missing []bucket.Object
	err := m.cfg.From.List(ctx, folder, func(o bucket.Object) {
		id, _ := pack.VolumeOf(o.Key)
		if _, done := verified[o.Key]; !done && o.Key != id.Catalogue() && o.Size <= maxObject {
			missing = append(missing, o)
		}
		delete(gone, o.Key)
	})
	if err != nil {
		return inSource(err)
	}
	for _, key := range slices.Sorted(maps.Keys(gone)) { // garbage that the source has collected meanwhile
		if gone[key] {
			if err := m.cfg.To.Delete(ctx, key); err != nil {
				return inTarget(err)
			}
		}
		delete(verified, key)
	}
	return m.copyObjects(ctx, missing, verified)
}

func (m *Move) copyObjects(ctx context.Context, objects []bucket.Object, verified map[string]bool) error {
	copies, running := panics.WithContext(ctx)
	budget := semaphore.NewWeighted(memory)
	for _, o := range objects {
		cost := min(max(o.Size, minCost), memory)
		if budget.Acquire(running, cost) != nil {
			break
		}
		copies.Go(func() error {
			defer budget.Release(cost)
			written, err := m.copyObject(running, o)
			if errors.Is(err, errCollected) {
				return nil
			} else if err != nil {
				return err
			}
			m.cfg.Progress(o.Size)
			m.mu.Lock()
			defer m.mu.Unlock()
			verified[o.Key] = written
			return nil
		})
	}
	if err := copies.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

var errCollected = errors.New("the object was deleted after it was listed")

// copyObject makes the target have an object. It reads the copy back, because not all servers verify the
// checksum of an upload.
func (m *Move) copyObject(ctx context.Context, o bucket.Object) (written bool, _ error) {
	present, err := m.cfg.To.Head(ctx, o.Key)
	exists := err == nil
	if !exists && !errors.Is(err, bucket.ErrNotFound) {
		return false, inTarget(err)
	}
	if exists && (isKey(o.Key) || m.hasSameChecksum(ctx, o.Key, present)) {
		return false, nil
	}
	content := make([]byte, o.Size)
	if err := download(ctx, m.cfg.From, o.Key, content); errors.Is(err, bucket.ErrNotFound) {
		return false, errCollected
	} else if err != nil {
		return false, inSource(err)
	}
	sum := sha256.Sum256(content)
	if !exists {
		if _, err := m.cfg.To.PutNew(ctx, o.Key, bucket.Bytes(content)); err != nil {
			return false, inTarget(err)
		}
	}
	clear(content)
	switch err := download(ctx, m.cfg.To, o.Key, content); {
	case err != nil && !errors.Is(err, errSize):
		return false, inTarget(err)
	case err == nil && sha256.Sum256(content) == sum:
		return !exists, nil
	case exists:
		return false, fmt.Errorf("%w: %s differs between the buckets", ErrConflict, o.Key)
	}
	return false, inTarget(errors.Join(fmt.Errorf("%s: %w", o.Key, bucket.ErrDamaged), m.cfg.To.Delete(ctx, o.Key)))
}

// isKey reports whether an object is a pointer or a wrapped key. Two of these with the same name are
// equivalent, but differ in their random bytes.
func isKey(key string) bool { return strings.Contains("/"+key, "/"+pointers+"/") }

func (m *Move) hasSameChecksum(ctx context.Context, key string, copied bucket.Info) bool {
	original, err := m.cfg.From.Head(ctx, key)
	return err == nil && original.Summed && copied.Summed && original.Size == copied.Size && original.CRC32C == copied.CRC32C
}

var errSize = errors.New("the object does not have the listed size")

// download reads a whole object. It accepts a corrupt one, because readers can use its intact frames.
func download(ctx context.Context, from *bucket.Bucket, key string, into []byte) error {
	if len(into) == 0 {
		_, err := from.Head(ctx, key)
		return err
	}
	n, info, err := from.Get(ctx, key, into, 0)
	switch {
	case errors.Is(err, bucket.ErrCorrupt) && n == len(into):
		return nil
	case err == nil && info.Size != int64(n), errors.Is(err, io.ErrUnexpectedEOF) && !bucket.Temporary(err):
		return fmt.Errorf("%s: %w", key, errSize)
	}
	return err
}
