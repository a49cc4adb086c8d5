package cachefs

import (
	"encoding/binary"
	"maps"
	"slices"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// LockType is the type of a lock, with the values of fcntl(2).
type LockType uint8

// The types of locks.
const (
	ReadLock  LockType = syscall.F_RDLCK
	WriteLock LockType = syscall.F_WRLCK
	Unlock    LockType = syscall.F_UNLCK
)

// Lock is an advisory lock that a client of a shared volume holds or requests. The order and the sizes
// of the fields are part of the stored format.
type Lock struct {
	Start, End uint64 // the first and the last byte
	Owner      uint64 // the process or open file, as the client's kernel identifies it
	Handle     uint64 // the open file through which the lock was taken
	PID        uint32
	Type       LockType
	Flock      bool // taken with flock(2); such locks are independent of those of fcntl(2)
}

const (
	lockSize = 38
	// These limit the lock ranges of one client. Beyond them, SetLock returns ENOLCK.
	maxClientLocks = 4096
	maxFileLocks   = 1024
)

// fileLocks holds the locks of one file.
type fileLocks struct {
	byClient map[*Client][]Lock
	changed  chan struct{} // closed at the next change; nil while nobody waits
}

func (l *Lock) overlaps(other *Lock) bool {
	return l.Flock == other.Flock && l.Start <= other.End && other.Start <= l.End
}

// TestLock returns a lock that conflicts with l, or one of type Unlock if there is none. The PID of
// another client's lock is 0.
func (fs *FS) TestLock(caller *Caller, ino meta.Ino, l Lock) Lock {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	return fs.clients.conflict(ino, caller.Client, &l)
}

func (t *clientTable) conflict(ino meta.Ino, by *Client, l *Lock) Lock {
	if f := t.locks[ino]; f != nil && l.Type != Unlock {
		for cl, locks := range f.byClient {
			for _, held := range locks {
				if !held.overlaps(l) || held.Type == ReadLock && l.Type == ReadLock || cl == by && held.Owner == l.Owner {
					continue
				} else if cl != by {
					held.PID = 0
				}
				return held
			}
		}
	}
	return Lock{Type: Unlock}
}

// SetLock acquires, converts or releases a lock of caller.Client. If another lock conflicts with it,
// SetLock returns EAGAIN and a channel that is closed when the file's locks next change.
func (fs *FS) SetLock(caller *Caller, ino meta.Ino, l Lock) (retry <-chan struct{}, _ error) {
	if l.Start > l.End || l.Type != ReadLock && l.Type != WriteLock && l.Type != Unlock {
		return nil, syscall.EINVAL
	}
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	if _, err := fs.view.inode(ino); err != nil && l.Type != Unlock {
		return nil, err
	}
	t, cl := &fs.clients, caller.Client
	if t.conflict(ino, cl, &l).Type == Unlock {
		return nil, fs.replaceLocks(caller, ino, withLock(t.heldBy(ino, cl), l))
	}
	// Like Linux, drop the old lock of a conversion that has to wait. Two holders of a shared lock would
	// otherwise wait for each other. The record has no request ID, because the request is not complete.
	if l.Type = Unlock; l.Flock {
		if err := fs.replaceLocks(&Caller{Client: cl}, ino, withLock(t.heldBy(ino, cl), l)); err != nil {
			return nil, err
		}
	}
	return t.locks[ino].nextChange(), syscall.EAGAIN
}

func (f *fileLocks) nextChange() <-chan struct{} {
	if f.changed == nil {
		f.changed = make(chan struct{})
	}
	return f.changed
}

// ReleaseLocks releases the locks of caller.Client on a file for which match is true.
func (fs *FS) ReleaseLocks(caller *Caller, ino meta.Ino, match func(Lock) bool) error {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	return fs.replaceLocks(caller, ino, slices.DeleteFunc(slices.Clone(fs.clients.heldBy(ino, caller.Client)), match))
}

// LockedFiles returns the files on which a client holds locks.
func (fs *FS) LockedFiles(cl *Client) []meta.Ino {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	return fs.clients.lockedBy(cl)
}

// HoldsLocks reports whether a client holds any lock on a file.
func (fs *FS) HoldsLocks(cl *Client, ino meta.Ino) bool {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	return len(fs.clients.heldBy(ino, cl)) > 0
}

// HoldsOnlyUses reports whether a client holds locks on a file, all of which stand for uses.
func (fs *FS) HoldsOnlyUses(cl *Client, ino meta.Ino) bool {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	held := fs.clients.heldBy(ino, cl)
	return len(held) > 0 && countUses(held) == len(held)
}

// withLock returns a client's locks on a file after the request l. Adjacent ranges of one type merge.
func withLock(held []Lock, l Lock) (next []Lock) {
	for _, h := range held {
		touches := h.overlaps(&l) || h.Flock == l.Flock && (h.End+1 == l.Start && l.Start > 0 || l.End+1 == h.Start && h.Start > 0)
		switch {
		case h.Owner != l.Owner || !touches:
			next = append(next, h)
		case h.Type == l.Type:
			l.Start, l.End = min(l.Start, h.Start), max(l.End, h.End)
		default:
			if before := h; h.Start < l.Start {
				before.End = min(h.End, l.Start-1)
				next = append(next, before)
			}
			if after := h; h.End > l.End {
				after.Start = max(h.Start, l.End+1)
				next = append(next, after)
			}
		}
	}
	if l.Type != Unlock {
		next = append(next, l)
	}
	return next
}

// replaceLocks commits the locks of caller.Client on a file. fs.changeMu must be held.
func (fs *FS) replaceLocks(caller *Caller, ino meta.Ino, next []Lock) error {
	t, cl := &fs.clients, caller.Client
	was := t.heldBy(ino, cl)
	switch {
	case cl.ended:
		return ErrClientEnded
	case slices.Equal(was, next):
		return nil
	case cl.exceedsLimits(was, next):
		return syscall.ENOLCK
	}
	c := fs.begin(caller)
	if len(next) == 0 {
		c.delete(cl.fileKey(kindLocks, ino))
	} else {
		value, _ := binary.Append(nil, binary.LittleEndian, next) // Lock has a fixed size
		c.set(cl.fileKey(kindLocks, ino), value)
	}
	if err := c.commit(nil); err != nil {
		return err
	}
	t.setLocks(ino, cl, next)
	return nil
}

func (t *clientTable) heldBy(ino meta.Ino, cl *Client) []Lock {
	if f := t.locks[ino]; f != nil {
		return f.byClient[cl]
	}
	return nil
}

func (t *clientTable) lockedBy(cl *Client) []meta.Ino {
	if cl.locks == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t.locks)), func(ino meta.Ino) bool { return len(t.heldBy(ino, cl)) == 0 })
}

// setLocks replaces a client's locks on a file in memory, and wakes the waiters for that file.
func (t *clientTable) setLocks(ino meta.Ino, cl *Client, locks []Lock) {
	f := t.locks[ino]
	if f == nil {
		f = &fileLocks{byClient: map[*Client][]Lock{}}
		t.locks[ino] = f
	}
	cl.locks += len(locks) - len(f.byClient[cl])
	cl.uses += countUses(locks) - countUses(f.byClient[cl])
	if f.byClient[cl] = locks; len(locks) == 0 {
		delete(f.byClient, cl)
	}
	if len(f.byClient) == 0 {
		delete(t.locks, ino)
	}
	if f.changed != nil {
		close(f.changed)
		f.changed = nil
	}
}
