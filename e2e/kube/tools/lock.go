package main

import (
	"errors"
	"fmt"
	"os"
	"syscall"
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
