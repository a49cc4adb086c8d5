package remote

import (
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/telemetry"
)

// Each kernel writes back whole mapped pages, and FUSE reports no mmap. The owner therefore decides by how the
// clients use a file (cachefs.Use):
//
//  1. One client at a time has the file mappable. The handles of the others refuse shared maps.
//  2. That client's first writeback makes the file mapped. Other clients then cannot change its content.
//  3. If another client changes the content first, the file is overwritten. The pages of the mappable handles may
//     be outdated, so their writebacks fail, and the client gets no further such handle until they are closed.
//  4. No other client changes the content of a running file.
//  5. No other client appends between the parts of an append that a kernel has split.
//  6. A lock on a directory excludes those of other clients, as in flock(2). See also directoryTurns.
//
// A use is logged before the change that depends on it.

// useTable is the owner's state for these rules, apart from what is in the log.
type useTable struct {
	// byFile is held from the check of a file's uses to the end of the change that depends on them. It is held for
	// writing if a use may be added.
	byFile [256]sync.RWMutex

	// obstacles is the set of clients whose uses have stopped another client.
	obstacles sync.Map

	turns directoryTurns
}

func (t *useTable) of(ino meta.Ino) *sync.RWMutex { return &t.byFile[ino%meta.Ino(len(t.byFile))] }

// obstacle is the error for a call that a use prevents.
type obstacle struct {
	cachefs.FileUse
	conflict ConflictKind    // 0 if the call must wait
	changed  <-chan struct{} // closed when the use may have ended
}

func (*obstacle) Error() string { return "the file is in use by another client" }

// fileUses are the uses of one file, from the view of one client.
type fileUses struct {
	all     []cachefs.FileUse
	changed <-chan struct{}
	own     *cachefs.Client
}

func (k *call) usesOf(ino meta.Ino) fileUses {
	all, changed := k.fs.Uses(ino)
	return fileUses{all, changed, k.caller.Client}
}

// foreign returns an obstacle if another client has the given use, and otherwise nil.
func (f fileUses) foreign(u cachefs.Use, conflict ConflictKind) error {
	for _, found := range f.all {
		if found.Use == u && found.Client != f.own {
			return &obstacle{found, conflict, f.changed}
		}
	}
	return nil
}

// handles returns the handles through which a client has a use.
func (f fileUses) handles(cl *cachefs.Client, u cachefs.Use) (handles []uint64) {
	for _, found := range f.all {
		if found.Use == u && found.Client == cl {
			handles = append(handles, found.Handle)
		}
	}
	return handles
}

func (f fileUses) has(cl *cachefs.Client, u cachefs.Use) bool { return len(f.handles(cl, u)) > 0 }

// overwritten returns an obstacle if rule 3 applies to the client itself, and otherwise nil.
func (f fileUses) overwritten(conflict ConflictKind) error {
	if handles := f.handles(f.own, cachefs.UseOverwritten); len(handles) > 0 {
		return &obstacle{cachefs.FileUse{Use: cachefs.UseOverwritten, Client: f.own, Handle: handles[0]}, conflict, f.changed}
	}
	return nil
}

// changeContent runs a change of a file's content under rules 2 to 5.
func (k *call) changeContent(ino meta.Ino, change func() error) error {
	if !k.c.s.cfg.mayCache() {
		return change()
	}
	return k.overcome(ino, func() error {
		mu := k.c.s.uses.of(ino)
		if mu.RLock(); !k.affectedBy(k.usesOf(ino)) {
			defer mu.RUnlock()
			defer k.c.s.changes.add(ino, k.caller.Client)
			return change()
		}
		mu.RUnlock()
		mu.Lock()
		defer mu.Unlock()
		if err := k.prepareChange(ino, k.usesOf(ino)); err != nil {
			return err
		}
		defer k.c.s.changes.add(ino, k.caller.Client)
		return change()
	})
}

func (k *call) writesWith(flag uint32) bool { return k.Op == OpWrite && k.Flags&flag != 0 }

// affectedBy reports whether a change needs prepareChange.
func (k *call) affectedBy(f fileUses) bool {
	if k.writesWith(WriteUnfinished) || slices.ContainsFunc(f.all, func(u cachefs.FileUse) bool { return u.Client != f.own }) {
		return true
	}
	return k.writesWith(WriteStored) && len(f.handles(f.own, cachefs.UseMappable)) != len(f.handles(f.own, cachefs.UseMapped)) ||
		f.has(f.own, cachefs.UseOverwritten)
}

