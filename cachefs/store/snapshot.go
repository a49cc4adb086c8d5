package store

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Snapshot is a consistent view of a store's replicated state at one index: all keys below
// meta.LocalPrefix, and the table of saved responses. It is the source of state transfers and
// digests. An open Snapshot is cheap, but keeps compaction from discarding the data that it sees, and
// makes changed seals go to Pebble.
type Snapshot struct {
	s  *Store
	db *pebble.Snapshot
	at Checkpoint
}

// Each is like Snapshot.Each, for the state at the applied index.
func (s *Store) Each(visit func(key, value []byte) error) error {
	view, err := s.Snapshot()
	if err != nil {
		return err
	}
	defer view.Close()
	return view.Each(visit)
}

// Snapshot returns a view of the state at the applied index. The caller must close it.
func (s *Store) Snapshot() (*Snapshot, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if err := s.failure(); err != nil {
		return nil, err
	}
	if s.position.Index < s.opened {
		return nil, errors.New("cannot read a consistent state while the log is being replayed")
	}
	s.db.seals.views.Add(1)
	return &Snapshot{s, s.db.pebble.NewSnapshot(), s.position}, nil
}

// Position returns the view's log index and the acceptance state at that index.
func (n *Snapshot) Position() Checkpoint { return n.at }

// Close releases the view.
func (n *Snapshot) Close() error {
	n.s.db.seals.views.Add(-1)
	return n.db.Close()
}

// Each calls visit for every key, in order, until visit returns an error. The key and value are
// valid only until visit returns.
func (n *Snapshot) Each(visit func(key, value []byte) error) error {
	if err := n.scan(nil, []byte{meta.LocalPrefix}, visit); err != nil {
		return err
	}
	return n.scan(responsesKey, append(append([]byte(nil), responsesKey...), 0), visit)
}

func (n *Snapshot) scan(lower, upper []byte, visit func(key, value []byte) error) error {
	it, err := n.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return fmt.Errorf("scan point-in-time view of metadata: %w", n.s.db.checkReadError(err))
	}
	for ok := it.First(); ok; ok = it.Next() {
		if err := visit(it.Key(), it.Value()); err != nil {
			return errors.Join(err, it.Close())
		}
	}
	if err := it.Error(); err != nil {
		return errors.Join(fmt.Errorf("scan point-in-time view of metadata: %w", n.s.db.checkReadError(err)), it.Close())
	}
	return it.Close()
}

// snapshotMagic starts a state transfer stream. The position, the keys with their values, an empty
// key and the number of keys follow (see FORMAT.md).
var snapshotMagic = [4]byte{'R', 'M', 'S', '1'}

const (
	maxKey   = 4 << 10
	maxValue = 1 << 20
)

// Send writes the view as a state transfer stream for ReadSnapshot. The stream relies on the
// transport for checksums.
func (n *Snapshot) Send(ctx context.Context, w io.Writer) error {
	return n.SendSince(ctx, w, meta.Change{})
}

// SendSince is like Send, for a receiver whose state includes the change since. The stream lets it
// keep the unchanged blocks of changed chunks. A wrong value of since only makes it keep fewer.
func (n *Snapshot) SendSince(ctx context.Context, w io.Writer, since meta.Change) error {
	out := bufio.NewWriterSize(w, 256<<10)
	le := binary.LittleEndian
	position := encodeApplied(nil, n.at)
	head := append(append([]byte(nil), snapshotMagic[:]...), byte(len(position)))
	_, _ = out.Write(append(head, position...)) // Flush reports any write error
	keys := uint64(0)
	send := func(key, value []byte) error {
		if keys++; keys%1024 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		var lengths [8]byte
		le.PutUint32(lengths[:], uint32(len(key)))
		le.PutUint32(lengths[4:], uint32(len(value)))
		_, _ = out.Write(lengths[:])
		_, _ = out.Write(key)
		_, err := out.Write(value)
		return err
	}
	changed := changedChunks{since: since}
	err := n.Each(func(key, value []byte) error {
		if err := changed.note(key, value); err != nil {
			return err
		}
		return send(key, value)
	})
	switch _, incomplete, e := n.get(incompleteKey); {
	case err != nil || e != nil:
		err = errors.Join(err, e)
	case incomplete:
		err = n.absences(send)
	default:
		err = n.unchanged(ctx, &changed, send)
	}
	if err != nil {
		return err
	}
	_, _ = out.Write(le.AppendUint64(make([]byte, 8), keys))
	return out.Flush()
}

// SnapshotReader decodes the state transfer stream that Snapshot.Send writes.
type SnapshotReader struct {
	in   *bufio.Reader
	at   Checkpoint
	keys uint64
	buf  []byte
	done bool
}

