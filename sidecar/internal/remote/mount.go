package remote

import (
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

const (
	// resendTimeout is how long after a takeover the kernel is assumed to have resent its pending requests.
	resendTimeout = 2 * time.Second
	// maxMapped limits the files that a Mount remembers as mapped, which is only a hint.
	maxMapped = 4096
)

// Mount is the state of a sole client that concerns its own kernel. It is safe for concurrent use.
type Mount struct {
	client *Client
	do     func(*Request) (Reply, error)

	// creating is held for reading from the request for an O_TMPFILE file until the file is in unnamed.
	creating sync.RWMutex
	// writingBack is held for reading during a writeback, so that none from before KeepZero is executed after it.
	writingBack sync.RWMutex

	mu      sync.Mutex
	unnamed map[meta.Ino]bool // O_TMPFILE files that the kernel may not have received yet
	mapped  map[meta.Ino]bool // files that the kernel has written back
	lost    map[meta.Ino]bool // files of which it has failed to write back a page
	kept    map[meta.Ino]keptRange
}

// keptRange is the content that a change in progress gives to the bytes [from, to).
type keptRange struct {
	from, to uint64
	data     []byte // nil means zeros
}

// NewMount returns the Mount of a client with ClientConfig.Sole, or of a client that uses only a Disk
// or the methods for mapped pages.
func NewMount(client *Client) *Mount {
	return &Mount{client: client, do: client.Do, unnamed: map[meta.Ino]bool{}, mapped: map[meta.Ino]bool{},
		lost: map[meta.Ino]bool{}, kept: map[meta.Ino]keptRange{}}
}

// Client returns the mount's Client.
func (m *Mount) Client() *Client { return m.client }

// Intercept makes all Views and Disks send their requests through do, in the place of Client.Do. No request
// may be in flight.
func (m *Mount) Intercept(do func(*Request) (Reply, error)) { m.do = do }

// Close closes the Client.
func (m *Mount) Close() { m.client.Close() }

// AskKernel is like that of cachefs.FS.
func (m *Mount) AskKernel(known func(meta.Ino) bool) { m.askFrom(time.Now(), known) }

// TookOver is like that of cachefs.FS.
func (m *Mount) TookOver(known func(meta.Ino) bool) { m.askFrom(time.Now().Add(resendTimeout), known) }

func (m *Mount) askFrom(start time.Time, known func(meta.Ino) bool) {
	m.client.OnOrphans(func(inos []meta.Ino) []meta.Ino {
		if time.Now().Before(start) {
			return nil
		}
		m.creating.Lock()
		m.mu.Lock()
		inos = slices.DeleteFunc(inos, func(ino meta.Ino) bool { return m.unnamed[ino] })
		m.mu.Unlock()
		m.creating.Unlock()
		return slices.DeleteFunc(inos, known)
	})
}

// Forget is like that of cachefs.FS.
func (m *Mount) Forget(ino meta.Ino, _ uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.unnamed, ino)
}

// AnswerWritten is like that of cachefs.FS.
func (m *Mount) AnswerWritten(unique uint64) { m.client.Delivered(unique) }

// WasMapped is like that of cachefs.FS.
func (m *Mount) WasMapped(ino meta.Ino) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mapped[ino]
}

// MayBeMapped is like that of cachefs.FS. It errs on the safe side, which costs less than a request.
func (*Mount) MayBeMapped(meta.Ino) bool { return true }

// MappedWriteError is like that of cachefs.FS.
func (m *Mount) MappedWriteError(ino meta.Ino) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lost[ino] {
		return fmt.Errorf("inode %d lost data that was written through a memory mapping: %w", ino, syscall.EIO)
	}
	return nil
}

// KeepZero is like that of cachefs.FS.
func (m *Mount) KeepZero(ino meta.Ino, from, to uint64) (release func()) {
	m.writingBack.Lock()
	defer m.writingBack.Unlock()
	return m.keep(ino, keptRange{from: from, to: to})
}

// KeepWritten is like KeepZero for the data of a write, which must not change until release or the file's
// next call.
func (m *Mount) KeepWritten(ino meta.Ino, off uint64, data []byte) (release func()) {
	release = m.keep(ino, keptRange{off, off + uint64(len(data)), data})
	if m.WasMapped(ino) { // waits for the writebacks that have missed the data; other files have none
		m.writingBack.Lock()
		defer m.writingBack.Unlock()
	}
	return release
}

func (m *Mount) keep(ino meta.Ino, r keptRange) (release func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kept[ino] = r
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.kept, ino)
	}
}

func (m *Mount) keepsZero(ino meta.Ino) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	r, keeps := m.kept[ino]
	return keeps && r.data == nil
}

// BeginWriteback applies KeepZero and KeepWritten to data that the kernel writes back at off. The caller
// must call end once the write has its reply.
func (m *Mount) BeginWriteback(ino meta.Ino, off uint64, data []byte) (end func()) {
	m.writingBack.RLock()
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.mapped) >= maxMapped {
		clear(m.mapped)
	}
	m.mapped[ino] = true
	kept := m.kept[ino]
	if from, to := max(kept.from, off), min(kept.to, off+uint64(len(data))); from < to && kept.data == nil {
		clear(data[from-off : to-off])
	} else if from < to {
		copy(data[from-off:to-off], kept.data[from-kept.from:])
	}
	return m.writingBack.RUnlock
}

func (m *Mount) mark(set map[meta.Ino]bool, ino meta.Ino) {
	m.mu.Lock()
	defer m.mu.Unlock()
	set[ino] = true
}

// View returns the volume for one goroutine. Its calls are traced as part of whichever request caller
// describes at the time.
func (m *Mount) View(caller *cachefs.Caller) View { return View{m, caller} }
