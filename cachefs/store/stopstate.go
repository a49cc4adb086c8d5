package store

import (
	"log/slog"
	"sync"
)

// stopState holds the first fatal error of a store. Once it is set, all writes fail with that error.
type stopState struct {
	logger  *slog.Logger
	stopped chan struct{} // closed when failed is set

	failMu sync.Mutex
	failed error
}

// fail stops the store and returns its first fatal error, which all later writes also return.
func (s *stopState) fail(err error) error {
	s.failMu.Lock()
	defer s.failMu.Unlock()
	if s.failed == nil {
		s.failed = err
		close(s.stopped)
		s.logger.Error("replica stopped after an error; it accepts no writes until it is restarted", "err", err)
	}
	return s.failed
}

func (s *stopState) failure() error {
	s.failMu.Lock()
	defer s.failMu.Unlock()
	return s.failed
}
