package cachefs

import (
	"slices"
	"sync"
)

// deliveredResponses collects the IDs of the FUSE requests whose responses have reached the kernel
// since the last record. The next record lists them, so that replicas can drop the saved responses.
type deliveredResponses struct {
	mu      sync.Mutex
	uniques []uint64
}

func (d *deliveredResponses) add(uniques ...uint64) {
	d.mu.Lock()
	d.uniques = append(d.uniques, uniques...)
	d.mu.Unlock()
}

// take returns the collected IDs and starts a new list.
func (d *deliveredResponses) take() []uint64 {
	d.mu.Lock()
	uniques := d.uniques
	d.uniques = nil
	d.mu.Unlock()
	return uniques
}

// remove undoes add.
func (d *deliveredResponses) remove(uniques []uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.uniques = slices.DeleteFunc(d.uniques, func(u uint64) bool { return slices.Contains(uniques, u) })
}
