package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
)

// ErrBadSector means that part of a file cannot be read, although its disk still works.
var ErrBadSector = errors.New("unreadable sector")

// probeFile is the name of the file that Probe writes.
const probeFile = "probe"

// Probe writes and syncs a small file in dir, to find out whether its disk works.
func Probe(on FS, dir string) error {
	path := filepath.Join(dir, probeFile)
	f, err := on.Create(path, Category)
	if err != nil {
		return err
	}
	defer func() { _ = on.Remove(path) }() // a concurrent probe may have removed it
	_, err = f.Write([]byte{0})
	return errors.Join(err, f.Sync(), f.Close())
}

// MarkBadSector wraps ErrBadSector around an I/O error of a read, if Probe succeeds in dir. It returns
// other errors unchanged. A disk that fails as a whole may return intact, so its files must not be
// treated as corrupt.
func MarkBadSector(on FS, dir string, err error) error {
	call, ok := errors.AsType[*fs.PathError](err)
	if !ok || call.Op != "read" || !errors.Is(call, syscall.EIO) || errors.Is(err, ErrBadSector) || Probe(on, dir) != nil {
		return err
	}
	return fmt.Errorf("%w: %w", ErrBadSector, err)
}
