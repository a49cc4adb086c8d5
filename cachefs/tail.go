package cachefs

import (
	"sync"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// tails is about the page that a file ends in. What a program stores behind the end, through a map, is not the file's; but the kernel keeps it in
// its page, and has it appear when the file becomes longer. So that page must go before the file grows.
type tailPages struct {
	inKernel       inodeSet // the kernel may have the page that the file ends in; of files below earlier: it has not
	inheritedBelow meta.Ino // of files below, an earlier process may have told the kernel anything

	numExtended atomic.Int32 // files in cut
	mu          sync.Mutex
	// cut are files that a truncate has made longer: the kernel writes the page back by itself then, with what was behind the old end.
	extended map[meta.Ino]span
}

// given notes that the kernel has what is in [off, off+n) of a file of that size.
func (t *tailPages) noteRead(ino meta.Ino, size, off, n uint64) {
	if t.numExtended.Load() > 0 {
		t.forget(ino, off, n)
	}
	if size%record.BlockSize != 0 && off+n >= size {
		t.inKernel.set(ino, ino >= t.inheritedBelow)
	}
}

func (t *tailPages) known(ino meta.Ino) bool { return t.inKernel.has(ino) == (ino >= t.inheritedBelow) }

// take tells whether the kernel may have the page that the file ends in, which it is about to drop.
func (t *tailPages) take(ino meta.Ino) bool { return t.inKernel.set(ino, ino < t.inheritedBelow) }

// gone notes that there is no such file any more.
func (t *tailPages) gone(ino meta.Ino) { t.inKernel.set(ino, false) }

// grown notes that a truncate has made a file longer.
func (t *tailPages) grown(ino meta.Ino, from, to uint64) {
	if from%record.BlockSize == 0 || to <= from || !t.take(ino) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.extended) >= maxTrackedFiles {
		clear(t.extended)
	}
	t.extended[ino] = span{from, min(to, from-from%record.BlockSize+record.BlockSize)}
	t.numExtended.Store(int32(len(t.extended)))
}

// forget is called when the kernel reads or writes a page: it has none from before the truncate then.
func (t *tailPages) forget(ino meta.Ino, off, n uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s, ok := t.extended[ino]; ok && off < s.to && off+n > s.from-s.from%record.BlockSize {
		delete(t.extended, ino)
		t.numExtended.Store(int32(len(t.extended)))
	}
}

// clean takes out of what the kernel writes back what was behind the end of the file.
func (t *tailPages) clean(ino meta.Ino, off uint64, data []byte) {
	if t.numExtended.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.extended[ino]
	if from, to := max(s.from, off), min(s.to, off+uint64(len(data))); from < to {
		clear(data[from-off : to-off])
	}
}

// Tail returns the page of a file that the kernel must drop before something is written at off, or the file reaches to there: from and to are
// equal if none. Whoever asks for it tells the kernel next, since it is not named a second time.
func (fs *FS) Tail(ino meta.Ino, off uint64) (from, to uint64) {
	if !fs.tailPages.known(ino) {
		return 0, 0
	}
	fs.mu.RLock()
	in, err := fs.view.inode(ino)
	fs.mu.RUnlock()
	if err != nil || in.Size%record.BlockSize == 0 || off <= in.Size || !fs.tailPages.take(ino) {
		return 0, 0
	}
	from = in.Size - in.Size%record.BlockSize
	return from, from + record.BlockSize
}
