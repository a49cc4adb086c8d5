package seal

import (
	"errors"
	"runtime"
	"sync"
)

// partBlocks is the minimum number of blocks per goroutine, about 30 microseconds of work.
const partBlocks = 32

// InParts splits n blocks into ranges and calls work for each range, in parallel if there are
// enough blocks and CPUs.
func InParts(n int, work func(from, to int) error) error {
	parts := min(n/partBlocks, runtime.GOMAXPROCS(0), runtime.NumCPU(), 4)
	if parts < 2 {
		return work(0, n)
	}
	errs := make([]error, parts)
	var wg sync.WaitGroup
	for p := 1; p < parts; p++ {
		wg.Go(func() { errs[p] = work(p*n/parts, (p+1)*n/parts) })
	}
	errs[0] = work(0, n/parts)
	wg.Wait()
	return errors.Join(errs...)
}
