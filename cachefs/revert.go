package cachefs

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// ErrReverting is returned by Open for a volume whose revert is unfinished.
var ErrReverting = meta.ErrReverting

// ErrOtherDisk means that a snapshot is from before a block volume was formatted.
var ErrOtherDisk = errors.New("the snapshot was taken before the volume had its file system")

// RevertTarget is an earlier state of the volume that is being reverted. Get and Scan behave like those
// of store.Store. All methods must be safe for concurrent use.
type RevertTarget interface {
	Get(key []byte) ([]byte, bool, error)
	Scan(lower, upper []byte, visit func(key, value []byte) error) error
	// Seals calls visit for each wanted block. Only Incarnation, Seq and N of a seal are used.
	Seals(w store.Want, visit func(block uint32, s *record.Seal)) error
	// Plaintext returns all wanted blocks, in order.
	Plaintext(w store.Want) ([]byte, error)
}

// Reverter returns a volume to an earlier state, by writing the difference as ordinary records:
//
//  1. The first record sets a meta.RevertMarker. Open refuses a volume that has one.
//  2. Four passes compare the keys of the volume and the target. The first frees blocks, so that a nearly
//     full volume can be reverted. The second writes blocks, under new seals. The others copy the
//     remaining metadata. Each record advances the marker, so any owner can resume.
//  3. The last record sets the counters, and replaces the marker with the ID of the revert.
//
// Salts stay, and no next ID decreases. The clients of a shared volume are dropped.
type Reverter struct {
	fs *FS
}

// NewReverter is the counterpart of Open for an owner that serves no mount. It writes nothing.
func NewReverter(cfg Config) (*Reverter, error) {
	fs := unopened(cfg)
	fs.reaper.retry.Stop()
	cfg.Log.OnApplied(fs.applied)
	value, ok, err := cfg.State.Get(meta.CountersKey())
	if err != nil || !ok {
		return nil, cmp.Or(err, ErrNotFormatted)
	}
	fs.fetches, fs.stop = context.Background(), func() {}
	fs.counters, err = meta.DecodeCounters(value)
	fs.counters.NextBlob = max(fs.counters.NextBlob, FirstBlob(cfg.Epoch))
	return &Reverter{fs}, err
}

// FS returns the file system, of which only Sync and Capacity may be used.
func (r *Reverter) FS() *FS { return r.fs }

// RevertCounts is the work of one call of Verify or Revert.
type RevertCounts struct {
	Bytes int64 // of the blocks that differ from the target
	Keys  int64 // metadata keys that differ, other than chunks
}

// revert is the state of one call of Verify or Revert.
type revert struct {
	fs     *FS
	to     RevertTarget
	marker meta.RevertMarker
	dryRun bool
	counts RevertCounts
}

// Verify reads everything of the target that Revert would, and changes nothing.
func (r *Reverter) Verify(ctx context.Context, to RevertTarget) (RevertCounts, error) {
	run := &revert{fs: r.fs, to: to, dryRun: true}
	err := run.checkDiskType()
	if err == nil {
		err = run.passes(ctx)
	}
	return run.counts, err
}

// Completed reports whether id is that of the volume's last revert, and no other has begun since.
func (r *Reverter) Completed(id string) (bool, error) {
	last, _, err := r.fs.attribute(meta.XattrReverted)
	return string(last) == id, err
}

// Revert gives the volume the content of the target, and returns when that is durable. It resumes an
// unfinished revert with the same ID, and replaces one with another.
func (r *Reverter) Revert(ctx context.Context, id string, to RevertTarget) (RevertCounts, error) {
	if done, err := r.Completed(id); done || err != nil {
		return RevertCounts{}, err
	}
	run := &revert{fs: r.fs, to: to}
	err := run.begin(id)
	if err == nil {
		err = run.passes(ctx)
	}
	if err == nil {
		err = run.finish()
	}
	if err == nil {
		err = r.fs.Sync(ctx, &Caller{})
	}
	return run.counts, err
}

// attribute returns a hidden attribute of the root directory.
func (fs *FS) attribute(name string) ([]byte, bool, error) {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	return fs.view.get(meta.XattrKey(meta.Root, name))
}

