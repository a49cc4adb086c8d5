package fsx

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/longtest"
)

// maxTwoNodes limits the size of the file that two nodes use.
const maxTwoNodes = 64 << 10

// twoNodes uses one file through two mounts of a shared volume, one call at a time. Every call must give the result
// of a single kernel, unless the other mount's use of the file justifies an error.
type twoNodes struct {
	r       *rand.Rand
	content []byte
	nodes   [2]*side
	counts  map[string]int
}

// side has the descriptors of one mount, which stay open across the other's changes.
type side struct {
	path         string
	lock, reader int
	view         []byte // a map of reader
	writer       int    // -1 while it is closed
	page         []byte // a map of writer, or nil

	readsToo    bool // writer has O_RDWR
	mappable    bool // and the other node had no mappable one
	mapped      bool // a store was saved
	overwritten bool // the other node has written since writer was opened
}

// useOnTwoNodes is a worker with the arguments FILE, the same file on another mount, SEED and OPS.
func useOnTwoNodes(args []string) error {
	debug.SetPanicOnFault(true)
	seed, errSeed := strconv.ParseUint(args[2], 10, 64)
	ops, errOps := strconv.Atoi(args[3])
	w, err := &twoNodes{r: rand.New(rand.NewPCG(seed, 9)), counts: map[string]int{}}, errors.Join(errSeed, errOps)
	for i := 0; i < len(w.nodes) && err == nil; i++ {
		w.nodes[i] = &side{path: args[i], writer: -1}
		err = w.nodes[i].openReader()
	}
	steps := []func(n, other *side) error{
		w.reopen, w.write, w.write, w.write, w.truncate, w.touch, w.store, w.read, w.read, w.read, w.load,
	}
	for op := 0; op < ops && err == nil; op++ {
		i := w.r.IntN(2)
		if err = steps[w.r.IntN(len(steps))](w.nodes[i], w.nodes[1-i]); err != nil {
			err = fmt.Errorf("operation %d on node %d: %w", op, i, err)
		}
	}
	fmt.Println(w.counts)
	return err
}

func (n *side) openReader() (err error) {
	if n.lock, err = unix.Open(n.path+".lock", unix.O_RDONLY|unix.O_CREAT, 0o644); err != nil {
		return err
	} else if n.reader, err = unix.Open(n.path, unix.O_RDONLY|unix.O_CREAT, 0o644); err != nil {
		return err
	}
	n.view, err = unix.Mmap(n.reader, 0, maxTwoNodes, unix.PROT_READ, unix.MAP_SHARED)
	return err
}

func (n *side) closeWriter() (err error) {
	if n.page != nil {
		err = unix.Munmap(n.page)
	}
	if n.writer >= 0 {
		err = errors.Join(err, unix.Close(n.writer))
	}
	*n = side{path: n.path, lock: n.lock, reader: n.reader, view: n.view, writer: -1}
	return err
}

