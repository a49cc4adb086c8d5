package session

import (
	"time"
)

// Workers returns the total number of workers and the number of parked ones.
func (s *Session) Workers() (size, parked int) {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	return len(s.pool.all), len(s.pool.parked)
}

// KeepSpaceReport keeps a report of ample space from expiring, however slowly the test runs.
func (s *Session) KeepSpaceReport() {
	s.space.mu.Lock()
	defer s.space.mu.Unlock()
	s.space.ampleAt = s.space.ampleAt.Add(time.Hour)
}
