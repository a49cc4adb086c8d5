package remote

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/sharedbuf"
	"github.com/remora-storage/remora/telemetry"
)

// call is a request that the server is serving.
type call struct {
	*Request
	c         *connection
	id        uint64 // the frame ID, which the reply repeats
	ctx       context.Context
	wait      context.Context // ends the wait for a lock; nil if the request may not wait
	cost      int64
	unreserve func()            // returns the cost to the budget
	buffer    *sharedbuf.Buffer // holds the data of the request or of the reply
	// If the call is a write in order, it waits until after is closed, and closes executed. after may be nil.
	after, executed chan struct{}

	fs     *cachefs.FS
	caller cachefs.Caller
	reply  Reply

	granting bool       // the reply may carry grants
	listed   []meta.Ino // the entries of a listing, if granting is set
}

// class determines what an operation waits for.
type class uint8

const (
	readsContent class = iota // may be served by an owner that was confirmed recently
	readsNames                // needs a confirmation; see rule 2
	changes                   // waits for limits and flow control, and needs a record or a confirmation
	changesLocks              // like changes, but is never delayed
)

// operation describes how the server handles an Op.
type operation struct {
	traced  telemetry.Op
	class   class
	execute func(*call) error
	// recall fills in the reply to a retry from the saved response. If it is nil, there is nothing to fill in.
	recall func(k *call, saved []byte) error
}

// ChangesVolume reports whether the operation may change more than locks.
func (op Op) ChangesVolume() bool { return op < numOps && operations[op].class == changes }

// run executes a call and waits until it may be replied to. An error means that it must get no reply.
func (k *call) run(io *telemetry.IO) error {
	s, op := k.c.s, &operations[k.Op]
	k.fs = s.cfg.FS
	k.caller = cachefs.Caller{Unique: k.Unique, UID: k.UID, GID: k.GID, IO: io, Client: k.c.client.Load()}
	if k.after != nil {
		<-k.after
	}
	k.granting = k.getsGrants()
	since := s.grants.Newest()
	defer k.recordTurn()
	failure := k.executeOnce(op)
	if k.executed != nil {
		close(k.executed)
		k.awaitBatch()
	}
	if err := k.ctx.Err(); err != nil {
		return err
	} else if k.Op != opAttach && errors.Is(failure, cachefs.ErrClientEnded) {
		return failure // the client learns that when it attaches again
	}
	k.describe(op, failure)
	if k.reply.Errno == uint32(syscall.EIO) && s.cfg.AwaitsRepair != nil && s.cfg.AwaitsRepair() {
		s.fail(failure)
		return failure
	} else if k.granting {
		k.grant(since)
	}
	revealed := k.revealed()
	if err := s.awaitAccepted(k); err != nil {
		return err
	}
	if failure == nil { // a commit can take longer than the lease
		if err := k.passFence(); k.ctx.Err() != nil {
			return k.ctx.Err()
		} else if err != nil {
			k.describe(op, err)
		}
	}
	if !k.reply.Saved && (!k.trustsRecentConfirmation() || !s.recentlyConfirmed()) {
		if err := s.confirm(k.ctx); err != nil {
			return err
		}
	}
	if k.Op == opAttach {
		return nil
	}
	return s.awaitRecalls(k.ctx, revealed, io)
}

// trustsRecentConfirmation reports whether a call is exempt from rule 2 while Server.recentlyConfirmed holds.
func (k *call) trustsRecentConfirmation() bool {
	if k.Op == OpLookup || k.Op == OpReadDir {
		return k.c.s.cfg.Sole || k.c.s.caches() // the next owner then waits for longer than the exemption lasts
	}
	return k.Op == OpFlush || operations[k.Op].class == readsContent && !k.onDisk() || k.c.s.cfg.Sole && k.Op != opAttach
}

// batchTime limits how long a write in order delays its commit for those behind it.
const batchTime = 3 * time.Millisecond

// awaitBatch lets the small writes that have already arrived share the commit of this one. A commit for each
// would take most of the owner's CPU time.
func (k *call) awaitBatch() {
	if last := *k.c.lastInOrder.Load(); last != k.executed && len(k.Data) <= minCost {
		select {
		case <-last:
		case <-time.After(batchTime):
		}
	}
}

// syncObserved waits for the records that the reply could reveal.
func (k *call) syncObserved() error {
	switch {
	case k.reply.Errno == 0 && k.Op == OpRead:
		return k.fs.SyncRead(k.ctx, &k.caller, k.Ino, k.Offset, len(k.reply.Data))
	case k.reply.Errno == 0 && k.Op == OpGetAttr:
		return k.fs.SyncAttr(k.ctx, &k.caller, k.Ino)
	}
	return k.fs.Sync(k.ctx, &k.caller)
}

