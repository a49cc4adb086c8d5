package remote

import (
	"errors"
	"time"
)

const (
	// silenceTimeout is how long pending requests wait without any frame before the connection is dropped.
	silenceTimeout = 3 * time.Second
	// maxSilenceTimeout is that time after repeated false alarms, for falseAlarmMemory.
	maxSilenceTimeout = 4 * silenceTimeout
	falseAlarmMemory  = time.Minute
)

var errSilent = errors.New("the owner has not responded")

// silenceLimit is a raised silenceTimeout, until it expires.
type silenceLimit struct {
	timeout time.Duration
	expires time.Time
}

func (l silenceLimit) now() time.Duration {
	if time.Now().Before(l.expires) {
		return l.timeout
	}
	return silenceTimeout
}

// silences doubles the timeout for an owner that was silent but then welcomes the client again. Such an owner is
// overloaded, and would only fall further behind if its clients kept reconnecting and repeating their requests.
type silences struct {
	address string // of the previous connection, if that ended with errSilent
	limit   silenceLimit
}

// ended records why a connection has ended.
func (s *silences) ended(l *link, why error) {
	if *s = (silences{}); errors.Is(why, errSilent) {
		s.address, s.limit = l.address, l.silence
	}
}

// at returns the limit for a new connection.
func (s *silences) at(address string) silenceLimit {
	if address != s.address {
		return silenceLimit{}
	}
	return silenceLimit{timeout: min(2*s.limit.now(), maxSilenceTimeout), expires: time.Now().Add(falseAlarmMemory)}
}