// ReadSnapshot reads the header of a state transfer stream and returns a reader for its keys.
func ReadSnapshot(r io.Reader) (*SnapshotReader, error) {
	s := &SnapshotReader{in: bufio.NewReaderSize(r, 256<<10)}
	head := make([]byte, 5)
	if err := s.read(head); err != nil {
		return nil, err
	}
	if [4]byte(head) != snapshotMagic {
		return nil, fmt.Errorf("%w: state transfer has unexpected magic number %x", ErrMalformed, head[:4])
	}
	position := make([]byte, head[4])
	if err := s.read(position); err != nil {
		return nil, err
	}
	var err error
	if s.at.Index, s.at.Acceptance, err = decodeApplied(position); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return s, nil
}

// Position returns the log position of the transferred state.
func (s *SnapshotReader) Position() Checkpoint { return s.at }

// Next returns the next key and value, which are valid until the next call. It returns io.EOF after
// the last key, once it has verified that the stream is complete.
func (s *SnapshotReader) Next() (key, value []byte, err error) {
	if s.done {
		return nil, nil, io.EOF
	}
	var lengths [8]byte
	if err := s.read(lengths[:]); err != nil {
		return nil, nil, err
	}
	k, v := binary.LittleEndian.Uint32(lengths[:]), binary.LittleEndian.Uint32(lengths[4:])
	if k == 0 && v == 0 {
		return nil, nil, s.end()
	}
	if k == 0 || k > maxKey || v > maxValue {
		return nil, nil, fmt.Errorf("%w: state transfer has invalid key length %d or value length %d",
			ErrMalformed, k, v)
	}
	if cap(s.buf) < int(k+v) {
		s.buf = make([]byte, k+v)
	}
	s.buf = s.buf[:k+v]
	if err := s.read(s.buf); err != nil {
		return nil, nil, err
	}
	s.keys++
	return s.buf[:k:k], s.buf[k:], nil
}

func (s *SnapshotReader) end() error {
	var n [8]byte
	if err := s.read(n[:]); err != nil {
		return err
	}
	if got := binary.LittleEndian.Uint64(n[:]); got != s.keys {
		return fmt.Errorf("%w: state transfer declares %d keys, but %d were received", ErrMalformed, got, s.keys)
	}
	s.done = true
	return io.EOF
}

func (s *SnapshotReader) read(b []byte) error {
	_, err := io.ReadFull(s.in, b)
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF // io.EOF is reserved for a complete stream
	}
	if err != nil {
		return fmt.Errorf("read state transfer: %w", err)
	}
	return nil
}

// ErrIncomplete means that no digest can be computed because blocks are absent.
var ErrIncomplete = errors.New("replica is missing data")

// Digest is a hash of a replica's logical state. Replicas at the same index have the same digest,
// regardless of how they reached that index.
type Digest struct {
	At  Checkpoint
	Sum [sha256.Size]byte
}

// Digest hashes the state at the applied index: all replicated keys, the saved responses, and the
// seals of all blocks. It does not read the arena; Scrub verifies the data against the seals.
// Digest returns ErrIncomplete if a block is absent or was filled after the last checkpoint.
func (s *Store) Digest(ctx context.Context) (Digest, error) {
	n, err := s.Snapshot()
	if err != nil {
		return Digest{}, err
	}
	d, err := n.Digest(ctx)
	return d, errors.Join(err, n.Close())
}

// Digest is like Store.Digest, for the state in this view.
func (n *Snapshot) Digest(ctx context.Context) (Digest, error) {
	d := Digest{At: n.at}
	h := sha256.New()
	feed(h, encodeApplied(nil, n.at), nil)
	seals, err := n.sealReader()
	if err != nil {
		return d, fmt.Errorf("digest: %w", err)
	}
	keys := 0
	err = n.Each(func(key, value []byte) error {
		if keys++; keys%1024 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		feed(h, key, value)
		if lower, _ := meta.ChunkRange(); key[0] != lower[0] {
			return nil
		}
		w, err := decodeChunkRow(key, value)
		if err != nil {
			return err
		}
		return feedSeals(h, seals, &w)
	})
	if err = errors.Join(err, seals.close()); err != nil {
		return d, err
	}
	h.Sum(d.Sum[:0])
	return d, nil
}

func feed(h hash.Hash, key, value []byte) {
	var lengths [8]byte
	binary.LittleEndian.PutUint32(lengths[:], uint32(len(key)))
	binary.LittleEndian.PutUint32(lengths[4:], uint32(len(value)))
	h.Write(lengths[:])
	h.Write(key)
	h.Write(value)
}

// feedSeals adds the seals of all blocks of a chunk to the hash.
func feedSeals(h hash.Hash, seals *sealReader, w *Want) error {
	b, err := seals.blob(w.Blob)
	if err != nil {
		return err
	}
	if x := w.Blocks.Without(b.present); !x.IsZero() || b.last != w.Last {
		return fmt.Errorf("%w: blob %d is incomplete", ErrIncomplete, w.Blob)
	}
	buf := make([]byte, 0, w.Blocks.Count()*record.SealSize)
	for _, block := range list(w.Blocks) {
		seal := b.seal(block)
		if seal == nil {
			return fmt.Errorf("%w: blob %d block %d is present but has no checksum", ErrCorrupt, w.Blob, block)
		}
		buf = record.AppendSeal(buf, seal)
	}
	h.Write(buf)
	return nil
}
