package session

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/internal/remote"
)

// watchEvery is the shortest time between two checks of the open files.
const watchEvery = 250 * time.Millisecond

// remotePages keeps maps in step with other mounts. The kernel revalidates pages for a read (remoteattrs.go), but
// not for a map, and does not report which files are mapped:
//
//  1. A file is stale if it is open, and another mount has changed it. The owner lists such
//     changes. If its list is incomplete, any new ctime counts.
//  2. A lock is granted only after the kernel has dropped the pages of all stale files.
//  3. Without a lock, watch drops them soon after a recall.
//  4. Before a write lock ends, the kernel writes back the files to which it may have stored. Those are the files
//     that it has written back before, and, once, each file that was opened mappable.
type remotePages struct {
	s        *Session
	position atomic.Uint64 // in the owner's list of changes
	due      chan struct{} // wakes watch

	mu     sync.Mutex
	stale  map[meta.Ino]uint64 // the value is a number from marks
	marks  uint64
	stores map[meta.Ino]bool // the files of step 4; true if they were written back before
}

// pageState is the part of a remoteInode for remotePages.
type pageState struct {
	paged   bool      // the kernel may have cached pages
	checked meta.Time // the latest ctime for which the file was found current or marked as stale
}

func newRemotePages(s *Session) *remotePages {
	return &remotePages{s: s, due: make(chan struct{}, 1), stale: map[meta.Ino]uint64{}, stores: map[meta.Ino]bool{}}
}

func (p *remotePages) wake() { signal(p.due) }

// signal wakes the receiver of a channel with a buffer of one.
func signal(due chan<- struct{}) {
	select {
	case due <- struct{}{}:
	default:
	}
}

// fill records that the kernel caches pages through a handle, which an earlier sidecar may have opened.
func (p *remotePages) fill(ino meta.Ino, handle uint64) {
	t := p.s.remote.inodes
	t.mu.Lock()
	defer t.mu.Unlock()
	in := t.entry(ino)
	if t.unknownOpens && !slices.Contains(t.opened[ino], handle) {
		t.addHandle(ino, handle)
		in.paged = false
	}
	if !in.paged {
		in.paged = true
		p.wake()
	}
}

func (p *remotePages) mayStore(ino meta.Ino) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.stores[ino] {
		p.stores[ino] = false
	}
}

func (p *remotePages) stored(ino meta.Ino) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stores[ino] = true
}

func (p *remotePages) isStored(ino meta.Ino) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stores[ino]
}

// unmappable records that a file has no mappable handle anymore.
func (p *remotePages) unmappable(ino meta.Ino) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.s.remote.client.MayHoldLocks(ino) { // an open that has overtaken the release is in p.stores after this
		delete(p.stores, ino)
	}
}

// publish implements step 4 for all files but one. It returns false if the session is stopping.
func (p *remotePages) publish(except meta.Ino) bool {
	p.mu.Lock()
	inos := slices.Collect(maps.Keys(p.stores))
	p.mu.Unlock()
	for _, ino := range inos {
		if ino != except && !p.s.dropPages(ino, false) {
			return false
		}
		p.mu.Lock()
		if !p.stores[ino] && ino != except {
			delete(p.stores, ino)
		}
		p.mu.Unlock()
	}
	return true
}

// acquire implements step 2 with the reply to a lock. It returns false if the session is stopping.
func (p *remotePages) acquire(q *remote.Request, reply *remote.Reply) bool {
	inos, next, complete := reply.Changes()
	if !complete {
		changed, _, err := p.check(true)
		if inos = slices.Collect(maps.Keys(changed)); err != nil {
			return false
		}
		defer p.s.remote.inodes.setChecked(changed)
		if _, listed := changed[q.Ino]; !listed && p.s.remote.inodes.unknownOpens {
			inos = append(inos, q.Ino)
		}
	}
	p.mark(inos)
	p.position.CompareAndSwap(q.Offset, next)
	return p.drop()
}

