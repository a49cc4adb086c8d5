package session

// Workers returns the total number of workers and the number of parked ones.
func (s *Session) Workers() (size, parked int) {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	return len(s.pool.all), len(s.pool.parked)
}
