package cachefs

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// A shared volume serves several kernels, each through a Client. Everything that the next owner must
// know about a client is in the log:
//
//   - The client, its locks and its unnamed files are hidden attributes of the root directory.
//   - All records have the session SharedSession, and the client's slot is part of their request IDs.
//     The store's table of saved responses therefore holds those of all clients.
//
// With Config.SoleClient, the records instead continue whichever session the table has, and the client
// has slot 0, which leaves its request IDs unchanged. A mount that a local owner has served thus finds its
// saved responses at any later owner.

// SharedSession is the value of Config.Session for a shared volume.
const SharedSession = 1<<64 - 1

const (
	// MaxClients is the number of clients that a volume can have.
	MaxClients = 128
	// maxSaved limits the saved responses of a client. It exceeds the client's requests in flight by far,
	// so the oldest one is a response whose delivery a crashed sidecar did not report.
	maxSaved = 1024

	clientPrefix = "remora.client."
	slotShift    = 54 // position of a client's slot in a request ID
)

var (
	// ErrClientEnded is returned for the changes of a client after EndClient.
	ErrClientEnded = errors.New("the client has been disconnected from the shared volume, and has lost its locks")
	// ErrTooManyClients is returned by AddClient if the volume has MaxClients.
	ErrTooManyClients = fmt.Errorf("the shared volume already has %d clients, which is the limit", MaxClients)
)

// Client is one mount of a shared volume.
type Client struct {
	Pod     string // UID of the pod
	Session uint64 // ID of the mount's FUSE connection

	slot uint8

	// Guarded by FS.changeMu.
	ended bool
	locks int // number of lock ranges
	uses  int // number of those that stand for uses

	mu    sync.Mutex
	saved map[uint64][]byte // responses that may not have reached the kernel, by request ID
}

// clientTable holds the clients of a volume. It is guarded by FS.changeMu.
type clientTable struct {
	bySlot  map[uint8]*Client
	unnamed map[meta.Ino]*Client // the creators of O_TMPFILE files that have never had a name
	locks   map[meta.Ino]*fileLocks
	served  bool // the volume was opened with SharedSession
}

// The kinds of a client's attributes that concern one file.
const (
	kindLocks   = "locks"
	kindUnnamed = "unnamed"
)

func (cl *Client) key() []byte {
	return meta.XattrKey(meta.Root, clientPrefix+strconv.Itoa(int(cl.slot)))
}

func (cl *Client) fileKey(kind string, ino meta.Ino) []byte {
	return fmt.Appendf(cl.key(), ".%s.%d", kind, ino)
}

// requestID returns the ID under which the log knows one of the client's requests.
func (cl *Client) requestID(unique uint64) uint64 {
	if cl == nil || unique == 0 {
		return unique
	}
	return uint64(cl.slot)<<slotShift | unique&(1<<slotShift-1)
}

// SavedResponse returns the response to a request that has already changed the volume.
func (cl *Client) SavedResponse(unique uint64) ([]byte, bool) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	b, ok := cl.saved[cl.requestID(unique)]
	return b, ok
}

// Delivered drops the saved responses of requests that the client will not send again.
func (fs *FS) Delivered(cl *Client, uniques []uint64) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	for _, unique := range uniques {
		if _, ok := cl.saved[cl.requestID(unique)]; ok {
			delete(cl.saved, cl.requestID(unique))
			fs.delivered.add(cl.requestID(unique))
		}
	}
}

// saveResponse remembers the response in a record that was appended for the client.
func (fs *FS) saveResponse(cl *Client, r *record.Record) {
	if r.Unique == 0 || r.Unique&announcementID != 0 {
		return
	}
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.saved[r.Unique] = r.Answer; len(cl.saved) > maxSaved {
		oldest := slices.Min(slices.Collect(maps.Keys(cl.saved)))
		delete(cl.saved, oldest)
		fs.delivered.add(oldest)
	}
}

// Clients returns the volume's clients.
func (fs *FS) Clients() []*Client {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	return slices.Collect(maps.Values(fs.clients.bySlot))
}

// AddClient records a new mount.
func (fs *FS) AddClient(pod string, session uint64) (*Client, error) {
	return fs.addClient(&Client{Pod: pod, Session: session, saved: map[uint64][]byte{}}, nil)
}

// SetSoleClient ends the client of a volume with Config.SoleClient, and records another mount. If a local
// owner has served that mount, the client inherits its saved responses. Calls must be serialized.
func (fs *FS) SetSoleClient(pod string, session uint64) (*Client, error) {
	cl := &Client{Pod: pod, Session: session, saved: map[uint64][]byte{}}
	for _, earlier := range fs.Clients() {
		if err := fs.EndClient(earlier); err != nil {
			return nil, err
		}
	}
	var outdated []uint64
	for id, response := range fs.cfg.State.(responseLister).Answers(fs.cfg.Session) {
		if session == fs.cfg.Session && id&announcementID == 0 {
			cl.saved[id] = response
		} else {
			outdated = append(outdated, id)
		}
	}
	slices.Sort(outdated)
	return fs.addClient(cl, outdated)
}

