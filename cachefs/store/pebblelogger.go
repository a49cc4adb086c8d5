package store

import (
	"fmt"
	"log/slog"
)

// quiet passes Pebble's errors on and drops its chatter.
type pebbleLogger struct {
	l    *slog.Logger
	disk *manifestFailStop
}

func (q pebbleLogger) Infof(string, ...any) {}
func (q pebbleLogger) Errorf(format string, args ...any) {
	q.l.Error("metadata store error", "err", fmt.Sprintf(format, args...))
}

// Fatalf returns where the disk has failed Pebble: lastStop sees to it that nothing is written from then on. It ends the process while the
// store is being opened, because Pebble's Open waits for a flush that it tries again for ever, and for anything else, which is a
// bug: nobody knows what Pebble would do next.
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
