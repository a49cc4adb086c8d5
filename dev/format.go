package dev

import (
	"strconv"
	"sync"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// FormatVariable is the environment variable that gives a sidecar or keeper the path of the format file.
const FormatVariable = "REMORA_FORMAT_FILE"

// formatFile stands in for status.format of all volumes. It holds the newest format that every sidecar
// and keeper reads, which changes when an upgrade switches one of them to a binary of another release.
type formatFile struct {
	path string

	mu    sync.Mutex
	older map[string]bool // titles of the pods and keepers that cannot read paged manifests
}

func newFormatFile(path string) (*formatFile, error) {
	f := &formatFile{path: path, older: map[string]bool{}}
	return f, f.write()
}

// variable returns the entry for the environment of a sidecar or keeper.
func (f *formatFile) variable() string { return FormatVariable + "=" + f.path }

// set records whether the binary of a pod or keeper reads paged manifests.
func (f *formatFile) set(title string, readsPaged bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.older[title] = true; readsPaged {
		delete(f.older, title)
	}
	return f.write()
}

func (f *formatFile) write() error {
	format := v1alpha1.FormatPaged
	if len(f.older) > 0 {
		format--
	}
	return writeFile(f.path, []byte(strconv.Itoa(format)))
}
