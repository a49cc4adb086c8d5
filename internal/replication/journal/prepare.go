package journal

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/diskload"
)

// Prepare creates the next segment if it does not exist yet, so that Append does not have to. It is
// meant to be called from background maintenance.
//
// Prepare returns ErrNoSpace if the new file hit ENOSPC or EDQUOT. The file is not yet part of the
// log and is removed (a free file stays free), so the journal is unchanged. A failed sync is
// permanent whatever its cause, because other data on the disk may have been lost, too.
func (j *Journal) Prepare() error {
	j.maint.Lock()
	defer j.maint.Unlock()
	if err := j.zeroTorn(); err != nil {
		return err
	}
	j.mu.Lock()
	seq, have := j.next, j.ready != nil
	j.mu.Unlock()
	if have {
		return nil
	}
	// Only Prepare sets j.ready, under j.maint, and j.next changes only when j.ready is activated.
	// Neither can change before j.mu is taken again below.
	s, err := j.prepare(seq)
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ready = s
	return nil
}

// Prepared reports whether Prepare has nothing to do.
func (j *Journal) Prepared() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.ready != nil && j.torn == 0
}

func (j *Journal) prepare(seq uint64) (*segment, error) {
	s := &segment{seq: seq, name: segmentName(seq), base: j.o.base(seq)}
	var err error
	if s.generation, err = j.newGeneration(); err != nil {
		return nil, j.fail("prepare", s.name, err)
	}
	for s.file == nil && err == nil && len(j.free) > 0 {
		s.file, err = j.reuseFree(s.name)
	}
	if s.file == nil && err == nil {
		s.file, err = j.create(seq)
	}
	if err != nil {
		return nil, err
	}
	if err := syncDir(j.o.FS, j.o.Dir); err != nil {
		s.file.Close()
		return nil, j.fail("prepare", s.name, err)
	}
	return s, nil
}

func (j *Journal) newGeneration() (uint64, error) {
	var b [8]byte
	if _, err := io.ReadFull(j.o.Rand, b[:]); err != nil {
		return 0, fmt.Errorf("journal: random generation: %w", err)
	}
	return binary.LittleEndian.Uint64(b[:]), nil
}

// reuseFree turns a free file into the named segment. The headers are durably zeroed before the
// rename, so a valid header in a segment file can only have been written by activate. reuseFree
// returns nil and no error if the free file was unusable and has been removed.
func (j *Journal) reuseFree(name string) (vfs.File, error) {
	from := j.free[len(j.free)-1]
	f, err := j.o.FS.OpenReadWrite(j.o.path(from), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, j.noSpaceOr("prepare", from, err)
	}
	// A free file from an older version may be copy-on-write, so appends to it would need free
	// space.
	if in, err := disk.WritesInPlace(f); err == nil && !in {
		f.Close()
		if err := j.o.FS.Remove(j.o.path(from)); err != nil {
			return nil, j.noSpaceOr("prepare", from, err)
		}
		j.free = j.free[:len(j.free)-1]
		return nil, nil
	}
	if err = writeHeaders(f, make([]byte, headerPageBytes), j.o.SegmentBytes); err == nil {
		if err = f.SyncData(); err != nil {
			f.Close()
			return nil, j.fail("prepare", from, err)
		}
		err = j.o.FS.Rename(j.o.path(from), j.o.path(name))
	}
	if err != nil {
		f.Close()
		return nil, j.noSpaceOr("prepare", from, err)
	}
	j.free = j.free[:len(j.free)-1]
	return f, nil
}

// noSpaceOr wraps a disk-full error, which left the log unchanged, in ErrNoSpace. Any other error
// marks the journal as failed.
func (j *Journal) noSpaceOr(op, file string, err error) error {
	if disk.IsNoSpace(err) {
		return fmt.Errorf("%w: %s %s: %w", ErrNoSpace, op, file, err)
	}
	return j.fail(op, file, err)
}

