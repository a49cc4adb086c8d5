package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// appendDuringWriteback appends to a page that a mapping has changed, and starts the writeback of that
// page while the stopped sidecar has not read the append yet.
func appendDuringWriteback() (string, error) {
	const size, appended = 100, "appended"
	pid, err := sidecar()
	if err != nil {
		return "", err
	}
	return "", withFirstPage("append", size, func(f *os.File, page []byte) error {
		if _, err := f.WriteAt([]byte{7}, 0); err != nil { // the first write after an open asks for attributes
			return err
		}
		page[0] = 1
		if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
			return err
		}
		steps := []func() error{
			func() error { _, err := f.WriteAt([]byte(appended), size); return err },
			func() error { return unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE) },
		}
		ended := make(chan error, len(steps))
		for _, step := range steps {
			time.Sleep(time.Second) // nothing shows that a call has blocked; too short a sleep only weakens the check
			go func() { ended <- step() }()
		}
		time.Sleep(time.Second)
		if err := errors.Join(syscall.Kill(pid, syscall.SIGCONT), <-ended, <-ended, f.Sync()); err != nil {
			return err
		}
		want := append(append([]byte{1}, bytes.Repeat([]byte{7}, size-1)...), appended...)
		if got, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(got, want) {
			return errors.Join(err, fmt.Errorf("the file ends with %q instead of %q", got[min(size, len(got)):], appended))
		}
		return nil
	})
}

// appendBesideStores appends bytes for a while, as fast as a mapping changes their page and the
// kernel writes it back. Each byte must be in the cache after its write, and stored at the end.
func appendBesideStores() (string, error) {
	const size, appends = 100, 2000
	return "", withFirstPage("appends", size, func(f *os.File, page []byte) error {
		var stop atomic.Bool
		stored := make(chan error, 1)
		go func() {
			var err error
			for err == nil && !stop.Load() {
				if _, err = unix.Getrandom(page[:1], 0); err == nil { // a fault must not block the Go runtime
					err = unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE)
				}
			}
			stored <- err
		}()
		want := bytes.Repeat([]byte{7}, size-1)
		var err error
		for i := 0; i < appends && err == nil; i++ {
			want = append(want, byte(1+i%255))
			if _, err = f.Write(want[len(want)-1:]); err == nil {
				err = endsWith(f.Name(), want)
			}
		}
		stop.Store(true)
		return errors.Join(err, <-stored, f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), endsWith(f.Name(), want))
	})
}

func endsWith(path string, want []byte) error {
	got, err := os.ReadFile(path)
	if err == nil && !bytes.HasSuffix(got, want) {
		return fmt.Errorf("a file of %d bytes has lost an append, and has %d zeros", len(got), bytes.Count(got, []byte{0}))
	}
	return err
}
