package remote

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

const (
	// maxListed is the number of changes that a changeList remembers.
	maxListed = 4096
	// followedFor is how long after another client's read a file is not written behind.
	followedFor = 2 * time.Second
)

// changeList remembers which clients have recently changed or read the content of which files. A kernel does not
// revalidate mapped pages, so a client asks for the changes of the others, and drops those pages. Its own changes
// cost it none.
//
// A client keeps its position in the list. Each owner numbers the list from a random position, so that it
// recognizes those of earlier owners.
type changeList struct {
	mu         sync.Mutex
	first, end uint64
	listedEnd  uint64          // end, when the list was last returned
	entries    []listedChange  // a ring, indexed by the position minus first
	reads      [256]listedRead // by a hash of the inode
}

type listedChange struct {
	ino meta.Ino
	by  *cachefs.Client
}

type listedRead struct {
	listedChange
	until time.Duration
}

func newChangeList() *changeList {
	first := rand.Uint64()>>1 | 1
	return &changeList{first: first, end: first}
}

func (l *changeList) at(position uint64) *listedChange {
	return &l.entries[(position-l.first)%maxListed]
}

// add must be called after a change is executed, and before its reply.
func (l *changeList) add(ino meta.Ino, by *cachefs.Client) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change := listedChange{ino, by}
	if l.end > max(l.listedEnd, l.first) && *l.at(l.end - 1) == change {
		return
	} else if len(l.entries) < maxListed {
		l.entries = append(l.entries, change)
	}
	*l.at(l.end) = change
	l.end++
}

// since returns the files that other clients have changed from a position on, and the next position.
func (l *changeList) since(position uint64, cl *cachefs.Client) (inos []meta.Ino, next uint64, complete bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.listedEnd = l.end; position > l.end || l.end-position > uint64(len(l.entries)) {
		return nil, l.end, false
	}
	for ; position < l.end; position++ {
		if change := l.at(position); change.by != cl {
			inos = append(inos, change.ino)
		}
	}
	slices.Sort(inos)
	return slices.Compact(inos), l.end, true
}

// otherWriter returns the latest client other than cl that has changed a file, or nil if that is too long ago.
func (l *changeList) otherWriter(ino meta.Ino, cl *cachefs.Client) *cachefs.Client {
	l.mu.Lock()
	defer l.mu.Unlock()
	for n := range uint64(len(l.entries)) {
		if change := l.at(l.end - 1 - n); change.ino == ino && change.by != cl {
			return change.by
		}
	}
	return nil
}

func (l *changeList) addRead(ino meta.Ino, by *cachefs.Client, now time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reads[ino%meta.Ino(len(l.reads))] = listedRead{listedChange{ino, by}, now + followedFor}
}

// followed reports whether another client than the writer was recently the last to read a file.
func (l *changeList) followed(ino meta.Ino, writer *cachefs.Client, now time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.reads[ino%meta.Ino(len(l.reads))]
	return r.ino == ino && r.by != writer && now < r.until
}

// listChanges adds the changes to the reply, if the call has the flag ListChanges.
func (k *call) listChanges() {
	if k.Flags&ListChanges != 0 {
		var inos []meta.Ino
		inos, k.reply.Value, k.reply.End = k.c.s.changes.since(k.Offset, k.caller.Client)
		k.reply.Data = appendNumbers(nil, inos)
	}
}

// Changes decodes the reply to a request with ListChanges. Unless the list is complete, any file may have changed.
func (r *Reply) Changes() (inos []meta.Ino, next uint64, complete bool) {
	d := &decoder{b: r.Data}
	inos = numbers[meta.Ino](d)
	return inos, r.Value, r.End && d.err == nil
}
