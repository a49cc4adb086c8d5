package transfer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/sidecar/status"
)

var (
	// ErrTooSmall means that the source does not fit. Nothing was written.
	ErrTooSmall = errors.New("the target is too small")
	// ErrNotEmpty means that the target has files that this copy did not write. Nothing was written.
	ErrNotEmpty = errors.New("the target already contains other files")
	// ErrDiffers means that the target is not a complete copy of the source.
	ErrDiffers = errors.New("the target differs from the source")
)

// ExitStatus returns the exit status for an error of Copy or Compare.
func ExitStatus(err error) int {
	switch {
	case errors.Is(err, ErrTooSmall), errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return ExitTooSmall
	case errors.Is(err, ErrNotEmpty):
		return ExitNotEmpty
	case errors.Is(err, ErrDiffers):
		return ExitDiffers
	}
	return 1
}

// Transfer is one copy or comparison. Only Progress may be called concurrently.
type Transfer struct {
	Source, Target string // two directories, or two devices
	// ID identifies a copy across its attempts. Only a copy with the same ID continues a partial one.
	ID string

	files, bytes counter
	buffers      [2][]byte // for the source and the target
}

type counter struct{ done, total atomic.Int64 }

// Progress describes how much has been copied or compared.
func (t *Transfer) Progress() string {
	total := t.bytes.total.Load()
	text := status.FormatBytes(uint64(min(t.bytes.done.Load(), total))) + " of " + status.FormatBytes(uint64(total))
	if files := t.files.total.Load(); files > 0 {
		text += fmt.Sprintf(", %d of %d files", t.files.done.Load(), files)
	}
	return text
}

// Copy makes the target equal to the source, and durable.
func (t *Transfer) Copy(ctx context.Context) error {
	return t.run(ctx, t.copyTree, t.copyDevice)
}

// Compare reads both volumes completely, and returns ErrDiffers for the first difference.
func (t *Transfer) Compare(ctx context.Context) error {
	return t.run(ctx, t.compareTree, t.compareDevice)
}

func (t *Transfer) run(ctx context.Context, tree, device func(context.Context) error) error {
	t.buffers = [2][]byte{make([]byte, chunkSize), make([]byte, chunkSize)}
	info, err := os.Stat(t.Source)
	switch {
	case err != nil:
		return err
	case !info.IsDir():
		return device(ctx)
	}
	if err := t.measure(ctx); err != nil {
		return err
	}
	return tree(ctx)
}

func differs(path, format string, args ...any) error {
	return fmt.Errorf("%w: %q %s", ErrDiffers, path, fmt.Sprintf(format, args...))
}