// checkDiskType refuses a target that would need mkfs, which runs only once for a volume.
func (r *revert) checkDiskType() error {
	have, _, err := r.fs.attribute(meta.XattrDisk)
	want, _, errTarget := r.to.Get(meta.XattrKey(meta.Root, meta.XattrDisk))
	if err = cmp.Or(err, errTarget); err == nil && string(have) != string(want) {
		return ErrOtherDisk
	}
	return err
}

func (r *revert) begin(id string) error {
	value, found, err := r.fs.attribute(meta.XattrRevert)
	if found {
		r.marker, err = meta.DecodeRevertMarker(value)
	}
	if err != nil || r.marker.ID == id {
		return err
	} else if err := r.checkDiskType(); err != nil {
		return err
	}
	r.marker = meta.RevertMarker{ID: id}
	return r.commit(0, nil, func(c *change) error {
		c.delete(meta.XattrKey(meta.Root, meta.XattrReverted))
		return nil
	})
}

// revertPass compares one range of keys. Its index is stored in the marker.
type revertPass struct {
	keys  func() (lower, upper []byte)
	apply func([]difference) error
}

func (r *revert) passes(ctx context.Context) error {
	all := []revertPass{{meta.ChunkRange, r.freeBlocks}, {meta.ChunkRange, r.writeBlocks},
		{meta.NameRange, r.copyKeys}, {meta.AttributeRange, r.copyKeys}}
	for ; int(r.marker.Pass) < len(all); r.marker.Pass, r.marker.Next = r.marker.Pass+1, nil {
		pass := all[r.marker.Pass]
		from, upper := pass.keys()
		if len(r.marker.Next) > 0 {
			from = r.marker.Next
		}
		for from != nil {
			differences, next, err := r.compare(from, upper)
			if err == nil {
				err = cmp.Or(ctx.Err(), pass.apply(differences))
			}
			if from = next; err != nil {
				return err
			}
		}
	}
	return nil
}

// commit appends one record, after which the pass continues with the key that follows last. bytes is
// how much data the record adds.
func (r *revert) commit(bytes int, last []byte, build func(*change) error) error {
	if r.dryRun {
		return nil
	}
	if last != nil {
		r.marker.Next = successor(last)
	}
	return r.append(bytes, func(c *change) error {
		c.set(meta.XattrKey(meta.Root, meta.XattrRevert), r.marker.Append(nil))
		return build(c)
	})
}

func (r *revert) append(bytes int, build func(*change) error) error {
	r.fs.Throttle(nil)
	err := cmp.Or(r.fs.paceSteps(), r.fs.Admit())
	if err == nil && bytes > 0 {
		err = r.fs.cfg.Log.Room(int64(bytes))
	}
	if err != nil {
		return err
	}
	r.fs.changeMu.Lock()
	defer r.fs.changeMu.Unlock()
	c := r.fs.begin(&Caller{Stored: true}) // the usage is not exact until the last record
	if err := build(c); err != nil {
		return err
	}
	return c.commitStep(nil)
}

// copyKeys sets or deletes keys to match the target.
func (r *revert) copyKeys(all []difference) error {
	if len(all) == 0 {
		return nil
	}
	r.counts.Keys += int64(len(all))
	bytes := 0
	for _, d := range all {
		bytes += len(d.want)
	}
	return r.commit(bytes, all[len(all)-1].key, func(c *change) error {
		for _, d := range all {
			if d.want == nil {
				c.delete(d.key)
			} else {
				c.set(d.key, d.want)
			}
		}
		return nil
	})
}

func (r *revert) finish() error {
	value, _, err := r.to.Get(meta.CountersKey())
	if err != nil {
		return err
	}
	want, err := meta.DecodeCounters(value)
	if err != nil {
		return fmt.Errorf("read the counters of the snapshot: %w", err)
	}
	return r.append(0, func(c *change) error {
		n := &c.counters
		n.NextIno, n.NextCookie = max(n.NextIno, want.NextIno), max(n.NextCookie, want.NextCookie)
		n.NextBlob, n.Used, n.Inodes = max(n.NextBlob, want.NextBlob), want.Used, want.Inodes
		c.delete(meta.XattrKey(meta.Root, meta.XattrRevert))
		c.set(meta.XattrKey(meta.Root, meta.XattrReverted), []byte(r.marker.ID))
		return nil
	})
}
