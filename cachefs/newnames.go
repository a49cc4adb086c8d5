package cachefs

import (
	"hash/maphash"

	"github.com/remora-storage/remora/cachefs/meta"
)

const (
	newNamesBits   = 1 << 21
	newNamesHashes = 3
	// maxNewNames is the number of names at which about one lookup in sixty is a false positive.
	maxNewNames = 200_000
)

// newNames is a Bloom filter of all names in the directories that this process created recently.
// The kernel looks up each name before it creates it, and the filter saves that search of the store.
// Changing it requires FS.mu and FS.changeMu. The zero value covers no directory.
type newNames struct {
	from  meta.Ino // directories from this inode number up are covered
	seed  maphash.Seed
	bits  *[newNamesBits / 64]uint64 // nil until the first name is added
	count int
}

// restart empties the filter. It then covers the directories that are created from inode next on.
// If the volume has never had a file, it also covers the root.
func (f *newNames) restart(next meta.Ino) {
	if next == meta.Root+1 {
		next = meta.Root
	}
	*f = newNames{from: next, seed: maphash.MakeSeed()}
}

func (f *newNames) covers(dir meta.Ino) bool { return f.from != 0 && dir >= f.from }

// add records a name. next is the next unused inode number.
func (f *newNames) add(id nameID, next meta.Ino) {
	if !f.covers(id.parent) {
		return
	}
	if f.count++; f.count > maxNewNames {
		f.restart(next)
		return
	}
	if f.bits == nil {
		f.bits = new([newNamesBits / 64]uint64)
	}
	for _, bit := range f.positions(id) {
		f.bits[bit/64] |= 1 << (bit % 64)
	}
}

// excludes reports whether a name is certain not to exist.
func (f *newNames) excludes(id nameID) bool {
	if !f.covers(id.parent) {
		return false
	}
	for _, bit := range f.positions(id) {
		if f.bits == nil || f.bits[bit/64]&(1<<(bit%64)) == 0 {
			return true
		}
	}
	return false
}

func (f *newNames) positions(id nameID) (bits [newNamesHashes]uint64) {
	hash := maphash.Comparable(f.seed, id)
	for i := range bits {
		bits[i], hash = hash%newNamesBits, hash/newNamesBits
	}
	return bits
}
