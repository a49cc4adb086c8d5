package holder

import (
	"errors"
	"fmt"
	"net"
	"strconv"

	"golang.org/x/sys/unix"
)

// send passes the FUSE descriptor and the stored INIT exchange to a sidecar, remounting first if
// the current connection is unusable. The request file is sent only if the sidecar requested it,
// because older sidecars expect exactly one descriptor.
func (m *Mount) send(u *net.UnixConn, r request, directWrites bool) (remade bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fd < 0 && !m.orphan {
		return false, ErrClosed
	}
	if m.endStub(); m.orphan || m.lost || m.handed && m.state != Ready && m.state != Stubbed {
		if m.raw {
			return false, m.loseDevice()
		}
		if err := errors.Join(m.teardown(), m.mount()); err != nil {
			return true, err
		}
		remade = true
	}
	fds := []int{m.fd}
	requests := r.Requests && m.requests >= 0
	if requests {
		fds = append(fds, m.requests)
	}
	m.syncs = m.syncs && r.Syncfs // after one ENOSYS, the kernel never sends SYNCFS again
	b, err := line(response{Session: strconv.FormatUint(m.session, 16), State: m.state, Init: m.init, Reply: m.reply,
		Requests: requests, Syncfs: m.syncs, DirectWrites: directWrites})
	if err != nil {
		return remade, err
	}
	m.handed = true
	_, _, err = u.WriteMsgUnix(b, unix.UnixRights(fds...), nil)
	return remade, err
}

func (m *Mount) storeInit(init, reply []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.state == Ready || m.state == Stubbed {
		return Reject(CodeInvalid, "FUSE INIT has already been negotiated; use the stored reply")
	}
	if len(init) == 0 || len(reply) == 0 {
		return Reject(CodeInvalid, "init and reply must not be empty")
	}
	m.init, m.reply, m.state = init, reply, Initialising
	return nil
}

func (m *Mount) setReady() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.state == Fresh {
		return Reject(CodeInvalid, "store INIT and its reply before sending ready")
	}
	if m.state == Initialising && m.connection>>minorBits != 0 {
		if err := reconfigure(unix.AT_FDCWD, m.target, "rw"); err != nil { // see attachTree
			return fmt.Errorf("make %s writable: %w", m.target, err)
		}
	}
	m.state = Ready
	m.readAhead()
	return nil
}

func (m *Mount) setLost() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lost = true
}
