package session

import (
	"syscall"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/telemetry"
)

// entriesAtOnce limits the entries per call of Entries, and thus how long the call blocks changes.
const entriesAtOnce = 128

// Entries implements telemetry.Tree. It returns nil after Stop.
func (s *Session) Entries(dir, after uint64) (entries []telemetry.Entry) {
	s.inFlight.RLock()
	defer s.inFlight.RUnlock()
	if s.stopping.Load() {
		return nil
	}
	fs := s.fileSystem(&cachefs.Caller{})
	if s.remote != nil { // a shared volume
		fs = s.remote.mapped.View(&cachefs.Caller{})
	}
	_ = fs.ReadDir(meta.Ino(dir), after, func(e meta.CookieEntry) bool { // the directory may have been removed
		entries = append(entries, telemetry.Entry{
			Name: e.Name, Inode: uint64(e.Ino), Cookie: e.Cookie, IsDir: e.Type == syscall.DT_DIR,
		})
		return len(entries) < entriesAtOnce
	})
	return entries
}

// found tells the metrics recorder to which directory requests for an inode are attributed.
func (w *worker) found(a *cachefs.Attr, dir uint64) {
	if a.Mode&syscall.S_IFMT == syscall.S_IFDIR {
		dir = uint64(a.Ino)
	}
	w.s.cfg.Trace.Found(uint64(a.Ino), dir)
}
