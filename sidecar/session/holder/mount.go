package holder

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/block"
)

// State is the progress of a mount's FUSE INIT negotiation.
type State string

// These are the states of a mount.
const (
	Fresh        State = "Fresh"        // INIT has not been replied to
	Initialising State = "Initialising" // INIT and its reply are stored; the kernel may not have the reply
	Stubbed      State = "Stubbed"      // like Ready, but only the Stub of a raw disk has served the connection
	Ready        State = "Ready"        // the kernel has the reply, and later sidecars adopt it
)

// ErrBusy is returned by Unmount while an application has files open on the mount.
var ErrBusy = errors.New("the mount is busy")

// ErrClosed is returned by methods of a Mount after Close.
var ErrClosed = errors.New("the mount is closed")

// MountOptions are the options of one mount.
type MountOptions struct {
	Volume     string // shown as the source of the mount, unless its type is fuseblk
	AllowOther bool   // allow access by non-root users; the kernel always checks permissions
	MaxRead    uint32 // maximum size of a READ in bytes; zero means 1 MiB
	// ReadAhead is the kernel's readahead for sequential reads and page faults, in KiB. Zero means
	// 1024.
	ReadAhead uint32
	// Block mounts the file system on the volume's disk at the target. FUSE is then mounted next to
	// the target and is accessible only to root.
	Block bool
	// Raw, if set together with Block, publishes the disk itself. The target must then be a file.
	Raw Stub
	// ReadOnly makes the kernel fail all changes with EROFS.
	ReadOnly bool
	Log      *slog.Logger // may be nil
}

// Mount is a FUSE mount and its connection. It is safe for concurrent use.
type Mount struct {
	target string
	opts   MountOptions
	raw    bool

	mu         sync.Mutex
	fd         int      // descriptor of /dev/fuse; -1 after Close
	abort      *os.File // the connection's abort file; nil if fusectl is unavailable
	namespace  *os.File // kept open as long as fd; see pinMountNamespace
	pinned     *os.File // see pinTree; may be nil
	connection uint32
	syncs      bool // sync(2) and syncfs(2) reach the sidecar (syncfs.go)
	hidden     int  // number of entries in the directory underneath the mount
	session    uint64
	state      State
	handed     bool // a sidecar has received the descriptor, so INIT may have been read
	lost       bool // the kernel has ended the connection
	orphan     bool // adopted from a previous holder, and the descriptor is still missing
	init       []byte
	reply      []byte
	requests   int         // descriptor of the request file, or -1
	disk       *block.Disk // set only for a block volume; replaced with the connection
	stopStub   func()      // set while the Stub is running
}

// Open mounts a new FUSE connection at target, which must be an existing directory. Until a sidecar
// serves the connection, every access to target blocks. The mount is nodev but not nosuid, like
// other pod volumes, so root may place setuid files there.
func Open(target string, o MountOptions) (*Mount, error) {
	m, err := newMount(target, o)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m, m.mount()
}

// newMount returns a Mount with defaults applied, without mounting or accessing target.
func newMount(target string, o MountOptions) (*Mount, error) {
	// Resolve only the parent directory, because target may be an unserved mount that would hang.
	abs, err := filepath.Abs(target)
	if err != nil {
		return nil, err
	}
	parent, err := filepath.EvalSymlinks(filepath.Dir(abs))
	if err != nil {
		return nil, fmt.Errorf("mount %s: %w", target, err)
	}
	if o.MaxRead == 0 {
		o.MaxRead = 1 << 20
	}
	if o.ReadAhead == 0 {
		o.ReadAhead = 1024
	}
	return &Mount{target: filepath.Join(parent, filepath.Base(abs)), opts: o, raw: o.Raw != nil, fd: -1, requests: -1}, nil
}

// mount creates a new FUSE connection and mounts it. m.mu must be held.
func (m *Mount) mount() error {
	if _, mounted, err := topmost(m.target); err != nil || mounted {
		return errors.Join(err, fmt.Errorf("mount %s: something is already mounted there; fix: umount %[1]s", m.target))
	}
	if err := m.inspectTarget(); err != nil {
		return err
	}
	if err := m.makePoint(); err != nil {
		return err
	}
	fd, err := openFUSE()
	if err != nil {
		return err
	}
	if err := m.attachTree(fd); err != nil {
		unix.Close(fd)
		return fmt.Errorf("mount %s (requires root): %w", m.target, err)
	}
	m.fd, m.session, m.state, m.handed, m.lost, m.init, m.reply = fd, newSessionID(), Fresh, false, false, nil, nil
	m.orphan, m.namespace = false, pinMountNamespace()
	entry, mounted, err := topmost(m.point())
	if err != nil || !mounted {
		m.teardown()
		return errors.Join(err, fmt.Errorf("mount %s: the new mount is missing from /proc/self/mountinfo", m.target))
	}
	m.connection = entry.connection
	m.abort, _ = openAbort(entry.connection) // on failure, abortLocked falls back to MNT_FORCE
	if err := m.openDisk(); err != nil {
		return errors.Join(err, m.teardown())
	}
	return nil
}

// inspectTarget checks the directory that is about to be mounted over. m.mu must be held.
func (m *Mount) inspectTarget() error {
	if m.raw {
		return nil
	}
	if err := refuseSymlink(m.target); err != nil {
		return err
	}
	below, err := os.ReadDir(m.target)
	if err != nil {
		return fmt.Errorf("mount %s: %w", m.target, err)
	}
	m.hidden = len(below)
	return nil
}

