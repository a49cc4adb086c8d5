package holder

import (
	"errors"
	"fmt"

	"github.com/remora-storage/remora/internal/block"
)

// A raw disk cannot be remounted, because containers keep its device for the life of their pod. If its connection
// ends, or has lost writes, the device fails for good.

// Stub negotiates a new FUSE connection, and serves one empty file on it until stop is called. It replies to every
// request that it has read before stop returns.
type Stub func(fd int) (init, reply []byte, stop func(), err error)

// Raw reports whether the mount is for a raw disk.
func (m *Mount) Raw() bool { return m.raw }

// DeviceLost reports whether the mount is for a raw disk that no sidecar can serve again.
func (m *Mount) DeviceLost() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.raw && m.lost
}

// IsDeviceLost reports whether Attach has failed because the device of a raw disk is lost.
func IsDeviceLost(err error) bool {
	refused, ok := errors.AsType[*RefusedError](err)
	return ok && refused.Code == CodeDeviceLost
}

// openRaw starts the stub and publishes the empty device. m.mu must be held.
func (m *Mount) openRaw() (err error) {
	if m.init, m.reply, m.stopStub, err = m.opts.Raw(m.fd); err != nil {
		return fmt.Errorf("serve the empty disk of %s: %w", m.target, err)
	}
	m.state = Stubbed
	m.disk, err = block.OpenRaw(m.target, m.opts.Volume, m.opts.Log)
	return err
}

// endStub stops the stub, if it is running. m.mu must be held.
func (m *Mount) endStub() {
	if m.stopStub != nil {
		m.stopStub()
		m.stopStub = nil
	}
}

// loseDevice takes the place of a remount. m.mu must be held.
func (m *Mount) loseDevice() error {
	m.lost = true
	return errors.Join(Reject(CodeDeviceLost, "the device of Volume %s is lost, and a running pod cannot get another; "+
		"fix: delete the pod", m.opts.Volume), m.abortLocked())
}
