package authority

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// RequestedSize returns the size in bytes that the volume's latest pod requested. If that size was
// not recorded or cannot be read, RequestedSize returns the volume's size.
func (f Files) RequestedSize(v v1alpha1.Volume) int64 {
	b, readErr := os.ReadFile(f.requestedPath(v.Name))
	size, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	if errors.Join(readErr, err) != nil {
		return v.Size
	}
	return size
}

// SetRequestedSize records the size in bytes that a volume's pod requested.
func (f Files) SetRequestedSize(name string, size int64) error {
	path, text := f.requestedPath(name), strconv.FormatInt(size, 10)+"\n"
	if have, _ := os.ReadFile(path); string(have) == text {
		return nil
	}
	return os.WriteFile(path, []byte(text), 0o600)
}

func (f Files) requestedPath(name string) string {
	return filepath.Join(f.Dir, "."+name+".requested-size")
}