// create creates a new, zero-filled segment. The file has a temporary name until it is complete and
// durable.
func (j *Journal) create(seq uint64) (vfs.File, error) {
	name := tempName(seq)
	f, err := j.o.FS.Create(j.o.path(name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, j.noSpaceOr("prepare", name, err)
	}
	if err = zeroFill(f, j.o.SegmentBytes); err == nil {
		j.flushSteadily(f)
		if err = f.Sync(); err != nil {
			f.Close()
			return nil, j.fail("prepare", name, err)
		}
		err = j.o.FS.Rename(j.o.path(name), j.o.path(segmentName(seq)))
	}
	if err != nil {
		f.Close()
		if disk.IsNoSpace(err) {
			if rerr := j.o.FS.Remove(j.o.path(name)); rerr != nil && !disk.IsNoSpace(rerr) {
				return nil, j.fail("prepare", name, rerr)
			}
		}
		return nil, j.noSpaceOr("prepare", name, err)
	}
	return f, nil
}

// flushSteadily writes a new segment to the disk in small pieces, so that commits do not queue behind all of
// it. The pieces grow as needed to finish before the current segment is full.
func (j *Journal) flushSteadily(f vfs.File) {
	flusher := j.o.Load.OpenFlusher(f)
	if flusher == nil {
		return
	}
	defer flusher.Close()
	for off := int64(0); off < j.o.SegmentBytes && j.o.Load.HasLatency(); {
		used := int64(j.End()) % j.o.SegmentBytes
		n := max(diskload.PieceBytes, used+used/8-off)
		flusher.Flush(diskload.Range{Off: off, Len: n})
		off += n
	}
}

// Release frees the segments whose frames all end at or below the given LSN. The caller must no
// longer need those frames, although Open may visit them again after a crash.
//
// Release keeps the current segment, segments with unsynced frames, and a segment whose successor
// has no synced header; a later call can free them. It returns ErrNoSpace if the disk is too full
// even to remove a file.
func (j *Journal) Release(below LSN) error {
	j.maint.Lock()
	defer j.maint.Unlock()
	for {
		s, err := j.releasable(below)
		if s == nil || err != nil {
			return err
		}
		if err := j.retire(s.seq); disk.IsNoSpace(err) {
			j.mu.Lock()
			j.segs = slices.Insert(j.segs, 0, s)
			j.mu.Unlock()
			return j.noSpaceOr("release", s.name, err)
		} else if err != nil {
			return j.fail("release", s.name, err) // returns the earlier failure, if there is one
		}
	}
}

// releasable removes the lowest segment from j.segs and returns it, or returns nil if that segment
// must be kept.
func (j *Journal) releasable(below LSN) (*segment, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.usable(); err != nil {
		return nil, err
	}
	// At least one segment always remains: its name keeps LSNs from restarting, and its header
	// records where the log starts. That header must be durable before the previous segment is
	// released, so that an invalid lowest header always means corruption. Because segments are
	// synced in order, the released segment is then fully synced and its file is closed.
	if len(j.segs) < 2 || j.segs[0].end > below || j.synced < j.segs[1].base+headerPageBytes {
		return nil, nil
	}
	s := j.segs[0]
	j.segs = j.segs[1:]
	return s, nil
}

// retire durably removes a segment's file from the log, keeping it as a free file if possible.
// After a disk-full error nothing has changed. j.maint must be held.
func (j *Journal) retire(seq uint64) error {
	from, to := segmentName(seq), freeName(seq)
	info, err := j.o.FS.Stat(j.o.path(from))
	if err != nil {
		return err
	}
	keep := len(j.free) < j.o.MaxFree && j.o.isWhole(info)
	if keep {
		err = j.o.FS.Rename(j.o.path(from), j.o.path(to))
		keep = !disk.IsNoSpace(err) // on a full btrfs, rename fails but unlink still works
	}
	if !keep {
		err = j.o.FS.Remove(j.o.path(from))
	}
	if err != nil {
		return err
	}
	// A crash may have left both names. The rename then replaced a file that is already in j.free.
	if keep && !slices.Contains(j.free, to) {
		j.free = append(j.free, to)
	}
	if err = syncDir(j.o.FS, j.o.Dir); err != nil {
		return j.fail("release", from, err)
	}
	return nil
}

func syncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	if cerr := d.Close(); err == nil {
		err = cerr
	}
	return err
}
