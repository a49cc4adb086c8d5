package holder

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// keepRequests takes ownership of a sidecar's request file until the connection ends. It returns an
// error if fd is -1.
func (m *Mount) keepRequests(fd int) error {
	if fd < 0 {
		return Reject(CodeInvalid, "requests: no file descriptor was sent")
	}
	if err := checkMemory(fd); err != nil {
		unix.Close(fd)
		return fmt.Errorf("requests: %w", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fd < 0 {
		unix.Close(fd)
		return ErrClosed
	}
	m.dropRequests()
	m.requests = fd
	return nil
}

// dropRequests closes the request file, if there is one. m.mu must be held.
func (m *Mount) dropRequests() {
	if m.requests >= 0 {
		unix.Close(m.requests)
	}
	m.requests = -1
}

// checkMemory returns an error unless fd was created by memfd_create. Keeping any other file open
// could prevent a tenant's file system from being unmounted. All memfd files are on one internal
// file system, so comparing device numbers is sufficient.
func checkMemory(fd int) error {
	ours, err := unix.MemfdCreate("remora", unix.MFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("memfd_create: %w", err)
	}
	defer unix.Close(ours)
	var a, b unix.Stat_t
	if err := errors.Join(unix.Fstat(ours, &a), unix.Fstat(fd, &b)); err != nil {
		return err
	}
	if a.Dev != b.Dev || b.Mode&unix.S_IFMT != unix.S_IFREG {
		return errors.New("the descriptor was not created by memfd_create")
	}
	return nil
}