// mark records that other mounts have changed some files.
func (p *remotePages) mark(inos []meta.Ino) {
	t := p.s.remote.inodes
	t.mu.Lock()
	inos = slices.DeleteFunc(inos, func(ino meta.Ino) bool {
		return len(t.opened[ino]) == 0 && (!t.unknownOpens || !t.expireAttr(ino))
	})
	t.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, ino := range inos {
		p.marks++
		p.stale[ino] = p.marks
	}
}

// drop drops the pages of each stale file. It returns false if the session is stopping.
func (p *remotePages) drop() bool {
	p.mu.Lock()
	stale := maps.Clone(p.stale)
	p.mu.Unlock()
	for ino, mark := range stale {
		if !p.s.dropPages(ino, true) {
			return false
		}
		p.mu.Lock()
		if p.stale[ino] == mark {
			delete(p.stale, ino)
		}
		p.mu.Unlock()
	}
	return true
}

// check returns the new ctimes of all open files, or of those with cached pages. It also reports whether a recall
// will announce the next change of each of them.
func (p *remotePages) check(all bool) (changed map[meta.Ino]meta.Time, granted bool, _ error) {
	m := p.s.remote
	changed, granted = map[meta.Ino]meta.Time{}, true
	for ino, checked := range m.inodes.checkedFiles(all) {
		reply, err := m.client.Do(&remote.Request{Op: remote.OpGetAttr, Ino: ino})
		if err != nil {
			return nil, false, err
		} else if reply.Errno != 0 {
			continue
		}
		if granted = granted && m.client.Granted(reply.Attr()); reply.Inode.Ctime != checked {
			changed[ino] = reply.Inode.Ctime
		}
	}
	return changed, granted, nil
}

// watch implements step 3 until ctx, which is that of the client, ends. It takes at most a tenth of the time.
func (p *remotePages) watch(ctx context.Context) {
	p.wake() // for the files of a previous sidecar
	for pause := watchEvery; ; {
		select {
		case <-p.due:
		case <-ctx.Done():
		}
		if !backoff.Sleep(ctx, pause) {
			return
		}
		began := time.Now()
		if done, err := p.catchUp(); err != nil {
			return
		} else if !done {
			p.wake()
		}
		pause = min(max(watchEvery, 10*time.Since(began)), 10*watchEvery)
	}
}

// catchUp is one round of watch. It reports whether the next can wait for a recall.
func (p *remotePages) catchUp() (done bool, _ error) {
	m := p.s.remote
	changed, granted, err := p.check(false)
	if err != nil {
		return false, err
	}
	if len(changed) > 0 {
		q := &remote.Request{Op: remote.OpTestLock, Ino: meta.Root, Flags: remote.ListChanges,
			Offset: p.position.Load(), Lock: cachefs.Lock{Type: cachefs.Unlock}}
		reply, err := m.client.Do(q)
		if err != nil {
			return false, err
		}
		inos, next, complete := reply.Changes()
		if !complete { // a file may have changed between the check and the new position
			if changed, _, err = p.check(true); err != nil {
				return false, err
			}
			inos = slices.Collect(maps.Keys(changed))
		}
		p.mark(inos)
		m.inodes.setChecked(changed)
		p.position.CompareAndSwap(q.Offset, next)
	}
	if !p.drop() {
		return false, remote.ErrClosed
	}
	return granted, nil
}

// checkedFiles returns pageState.checked of all open files, or of those with cached pages.
func (t *remoteInodes) checkedFiles(all bool) map[meta.Ino]meta.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	paged := map[meta.Ino]meta.Time{}
	for ino := range t.opened {
		if in := t.entry(ino); all || in.paged {
			paged[ino] = in.checked
		}
	}
	return paged
}

func (t *remoteInodes) setChecked(ctimes map[meta.Ino]meta.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for ino, ctime := range ctimes {
		if in := t.byIno[ino]; in != nil {
			in.checked = ctime
		}
	}
}
