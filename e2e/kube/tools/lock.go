package main

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"
)

// lock takes the arguments FILE [-hold]. It takes an exclusive lock on FILE, and fails if another
// process has one. With -hold, it keeps the lock until it is asked to stop.
func lock(args []string) error {
	if len(args) == 0 {
		return errors.New("usage: tools lock FILE [-hold]")
	}
	f, err := os.OpenFile(args[0], os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("locking %s: %w", args[0], err)
	}
	if len(args) > 1 {
		return wait(nil)
	}
	return nil
}

// appendLocked takes the arguments FILE LINE. It waits for an exclusive lock on FILE, and appends LINE
// until that fails.
func appendLocked(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: tools append FILE LINE")
	}
	f, err := os.OpenFile(args[0], os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
		err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
	}
	if err != nil {
		return fmt.Errorf("locking %s: %w", args[0], err)
	}
	fmt.Println("locked")
	for ; err == nil; time.Sleep(200 * time.Millisecond) {
		_, err = fmt.Fprintln(f, args[1])
	}
	fmt.Println("ended:", err)
	return wait(nil)
}
