package holder

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/remora-storage/remora/internal/block"
)

// diskResponse is the response to the "disk" operation.
type diskResponse struct {
	Failure *block.Error `json:"failure,omitempty"`
}

// Disk requests an operation on the disk of a block volume from the holder at path. This process
// must be serving the volume. Disk is safe for concurrent use. It returns a *block.Error or an
// error of Call.
func (c *Client) Disk(ctx context.Context, path string, r block.Request) error {
	var a diskResponse
	req := request{Op: "disk", Volume: c.volume, Session: strconv.FormatUint(c.SessionID, 16), Disk: r}
	if err := Call(ctx, path, req, &a); err != nil || a.Failure == nil {
		return err
	}
	return a.Failure
}

// DiskUsage asks the holder at path how full the file system of a block volume is. A holder that
// predates this request returns a *RefusedError.
func (c *Client) DiskUsage(ctx context.Context, path string) (usage block.Usage, err error) {
	req := request{Op: "usage", Volume: c.volume, Session: strconv.FormatUint(c.SessionID, 16)}
	err = Call(ctx, path, req, &usage)
	return usage, err
}

func (s *Server) doUsage(ctx context.Context, c *conn, r request) error {
	disk, err := s.diskFor(r)
	if err != nil {
		return err
	}
	usage, err := disk.Usage(ctx)
	if ctx.Err() != nil {
		return c.Close() // without a response, the sidecar asks the next holder
	} else if err != nil {
		return err
	}
	b, err := line(usage)
	if err == nil {
		_, err = c.Write(b)
	}
	return err
}

func (s *Server) diskFor(r request) (*block.Disk, error) {
	s.mu.Lock()
	v := s.mounts[r.Volume]
	s.mu.Unlock()
	if v == nil {
		return nil, Reject(CodeUnknownVolume, "unknown volume %q", r.Volume)
	}
	return v.mount.diskOf(r.Session)
}

func (s *Server) doDisk(ctx context.Context, c *conn, r request) error {
	disk, err := s.diskFor(r)
	if err != nil {
		return err
	}
	requested := r.Disk.Size
	if s.cfg.DiskSize != nil && !disk.Raw() { // no tool reads a raw disk, and its sidecar sets the size
		r.Disk.Size = s.cfg.DiskSize(r.Volume)
	}
	// A sidecar cannot distinguish pod termination from its own upgrade, so the holder decides
	// whether to unmount.
	exiting := r.Disk.Op == block.Unmount
	if exiting && (s.cfg.Ending == nil || !s.cfg.Ending(ctx)) {
		r.Disk.Op = block.Sync
	}
	failure := block.AsError(disk.Do(ctx, r.Disk))
	if exiting && failure == nil && disk.Raw() && s.cfg.AwaitGuests != nil && s.cfg.AwaitGuests(ctx, r.Volume) {
		failure = block.AsError(disk.Do(ctx, r.Disk))
	}
	if ctx.Err() != nil {
		return c.Close() // without a response, the sidecar retries with the next holder
	}
	if failure != nil && failure.Reason != block.Busy && s.cfg.DiskFailed != nil {
		s.cfg.DiskFailed(r.Volume, failure)
	}
	b, err := line(diskResponse{unlessSmaller(failure, r.Disk, requested)})
	if err == nil {
		_, _ = c.Write(b) // the sidecar may have died meanwhile
	}
	return err
}

// unlessSmaller returns the result of a request, unless it has mounted the disk at less than the
// requested size. The sidecar of a remote mount gets its size from another node, which may receive
// an expansion earlier than this one.
func unlessSmaller(result *block.Error, done block.Request, requested int64) *block.Error {
	if done.Op != block.Mount || done.Size >= requested || result != nil && result.Reason != block.NoDirtyLimit {
		return result
	}
	return &block.Error{Reason: block.NotGrown, Message: fmt.Sprintf(
		"the node has not received the volume's new size yet: it allows %d of %d bytes", done.Size, requested)}
}

// diskOf returns the disk if session identifies the current FUSE connection. For an orphan mount,
// the session ID is not known yet and is not checked.
func (m *Mount) diskOf(session string) (*block.Disk, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.opts.Block:
		return nil, Reject(CodeInvalid, "the volume was mounted in mode filesystem; fix: restart the pod")
	case m.disk == nil || m.lost || !m.orphan && (m.state != Ready || session != strconv.FormatUint(m.session, 16)):
		return nil, Reject(CodeStaleSession, "the FUSE connection with that session ID is no longer active")
	}
	return m.disk, nil
}

// Block reports whether the mount is for a block volume.
func (m *Mount) Block() bool { return m.opts.Block }

// point returns the path of the FUSE mount.
func (m *Mount) point() string {
	if m.opts.Block {
		return block.BackingDir(m.target)
	}
	return m.target
}

// openDisk sets up the disk of a block volume. It must run after FUSE is mounted, because Adopt and
// Sweep locate the other mounts through the FUSE mount. m.mu must be held.
func (m *Mount) openDisk() (err error) {
	if m.raw {
		return m.openRaw()
	} else if m.opts.Block {
		m.disk, err = block.Open(m.target, m.opts.Volume, m.opts.Log)
	}
	return err
}

// adoptDisk takes over the disk at the target. m.mu must be held.
func (m *Mount) adoptDisk() {
	if m.raw {
		m.disk = block.AdoptRaw(m.target, m.opts.Volume, m.opts.Log)
	} else {
		m.disk = block.Adopt(m.target, m.opts.Volume, m.opts.Log)
	}
}

func (m *Mount) makePoint() error {
	if err := os.Mkdir(m.point(), 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return refuseSymlink(m.point())
}

// unmountDisk writes back the disk's file system and unmounts it. It returns ErrBusy if the file
// system is still in use.
func (m *Mount) unmountDisk(ctx context.Context) error {
	m.mu.Lock()
	disk, lost := m.disk, m.lost
	m.mu.Unlock()
	if disk == nil || lost {
		return nil
	}
	err := disk.Do(ctx, block.Request{Op: block.Unmount})
	if block.Is(err, block.Busy) {
		return fmt.Errorf("%w: %w", ErrBusy, err)
	}
	return err
}

// DrainDisk calls block.Disk.Drain. It returns nil if the mount is not a block volume.
func (m *Mount) DrainDisk(served bool, limit time.Duration) error {
	m.mu.Lock()
	disk := m.disk
	m.mu.Unlock()
	if disk == nil {
		return nil
	}
	return disk.Drain(served, limit)
}

// UntilStalled is block.UntilStalled for the disk of a block volume.
func (m *Mount) UntilStalled(ctx context.Context, limit time.Duration) (context.Context, func()) {
	return block.UntilStalled(ctx, m.target, limit)
}