// readAhead sets the kernel's readahead through /sys. INIT cannot raise it above the default of 128
// KiB, which keeps only one request in flight. If /sys is not writable, reads are merely slower.
// m.mu must be held.
func (m *Mount) readAhead() {
	file := filepath.Join("/sys/class/bdi", bdiName(m.connection), "read_ahead_kb")
	_ = os.WriteFile(file, []byte(fmt.Sprint(m.opts.ReadAhead)), 0)
}

func refuseSymlink(target string) error {
	var st unix.Stat_t // Lstat cannot hang: mount has checked that nothing is mounted here
	if err := unix.Lstat(target, &st); err != nil {
		return fmt.Errorf("mount %s: %w", target, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return fmt.Errorf("mount %s: the mount point must be a directory, not a file or symlink; fix: move it away", target)
	}
	return nil
}

func newSessionID() uint64 {
	var b [8]byte
	for {
		_, _ = rand.Read(b[:]) // never fails (crypto/rand)
		if id := binary.LittleEndian.Uint64(b[:]); id != 0 {
			return id
		}
	}
}

// Target returns the resolved path of the mount point.
func (m *Mount) Target() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.target
}

// Hidden returns the number of entries that the target directory had when it was mounted over. They
// were written while nothing was mounted and are now hidden by the mount.
func (m *Mount) Hidden() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.hidden
}

// SessionID returns the ID of the FUSE connection. It is random, never zero, and changes with each
// Remount.
func (m *Mount) SessionID() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.session
}

// Connection returns the number of the connection in /sys/fs/fuse/connections.
func (m *Mount) Connection() uint32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.connection
}

// State returns the progress of the mount's INIT negotiation.
func (m *Mount) State() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state
}

// Abort permanently ends the FUSE connection, so that all calls of applications fail with
// ECONNABORTED or ENOTCONN. The mount stays in place until the next sidecar attaches and gets a new
// one.
func (m *Mount) Abort() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lost = true
	return m.abortLocked()
}

func (m *Mount) abortLocked() error {
	if m.fd < 0 && !m.orphan {
		return nil // closed, or released to the next holder
	}
	if m.abort == nil || writeAbort(m.abort) != nil {
		if err := forceAbort(m.point(), m.connection); err != nil {
			return fmt.Errorf("abort %s: %w", m.target, err)
		}
	}
	if m.disk != nil {
		block.Shutdown(m.target)
	}
	return nil
}

// Unmount unmounts like umount(8), and returns ErrBusy while an application has files open. It ends
// the connection of a file system volume. A block volume is written back first, so its sidecar must
// be serving; if ctx ends that wait, the mount may be partially removed. The caller must still call
// Close.
func (m *Mount) Unmount(ctx context.Context) error {
	if m.opts.Block { // keep FUSE mounted until Close, so that Adopt and Sweep can find the disk
		return m.unmountDisk(ctx)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pinTree()
	switch err := unix.Unmount(m.target, unix.UMOUNT_NOFOLLOW); {
	case err == nil:
		return m.abortLocked()
	case errors.Is(err, unix.EINVAL): // nothing is mounted
		return nil
	case errors.Is(err, unix.EBUSY):
		return fmt.Errorf("unmount %s: %w", m.target, ErrBusy)
	default:
		return fmt.Errorf("unmount %s: %w", m.target, err)
	}
}

// Detach lazily unmounts the volume. Applications with open files keep working as long as the mount
// is served. A block volume stays mounted until Close, which must be able to find its file system
// to shut it down.
func (m *Mount) Detach() error {
	if m.opts.Block {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pinTree()
	return detach(m.target)
}

// pinTree keeps the file system alive until teardown has aborted its connection. Removing the last
// mount of type fuseblk would wait for a sidecar to reply to DESTROY, and no signal ends that wait.
// m.mu must be held.
func (m *Mount) pinTree() {
	if m.pinned != nil {
		return
	}
	fd, err := unix.OpenTree(unix.AT_FDCWD, m.target, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_SYMLINK_NOFOLLOW)
	if err == nil { // otherwise the unmount fails too
		m.pinned = os.NewFile(uintptr(fd), m.target)
	}
}

// Remount aborts and detaches the mount, and mounts again with a new connection and session ID.
func (m *Mount) Remount() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fd < 0 && !m.orphan {
		return fmt.Errorf("remount %s: %w", m.target, ErrClosed)
	} else if m.raw {
		return m.loseDevice()
	}
	if err := m.teardown(); err != nil {
		return err
	}
	return m.mount()
}

// Close aborts the connection, detaches the mount and closes the descriptor. It never waits for a
// sidecar and is idempotent.
func (m *Mount) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fd < 0 && !m.orphan {
		return nil
	}
	return m.teardown()
}

// teardown aborts the connection and releases its mounts and descriptors. m.mu must be held.
func (m *Mount) teardown() error {
	m.endStub()
	err := m.abortLocked()
	if !m.raw || m.disk == nil { // a raw disk finds its device through the FUSE mount, and removes that last
		err = errors.Join(err, detach(m.point()))
	}
	if m.abort != nil {
		m.abort.Close()
		m.abort = nil
	}
	m.orphan = false
	m.dropRequests()
	if m.fd >= 0 {
		unix.Close(m.fd) // closing the last descriptor also aborts the connection
		m.fd = -1
	}
	m.namespace.Close()
	m.pinned.Close()
	m.pinned = nil
	if m.disk != nil {
		err, m.disk = errors.Join(err, m.disk.Close()), nil
	}
	return err
}
