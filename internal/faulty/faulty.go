// Package faulty provides an in-memory bucket for tests. It follows the bucket.Endpoint contract
// until Fail enables fault injection.
package faulty

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Endpoint implements bucket.Endpoint.
type Endpoint struct {
	mu       sync.Mutex
	objects  map[string]object
	past     map[string][]object // replaced versions of each object
	keys     []string            // every key ever created, in creation order
	puts     int                 // number of successful Puts, used as the ETag
	requests int
	late     []latePut
	faults   Faults
	random   *rand.Rand
}

type object struct {
	content []byte
	info    bucket.Info
}

// New returns an empty bucket without faults.
func New() *Endpoint { return &Endpoint{objects: map[string]object{}, past: map[string][]object{}} }

// Put implements bucket.Endpoint.
func (e *Endpoint) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	return e.write(ctx, key, body, &c)
}

// Overwrite implements bucket.Overwriter.
func (e *Endpoint) Overwrite(ctx context.Context, key string, body bucket.Body) (bucket.ETag, error) {
	return e.write(ctx, key, body, nil)
}

func (e *Endpoint) write(ctx context.Context, key string, body bucket.Body, c *bucket.Condition) (bucket.ETag, error) {
	content := make([]byte, body.Size)
	if n, err := body.Content.ReadAt(content, 0); int64(n) < body.Size {
		return "", fmt.Errorf("read request body of %d bytes: %w", body.Size, err)
	}
	if err := e.begin(ctx); err != nil {
		return "", err
	}
	defer e.mu.Unlock()
	if e.faults.RejectConditions && c != nil {
		return "", bucket.ErrConditions
	}
	if e.faults.Quota > 0 && e.size() >= e.faults.Quota {
		return "", bucket.ErrNoRoom
	}
	if e.happens(e.faults.Late) {
		e.late = append(e.late, latePut{e.requests + e.random.IntN(100), key, content, body.CRC32C, c})
		return "", fmt.Errorf("%w: the connection broke", bucket.ErrUnavailable)
	}
	tag, err := e.put(key, content, body.CRC32C, c)
	if e.happens(e.faults.Lost) {
		if e.happens(0.5) {
			return e.put(key, content, body.CRC32C, c)
		}
		return "", fmt.Errorf("%w: the response was lost", bucket.ErrUnavailable)
	}
	return tag, err
}

func (e *Endpoint) put(key string, content []byte, sum uint32, c *bucket.Condition) (bucket.ETag, error) {
	if bucket.Sum(content) != sum {
		return "", bucket.ErrDamaged
	}
	old, exists := e.objects[key]
	switch {
	case c == nil, c.Same == "" && e.faults.NoIfNoneMatch || c.Same != "" && e.faults.NoIfMatch:
	case c.Same == "" && exists:
		return "", bucket.ErrExists
	case c.Same != "" && !exists:
		return "", bucket.ErrNotFound
	case old.info.ETag != c.Same:
		return "", bucket.ErrChanged
	}
	if exists {
		e.past[key] = append(e.past[key], old)
	} else {
		e.keys = append(e.keys, key)
	}
	e.puts++
	tag := bucket.ETag(fmt.Sprint(e.puts))
	e.objects[key] = object{content: content, info: bucket.Info{Size: int64(len(content)), ETag: tag, CRC32C: sum, Summed: true}}
	return tag, nil
}

// Get implements bucket.Endpoint.
func (e *Endpoint) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag) (int, bucket.Info, error) {
	if offset < 0 || len(p) == 0 {
		return 0, bucket.Info{}, fmt.Errorf("invalid range: %d bytes at offset %d", len(p), offset)
	}
	if err := e.begin(ctx); err != nil {
		return 0, bucket.Info{}, err
	}
	defer e.mu.Unlock()
	o, found := e.objects[key]
	o, found = e.corruptRead(key, o, found)
	if !found {
		return 0, bucket.Info{}, bucket.ErrNotFound
	}
	if same != "" && o.info.ETag != same {
		return 0, bucket.Info{}, bucket.ErrChanged
	}
	n := copy(p, o.content[min(offset, int64(len(o.content))):])
	if e.happens(e.faults.Passing) {
		return e.random.IntN(n + 1), o.info, fmt.Errorf("%w: connection reset", bucket.ErrUnavailable)
	}
	return n, o.info, nil
}

// Head implements bucket.Endpoint.
func (e *Endpoint) Head(ctx context.Context, key string) (bucket.Info, error) {
	if err := e.begin(ctx); err != nil {
		return bucket.Info{}, err
	}
	defer e.mu.Unlock()
	o, found := e.objects[key]
	if !found {
		return bucket.Info{}, bucket.ErrNotFound
	}
	if e.happens(e.faults.Content) {
		o.info.CRC32C, o.info.Summed = 0, false
	}
	return o.info, nil
}

// Delete implements bucket.Endpoint.
func (e *Endpoint) Delete(ctx context.Context, key string) error {
	if err := e.begin(ctx); err != nil {
		return err
	}
	defer e.mu.Unlock()
	delete(e.objects, key)
	if e.happens(e.faults.Lost) {
		return fmt.Errorf("%w: the response was lost", bucket.ErrUnavailable)
	}
	return nil
}

// List implements bucket.Lister, two objects at a time.
func (e *Endpoint) List(ctx context.Context, folder, token string) ([]bucket.Object, string, error) {
	if err := e.begin(ctx); err != nil {
		return nil, "", err
	}
	defer e.mu.Unlock()
	var objects []bucket.Object
	for _, key := range slices.Sorted(maps.Keys(e.objects)) {
		if key <= token || !strings.HasPrefix(key, folder+"/") || e.faults.StaleList && key == e.keys[len(e.keys)-1] {
			continue
		}
		if objects = append(objects, bucket.Object{Key: key, Size: e.objects[key].info.Size}); len(objects) == 2 {
			return objects, key, nil
		}
	}
	return objects, "", nil
}

// Corrupt flips a bit of a stored object but keeps its checksum, like a failing disk in the server.
func (e *Endpoint) Corrupt(key string, offset int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	o := e.objects[key]
	o.content = slices.Clone(o.content)
	o.content[offset] ^= 1
	e.objects[key] = o
}

// Size returns the total size of all objects in bytes.
func (e *Endpoint) Size() int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.size()
}

func (e *Endpoint) size() (bytes int64) {
	for _, o := range e.objects {
		bytes += o.info.Size
	}
	return bytes
}

// Keys returns the sorted keys of all objects.
func (e *Endpoint) Keys() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Sorted(maps.Keys(e.objects))
}

// Object returns the content of an object, bypassing fault injection, or nil if it does not exist.
// The caller must not modify the result.
func (e *Endpoint) Object(key string) []byte {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.objects[key].content
}
