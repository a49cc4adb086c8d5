package session

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyASerialCallerIsPolledFor(t *testing.T) {
	request := func(op, thread uint32) []byte {
		in := make([]byte, inHeaderSize+40)
		binary.LittleEndian.PutUint32(in[4:], op)
		binary.LittleEndian.PutUint32(in[32:], thread)
		return in
	}
	for name, c := range map[string]struct {
		next           []byte
		queued, serial bool
	}{
		"the same thread":   {request(opGetattr, 7), true, true},
		"a forget":          {request(opForget, 0), true, true},
		"a read on its own": {request(opRead, 7), false, true},
		"queued reads":      {request(opRead, 7), true, false},
		"another thread":    {request(opGetattr, 8), false, false},
		"a sync":            {request(opFsync, 7), false, false},
		"a large write":     {append(request(opWrite, 7), make([]byte, largeRequest)...), false, false},
	} {
		var caller serialCaller
		for range serialAfter + 1 {
			require.False(t, caller.active(), name)
			caller.observe(request(opGetattr, 7), nil)
		}
		caller.observe(c.next, func() bool { return c.queued })
		require.Equal(t, c.serial, caller.active(), name)
	}
}

func TestPollingEndsWhenNoRequestArrives(t *testing.T) {
	s := &Session{cfg: Config{FD: -1}} // poll ignores a negative descriptor
	s.pool.serial.credit.Store(maxCredit)
	for range maxCredit / missCost {
		s.pollForRequest()
	}
	require.False(t, s.pool.serial.active())
}
