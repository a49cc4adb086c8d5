package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
)

// syncs takes the argument FILE. It writes and syncs 1,000 blocks of 4 KiB, 100 a second, and prints the
// 99th percentile of the time that fsync took. It sleeps between the writes. fio spins there for
// milliseconds, and the scheduler then makes it wait for a CPU when fsync returns.
func syncs(args []string) error {
	if len(args) != 1 {
		return errors.New("usage: tools syncs FILE")
	}
	f, err := os.OpenFile(args[0], os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	block, times := make([]byte, 4096), make([]time.Duration, 1000)
	tick := time.Tick(10 * time.Millisecond)
	for i := range times {
		<-tick
		if _, err := f.Write(block); err != nil {
			return err
		}
		start := time.Now()
		if err := f.Sync(); err != nil {
			return err
		}
		times[i] = time.Since(start)
	}
	slices.Sort(times)
	fmt.Println(times[len(times)*99/100-1])
	return nil
}
