package remote

import (
	"errors"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/telemetry"
)

func (k *call) testLock() error {
	for began := k.c.s.now(); ; {
		_, changed := k.fs.Uses(k.Ino)
		if k.reply.Lock = k.fs.TestLock(&k.caller, k.Ino, k.Lock); !k.awaitClose(k.reply.Lock, changed, began) {
			k.listChanges()
			return nil
		}
	}
}

func (k *call) setLock() error {
	if k.Lock.Use() != 0 {
		return k.setUse()
	}
	for began := k.c.s.now(); ; {
		retry, err := k.fs.SetLock(&k.caller, k.Ino, k.Lock)
		switch {
		case err == nil:
			return k.recallLock(nil)
		case retry == nil:
			return err
		case k.Op != OpWaitLock:
			held := k.fs.TestLock(&k.caller, k.Ino, k.Lock)
			if held.Type != cachefs.Unlock && !k.awaitClose(held, retry, began) {
				return err
			}
			continue
		case k.wait == nil:
			return syscall.ENOLCK
		}
		if k.awaitChange(retry); k.wait.Err() != nil {
			return syscall.EINTR
		}
	}
}

func (k *call) setUse() error {
	if k.Lock.Type == cachefs.Unlock {
		return k.endUse(k.Lock.Use(), k.Lock.Handle)
	} else if k.Flags&Overlapped != 0 {
		return k.withdrawTurn()
	} else if err := k.addUse(k.Ino, k.Lock.Use()); err != nil {
		return err
	}
	return k.getAttr()
}

// awaitClose reports whether the file's locks have changed while the handle of a conflicting one may have been
// closing.
func (k *call) awaitClose(held cachefs.Lock, changed <-chan struct{}, began time.Duration) bool {
	s := k.c.s
	left := s.closing.deadline(k.Ino, held.Handle, began, false) - s.now()
	if held.Type == cachefs.Unlock || left <= 0 {
		return false
	}
	defer k.caller.IO.Delayed(telemetry.StageQueue)
	select {
	case <-changed:
		return true
	case <-time.After(left):
	case <-k.ctx.Done():
	}
	return false
}

func (k *call) awaitChange(changed <-chan struct{}) {
	waits := k.c.s.cfg.Metrics.lockWaits
	waits.Inc()
	defer waits.Dec()
	defer k.caller.IO.Delayed(telemetry.StageQueue)
	select {
	case <-changed:
	case <-k.wait.Done():
	}
}

// recallLock returns what the client needs to refresh its caches after it has locked a file.
func (k *call) recallLock([]byte) error {
	if k.Lock.Type == cachefs.Unlock {
		return nil
	}
	k.listChanges()
	return k.getAttr()
}

func (k *call) flush() error {
	err := k.release(&k.caller, func(l cachefs.Lock) bool { return !l.Flock && l.Owner == k.Lock.Owner && l.Use() == 0 })
	return errors.Join(err, k.recallFlush(nil))
}

func (k *call) recallFlush([]byte) error {
	if k.Lock.Handle != 0 {
		k.c.s.closing.flush(k.Ino, k.Lock.Handle, k.c.s.now())
	}
	return nil
}

func (k *call) releaseHandle() error {
	return k.release(&k.caller, func(l cachefs.Lock) bool { return l.Handle == k.Lock.Handle })
}

// release must not fail, because the kernel does not repeat a close.
func (k *call) release(caller *cachefs.Caller, match func(cachefs.Lock) bool) error {
	for {
		err := k.fs.ReleaseLocks(caller, k.Ino, match)
		if !errors.Is(err, syscall.ENOSPC) || !backoff.Sleep(k.ctx, fullRetry) {
			return err
		}
	}
}
