package floor

import (
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

const headerSize = 64 // size of a record header in bytes

// journal is a zero-filled file that is overwritten cyclically.
type journal struct {
	fd   int
	size int64
	zero [headerSize]byte

	mu       sync.Mutex
	syncDone sync.Cond // signaled when an fdatasync finishes
	offset   int64     // file offset of the next record
	written  int64     // total bytes appended
	synced   int64
	syncing  bool
	failed   error
}

func openJournal(path string, size int64) (*journal, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	zeros := make([]byte, 1<<20)
	for range size / int64(len(zeros)) {
		if _, err := f.Write(zeros); err != nil {
			return nil, err
		}
	}
	if err := f.Sync(); err != nil {
		return nil, err
	}
	fd, err := unix.Dup(int(f.Fd()))
	j := &journal{fd: fd, size: size}
	j.syncDone.L = &j.mu
	return j, joinClose(err, f)
}

func joinClose(err error, f *os.File) error {
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	return err
}

// append writes a record with a single system call.
func (j *journal) append(content []byte) error {
	n := int64(headerSize + len(content))
	j.mu.Lock()
	if j.offset+n > j.size {
		j.offset = 0
	}
	at := j.offset
	j.offset += n
	j.written += n
	j.mu.Unlock()
	_, err := unix.Pwritev(j.fd, [][]byte{j.zero[:], content}, at)
	return err
}

// read reads from the file through the page cache. An offset beyond its end wraps around.
func (j *journal) read(buf []byte, offset int64) error {
	_, err := unix.Pread(j.fd, buf, offset%j.size)
	return err
}

// sync waits until all records appended so far are durable. The first caller runs fdatasync on
// behalf of all waiters.
func (j *journal) sync() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for want := j.written; j.synced < want && j.failed == nil; {
		if j.syncing {
			j.syncDone.Wait()
			continue
		}
		j.syncing = true
		end := j.written
		j.mu.Unlock()
		err := syscall.Fdatasync(j.fd)
		j.mu.Lock()
		j.syncing = false
		if err != nil {
			j.failed = err // a failed fdatasync is never retried
		} else {
			j.synced = end
		}
		j.syncDone.Broadcast()
	}
	return j.failed
}
