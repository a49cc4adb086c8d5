package session

// Workers are how many there are, and how many of them rest.
func (s *Session) Workers() (size, parked int) {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	return len(s.pool.all), len(s.pool.parked)
}
