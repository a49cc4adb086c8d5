package store

import (
	"fmt"
	"log/slog"
)

// pebbleLogger logs Pebble's errors and discards its informational messages.
type pebbleLogger struct {
	l    *slog.Logger
	disk *manifestFailStop
}

func (q pebbleLogger) Infof(string, ...any) {}
func (q pebbleLogger) Errorf(format string, args ...any) {
	q.l.Error("metadata store error", "err", fmt.Sprintf(format, args...))
}

// Fatalf returns normally if a disk error has failed a manifest update, because manifestFailStop
// then blocks all further writes. It panics while the store is being opened, because Pebble's Open
// would retry a flush forever. It also panics for any other cause, which is a bug after which
// Pebble's behavior is undefined.
func (q pebbleLogger) Fatalf(format string, args ...any) {
	open, err := q.disk.failure()
	if err != nil && open {
		q.Errorf(format, args...)
		return
	}
	if err != nil {
		q.l.Error("exiting: a disk error prevents opening the replica's metadata; check the disk; "+
			"the next start recovers from the existing files and no acknowledged write is lost", "err", err)
	}
	panic(fmt.Sprintf("metadata store: "+format, args...))
}