// executeOnce executes the operation, unless an earlier attempt has changed the volume.
func (k *call) executeOnce(op *operation) error {
	cl := k.caller.Client
	if cl == nil {
		return op.execute(k)
	}
	k.fs.Delivered(cl, k.delivered)
	if saved, ok := cl.SavedResponse(k.Unique); ok {
		k.caller.Demoted = true // the first reply may have said so
		if op.recall == nil {
			return nil
		}
		return op.recall(k, saved)
	}
	if !validName(k.Name, k.Op) || !validName(k.ToName, k.Op) {
		return syscall.EINVAL
	}
	if limiter := k.c.s.cfg.Limiter; k.Flags&liftLimits != 0 && k.Op.accessesDisk() && k.onDisk() && limiter != nil {
		defer limiter.Suspend()()
	}
	if err := k.admit(op); err != nil {
		return err
	}
	err := k.executeWithFetches(op)
	if errors.Is(err, syscall.ENOSPC) && !k.caller.Changed && k.c.s.orphans.awaitRemoval(k.ctx) {
		err = k.executeWithFetches(op) // a file that was just deleted has freed its space
	}
	return err
}

// validName rejects the names of directory entries that no kernel sends.
func validName(name string, op Op) bool {
	isXattr := op >= OpGetXattr && op <= OpRemoveXattr
	return !strings.Contains(name, "\x00") && (isXattr || !strings.Contains(name, "/") && (op == OpLookup || name != "." && name != ".."))
}

// admit waits for the volume's I/O limits and, before a change, for the log.
func (k *call) admit(op *operation) error {
	if k.c.s.limited() && (op.class == changes || k.Op == OpRead) {
		bytes := int64(0)
		if k.Op == OpRead || k.Op == OpWrite {
			bytes = int64(len(k.Data)) + int64(min(k.Length, MaxData))
		} else if k.Op == OpCopyRange {
			bytes = k.fs.CopyCost(k.Ino, k.Offset, k.ToOffset, k.Length)
		}
		k.c.s.cfg.Limiter.Wait(k.ctx.Done(), k.caller.IO, bytes, op.class == changes)
	}
	if op.class == changes {
		k.fs.Throttle(k.caller.IO)
		if err := k.passFence(); err != nil {
			return err
		} else if err := k.fs.Admit(); err != nil {
			return err
		}
	}
	return k.ctx.Err()
}

// passFence applies ServerConfig.Fence to a change. opSetDiskType is exempt, because every sidecar of
// a block volume sends it when it starts.
func (k *call) passFence() error {
	if fence := k.c.s.cfg.Fence; fence != nil && k.Op.ChangesVolume() && k.Op != opSetDiskType {
		return fence(k.ctx)
	}
	return nil
}

// executeWithFetches repeats an operation until it has the blocks that it needs. The end of the
// connection ends the wait.
func (k *call) executeWithFetches(op *operation) error {
	k.caller.Misses = &cachefs.Misses{}
	for {
		err := op.execute(k)
		if !k.caller.Misses.Pending() {
			return err
		}
		if k.fs.Fetch(k.ctx, &k.caller); k.ctx.Err() != nil {
			return k.ctx.Err()
		}
	}
}

// describe completes the reply.
func (k *call) describe(op *operation, failure error) {
	r, cl := &k.reply, k.caller.Client
	r.Demoted = k.caller.Demoted
	if cl != nil {
		_, r.Saved = cl.SavedResponse(k.Unique)
	}
	if cl != nil && op.class == changesLocks {
		if k.fs.HoldsOnlyUses(cl, k.Ino) {
			r.Locked, r.Limit = true, limitOnlyUses
		} else {
			r.Locked = k.fs.HoldsLocks(cl, k.Ino)
		}
	}
	if failure == nil {
		return
	}
	errno, known := errors.AsType[syscall.Errno](failure)
	switch {
	case errors.Is(failure, cachefs.ErrClientEnded):
		errno = errnoEnded
	case errors.Is(failure, cachefs.ErrTooManyClients):
		errno = errnoTooMany
	case !known || errno == syscall.EIO:
		errno = syscall.EIO
		k.c.s.cfg.Logger.Error("request failed", "op", op.traced.String(), "inode", k.Ino, "pod", k.c.pod, "err", failure)
	case errno == syscall.ENOENT && !k.c.s.cfg.Sole && (k.removed(k.Ino) && k.Op != OpLink || k.removed(k.ToIno)):
		errno = syscall.ESTALE // the kernel of an earlier release's mount then looks up the directory's name again
	}
	r.Errno, r.Data, r.Ino = uint32(errno), nil, 0
}

// The errors of opAttach.
const (
	errnoEnded   = syscall.ESHUTDOWN
	errnoTooMany = syscall.EUSERS
)

func (k *call) removed(dir meta.Ino) bool {
	a, err := k.fs.Attr(dir)
	return err == nil && a.Nlink == 0
}
