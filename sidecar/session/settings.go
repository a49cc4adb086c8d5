package session

// ConcurrentDirectIO reports whether the connection serves direct requests concurrently. A session
// that took over a connection keeps its mode, whatever Config.ConcurrentDirectIO requests.
func (s *Session) ConcurrentDirectIO() bool { return s.asyncDirect() }
