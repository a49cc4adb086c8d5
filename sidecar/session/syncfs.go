package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	"github.com/remora-storage/remora/telemetry"
)

// SYNCFS is served like an fsync, but with a timeout, because sync(2) in any process on the node
// sends it to every volume. syncfs(2) returns the error; sync(2) cannot. Where those calls do not
// reach the session, each change waits for its commit instead, so that they have nothing to wait for.

// defaultSyncfsTimeout is longer than an election or a restart of the other replicas.
const defaultSyncfsTimeout = 30 * time.Second

// errSyncfsTimeout is the result of a SYNCFS that has not reached a quorum in time.
var errSyncfsTimeout = fmt.Errorf("%w: syncfs timed out waiting for a quorum; the changes are still pending", syscall.EIO)

// errLostWriteback is the result of a SYNCFS after a failed writeback. The kernel reports that only
// once, possibly to the holder.
var errLostWriteback = fmt.Errorf("%w: data that was written through a memory mapping is lost", syscall.EIO)

// missesSyncs reports whether sync(2) could return without this session learning of it. A file
// system on a disk ends that call with a flush, but the page cache of a raw disk does not.
func (c *Config) missesSyncs() bool { return c.Raw || !c.Syncfs && c.disk() == nil }

// syncfs returns nil once all changes that have returned are durable. After a timeout, it fails at
// once until that commit has ended, so that a stuck volume delays only one sync(2).
func (w *worker) syncfs() error {
	s := w.s
	if s.overdueSyncs.Load() > 0 {
		return errSyncfsTimeout
	}
	stage := telemetry.StageCommit
	if s.forwards() {
		stage = telemetry.StageRemote
	}
	defer w.caller.IO.Delayed(stage)
	committed := make(chan error, 1)
	go func() { committed <- cmp.Or(s.commitAll(), s.checkWritebacks()) }() // ends with the commit, or when the volume is closed
	select {
	case err := <-committed:
		return err
	case <-time.After(cmp.Or(s.cfg.SyncfsTimeout, defaultSyncfsTimeout)):
	}
	s.overdueSyncs.Add(1)
	go func() {
		<-committed
		s.overdueSyncs.Add(-1)
	}()
	return errSyncfsTimeout
}

// checkWritebacks returns errLostWriteback while a file that has lost a page has a name.
func (s *Session) checkWritebacks() (err error) {
	for key := range s.lostWriteback.Range {
		if ino := key.(meta.Ino); s.isDeleted(ino) {
			s.lostWriteback.Delete(ino)
		} else {
			err = fmt.Errorf("%w; fix: replace or delete the file with inode %d", errLostWriteback, ino)
		}
	}
	return err
}

// isDeleted reports whether an inode is known to have no name.
func (s *Session) isDeleted(ino meta.Ino) bool {
	if fs := s.fileSystem(&cachefs.Caller{}); fs != nil {
		a, err := fs.Attr(ino)
		return errors.Is(err, syscall.ESTALE) || err == nil && a.Nlink == 0
	} else if s.remote == nil {
		return false
	}
	reply, err := s.remote.client.Do(&remote.Request{Op: remote.OpGetAttr, Ino: ino})
	return err == nil && (errors.Is(reply.Err(), syscall.ESTALE) || reply.Errno == 0 && reply.Inode.Nlink == 0)
}

// commitAll waits for all changes that have returned.
func (s *Session) commitAll() error {
	switch {
	case s.cfg.Sole != nil:
		return s.awaitWrites()
	case s.remote != nil:
		s.behind.await()
		return cmp.Or(s.behind.clientError(), s.behind.failure(0, 0))
	case s.fs != nil:
		return s.fs.Sync(context.Background(), &cachefs.Caller{})
	}
	return nil
}
