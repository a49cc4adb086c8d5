package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/sidecar/status"
)

const chunkSize = 1 << 20

// seek returns the next offset of the kind SEEK_DATA or SEEK_HOLE, or size if there is none. Where
// the file system cannot find holes, the whole file is data.
func seek(f *os.File, offset, size int64, kind int) (int64, error) {
	next, err := f.Seek(offset, kind)
	unsupported := errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EOPNOTSUPP)
	switch {
	case errors.Is(err, unix.ENXIO) || unsupported && kind == unix.SEEK_HOLE:
		return size, nil
	case unsupported:
		return offset, nil
	}
	return min(next, size), err
}

// copyContent copies the data ranges of a file into an empty one, so that holes stay holes.
func (t *Transfer) copyContent(ctx context.Context, from, to *os.File, size int64) error {
	for offset := int64(0); offset < size; {
		start, err := seek(from, offset, size, unix.SEEK_DATA)
		if err != nil {
			return err
		}
		end, err := seek(from, start, size, unix.SEEK_HOLE)
		if err != nil {
			return err
		}
		for offset = start; offset < end; {
			chunk := t.buffers[0][:min(chunkSize, end-offset)]
			if err := readAt(ctx, from, chunk, offset); err != nil {
				return err
			}
			if _, err := to.WriteAt(chunk, offset); err != nil {
				return err
			}
			offset += int64(len(chunk))
			t.bytes.done.Add(int64(len(chunk)))
		}
	}
	return to.Truncate(size)
}

// sameContent compares two files of the given size. It skips only what is a hole in both.
func (t *Transfer) sameContent(ctx context.Context, source, target string, size int64) (bool, error) {
	from, to, err := openBoth(source, target, os.O_RDONLY)
	if err != nil {
		return false, err
	}
	defer from.Close()
	defer to.Close()
	for offset := int64(0); offset < size; offset += chunkSize {
		a, errA := seek(from, offset, size, unix.SEEK_DATA)
		b, errB := seek(to, offset, size, unix.SEEK_DATA)
		if offset = min(a, b); errA != nil || errB != nil || offset == size {
			return true, errors.Join(errA, errB)
		}
		want, have, err := t.readBoth(ctx, from, to, offset, size)
		if err != nil || !bytes.Equal(want, have) {
			return false, err
		}
	}
	return true, nil
}

func openBoth(source, target string, targetFlags int) (from, to *os.File, err error) {
	if from, err = os.Open(source); err != nil {
		return nil, nil, err
	}
	if to, err = os.OpenFile(target, targetFlags, 0o600); err != nil {
		return nil, nil, errors.Join(err, from.Close())
	}
	return from, to, nil
}

// readBoth reads the chunk at offset from both files, and counts it as done.
func (t *Transfer) readBoth(ctx context.Context, from, to *os.File, offset, size int64) (want, have []byte, err error) {
	n := min(chunkSize, size-offset)
	want, have = t.buffers[0][:n], t.buffers[1][:n]
	t.bytes.done.Add(n)
	return want, have, errors.Join(readAt(ctx, from, want, offset), readAt(ctx, to, have, offset))
}

func readAt(ctx context.Context, f *os.File, chunk []byte, offset int64) error {
	if _, err := f.ReadAt(chunk, offset); err != nil {
		return fmt.Errorf("read %q at offset %d: %w", f.Name(), offset, err)
	}
	return ctx.Err()
}

// copyDevice writes only the chunks that differ. A thin target therefore stays unallocated where the
// source has zeros, and a repeated copy writes only what is missing.
func (t *Transfer) copyDevice(ctx context.Context) error {
	return t.scanDevices(ctx, os.O_RDWR, func(to *os.File, want []byte, offset int64) error {
		_, err := to.WriteAt(want, offset)
		return err
	})
}

func (t *Transfer) compareDevice(ctx context.Context) error {
	return t.scanDevices(ctx, os.O_RDONLY, func(_ *os.File, want []byte, offset int64) error {
		return fmt.Errorf("%w in the %d bytes at offset %d", ErrDiffers, len(want), offset)
	})
}

// scanDevices calls different for each chunk of the source that the target does not have.
func (t *Transfer) scanDevices(ctx context.Context, flags int, different func(to *os.File, want []byte, offset int64) error) error {
	from, to, err := openBoth(t.Source, t.Target, flags)
	if err != nil {
		return err
	}
	defer from.Close()
	defer to.Close()
	size, errSize := from.Seek(0, io.SeekEnd)
	capacity, err := to.Seek(0, io.SeekEnd)
	if err = errors.Join(errSize, err); err != nil {
		return err
	} else if capacity < size {
		return fmt.Errorf("%w: the source device has %d bytes (%s), and the target has %d", ErrTooSmall,
			size, status.FormatBytes(uint64(size)), capacity)
	}
	t.bytes.total.Store(size)
	for offset := int64(0); offset < size; offset += chunkSize {
		want, have, err := t.readBoth(ctx, from, to, offset, size)
		if err == nil && !bytes.Equal(want, have) {
			err = different(to, want, offset)
		}
		if err != nil {
			return err
		}
	}
	if flags == os.O_RDONLY {
		return nil
	}
	return to.Sync()
}
