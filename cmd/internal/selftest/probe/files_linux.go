package probe

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

const (
	blockBytes   = 4096
	logBlocks    = 256
	contentBytes = 16 << 20
)

// commitLog is a preallocated file whose blocks are overwritten and synced in turn, as a database
// writes its log.
type commitLog struct {
	file    *os.File
	content []byte // what the file must contain
	commits int
}

func openCommitLog(dir string) (*commitLog, error) {
	f, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return nil, err
	}
	l := &commitLog{file: f, content: make([]byte, logBlocks*blockBytes)}
	_, _ = rand.Read(l.content) // never fails
	if _, err = f.Write(l.content); err == nil {
		err = f.Sync()
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return l, nil
}

func (l *commitLog) commit() error {
	offset := l.commits % logBlocks * blockBytes
	block := l.content[offset : offset+blockBytes]
	_, _ = rand.Read(block) // never fails
	l.commits++
	if _, err := l.file.WriteAt(block, int64(offset)); err != nil {
		return err
	}
	return os.NewSyscallError("fdatasync", unix.Fdatasync(int(l.file.Fd())))
}

func measureSync(dir string) (Latency, error) {
	l, err := openCommitLog(dir)
	if err != nil {
		return Latency{}, err
	}
	defer l.file.Close()
	return repeat(logBlocks, 3*time.Second, l.commit)
}

func copyContent(to io.Writer, from io.Reader) (Content, error) {
	sum := sha256.New()
	n, err := io.Copy(io.MultiWriter(to, sum), from)
	return Content{Bytes: n, SHA256: hex.EncodeToString(sum.Sum(nil))}, err
}

func writeContent(dir string) (Content, error) {
	f, err := os.Create(filepath.Join(dir, "content"))
	if err != nil {
		return Content{}, err
	}
	c, err := copyContent(f, io.LimitReader(rand.Reader, contentBytes))
	return c, errors.Join(err, f.Sync(), f.Close())
}

func verifyContent(dir string) (Content, error) {
	f, err := openUncached(filepath.Join(dir, "content"))
	if err != nil {
		return Content{}, err
	}
	defer f.Close()
	return copyContent(io.Discard, f)
}

// openUncached opens a synced file and drops it from the page cache, so that reads reach the volume.
func openUncached(path string) (*os.File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return nil, errors.Join(os.NewSyscallError("fadvise", err), f.Close())
	}
	return f, nil
}

// restartSidecar commits to an open file, kills the sidecar, and commits until some time after a new
// sidecar has started. The pod must share its process namespace.
func restartSidecar(ctx context.Context, dir string) (r Restart, _ error) {
	l, err := openCommitLog(dir)
	if err != nil {
		return r, err
	}
	defer l.file.Close()
	old := sidecarPID()
	if old == 0 {
		return r, errors.New("the sidecar's process is not visible in the pod")
	} else if err := unix.Kill(old, unix.SIGKILL); err != nil {
		return r, fmt.Errorf("kill the sidecar: %w", err)
	}
	for after := 0; after < 10; {
		began := time.Now()
		if err := errors.Join(l.commit(), ctx.Err()); err != nil {
			return r, err
		}
		r.Pause = max(r.Pause, time.Since(began))
		if now := sidecarPID(); now != 0 && now != old {
			after++
		}
	}
	f, err := openUncached(l.file.Name())
	if err != nil {
		return r, err
	}
	defer f.Close()
	found, err := io.ReadAll(f)
	if err == nil && !bytes.Equal(found, l.content) {
		err = errors.New("a file differs from what was committed")
	}
	return r, err
}

// sidecarPID returns the process that runs `remora sidecar`, or 0.
func sidecarPID() int {
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		command, _ := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline")) // the process may have exited
		if pid, err := strconv.Atoi(e.Name()); err == nil && bytes.HasPrefix(command, []byte("/bin/remora\x00sidecar\x00")) {
			return pid
		}
	}
	return 0
}
