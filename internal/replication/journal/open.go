package journal

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/remora-storage/remora/disk"
)

// Open recovers the journal in o.Dir, or creates one, and calls visit for each frame in order. The
// visited frames are durable only when Open returns, so visit must not acknowledge them.
//
// Open returns a *DamageError, a *MismatchError, an error from visit, or an I/O error. After an
// error no file is open, and the caller must discard any frames that were visited.
func Open(o Options, visit func(Frame) error) (*Journal, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if o.Rand == nil {
		return nil, errors.New("journal: Options.Rand is required")
	}
	if err := makeDir(o.FS, o.Dir); err != nil {
		return nil, fmt.Errorf("journal: make %s: %w", o.Dir, err)
	}
	if err := writeInPlace(o.FS, o.Dir); err != nil {
		o.Logger.Warn("cannot disable copy-on-write for the journal; writes will fail sooner when the disk is full",
			"dir", o.Dir, "err", err)
	}
	// A crashed process may have renamed files without syncing the directory. Make the current
	// names durable, because any of these files may receive synced frames.
	if err := syncDir(o.FS, o.Dir); err != nil {
		return nil, fmt.Errorf("journal: sync directory %s: %w", o.Dir, err)
	}
	w, err := walkLog(&o, visit)
	if err != nil {
		return nil, err
	}
	j := &Journal{o: o, heads: sync.Pool{New: func() any { return new([headBytes]byte) }}}
	j.buf = make([]byte, 0, copyBytes+2*pageBytes)
	if err := j.resume(w); err != nil {
		j.abandon()
		return nil, err
	}
	o.Logger.Info("journal opened", "segments", len(j.segs), "frames", w.frames, "end", uint64(w.end),
		"dropped_frames", w.stray)
	return j, nil
}

// resume makes the log that w found durable, retires the segments after its end, and starts a new
// segment.
func (j *Journal) resume(w *walk) error {
	j.end, j.synced, j.next = w.end, w.end, 1
	keep := w.counted()
	if err := w.hardenPlaced(); err != nil {
		return err
	}
	for _, s := range w.files[:keep] {
		if err := w.harden(s); err != nil {
			return fmt.Errorf("journal: make %s durable: %w", s.name, err)
		}
		j.segs = append(j.segs, &segment{
			seq: s.seq, name: s.name, base: j.o.base(s.seq), end: w.endOf(s), prevEnd: s.head.prevEnd, generation: s.head.generation,
		})
	}
	if err := j.collect(w); err != nil {
		return err
	}
	if err := j.discard(w.files[keep:]); err != nil {
		return err
	}
	if len(w.files) > 0 {
		j.next = w.files[0].seq + uint64(keep)
	}
	if err := j.begin(); err != nil {
		return err
	}
	if j.cur == nil && len(w.uncoveredPlaced()) > 0 {
		return fmt.Errorf("%w: recovery needs a new journal segment: free %d bytes on the disk and restart",
			ErrNoSpace, j.o.SegmentBytes)
	}
	return nil
}

// counted returns the number of segments that belong to the log, which are all segments up to the
// last one with frames. The lowest segment belongs to the log even without frames, because its
// header records where the log starts.
func (w *walk) counted() int {
	for k := len(w.files); k > 0; k-- {
		if w.files[k-1].frames > 0 || k == 1 && w.files[0].headOK {
			return k
		}
	}
	return 0
}

// endOf returns the LSN at which the log ends within segment s.
func (w *walk) endOf(s *segmentFile) LSN {
	if i := int(s.seq - w.files[0].seq); i+1 < w.counted() {
		return w.files[i+1].head.prevEnd
	}
	return w.end
}