// addClient gives a client a slot. The same record drops the given saved responses.
func (fs *FS) addClient(cl *Client, outdated []uint64) (*Client, error) {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	if len(fs.clients.bySlot) >= MaxClients {
		return nil, ErrTooManyClients
	}
	root, err := fs.view.inode(meta.Root)
	if err != nil {
		return nil, err
	}
	for fs.clients.bySlot[cl.slot] != nil {
		cl.slot++
	}
	c := fs.begin(&Caller{})
	c.rec.Answered = outdated
	root.Flags &^= meta.FlagPlain
	c.setInode(meta.Root, root)
	c.set(cl.key(), append(binary.LittleEndian.AppendUint64(nil, cl.Session), cl.Pod...))
	if err := c.commit(nil); err != nil {
		return nil, err
	}
	fs.clients.bySlot[cl.slot] = cl
	return cl, nil
}

// EndClient removes a client with its locks and saved responses, in one record. Its later changes fail
// with ErrClientEnded.
func (fs *FS) EndClient(cl *Client) error {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	if cl.ended {
		return nil
	}
	c, t := fs.begin(&Caller{}), &fs.clients
	c.delete(cl.key())
	locked := t.lockedBy(cl)
	for _, ino := range locked {
		c.delete(cl.fileKey(kindLocks, ino))
	}
	for ino, creator := range t.unnamed {
		if creator == cl {
			c.forgetUnnamed(ino)
		}
	}
	cl.mu.Lock()
	c.rec.Answered = slices.Sorted(maps.Keys(cl.saved))
	cl.mu.Unlock()
	if err := c.commitEnd(cl); err != nil {
		return err
	}
	for _, ino := range locked {
		t.setLocks(ino, cl, nil)
	}
	return nil
}

// commitEnd commits the record that ends a client. If that fails, the client keeps its responses.
func (c *change) commitEnd(cl *Client) error {
	saved := c.rec.Answered
	if err := c.commit(nil); err != nil {
		c.fs.delivered.remove(saved)
		return err
	}
	cl.mu.Lock()
	clear(cl.saved)
	cl.mu.Unlock()
	cl.ended = true
	delete(c.fs.clients.bySlot, cl.slot)
	return nil
}

// Barrier appends an empty record. Once that is accepted, this owner was current when the call began.
func (fs *FS) Barrier() error {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	return fs.begin(&Caller{}).commit(nil)
}

// responseLister is a State that can list its saved responses. A shared volume requires it.
type responseLister interface {
	Answers(session uint64) map[uint64][]byte
	// AnswerSession returns the session whose responses the state has, or 0.
	AnswerSession() uint64
}

// chooseSession sets the session of this owner's records. It must precede the first of them.
func (fs *FS) chooseSession() error {
	if fs.clients.served = fs.cfg.Session == SharedSession; !fs.clients.served {
		return nil
	}
	state, ok := fs.cfg.State.(responseLister)
	if !ok {
		return errors.New("the state of a volume with remote mounts must be able to list its saved responses")
	} else if fs.cfg.SoleClient {
		fs.cfg.Session = cmp.Or(state.AnswerSession(), SharedSession)
	}
	return nil
}

// otherKernels reports whether other kernels than the caller's may change the volume.
func (fs *FS) otherKernels(caller *Caller) bool { return caller.Client != nil && !fs.cfg.SoleClient }

// loadClients reads the clients from the store. A local owner ends them: they belong to an earlier pod,
// or to the volume that this one was restored or cloned from.
func (fs *FS) loadClients() error {
	lower := meta.XattrKey(meta.Root, clientPrefix)
	fs.changeMu.Lock()
	err := fs.view.scan(lower, append(slices.Clone(lower), 0xff), func(key, value []byte) (bool, error) {
		return true, fs.clients.load(string(key[len(lower):]), value)
	})
	fs.changeMu.Unlock()
	if err != nil {
		return err
	}
	if !fs.clients.served {
		for _, cl := range fs.Clients() {
			if err := fs.EndClient(cl); err != nil && !errors.Is(err, syscall.ENOSPC) {
				return err
			}
		}
		return nil
	}
	for id, response := range fs.cfg.State.(responseLister).Answers(fs.cfg.Session) {
		if cl := fs.clients.bySlot[uint8(id>>slotShift)]; cl != nil && id&announcementID == 0 {
			cl.saved[id] = response
		}
	}
	return nil
}

// load adds one attribute, whose name is given without clientPrefix. A client's own attribute sorts
// before the others.
func (t *clientTable) load(name string, value []byte) error {
	parts := strings.Split(name, ".")
	slot, errSlot := strconv.ParseUint(parts[0], 10, 8)
	ino, errIno := strconv.ParseUint(parts[len(parts)-1], 10, 64)
	cl := t.bySlot[uint8(slot)]
	switch {
	case errSlot != nil || errIno != nil:
	case len(parts) == 1 && len(value) >= 8:
		t.bySlot[uint8(slot)] = &Client{Pod: string(value[8:]), Session: binary.LittleEndian.Uint64(value), slot: uint8(slot),
			saved: map[uint64][]byte{}}
		return nil
	case len(parts) != 3 || cl == nil:
	case parts[1] == kindUnnamed:
		t.unnamed[meta.Ino(ino)] = cl
		return nil
	case parts[1] == kindLocks && len(value)%lockSize == 0:
		locks := make([]Lock, len(value)/lockSize)
		_, err := binary.Decode(value, binary.LittleEndian, locks)
		t.setLocks(meta.Ino(ino), cl, locks)
		return err
	}
	return fmt.Errorf("%w: invalid attribute %s%s of %d bytes", store.ErrCorrupt, clientPrefix, name, len(value))
}
