package journal

import (
	"errors"
	"fmt"

	"github.com/remora-storage/remora/disk"
)

// cleanUpNoSpace returns err. If err is ErrNoSpace, it first tries to zero the partial write after
// the end of the log, and returns that attempt's error if the journal has failed or was closed.
func (j *Journal) cleanUpNoSpace(err error) error {
	if !errors.Is(err, ErrNoSpace) {
		return err
	}
	j.maint.Lock()
	defer j.maint.Unlock()
	if verr := j.zeroTorn(); verr != nil && !errors.Is(verr, ErrNoSpace) {
		return verr
	}
	return err
}

// zeroTorn durably zeroes the remains of frames that were rejected with ENOSPC. Some of these
// frames may be valid: the first frames of a batch, or a frame whose unwritten part happens to
// match the file. The caller was told that they are not in the log, and reuses their record
// sequence numbers. Nothing may be appended until they are erased, or a power cut could lose the
// new frame and keep the rejected ones. j.maint must be held.
func (j *Journal) zeroTorn() error {
	j.mu.Lock()
	err, s, from, to := j.usable(), j.cur, j.end, j.torn
	j.mu.Unlock()
	if err != nil || to == 0 {
		return err
	}
	// No concurrent write is possible, because ensureSpace blocks appends while j.torn is set.
	err = zeroRange(s.file, int64(from-s.base), int64(to-s.base))
	if disk.IsNoSpace(err) {
		return fmt.Errorf("%w: erase the torn tail of %s: %w", ErrNoSpace, s.name, err)
	}
	if err == nil {
		err = s.file.SyncData()
	}
	if err != nil {
		return j.fail("void", s.name, err)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.torn = 0
	return nil
}
