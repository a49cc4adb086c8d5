package host

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/remora-storage/remora/cachefs/diskdir"
)

// errorLog logs an error only when it differs from the previous error for the same subject, so that
// the reconcile loop does not repeat itself.
type errorLog struct {
	cfg *Config

	mu   sync.Mutex
	last map[string]string // text of the latest error, by subject; empty after a success
}

// report logs err if it differs from the previous result for the volume. A nil err after a failure
// is logged as a recovery.
func (l *errorLog) report(volume string, err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	l.mu.Lock()
	before := l.last[volume]
	l.last[volume] = text
	l.mu.Unlock()
	switch {
	case text == before:
	case text == "":
		l.cfg.Logger.Info("replica recovered", "volume", volume)
	default:
		l.cfg.Logger.Error("cannot serve a replica that is assigned to this node", "volume", volume,
			"err", l.cfg.Advise(err))
	}
}

// reportInUse logs that another process has locked a disk directory, once for each such process.
func (l *errorLog) reportInUse(disk string, err error) {
	text := ""
	if errors.Is(err, diskdir.ErrInUse) {
		text = err.Error()
	}
	l.mu.Lock()
	before := l.last["in use "+disk]
	l.last["in use "+disk] = text
	l.mu.Unlock()
	if text != before && text != "" {
		l.cfg.Logger.Info("disk directory is in use by another process; skipping it until that process exits", "disk", disk, "err", err)
	}
}

// forget drops the state of subjects that no longer exist.
func (l *errorLog) forget(subjects []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, subject := range subjects {
		delete(l.last, subject)
	}
}

// failing reports whether the latest attempt for any subject has failed.
func (l *errorLog) failing() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return cmp.Or(slices.Collect(maps.Values(l.last))...) != ""
}
