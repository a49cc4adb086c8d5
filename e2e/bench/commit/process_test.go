package commit_test

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/heap"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/internal/replication/transport"
)

// member is a replica together with the disk, keys and transport that a sidecar would provide.
type member struct {
	ID        uint64
	Dir       string // parent of the disk directory
	Identity  string // certificate directory; empty for a single-replica volume
	Key       []byte
	addresses sync.Map // peer addresses by replica ID
	disk      *replication.Disk
	group     atomic.Pointer[replication.Group] // nil until the replica is open
	keys      *seal.Keys
	net       *transport.Transport
}

var members = []uint64{1, 2, 3}

var pods = []string{podOf(0), podOf(1), podOf(2), podOf(3)}

var tuneHeap sync.Once

const (
	tenant       = "bench"
	volume       = "data"
	group        = 9
	segmentBytes = 16 << 20
)

func podOf(id uint64) string { return fmt.Sprintf("db-%d", id) }

// listen starts the transport. Call open afterward, once the peers' addresses are known.
func (m *member) listen(ctx context.Context) error {
	if os.Getenv("GOGC") == "" {
		tuneHeap.Do(func() { heap.Tune() }) // use the sidecar's GC settings
	}
	if m.Identity == "" {
		return nil
	}
	files, err := identity.Open(identity.FilesConfig{Dir: m.Identity, Logger: slog.Default()})
	if err != nil {
		return err
	}
	m.net, err = transport.Open(ctx, transport.Config{Listen: "127.0.0.1:0", TLS: files.TLS, Self: files.Identity(), Handler: m, Logger: slog.Default()})
	return err
}

func (m *member) open() (err error) {
	dir, err := diskdir.Open(disk.OS, filepath.Join(m.Dir, "disk-0"), tenant, segmentBytes, rand.Reader)
	if err != nil {
		return err
	}
	r, err := dir.CreateReplica(diskdir.ReplicaInfo{Replica: diskdir.ID(m.ID), Group: group, VolumeUID: "uid", Volume: volume})
	if err != nil {
		return err
	}
	if m.disk, err = replication.OpenDisk(replication.Config{FS: disk.OS, Rand: rand.Reader, Logger: slog.Default()}, dir); err != nil {
		return err
	}
	if m.keys, err = seal.New(m.Key, tenant); err != nil {
		return err
	}
	cfg := replication.GroupConfig{Replica: r, Keys: m.keys, Logger: slog.Default()}
	if m.net != nil {
		cfg.Peers = &replication.PeersConfig{Founders: members, SendShared: m.send, Flush: m.flush, Fetch: m.fetch}
	}
	g, err := m.disk.OpenGroup(cfg)
	m.group.Store(g)
	return err
}

func (m *member) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	err := errors.Join(m.group.Load().Close(ctx), m.disk.Close())
	if m.net != nil {
		err = errors.Join(err, m.net.Close())
	}
	return err
}

func (m *member) address(id uint64) string {
	addr, _ := m.addresses.Load(id)
	text, _ := addr.(string)
	return text
}

func (m *member) header(kind uint8, to uint64) transport.Header {
	return transport.Header{Kind: kind, Group: group, From: m.ID, To: to}
}

func (m *member) send(to uint64, kind uint8, shared replication.Shared, parts ...[]byte) {
	h := m.header(kind, to)
	h.Buffers = shared.Buffers
	m.net.Queue(m.address(to), h, parts...)
}

func (m *member) flush(to uint64) { m.net.Flush(m.address(to)) }

func (m *member) fetch(ctx context.Context, from uint64, request []byte) (io.ReadCloser, error) {
	h := m.header(1, from)
	return m.net.Bulk(ctx, m.address(from), transport.Request{Kind: h.Kind, Group: h.Group, From: h.From, To: h.To, Body: request})
}

// Authorize and the methods below implement the transport's handler, as a sidecar does.
func (m *member) Authorize(p transport.Identity, g, from, to uint64) error {
	if !m.Allows(p, g, from, to) {
		return fmt.Errorf("%s is not replica %d", p, from)
	}
	return nil
}

func (m *member) Allows(p transport.Identity, _, from, _ uint64) bool {
	return from < uint64(len(pods)) && p.Pod == pods[from] && p.Has(volume)
}

func (m *member) Receive(_ transport.Identity, f transport.Frame) {
	g := m.group.Load()
	if g == nil {
		return // the sender retransmits the frame
	}
	if err := g.Deliver(f.Kind, f.From, f.Body, f.Buffer); err != nil {
		slog.Warn("cannot deliver frame", "err", err)
	}
}

func (m *member) Drained() {
	if m.group.Load() != nil {
		m.disk.Commit()
	}
}

func (m *member) Bulk(ctx context.Context, _ transport.Identity, r transport.Request, w io.Writer) error {
	g := m.group.Load()
	if g == nil {
		return errors.New("replica is not open yet")
	}
	return g.Bulk(ctx, r.Body, w)
}

// child is a child process that runs a member.
type child struct {
	cmd *exec.Cmd
	in  io.WriteCloser
}

const childEnv = "REMORA_BENCH_COMMIT"

func startChild(m *member) (*child, string, error) {
	encoded, err := json.Marshal(m)
	if err != nil {
		return nil, "", err
	}
	c := &child{cmd: exec.Command("/proc/self/exe")}
	c.cmd.Env, c.cmd.Stderr = append(os.Environ(), childEnv+"="+string(encoded)), os.Stderr
	if c.in, err = c.cmd.StdinPipe(); err != nil {
		return nil, "", err
	}
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, "", err
	}
	if err := c.cmd.Start(); err != nil {
		return nil, "", err
	}
	line, err := bufio.NewReader(out).ReadBytes('\n')
	if err != nil {
		return nil, "", errors.Join(err, c.close())
	}
	var addr string
	return c, addr, json.Unmarshal(line, &addr)
}

// close stops the child process and waits for it to exit.
func (c *child) close() error {
	_ = c.in.Close() // EOF on stdin makes the child exit
	kill := time.AfterFunc(time.Minute, func() { _ = c.cmd.Process.Kill() })
	defer kill.Stop()
	return c.cmd.Wait()
}

// serveChild is the main function of a child process. It prints its listen address, reads the
// addresses of all members, and serves until its standard input is closed.
func serveChild(encoded string) error {
	m := &member{}
	if err := json.Unmarshal([]byte(encoded), m); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if err := m.listen(ctx); err != nil {
		return err
	}
	if err := json.NewEncoder(os.Stdout).Encode(m.net.Addr()); err != nil {
		return err
	}
	in := bufio.NewReader(os.Stdin)
	var where map[uint64]string
	line, err := in.ReadBytes('\n')
	if err != nil {
		return err
	}
	if err := json.Unmarshal(line, &where); err != nil {
		return err
	}
	for id, addr := range where {
		m.addresses.Store(id, addr)
	}
	if err := m.open(); err != nil {
		return err
	}
	_, _ = io.Copy(io.Discard, in)
	return m.close()
}

func ownCPU() time.Duration {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // cannot fail with valid arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// cpuTime returns the CPU time that the child has used so far, with a resolution of 10 ms.
func (c *child) cpuTime() time.Duration {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", c.cmd.Process.Pid))
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(text), ") ")
	var user, system int64
	if fields := strings.Fields(rest); len(fields) > 12 {
		user, _ = strconv.ParseInt(fields[11], 10, 64)
		system, _ = strconv.ParseInt(fields[12], 10, 64)
	}
	return time.Duration(user+system) * 10 * time.Millisecond
}
