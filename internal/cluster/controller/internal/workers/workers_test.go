package workers

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/readbudget"
)

// start runs a pool of 32 workers for keys of the form NAMESPACE/NAME.
func start(t *testing.T, do func(ctx context.Context, key string) error) (add func(string), failures <-chan error) {
	queue := workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[string](time.Second, time.Second))
	failed := make(chan error, 100)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		Run(t.Context(), Config[string]{Queue: queue, Workers: 32, Memory: readbudget.New(),
			NamespaceOf: func(_ context.Context, key string) string { return strings.Split(key, "/")[0] },
			Reconcile: func(ctx context.Context, key string) (reconcile.Result, error) {
				return reconcile.Result{}, do(ctx, key)
			},
			Failed: func(_ string, err error) { failed <- err }})
	})
	return queue.Add, failed
}

func TestBlockedNamespaceDoesNotDelayOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var began, served atomic.Int64
		unblock := make(chan struct{})
		add, _ := start(t, func(ctx context.Context, key string) error {
			if key == "shop/db" {
				served.Add(1)
				return nil
			}
			began.Add(1)
			select {
			case <-unblock:
			case <-ctx.Done():
			}
			return nil
		})
		for i := range 100 {
			add(fmt.Sprint("blocked/", i))
		}
		add("shop/db")
		synctest.Wait()
		require.EqualValues(t, 1, served.Load())
		require.EqualValues(t, 32/NamespaceShare, began.Load())

		add("blocked/99") // a parked key is not duplicated
		close(unblock)
		synctest.Wait()
		require.EqualValues(t, 100, began.Load())
	})
}

func TestLongWorkFinishesInSpiteOfDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ran := make(chan time.Duration)
		add, failures := start(t, func(ctx context.Context, _ string) error {
			began := time.Now()
			backoff.Sleep(ctx, 10*time.Hour) // starts over each time, and hides its interruption
			ran <- time.Since(began)
			return nil
		})
		for range 2 { // success resets the deadline
			add("shop/copy")
			require.Equal(t, []time.Duration{time.Hour, 4 * time.Hour, 10 * time.Hour}, []time.Duration{<-ran, <-ran, <-ran})
			require.ErrorIs(t, <-failures, ErrDeadline)
			require.ErrorIs(t, <-failures, ErrDeadline)
		}
	})
}

func TestSuspendedDeadlineRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := withDeadline(t.Context(), time.Hour)
		defer stop()
		began, restart := time.Now(), SuspendDeadline(ctx)
		require.True(t, backoff.Sleep(ctx, 2*time.Hour))
		restart()
		<-ctx.Done()
		require.Equal(t, 3*time.Hour, time.Since(began))
	})
}

func TestPanicFailsOnlyItsTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		held, first := make(chan error), true
		add, failures := start(t, func(ctx context.Context, _ string) error {
			held <- readbudget.Hold(ctx, readbudget.Catalog, readbudget.TenantBytes)
			if first {
				first = false
				panic("bug")
			}
			held <- readbudget.Hold(ctx, readbudget.Manifest, 1)
			return nil
		})
		add("shop/db")
		require.NoError(t, <-held)
		require.ErrorIs(t, <-failures, ErrPanic)
		require.NoError(t, <-held, "the retry gets the memory of the failed task")
		require.ErrorIs(t, <-held, readbudget.ErrExhausted)
	})
}
