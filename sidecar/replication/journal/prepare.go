package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/remora-storage/remora/disk"
)

// Prepare makes the next segment ready, if it is not, so that no Append has to. Meant for the owner's maintenance.
//
// ErrNoSpace: the new file, which is not a part of the log yet, met ENOSPC or EDQUOT. It was removed again (or stays free, if it was), so
// nothing has changed. A failed sync is not forgiven so: it is final whatever its cause, because it tells nothing about what else the disk
// has lost.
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
	// Only Prepare sets j.ready, under j.maint, and only its use changes j.next: both are still the same below.
	s, err := j.prepare(seq)
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ready = s
	return nil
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

// reuseFree turns a free file into the named segment. Its headers are zero, durably, before it has the name: under that name
// a header that verifies has been written by activate and by nothing else. Nil without an error: the file was of no use and is gone.
func (j *Journal) reuseFree(name string) (vfs.File, error) {
	from := j.free[len(j.free)-1]
	f, err := j.o.FS.OpenReadWrite(j.o.path(from), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, j.noSpaceOr("prepare", from, err)
	}
	if in, err := disk.WritesInPlace(f); err == nil && !in { // an older version made it: what is appended would need space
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

// noSpaceOr is ErrNoSpace for a call that a full disk has refused, and changed nothing of the log; any other error stops the journal.
func (j *Journal) noSpaceOr(op, file string, err error) error {
	if isNoSpace(err) {
		return fmt.Errorf("%w: %s %s: %w", ErrNoSpace, op, file, err)
	}
	return j.fail(op, file, err)
}

// create makes a new, zero-filled segment. It has a temporary name until it is whole and durable.
func (j *Journal) create(seq uint64) (vfs.File, error) {
	name := tempName(seq)
	f, err := j.o.FS.Create(j.o.path(name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, j.noSpaceOr("prepare", name, err)
	}
	if err = zeroFill(f, j.o.SegmentBytes); err == nil {
		if err = f.Sync(); err != nil {
			f.Close()
			return nil, j.fail("prepare", name, err)
		}
		err = j.o.FS.Rename(j.o.path(name), j.o.path(segmentName(seq)))
	}
	if err != nil {
		f.Close()
		if isNoSpace(err) {
			if rerr := j.o.FS.Remove(j.o.path(name)); rerr != nil && !isNoSpace(rerr) {
				return nil, j.fail("prepare", name, rerr)
			}
		}
		return nil, j.noSpaceOr("prepare", name, err)
	}
	return f, nil
}

// Release gives segments back whose frames all end at or below the given LSN. The caller promises that it needs none of them;
// after a crash they may be visited once more. The current segment and those with unsynced frames stay for a
// later call, and so does the last one before a segment of which nothing is synced. ErrNoSpace: so full a disk gives nothing back.
func (j *Journal) Release(below LSN) error {
	j.maint.Lock()
	defer j.maint.Unlock()
	for {
		s, err := j.releasable(below)
		if s == nil || err != nil {
			return err
		}
		if err := j.retire(s.seq); isNoSpace(err) {
			j.mu.Lock()
			j.segs = slices.Insert(j.segs, 0, s)
			j.mu.Unlock()
			return j.noSpaceOr("release", s.name, err)
		} else if err != nil {
			return j.fail("release", s.name, err) // the first failure, if it was noted
		}
	}
}

// releasable takes the lowest segment out of the log if it may go; nil if it may not.
func (j *Journal) releasable(below LSN) (*segment, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.usable(); err != nil {
		return nil, err
	}
	// One segment stays in any case: its name keeps LSNs from starting again, its header says where the log starts. So that
	// header is durable before the segment below goes, and when it does not verify later, that is damage. By the order of
	// syncs, all frames of the segment that goes are synced then, and its file is closed.
	if len(j.segs) < 2 || j.segs[0].end > below || j.synced < j.segs[1].base+headerPageBytes {
		return nil, nil
	}
	s := j.segs[0]
	j.segs = j.segs[1:]
	return s, nil
}

// retire takes a segment's file out of the log, durably. An error of a full disk has changed nothing. j.maint is held.
func (j *Journal) retire(seq uint64) error {
	from, to := segmentName(seq), freeName(seq)
	info, err := j.o.FS.Stat(j.o.path(from))
	if err != nil {
		return err
	}
	keep := len(j.free) < j.o.MaxFree && j.o.isWhole(info)
	if keep {
		err = j.o.FS.Rename(j.o.path(from), j.o.path(to))
		keep = !isNoSpace(err) // a full btrfs renames nothing, and removes files all the same
	}
	if !keep {
		err = j.o.FS.Remove(j.o.path(from))
	}
	if err != nil {
		return err
	}
	// A crash may have left both names; the rename has replaced that file.
	if keep && !slices.Contains(j.free, to) {
		j.free = append(j.free, to)
	}
	if err = syncDir(j.o.FS, j.o.Dir); err != nil {
		return j.fail("release", from, err)
	}
	return nil
}

// isNoSpace tells that a full disk has refused a call. A journal that has failed goes on no more, whatever it was.
func isNoSpace(err error) bool { return disk.IsNoSpace(err) && !errors.As(err, new(*FailedError)) }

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
