package cachefs

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
)

// Use is something that a client of a shared volume does with an open file, and that limits what other clients
// may do. Package remote has the rules.
//
// A use is stored as a read lock of one byte beyond the largest offset of a file. It therefore survives an owner
// and a sidecar, and ends with its file handle or its client, also under an owner that does not know about uses.
type Use uint8

// The uses. The values are part of the stored format.
const (
	UseMappable     Use = iota + 1 // the handle can be mapped for writing
	UseMapped                      // the client has written back a mapped page
	UseOverwritten                 // another client has written to the file since it became mappable
	UseRunning                     // the client executes the file
	UseAppending                   // the client is between two parts of an append
	UseDirShared                   // the client's kernel has a shared lock on the directory
	UseDirExclusive                // or an exclusive one
)

// useOffset precedes the bytes that stand for uses. They are two apart, so that their ranges never merge.
const useOffset = 1 << 63

// maxClientUses limits the uses of one client, in addition to maxClientLocks. One record must be able to end them all.
const maxClientUses = 8192

// Lock returns the lock that stands for a use through a file handle.
func (u Use) Lock(handle uint64) Lock {
	at := useOffset + 2*uint64(u)
	return Lock{Start: at, End: at, Owner: handle, Handle: handle, Type: ReadLock}
}

// Use returns what a lock stands for, or 0 for the lock of an application.
func (l *Lock) Use() Use {
	if l.Start < useOffset || l.Start != l.End {
		return 0
	}
	return Use((l.Start - useOffset) / 2)
}

// FileUse is one use of a file.
type FileUse struct {
	Use    Use
	Client *Client
	Handle uint64
}

// Uses returns the uses of a file. Unless there are none, changed is closed when its uses or locks next change.
func (fs *FS) Uses(ino meta.Ino) (uses []FileUse, changed <-chan struct{}) {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	f := fs.clients.locks[ino]
	if f == nil {
		return nil, nil
	}
	for cl, locks := range f.byClient {
		for i := range locks {
			if u := locks[i].Use(); u != 0 {
				uses = append(uses, FileUse{u, cl, locks[i].Handle})
			}
		}
	}
	return uses, f.nextChange()
}

// AddUse records a use of a file through some handles of a client, in one record.
func (fs *FS) AddUse(cl *Client, ino meta.Ino, u Use, handles ...uint64) error {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	next := slices.Clone(fs.clients.heldBy(ino, cl))
	for _, handle := range handles {
		if !slices.Contains(next, u.Lock(handle)) {
			next = append(next, u.Lock(handle))
		}
	}
	return fs.replaceLocks(&Caller{Client: cl}, ino, next)
}

// HasApplicationLocks reports whether a client holds any lock that is not a use.
func (fs *FS) HasApplicationLocks(cl *Client) bool {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	return cl.locks > cl.uses
}

func (u Use) followsMappable() bool { return u == UseMapped || u == UseOverwritten }

func countUses(locks []Lock) (n int) {
	for i := range locks {
		if locks[i].Use() != 0 {
			n++
		}
	}
	return n
}

// exceedsLimits reports whether a client may not replace some of its locks on one file with others. It may always
// release some. A mappable handle may always become mapped, or else overwritten, which at most doubles the uses:
// a refusal would come after mmap has succeeded, and lose the stores.
func (cl *Client) exceedsLimits(was, next []Lock) bool {
	uses := countUses(next)
	moreUses := uses - countUses(was)
	moreLocks := len(next) - len(was) - moreUses
	if moreUses > 0 && !next[len(next)-1].Use().followsMappable() && (uses > 2*maxFileLocks || cl.uses+moreUses > maxClientUses) {
		return true
	}
	return moreLocks > 0 && (len(next)-uses > maxFileLocks || cl.locks-cl.uses+moreLocks > maxClientLocks)
}
