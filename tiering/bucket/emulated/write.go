package emulated

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/remora-storage/remora/tiering/bucket"
)

var errContended = fmt.Errorf("%w: another writer is updating the object", bucket.ErrUnavailable)

// write is one attempt to change a register. The package comment describes its steps.
type write struct {
	register
	body      bucket.Body
	condition bucket.Condition
	deletes   bool // the write has no condition and no content
	// hasStub is false if the key has no object, or an ordinary one that the register replaces. The
	// caller has then checked the condition against that state.
	hasStub bool

	ballot ballot
}

func (w *write) run(ctx context.Context) (bucket.ETag, error) {
	if err := w.chooseBallot(ctx); err != nil {
		return "", err
	}
	own := version{ballot: w.ballot, size: w.body.Size, crc32c: w.body.CRC32C, deleted: w.deletes}
	all, err := w.announce(ctx, own.content(), w.body)
	if err != nil {
		// Without an accept entry, nothing refers to the content. The next prune also deletes it.
		_ = w.end.store.Delete(ctx, w.keyOf(own.content()))
		return "", err
	}
	chosen := all.highest(accept, commit).version
	if w.holdsFor(chosen) {
		chosen = own
	} else if chosen == (version{}) {
		return "", mismatch(w.condition, true)
	}
	if all, err = w.announce(ctx, entry{w.ballot, accept, chosen}, bucket.Bytes(nil)); err != nil {
		return "", err
	}
	if err := w.commit(ctx, chosen); err != nil {
		return "", err
	}
	w.prune(ctx, all, chosen)
	if chosen != own {
		return "", mismatch(w.condition, !chosen.deleted)
	}
	return own.tag(), nil
}

// holdsFor reports whether the write may replace the version v.
func (w *write) holdsFor(v version) bool {
	switch {
	case w.deletes, v == version{} && !w.hasStub:
		return true
	case v.deleted && w.condition.Same == "":
		return true
	}
	return w.condition.Same == v.tag() || w.condition.Same == v.lostTag()
}

// chooseBallot also fails a write whose condition is already known not to hold, so that it does not
// abort other writers.
func (w *write) chooseBallot(ctx context.Context) error {
	all, err := w.list(ctx)
	if err != nil {
		return err
	}
	if v := all.highest(commit).version; w.hasStub && v != (version{}) && !w.holdsFor(v) {
		if err := w.probe(ctx)(w.keyOf(v.content()), v); err == nil {
			return mismatch(w.condition, !v.deleted)
		} else if !errors.Is(err, bucket.ErrNotFound) {
			return err
		}
	}
	last := all.highest(propose, accept, commit)
	if last.ballot.round == math.MaxUint64 {
		return fmt.Errorf("%s was not written by Remora and blocks all writes; delete it", w.keyOf(last))
	}
	var random [8]byte
	_, _ = rand.Read(random[:]) // never fails
	w.ballot = ballot{last.ballot.round + 1, binary.BigEndian.Uint64(random[:])}
	return nil
}

// announce stores an entry and returns a complete listing that has no higher ballot.
func (w *write) announce(ctx context.Context, e entry, body bucket.Body) (entries, error) {
	if _, err := w.end.overwrite(ctx, w.keyOf(e), body); errors.Is(err, bucket.ErrExists) {
		return nil, errContended // the request was duplicated on its way
	} else if err != nil {
		return nil, err
	}
	all, err := w.list(ctx)
	if err != nil {
		return nil, err
	}
	if all.highest(propose, accept, commit).ballot.compare(w.ballot) > 0 {
		return nil, errContended
	}
	if _, err := w.end.store.Head(ctx, w.keyOf(e)); errors.Is(err, bucket.ErrNotFound) {
		return nil, errContended // a higher ballot has pruned the entry
	} else if err != nil {
		return nil, err
	}
	if !slices.Contains(all, e) {
		return nil, errStaleListing
	}
	return all, nil
}

// commit makes the chosen version visible to readers.
func (w *write) commit(ctx context.Context, chosen version) error {
	_, err := w.end.overwrite(ctx, w.keyOf(entry{w.ballot, commit, chosen}), bucket.Bytes(nil))
	if err != nil && !errors.Is(err, bucket.ErrExists) {
		return err
	}
	if w.hasStub {
		return nil
	}
	// The condition protects the writes of other processes if the server has gained support for
	// conditions since this process checked it.
	body := bucket.Bytes(stub(w.key))
	if _, err = w.end.store.Put(ctx, w.key, body, w.condition); errors.Is(err, bucket.ErrConditions) {
		_, err = w.end.overwrite(ctx, w.key, body)
	}
	if errors.Is(err, bucket.ErrExists) || errors.Is(err, bucket.ErrChanged) {
		if _, isStub, errInspect := w.end.inspect(ctx, w.key); isStub || errInspect != nil {
			return errInspect
		}
	}
	return err
}

// prune deletes obsolete entries. It stops at the first error to preserve the ascending order, and
// leaves the rest to the next write.
func (w *write) prune(ctx context.Context, all entries, chosen version) {
	for _, e := range all {
		if e.ballot == w.ballot || e == chosen.content() {
			continue
		}
		if w.end.store.Delete(ctx, w.keyOf(e)) != nil {
			return
		}
	}
}
