package holder

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/block"
)

// ErrNotMounted is returned by Adopt if the target has no Remora mount.
var ErrNotMounted = errors.New("no Remora mount at this path")

// Adopt takes over a mount that a previous holder created at target, and detects whether it is a
// block volume. The FUSE descriptor arrives later, when the serving sidecar offers it. If a sidecar
// attaches instead, the volume is remounted.
func Adopt(target string, o MountOptions) (*Mount, error) {
	m, err := newMount(target, o)
	if err != nil {
		return nil, err
	}
	if _, m.opts.Block, err = topmost(block.BackingDir(m.target)); err != nil {
		return nil, err
	}
	entry, mounted, err := topmost(m.point())
	if err != nil {
		return nil, err
	}
	if !mounted || !entry.isRemora() {
		return nil, fmt.Errorf("adopt %s: %w", m.target, ErrNotMounted)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.connection, m.orphan = entry.connection, true
	m.abort, _ = openAbort(entry.connection)
	if m.opts.Block {
		m.raw = block.IsRaw(m.target)
		m.adoptDisk()
	}
	return m, nil
}

// Release closes the holder's descriptors but leaves the mount in place. A sidecar that is serving
// the mount continues, and the next holder can adopt it.
func (m *Mount) Release() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.endStub()
	if m.abort != nil {
		m.abort.Close()
		m.abort = nil
	}
	if m.fd >= 0 {
		unix.Close(m.fd)
	}
	m.namespace.Close()
	if m.disk != nil {
		m.disk.Release()
	}
	m.dropRequests()
	m.fd, m.orphan = -1, false
}

// Orphan reports whether the mount was adopted and no sidecar has offered its descriptor yet.
func (m *Mount) Orphan() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.orphan
}

// acceptOffer takes ownership of the offered FUSE descriptor, or returns the reason for rejecting
// it.
func (m *Mount) acceptOffer(fd int, r request) error {
	session, err := strconv.ParseUint(r.Session, 16, 64)
	if err != nil || session == 0 {
		return Reject(CodeInvalid, "offer: session %q is not a number", r.Session)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.orphan {
		if m.fd >= 0 && m.session == session && m.state == Ready && !m.lost {
			unix.Close(fd) // the holder still has the descriptor; only the socket was lost
			return nil
		}
		return Reject(CodeStaleSession, "offer: the mount now has another FUSE connection")
	}
	if m.lost {
		return Reject(CodeStaleSession, "offer: the FUSE connection was aborted")
	}
	if len(r.Init) == 0 || len(r.Reply) == 0 {
		return Reject(CodeInvalid, "offer: init and reply must not be empty")
	}
	if err := checkConnection(fd, m.connection); err != nil {
		return err
	}
	m.fd, m.session, m.init, m.reply = fd, session, r.Init, r.Reply
	m.state, m.handed, m.orphan, m.syncs = Ready, true, false, r.Syncfs
	m.namespace = pinMountNamespace()
	return nil
}

// fuseDevice is the device number of /dev/fuse (Documentation/admin-guide/devices.txt).
var fuseDevice = unix.Mkdev(10, 229)

// checkConnection returns an error if fd does not belong to the given FUSE connection. Before Linux
// 6.18, the kernel does not expose a descriptor's connection, so only the device is checked. A
// sidecar that offers a wrong descriptor harms only itself, because the descriptor is only handed
// back to its successor.
func checkConnection(fd int, connection uint32) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return fmt.Errorf("offer: %w", err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFCHR || st.Rdev != fuseDevice {
		return Reject(CodeStaleSession, "offer: the descriptor does not refer to /dev/fuse")
	}
	info, err := os.ReadFile(fmt.Sprintf("/proc/self/fdinfo/%d", fd))
	if err != nil {
		return fmt.Errorf("offer: %w", err)
	}
	for line := range strings.SplitSeq(string(info), "\n") {
		number, ok := strings.CutPrefix(line, "fuse_connection:")
		if ok && strings.TrimSpace(number) != strconv.FormatUint(uint64(connection), 10) {
			return fmt.Errorf("offer: the descriptor belongs to FUSE connection %s, not %d",
				strings.TrimSpace(number), connection)
		}
	}
	return nil
}

// rights keeps the last two descriptors received on a connection with SCM_RIGHTS, and closes older
// ones.
type rights struct{ fds []int }

func (r *rights) put(fd int) {
	if len(r.fds) == 2 {
		unix.Close(r.fds[0])
		r.fds = r.fds[1:]
	}
	r.fds = append(r.fds, fd)
}

// take returns the most recent descriptor and transfers its ownership to the caller. It returns -1
// if there is none.
func (r *rights) take() int {
	n := len(r.fds)
	if n == 0 {
		return -1
	}
	fd := r.fds[n-1]
	r.fds = r.fds[:n-1]
	return fd
}

func (r *rights) close() {
	for fd := r.take(); fd >= 0; fd = r.take() {
		unix.Close(fd)
	}
}

// rightsReader reads from a unix socket and collects the descriptors that accompany the data.
type rightsReader struct {
	*net.UnixConn
	rights *rights
}

func (r *rightsReader) Read(b []byte) (int, error) {
	oob := make([]byte, unix.CmsgSpace(8*4))
	n, oobn, _, _, err := r.ReadMsgUnix(b, oob)
	if oobn > 0 {
		messages, _ := unix.ParseSocketControlMessage(oob[:oobn])
		for _, m := range messages {
			fds, _ := unix.ParseUnixRights(&m)
			for _, fd := range fds {
				unix.CloseOnExec(fd)
				r.rights.put(fd)
			}
		}
	}
	if err == nil && n == 0 {
		err = io.EOF
	}
	return max(n, 0), err
}
