package remote

import (
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// maxTurns is the number of locks on directories that the owner remembers.
const maxTurns = 256

// directoryTurns remembers when clients last changed the volume under a lock on a directory. A client reports
// such a lock only before its first change. By then, it may have read what the previous holder went on to change,
// although that holder's lock has ended.
type directoryTurns struct {
	mu    sync.Mutex
	turns []turn // oldest first
}

// turn is the time during which one client has a lock on a directory.
type turn struct {
	cachefs.FileUse
	ino     meta.Ino
	ended   bool
	changed time.Duration // when the latest change was replied to; 0 if there was none
}

func locksDirectory(u cachefs.Use) bool {
	return u == cachefs.UseDirShared || u == cachefs.UseDirExclusive
}

func (t *turn) is(ino meta.Ino, cl *cachefs.Client, u cachefs.Use) bool {
	return t.ino == ino && t.Client == cl && t.Use == u
}

func (d *directoryTurns) begin(ino meta.Ino, cl *cachefs.Client, u cachefs.Use) {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := turn{Use: u, Client: cl, ino: ino}
	if i := slices.IndexFunc(d.turns, func(t turn) bool { return t.is(ino, cl, u) }); i >= 0 {
		next.changed, d.turns = d.turns[i].changed, slices.Delete(d.turns, i, i+1)
	} else if len(d.turns) == maxTurns {
		d.turns = slices.Delete(d.turns, 0, 1)
	}
	d.turns = append(d.turns, next)
}

func (d *directoryTurns) end(ino meta.Ino, cl *cachefs.Client, u cachefs.Use) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range d.turns {
		d.turns[i].ended = d.turns[i].ended || d.turns[i].is(ino, cl, u)
	}
}

func (d *directoryTurns) change(cl *cachefs.Client, now time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range d.turns {
		if t := &d.turns[i]; t.Client == cl && !t.ended {
			t.changed = now
		}
	}
}

// latest returns the turn of another client that conflicts with a lock and has the latest change, or the zero turn.
func (d *directoryTurns) latest(ino meta.Ino, cl *cachefs.Client, u cachefs.Use) (latest turn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, t := range d.turns {
		conflicts := u == cachefs.UseDirExclusive || t.Use == cachefs.UseDirExclusive
		if t.ino == ino && t.Client != cl && conflicts && t.changed > latest.changed {
			latest = t
		}
	}
	return latest
}

// recordTurn updates the turns just before a call's reply. It tells the new holder of a lock how long ago its
// predecessor has made a change.
func (k *call) recordTurn() {
	s, cl, u := k.c.s, k.caller.Client, k.Lock.Use()
	switch {
	case k.reply.Errno != 0:
	case k.Op.ChangesVolume():
		s.uses.turns.change(cl, s.now())
	case !locksDirectory(u):
	case k.Op == OpRelease || k.Lock.Type == cachefs.Unlock:
		s.uses.turns.end(k.Ino, cl, u)
	default:
		s.uses.turns.begin(k.Ino, cl, u)
		if t := s.uses.turns.latest(k.Ino, cl, u); t.Client != nil {
			k.reply.Value = uint64(max(s.now()-t.changed, 1))
		}
	}
}

// withdrawTurn ends and reports a lock that its client has found to overlap the changes of its predecessor.
func (k *call) withdrawTurn() error {
	turns, u := &k.c.s.uses.turns, k.Lock.Use()
	turns.end(k.Ino, k.caller.Client, u)
	if t := turns.latest(k.Ino, k.caller.Client, u); t.Client != nil {
		k.reportConflict(k.Ino, &obstacle{FileUse: t.FileUse, conflict: ConflictDirectory})
	}
	if err := k.endUse(u, k.Lock.Handle); err != nil {
		return err
	}
	return syscall.EBUSY
}

// Overlaps reports whether, according to the reply to a lock on a directory, another client may have changed the
// volume under a conflicting lock after the given time.
func (r *Reply) Overlaps(since time.Time) bool {
	return r.Errno == 0 && r.Value != 0 && time.Duration(r.Value) < time.Since(since)
}
