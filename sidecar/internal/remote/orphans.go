package remote

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

const (
	// maxAsked limits the inodes in one frame of kindOrphans.
	maxAsked = 4096
	// maxAskRounds is the longest interval, in sweeps, between two questions about an orphan in use.
	maxAskRounds = 25
	// removalTimeout limits how long a request that has failed with ENOSPC waits for orphans to be removed.
	removalTimeout = 5 * reviewEvery
)

// orphans removes an unlinked inode once every client that may know it has reported that it is unused.
// A client that does not respond keeps the inode. Nothing here is stored: the next owner asks again.
type orphans struct {
	fs           *cachefs.FS
	sole         bool // the volume has at most one client, which may know any inode
	connectionOf func(*cachefs.Client) *connection
	logger       *slog.Logger

	// naming is held for reading from a lookup until its result is in newest, and for writing while new
	// orphans are listed.
	naming sync.RWMutex

	mu      sync.Mutex
	round   uint64
	byIno   map[meta.Ino]*orphan
	newest  map[*cachefs.Client]meta.Ino // the highest inode that each client may know
	removed chan struct{}                // closed and replaced by a sweep that has removed an orphan
}

type orphan struct {
	cachefs.Orphan
	found, due uint64            // the first round, and that of the next question
	users      []*cachefs.Client // the clients that have not released it
}

func newOrphans(fs *cachefs.FS, sole bool, connectionOf func(*cachefs.Client) *connection, logger *slog.Logger) *orphans {
	o := &orphans{fs: fs, sole: sole, connectionOf: connectionOf, logger: logger, byIno: map[meta.Ino]*orphan{},
		newest: map[*cachefs.Client]meta.Ino{}, removed: make(chan struct{})}
	for _, cl := range fs.Clients() {
		if o.newest[cl] = fs.NextIno(); sole {
			o.newest[cl] = math.MaxUint64
		}
	}
	return o
}

// addSole runs an operation that replaces the sole client. Orphans are then tracked again for that client.
func (o *orphans) addSole(replace func() (*cachefs.Client, error)) (*cachefs.Client, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	cl, err := replace()
	if err == nil {
		o.newest[cl], o.byIno = math.MaxUint64, nil
	}
	return cl, err
}

// introduce runs an operation that returns an inode to a client.
func (o *orphans) introduce(cl *cachefs.Client, run func() (meta.Ino, error)) error {
	o.naming.RLock()
	defer o.naming.RUnlock()
	ino, err := run()
	if err == nil {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.newest[cl] = max(o.newest[cl], ino)
	}
	return err
}

// sweep removes the orphans that all clients have released, and asks about the others.
func (o *orphans) sweep(ctx context.Context) error {
	unused, questions, round := o.plan(o.list())
	for cl, inos := range questions {
		if c := o.connectionOf(cl); c != nil {
			c.ask(round, inos)
		}
	}
	for _, u := range unused {
		if ctx.Err() != nil {
			return nil
		}
		if err := o.fs.Admit(); err != nil {
			return err
		}
		if err := o.fs.Reap(u); err != nil && !errors.Is(err, syscall.ESTALE) && !errors.Is(err, syscall.ENOSPC) {
			o.logger.Error("cannot free the space of an unlinked file, retrying", "inode", u.Ino, "err", err)
		}
	}
	if len(unused) > 0 {
		o.mu.Lock()
		defer o.mu.Unlock()
		close(o.removed)
		o.removed = make(chan struct{})
	}
	return nil
}

// list returns the volume's orphans, once the lookups that preceded their unlinking are in o.newest.
func (o *orphans) list() []cachefs.Orphan {
	all := o.fs.Orphans()
	if len(all) > 0 {
		o.naming.Lock()
		defer o.naming.Unlock()
	}
	return all
}

// plan begins a round. It returns the orphans that can be removed, and the questions that are due.
func (o *orphans) plan(all []cachefs.Orphan) (unused []cachefs.Orphan, questions map[*cachefs.Client][]meta.Ino, round uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.round++
	clients := o.fs.Clients() // under o.mu, so that it includes all clients in o.newest that have not ended
	if o.sole && len(clients) == 0 {
		return nil, nil, o.round
	}
	maps.DeleteFunc(o.newest, func(cl *cachefs.Client, _ meta.Ino) bool { return !slices.Contains(clients, cl) })
	known, questions := o.byIno, map[*cachefs.Client][]meta.Ino{}
	o.byIno = make(map[meta.Ino]*orphan, len(all))
	for _, found := range all {
		e := known[found.Ino]
		if e == nil || e.Creator != found.Creator {
			e = o.track(found)
		}
		o.byIno[e.Ino] = e
		if e.users = slices.DeleteFunc(e.users, func(cl *cachefs.Client) bool { return o.newest[cl] == 0 }); len(e.users) == 0 {
			unused = append(unused, found)
		} else if e.due <= o.round && !slices.ContainsFunc(e.users, func(cl *cachefs.Client) bool { return len(questions[cl]) == maxAsked }) {
			e.due = o.round + min(1+(o.round-e.found)/4, maxAskRounds)
			for _, cl := range e.users {
				questions[cl] = append(questions[cl], e.Ino)
			}
		}
	}
	return unused, questions, o.round
}

// track begins to track an orphan. o.mu must be held.
func (o *orphans) track(found cachefs.Orphan) *orphan {
	e := &orphan{Orphan: found, found: o.round}
	for cl, newest := range o.newest {
		if newest >= e.Ino && (e.Creator == nil || e.Creator == cl) {
			e.users = append(e.users, cl)
		}
	}
	return e
}

// release records a client's response to the question of a round.
func (o *orphans) release(cl *cachefs.Client, round uint64, inos []meta.Ino) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, ino := range inos {
		if e := o.byIno[ino]; e != nil && e.found <= round {
			e.users = slices.DeleteFunc(e.users, func(user *cachefs.Client) bool { return user == cl })
		}
	}
}

// awaitRemoval reports whether an orphan was removed within a short time. It does not wait for orphans
// that have been in use for longer.
func (o *orphans) awaitRemoval(ctx context.Context) bool {
	all := o.fs.Orphans()
	o.mu.Lock()
	removed := o.removed
	likely := slices.ContainsFunc(all, func(found cachefs.Orphan) bool {
		e := o.byIno[found.Ino]
		return e == nil || len(e.users) == 0 || o.round-e.found < uint64(removalTimeout/reviewEvery)
	})
	o.mu.Unlock()
	if !likely {
		return false
	}
	select {
	case <-removed:
		return true
	case <-time.After(removalTimeout):
	case <-ctx.Done():
	}
	return false
}

func (o *orphans) count() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.byIno)
}
