package journal

import (
	"errors"
	"fmt"
)

// refused is err, after what it has left behind the end of the log is gone, where the disk has space for that.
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

// void writes zeros over what is left of frames that found no space, durably. Some of them may be whole: all of a batch but the last, or one whose
// rest is what the file had there. The owner was told that they are not in the log, and gives the names of their records to others. So nothing
// is appended before they are gone: the next frame may be lost with the power, and they with it would not be. j.maint is held.
func (j *Journal) zeroTorn() error {
	j.mu.Lock()
	err, s, from, to := j.usable(), j.cur, j.end, j.torn
	j.mu.Unlock()
	if err != nil || to == 0 {
		return err
	}
	err = zeroRange(s.file, int64(from-s.base), int64(to-s.base)) // nobody else writes there meanwhile: room
	if isNoSpace(err) {
		return fmt.Errorf("%w: void the end of %s: %w", ErrNoSpace, s.name, err)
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