func (w *twoNodes) reopen(n, other *side) (err error) {
	if err = n.closeWriter(); err != nil {
		return err
	}
	flags := []int{unix.O_RDWR, unix.O_RDWR, unix.O_WRONLY}[w.r.IntN(3)]
	if n.writer, err = unix.Open(n.path, flags, 0); err != nil || flags == unix.O_WRONLY {
		return err
	}
	n.readsToo, n.mappable = true, !other.mappable
	n.page, err = unix.Mmap(n.writer, 0, maxTwoNodes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return w.expect("mmap", err, !n.mappable, unix.ENODEV)
}

// expect checks that a call has failed with an errno if it must, and otherwise has succeeded.
func (w *twoNodes) expect(call string, err error, refused bool, errno unix.Errno) error {
	if refused && !errors.Is(err, errno) {
		return errors.Join(fmt.Errorf("%s must fail with %s", call, unix.ErrnoName(errno)), err)
	} else if refused {
		call, err = call+" refused", nil
	}
	if w.counts[call]++; err != nil {
		return fmt.Errorf("%s: %w", call, err)
	}
	return nil
}

func (w *twoNodes) data(n int) []byte { return bytes.Repeat([]byte{byte(1 + w.r.IntN(255))}, n) }

func (w *twoNodes) resize(size int) {
	w.content = append(w.content, make([]byte, max(size-len(w.content), 0))...)[:size]
}

// changed updates the model after a write or a truncation.
func (w *twoNodes) changed(call string, err error, other *side, apply func()) error {
	if err == nil {
		apply()
		other.overwritten = true
	}
	return w.expect(call, err, other.mapped, unix.EBUSY)
}

func (w *twoNodes) write(n, other *side) error {
	data := w.data(1 + w.r.IntN(6000))
	at, flags := w.r.IntN(maxTwoNodes-len(data)), 0
	if n.writer < 0 {
		return nil
	} else if w.r.IntN(2) == 0 && len(w.content)+len(data) <= maxTwoNodes {
		at, flags = len(w.content), unix.O_APPEND
	}
	if _, err := unix.FcntlInt(uintptr(n.writer), unix.F_SETFL, flags); err != nil {
		return err
	}
	written, err := unix.Pwrite(n.writer, data, int64(at))
	if err == nil && written != len(data) {
		return fmt.Errorf("wrote %d of %d bytes", written, len(data))
	}
	return w.changed("write", err, other, func() {
		w.resize(max(len(w.content), at+len(data)))
		copy(w.content[at:], data)
	})
}

func (w *twoNodes) truncate(n, other *side) error {
	if n.writer < 0 {
		return nil
	}
	size := w.r.IntN(maxTwoNodes)
	if w.r.IntN(4) == 0 { // the kernel then keeps its pages
		size = len(w.content)
	}
	return w.changed("truncate", unix.Ftruncate(n.writer, int64(size)), other, func() { w.resize(size) })
}

// touch changes only attributes. The reply has those of the other mount's writes, too.
func (w *twoNodes) touch(n, _ *side) error {
	if w.r.IntN(2) == 0 {
		return w.expect("chmod", unix.Fchmod(n.reader, 0o600|uint32(w.r.IntN(0o100))), false, 0)
	}
	return w.expect("utimes", unix.Futimes(n.reader, nil), false, 0)
}

func (w *twoNodes) store(n, other *side) error {
	var st unix.Stat_t
	if n.page == nil || len(w.content) == 0 {
		return nil
	} else if err := unix.Fstat(n.writer, &st); err != nil || int(st.Size) != len(w.content) {
		return errors.Join(fmt.Errorf("stale read: the size is %d, not %d", st.Size, len(w.content)), err)
	}
	at := w.r.IntN(len(w.content))
	data := w.data(min(1+w.r.IntN(100), len(w.content)-at))
	err, refusal := faulting(func() { copy(n.page[at:], data) }), unix.EIO // an overwritten map may raise SIGBUS
	if err == nil {
		err, refusal = unix.Msync(n.page, unix.MS_SYNC), unix.EBUSY
	} else if size, errSize := kernelSize(n.writer); errSize == nil {
		err = fmt.Errorf("SIGBUS at offset %d of %d bytes, of which the kernel knows %d: %w", at, st.Size, size, err)
	}
	if err == nil {
		copy(w.content[at:], data)
		n.mapped = true
	}
	if err = w.expect("store", err, n.overwritten, refusal); err != nil || !n.overwritten {
		return err
	}
	// A store that ends in SIGBUS may have changed an earlier page. Linux would report its failed writeback to the
	// next descriptor if this one had not.
	_ = unix.Msync(n.page, unix.MS_SYNC)
	_ = n.closeWriter() // reports the failed store again
	return w.reopen(n, other)
}

// kernelSize returns the size of a file without refreshing it. A map raises SIGBUS beyond this size.
func kernelSize(fd int) (int, error) {
	var st unix.Statx_t
	err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_SIZE, &st)
	return int(st.Size), err
}

// faulting returns EIO if use raises SIGBUS.
func faulting(use func()) (err error) {
	defer func() {
		if recover() != nil {
			err = unix.EIO
		}
	}()
	use()
	return nil
}

func (w *twoNodes) read(n, _ *side) error {
	fd, got := n.reader, make([]byte, maxTwoNodes)
	if n.readsToo && w.r.IntN(2) == 0 {
		fd = n.writer
	}
	size, err := unix.Pread(fd, got, 0)
	if err != nil {
		return fmt.Errorf("read: %w", err)
	}
	return w.compare("read", got[:size])
}

// load reads the map under a lock on another file. It stays within the size that the kernel knows.
func (w *twoNodes) load(n, _ *side) error {
	if err := unix.Flock(n.lock, unix.LOCK_EX); err != nil {
		return err
	}
	size, err := kernelSize(n.reader)
	if err != nil {
		return err
	}
	got, size := bytes.Clone(w.content), min(size, len(w.content))
	if err := faulting(func() { copy(got, n.view[:size]) }); err != nil {
		return fmt.Errorf("load: %w", err)
	}
	return errors.Join(w.compare("load", got), unix.Flock(n.lock, unix.LOCK_UN))
}

func (w *twoNodes) compare(call string, got []byte) error {
	if w.counts[call]++; bytes.Equal(got, w.content) {
		return nil
	}
	at := 0
	for at < min(len(got), len(w.content)) && got[at] == w.content[at] {
		at++
	}
	return fmt.Errorf("stale read: %s has %d bytes, the model has %d, and they differ from offset %d", call, len(got), len(w.content), at)
}

// TestTwoNodes keeps a file open and mapped in two pods of a shared volume, while one's sidecar is killed. It runs
// one worker at a time, because the lock of another process can make a read without a lock end early.
func TestTwoNodes(t *testing.T) {
	longtest.Skip(t)
	i := startDev(t, strings.Replace(sharedClaim, "spec:\n  template:", "spec:\n  replicas: 3\n  template:", 1))
	from := first(t)
	k := newKiller(i, from)
	for seed := from; seed < from+uint64(*seeds); seed++ {
		name := fmt.Sprint(seed)
		w := startWorker(t, "twonodes", filepath.Join(i.mount, name), filepath.Join(i.supervised.Mount("db-1"), name), name, fmt.Sprint(*ops))
		k.wait(t, []*worker{w}, (seed-from)%2 == 1, func(int) string {
			return fmt.Sprint("go test ./e2e/fsx -run TestTwoNodes -args -seeds=1 -ops=", *ops, " -seed=", seed)
		})
		t.Log(strings.TrimSpace(w.out.String()))
	}
	t.Log(k)
	i.check()
}
