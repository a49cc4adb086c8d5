package check

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/recovery"
)

// diskCheck holds the state for checking one disk directory.
type diskCheck struct {
	*checker
	*scope
	dir  string
	info diskdir.DiskInfo

	logs   recovery.Histories
	sum    journal.Summary
	broken bool // the journal is corrupt and cannot be replayed
}

func (d *diskCheck) run(ctx context.Context, only []diskdir.ID) error {
	replicas, err := d.list()
	if err != nil {
		return err
	}
	known, err := d.superblock(len(replicas) > 0)
	if err != nil || !known {
		return err
	}
	if err := d.journal(ctx, replicas); err != nil {
		return err
	}
	for _, id := range replicas {
		if only != nil && !slices.Contains(only, id) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := d.replica(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// list returns the IDs of the replicas in the disk directory.
func (d *diskCheck) list() ([]diskdir.ID, error) {
	names, err := d.cfg.FS.List(filepath.Join(d.dir, "replicas"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	var ids []diskdir.ID
	for _, n := range names {
		if id, err := diskdir.ParseID(n); err == nil {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// superblock checks the disk directory's superblock. It returns false if the rest of the directory
// cannot be checked.
func (d *diskCheck) superblock(used bool) (bool, error) {
	path := filepath.Join(d.dir, "superblock")
	used = used || isDir(d.cfg.FS, filepath.Join(d.dir, "journal"))
	s, err := diskdir.InspectSuper(d.cfg.FS, d.dir)
	if errors.Is(err, fs.ErrNotExist) {
		if used {
			d.find(path, "superblock", "", "the file is missing: the disk directory cannot be identified, "+
				"and no replica in it can be opened")
		} else {
			d.note(d.dir, "disk directory", "", "empty")
		}
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if !used && s.Copies[0].Blank && s.Copies[1].Blank {
		d.note(path, "superblock", "", "not written yet: the sidecar exited while creating the directory")
		return false, nil
	}
	if d.info, err = s.Disk(); err != nil {
		d.findWith(adviceForSuperblock(&s), path, "superblock", "both copies", "%v: no replica in this directory can be opened", err)
		return false, nil
	}
	d.superblockCopies(path, &s, !used)
	if _, err := d.info.Identity(); err != nil {
		d.find(path, "superblock", "", "%v", err)
		return false, nil
	}
	if d.info.SegmentBytes <= 0 {
		d.find(path, "superblock", "", "invalid journal segment size of %d bytes", d.info.SegmentBytes)
		return false, nil
	}
	return true, nil
}

// superblockCopies checks that both copies of a superblock are valid and consistent. A superblock
// that is still being created may have only one copy.
func (d *diskCheck) superblockCopies(path string, s *diskdir.Super, creating bool) {
	for i := range s.Copies {
		c, other := &s.Copies[i], &s.Copies[1-i]
		where := fmt.Sprintf("copy at offset %d", c.Offset)
		switch {
		case c.Err != nil && c.Blank && creating && other.Err == nil && other.Generation == 1:
			d.note(path, "superblock", where, "not written yet")
		case c.IsOtherVersion():
			d.findWith(noAdvice, path, "superblock", where, "%v", c.Err)
		case c.Err != nil && c.MayBeTorn(other):
			d.note(path, "superblock", where, "incomplete, as after a crash during a checkpoint: the other copy is used, and "+
				"the next checkpoint rewrites this one")
		case c.Err != nil:
			d.findWith(adviceRedundant, path, "superblock", where, "%v: the other copy, of generation %d, is valid and is used",
				c.Err, other.Generation)
		case c.Generation%2 != uint64(i):
			d.find(path, "superblock", where, "generation %d belongs in the other copy: a write was misdirected", c.Generation)
		case i == 1 && other.Err == nil && c.Generation != other.Generation+1 && other.Generation != c.Generation+1:
			d.find(path, "superblock", "both copies", "generations %d and %d are not consecutive: a synced write is missing",
				other.Generation, c.Generation)
		}
	}
}

// journal scans all frames of the journal and checks their record headers.
func (d *diskCheck) journal(ctx context.Context, replicas []diskdir.ID) error {
	d.logs = recovery.Histories{}
	id, err := d.info.Identity()
	if err != nil {
		return err
	}
	dir := filepath.Join(d.dir, "journal")
	if !isDir(d.cfg.FS, dir) {
		return nil // each replica's superblock determines whether a journal is required
	}
	frames := &frameCheck{scope: d.scope, dir: dir, segmentBytes: d.info.SegmentBytes}
	d.sum, err = journal.Scan(journal.Options{FS: d.cfg.FS, Dir: dir, DiskID: id, SegmentBytes: d.info.SegmentBytes,
		Arena: d.logs.Arena(d.cfg.FS, d.dir, func() {})}, func(f journal.Frame) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		frames.visit(f)
		return d.logs.Visit(f)
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		d.broken = true
		d.journalFinding(dir, err)
		return nil
	}
	for _, name := range d.sum.BadCopies {
		if err := d.headerCopy(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	if d.sum.Stray > 0 {
		d.note(dir, "journal", fmt.Sprintf("LSN %d", d.sum.End), "%s after the end of the log: the remains of "+
			"unacknowledged writes after a power cut", count(d.sum.Stray, "frame"))
	}
	d.missingReplicas(dir, replicas)
	return nil
}

func (d *diskCheck) journalFinding(dir string, err error) {
	var damage *journal.DamageError
	var mismatch *journal.MismatchError
	switch {
	case errors.As(err, &damage):
		d.find(filepath.Join(dir, damage.File), "journal", fmt.Sprintf("offset %d (LSN %d)", damage.Offset, uint64(damage.LSN)),
			"%s, but the log was synced up to LSN %d: acknowledged records are lost or corrupt, so no replica "+
				"in this directory may be served", damage.Reason, uint64(damage.SyncedEnd))
	case errors.As(err, &mismatch):
		d.findWith(noAdvice, filepath.Join(dir, mismatch.File), "journal", mismatch.What, "is %s, expected %s: %s", mismatch.Found, mismatch.Expected, mismatch.Fix)
	default:
		d.find(dir, "journal", "", "%v", err)
	}
}

// missingReplicas reports replicas that have frames in the journal but no directory.
func (d *diskCheck) missingReplicas(dir string, replicas []diskdir.ID) {
	var lost []diskdir.ID
	for key := range d.logs {
		if !slices.Contains(replicas, key.Replica) {
			lost = append(lost, key.Replica)
		}
	}
	slices.Sort(lost)
	for _, id := range lost {
		d.find(filepath.Join(d.dir, "replicas", id.String()), "replica", "",
			"the journal in %s has frames of this replica, but its directory is missing", dir)
	}
}
