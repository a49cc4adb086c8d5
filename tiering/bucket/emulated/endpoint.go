package emulated

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Store is the endpoint of an object store. If the server rejects conditions instead of ignoring
// them, the endpoint must also implement bucket.Overwriter.
type Store interface {
	bucket.Endpoint
	bucket.Lister
}

// Endpoint is a bucket.Endpoint whose conditions hold whether or not the store enforces them. A
// call may make several requests, and reads its body at most once. A write that loses a race with
// another one returns bucket.ErrUnavailable, so that a bucket.Bucket backs off and retries.
type Endpoint struct {
	store    Store
	support  atomic.Int32  // unknown, native or absent
	checking chan struct{} // held while support is determined for the first time
}

// New wraps a store. It sends no request; the first write or check tests the store.
func New(store Store) *Endpoint { return &Endpoint{store: store, checking: make(chan struct{}, 1)} }

// Put implements bucket.Endpoint.
func (e *Endpoint) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	enforced, err := e.enforcesConditions(ctx)
	if err != nil {
		return "", err
	}
	reserved := reservedKey.MatchString(key)
	if enforced && (reserved || c.Same != "" && !isRegisterTag(c.Same)) {
		return e.store.Put(ctx, key, body, c)
	}
	plain, isStub, err := e.inspect(ctx, key)
	switch {
	case err != nil && !errors.Is(err, bucket.ErrNotFound):
		return "", err
	case isStub:
	case enforced:
		return e.store.Put(ctx, key, body, c)
	case c.Same != plain.ETag:
		return "", mismatch(c, plain.ETag != "")
	case reserved && c.Same != "":
		return "", fmt.Errorf("%w, so %s cannot be replaced", bucket.ErrConditions, key)
	case reserved:
		return e.overwrite(ctx, key, body)
	}
	w := &write{register: register{e, key}, body: body, condition: c, hasStub: isStub}
	return w.run(ctx)
}

// mismatch returns the error for a condition that does not hold.
func mismatch(c bucket.Condition, exists bool) error {
	switch {
	case !exists:
		return bucket.ErrNotFound
	case c.Same == "":
		return bucket.ErrExists
	}
	return bucket.ErrChanged
}

// overwrite stores an object whose name no other writer uses.
func (e *Endpoint) overwrite(ctx context.Context, key string, body bucket.Body) (bucket.ETag, error) {
	if store, ok := e.store.(bucket.Overwriter); ok {
		return store.Overwrite(ctx, key, body)
	}
	return e.store.Put(ctx, key, body, bucket.Condition{})
}

// Get implements bucket.Endpoint.
func (e *Endpoint) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag,
) (int, bucket.Info, error) {
	if !isRegisterTag(same) {
		n, info, err := e.store.Get(ctx, key, p, offset, same)
		if !mayBeStub(key, info) {
			return n, info, err
		}
		if err != nil { // do not let the caller resume the read of a stub
			return 0, bucket.Info{}, err
		}
		isStub := bytes.Equal(p[:n], stub(key))
		if int64(n) < info.Size {
			if isStub, err = e.readStub(ctx, key); err != nil {
				return 0, bucket.Info{}, err
			}
		}
		if !isStub {
			return n, info, nil
		}
	}
	return register{e, key}.get(ctx, p, offset, same)
}

// Head implements bucket.Endpoint.
func (e *Endpoint) Head(ctx context.Context, key string) (bucket.Info, error) {
	info, isStub, err := e.inspect(ctx, key)
	if err != nil || !isStub {
		return info, err
	}
	return register{e, key}.head(ctx)
}

// Delete implements bucket.Endpoint. A deleted register keeps its stub and three empty entries,
// which stop a late request from bringing back an old version.
func (e *Endpoint) Delete(ctx context.Context, key string) error {
	if !reservedKey.MatchString(key) {
		if _, isStub, err := e.inspect(ctx, key); err != nil && !errors.Is(err, bucket.ErrNotFound) {
			return err
		} else if isStub {
			w := &write{register: register{e, key}, body: bucket.Bytes(nil), deletes: true, hasStub: true}
			_, err := w.run(ctx)
			return err
		}
	}
	return e.store.Delete(ctx, key)
}

// List implements bucket.Lister. It shows each register as one object.
func (e *Endpoint) List(ctx context.Context, prefix, token string) ([]bucket.Object, string, error) {
	stored, next, err := e.store.List(ctx, prefix, token)
	if err != nil {
		return nil, "", err
	}
	var objects []bucket.Object
	for _, o := range stored {
		if isEntry(o.Key) {
			continue
		}
		if mayBeStub(o.Key, bucket.Info{Size: o.Size}) {
			info, err := e.Head(ctx, o.Key)
			if errors.Is(err, bucket.ErrNotFound) {
				continue
			} else if err != nil {
				return nil, "", err
			}
			o.Size = info.Size
		}
		objects = append(objects, o)
	}
	return objects, next, nil
}

// inspect returns the Info of the object that is stored under key, and whether it is a stub.
func (e *Endpoint) inspect(ctx context.Context, key string) (_ bucket.Info, isStub bool, _ error) {
	info, err := e.store.Head(ctx, key)
	if err == nil && mayBeStub(key, info) {
		isStub, err = e.readStub(ctx, key)
	}
	if err != nil {
		return bucket.Info{}, false, err
	}
	return info, isStub, nil
}

func mayBeStub(key string, info bucket.Info) bool {
	return info.Size > 0 && info.Size <= maxStubSize && info.Size == int64(len(stub(key))) &&
		!reservedKey.MatchString(key)
}

// readStub reports whether the object under key is a stub.
func (e *Endpoint) readStub(ctx context.Context, key string) (bool, error) {
	want := stub(key)
	p := make([]byte, len(want))
	n, info, err := e.store.Get(ctx, key, p, 0, "")
	if err != nil || info.Size != int64(len(want)) {
		return false, err
	}
	if n < len(want) {
		return false, fmt.Errorf("%w: the response was truncated", bucket.ErrUnavailable)
	}
	return bytes.Equal(p, want), nil
}