// harden makes a segment durable up to the end of the log. It first rewrites the data that no sync
// mark covers. If an fsync failed in the previous process, the kernel may hold pages that it
// considers clean but the disk does not have, and fsync alone would skip them.
func (w *walk) harden(s *segmentFile) error {
	f, err := w.o.FS.OpenReadWrite(w.o.path(s.name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	defer f.Close()
	base := w.o.base(s.seq)
	from, to := int64(0), int64(0)
	if w.syncMark < w.endOf(s) {
		to = int64(w.endOf(s) - base)
	}
	if w.syncMark > w.o.firstFrame(s.seq) {
		from = int64(w.syncMark - base)
	}
	w.r.use(f, s.name, windowBytes)
	for off := from; off < to; {
		b, err := w.r.bytes(off, int(min(windowBytes, to-off)))
		if err != nil {
			return err
		}
		if len(b) == 0 {
			return io.ErrUnexpectedEOF
		}
		if _, err := f.WriteAt(b, off); err != nil {
			return err
		}
		off += int64(len(b))
	}
	return f.SyncData()
}

// hardenPlaced makes the arena content of KindPlaced frames above the highest sync mark durable.
func (w *walk) hardenPlaced() error {
	for _, f := range w.uncoveredPlaced() {
		p, err := DecodePlaced(f.Body)
		if err == nil {
			err = w.o.Arena.Harden(f.Group, f.Replica, p.Placed)
		}
		if err != nil {
			return fmt.Errorf("journal: make the content of the frame at %d durable: %w", f.LSN, err)
		}
	}
	return nil
}

// discard retires the segments after the end of the log, highest first. The lowest of them keeps
// its name and becomes the prepared segment, so that LSNs do not restart if no other segment is
// left.
func (j *Journal) discard(files []*segmentFile) error {
	for i := len(files) - 1; i > 0; i-- {
		if err := j.retire(files[i].seq); err != nil {
			return fmt.Errorf("journal: discard %s: %w", files[i].name, err)
		}
	}
	if len(files) == 0 {
		return nil
	}
	s := files[0]
	f, err := j.o.FS.OpenReadWrite(j.o.path(s.name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	j.ready = &segment{seq: s.seq, name: s.name, base: j.o.base(s.seq), file: f}
	if j.ready.generation, err = j.newGeneration(); err != nil {
		return err
	}
	if err := blank(f, s, j.o.SegmentBytes); err != nil {
		return fmt.Errorf("journal: zero segment %s: %w", s.name, err)
	}
	return nil
}

// blank resets an activated segment to the prepared state by zeroing both headers. The header copy
// is zeroed first. After a crash in between, the header alone yields the same end of the log. The
// copy alone would make the segment look corrupt if a discarded frame records that the header was
// synced.
func blank(f vfs.File, s *segmentFile, segmentBytes int64) error {
	for _, off := range []int64{segmentBytes - headerPageBytes, 0} {
		if _, err := f.WriteAt(make([]byte, headerPageBytes), off); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
	}
	if s.whole {
		return nil
	}
	if err := zeroFill(f, segmentBytes); err != nil {
		return err
	}
	return f.Sync()
}

// collect adopts up to MaxFree free files and removes the remaining free and temporary files.
func (j *Journal) collect(w *walk) error {
	for _, name := range w.free {
		if len(j.free) < j.o.MaxFree {
			j.free = append(j.free, name)
		} else {
			w.obsolete = append(w.obsolete, name)
		}
	}
	for _, name := range w.obsolete {
		if err := j.o.FS.Remove(j.o.path(name)); err != nil {
			return fmt.Errorf("journal: remove %s: %w", name, err)
		}
	}
	return nil
}

// begin starts a new segment. A full disk is not an error here, because the caller may be able to
// release segments. Until then, Append returns ErrNoSpace.
func (j *Journal) begin() error {
	err := j.Prepare()
	if err == nil {
		j.mu.Lock()
		err = j.activate()
		j.mu.Unlock()
	}
	if errors.Is(err, ErrNoSpace) {
		j.o.Logger.Warn("no free space for a new journal segment", "err", err)
		return nil
	}
	if err != nil {
		return err
	}
	if _, err = j.Sync(); err == nil {
		j.mu.Lock()
		j.syncMark = j.segs[len(j.segs)-1].prevEnd // recorded in the synced header
		j.mu.Unlock()
	}
	return err
}

// abandon closes the files that a failed Open has opened.
func (j *Journal) abandon() {
	if j.ready != nil {
		j.ready.file.Close()
	}
	for _, s := range j.dirty {
		s.file.Close()
	}
}

// writeInPlace disables copy-on-write for segments that are later created in dir.
func writeInPlace(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(disk.WriteInPlace(d), d.Close())
}

// makeDir creates dir and syncs its parent. The parent is synced even if dir exists, because the
// process that created dir may have crashed before the sync.
func makeDir(fs vfs.FS, dir string) error {
	if _, err := fs.Stat(dir); err != nil {
		if err := fs.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	return syncDir(fs, fs.PathDir(dir))
}
