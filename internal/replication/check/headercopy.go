package check

import (
	"errors"
	"fmt"
)

// headerBytes is the size of the header at each end of a journal segment (journal/FORMAT.md).
const headerBytes = 4096

// headerCopy reports the invalid copy at the end of a segment whose header is valid.
//
// A power cut can keep the header and lose all or part of the copy, and the journal then continues
// without it. What remains differs from the header in its sequence number or checksum, so in several
// bytes. A difference of one byte is corruption.
func (d *diskCheck) headerCopy(path string) error {
	f, err := d.cfg.FS.Open(path)
	if err != nil {
		return err
	}
	offset := d.info.SegmentBytes - headerBytes
	header, second := make([]byte, headerBytes), make([]byte, headerBytes)
	_, errHeader := f.ReadAt(header, 0)
	_, errCopy := f.ReadAt(second, offset)
	if err := errors.Join(errHeader, errCopy, f.Close()); err != nil {
		return fmt.Errorf("read the headers of %s: %w", path, err)
	}
	different := 0
	for i := range header {
		if header[i] != second[i] {
			different++
		}
	}
	where := fmt.Sprintf("offset %d", offset)
	if different > 1 {
		d.note(path, "journal", where, "the copy of the segment's header is incomplete, as after a power cut: the header is used")
		return nil
	}
	d.findWith(adviceHeaderCopy, path, "journal", where, "the copy of the segment's header is corrupt: the header is valid and is used")
	return nil
}