// prepareChange returns the obstacle to a change, or logs the uses that follow from it.
func (k *call) prepareChange(ino meta.Ino, f fileUses) (err error) {
	obstacles := []error{f.foreign(cachefs.UseRunning, ConflictRunning), f.foreign(cachefs.UseMapped, ConflictWrite)}
	if k.writesWith(WriteStored) {
		obstacles = append(obstacles, f.overwritten(ConflictWriteback))
	} else if k.writesWith(WriteAppend) {
		obstacles = append(obstacles, f.foreign(cachefs.UseAppending, 0))
	}
	if err := errors.Join(obstacles...); err != nil {
		return err
	}
	for _, u := range f.all {
		if u.Use == cachefs.UseMappable && u.Client != f.own && !slices.Contains(f.handles(u.Client, cachefs.UseOverwritten), u.Handle) {
			err = k.fs.AddUse(u.Client, ino, cachefs.UseOverwritten, f.handles(u.Client, cachefs.UseMappable)...)
		}
		if err != nil && !errors.Is(err, cachefs.ErrClientEnded) {
			return err
		}
	}
	if k.writesWith(WriteStored) {
		return k.fs.AddUse(f.own, ino, cachefs.UseMapped, f.handles(f.own, cachefs.UseMappable)...)
	} else if k.writesWith(WriteUnfinished) {
		return k.fs.AddUse(f.own, ino, cachefs.UseAppending, k.Lock.Handle)
	}
	return nil
}

// addUse logs a use of a file through the call's handle, unless rule 1, 3 or 6 forbids it.
func (k *call) addUse(ino meta.Ino, u cachefs.Use) error {
	return k.overcome(ino, func() error {
		mu := k.c.s.uses.of(ino)
		mu.Lock()
		defer mu.Unlock()
		if f := k.usesOf(ino); slices.Contains(f.handles(f.own, u), k.Lock.Handle) { // a retry
			return nil
		} else if err := f.obstacleTo(u); err != nil {
			return err
		}
		return k.fs.AddUse(k.caller.Client, ino, u, k.Lock.Handle)
	})
}

func (f fileUses) obstacleTo(u cachefs.Use) error {
	var obstacles []error
	switch u {
	case cachefs.UseMappable:
		obstacles = []error{f.foreign(cachefs.UseMapped, ConflictMap), f.foreign(cachefs.UseMappable, ConflictOpen), f.overwritten(ConflictOpen)}
	case cachefs.UseDirExclusive:
		obstacles = []error{f.foreign(cachefs.UseDirExclusive, ConflictDirectory), f.foreign(cachefs.UseDirShared, ConflictDirectory)}
	case cachefs.UseDirShared:
		obstacles = []error{f.foreign(cachefs.UseDirExclusive, ConflictDirectory)}
	case cachefs.UseRunning:
	default: // only the owner adds the others
		return syscall.EINVAL
	}
	return errors.Join(obstacles...)
}

// endUse ends a use of the call's file through one handle, or through all if that is 0.
func (k *call) endUse(u cachefs.Use, handle uint64) error {
	return k.release(&cachefs.Caller{Client: k.caller.Client}, func(l cachefs.Lock) bool {
		return l.Use() == u && (handle == 0 || l.Handle == handle)
	})
}

// endAppend ends rule 5 after the last part of an append.
func (k *call) endAppend() error {
	if !k.writesWith(WriteAppend) || k.writesWith(WriteUnfinished) {
		return nil
	}
	return k.endUse(cachefs.UseAppending, 0)
}

// overcome repeats an attempt while its obstacle may be about to end. It then reports the conflict, and returns the
// error for the application.
func (k *call) overcome(ino meta.Ino, attempt func() error) error {
	s := k.c.s
	for began := s.now(); ; {
		err := attempt()
		o, found := errors.AsType[*obstacle](err)
		if !found {
			return err
		}
		s.uses.obstacles.Store(o.Client, true)
		var timeout <-chan time.Time
		if o.conflict != 0 {
			left := s.closing.deadline(ino, o.Handle, began, o.conflict.awaitsExit()) - s.now()
			if left <= 0 {
				k.reportConflict(ino, o)
				return o.conflict.errno()
			}
			timeout = time.After(left)
		}
		select {
		case <-o.changed:
		case <-timeout:
		case <-k.ctx.Done():
			return k.ctx.Err()
		}
		k.caller.IO.Delayed(telemetry.StageQueue)
	}
}
