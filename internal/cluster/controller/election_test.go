package controller

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"
)

// leaseStore is an API server with one Lease.
type leaseStore struct {
	coordinationclient.LeaseInterface

	mu sync.Mutex
	leaseState
}

type leaseState struct {
	lease    *coordinationv1.Lease
	revision int
	err      error
}

func (s *leaseStore) Leases(string) coordinationclient.LeaseInterface { return s }

func (s *leaseStore) Get(_ context.Context, name string, _ metav1.GetOptions) (*coordinationv1.Lease, error) {
	state := s.save()
	if state.lease == nil && state.err == nil {
		return nil, apierrors.NewNotFound(coordinationv1.Resource("leases"), name)
	}
	return state.lease.DeepCopy(), state.err
}

func (s *leaseStore) Create(ctx context.Context, l *coordinationv1.Lease, _ metav1.CreateOptions) (*coordinationv1.Lease, error) {
	return s.Update(ctx, l, metav1.UpdateOptions{})
}

func (s *leaseStore) Update(_ context.Context, l *coordinationv1.Lease, _ metav1.UpdateOptions) (*coordinationv1.Lease, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stored := ""
	if s.lease != nil {
		stored = s.lease.ResourceVersion
	}
	if s.err != nil || l.ResourceVersion != stored {
		return nil, apierrors.NewConflict(coordinationv1.Resource("leases"), l.Name, s.err)
	}
	s.revision++
	s.lease = l.DeepCopy()
	s.lease.ResourceVersion = strconv.Itoa(s.revision)
	return s.lease.DeepCopy(), nil
}

func (s *leaseStore) save() leaseState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leaseState
}

func (s *leaseStore) restore(state leaseState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leaseState = state
}

func TestBothControllersDiscardStaleCaches(t *testing.T) {
	refused := errors.New("connection refused")
	for name, test := range map[string]struct {
		next func(backup, current leaseState) leaseState
		want error
	}{
		"no fault":                     {func(_, current leaseState) leaseState { return current }, nil},
		"an outage":                    {func(_, _ leaseState) leaseState { return leaseState{err: refused} }, refused},
		"a restore between requests":   {func(backup, _ leaseState) leaseState { return backup }, errRestored},
		"a restore without the object": {func(_, _ leaseState) leaseState { return leaseState{} }, errRestored},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var running sync.WaitGroup
				t.Cleanup(running.Wait)
				store := &leaseStore{}
				var sessions [2]context.Context
				var leads [2]atomic.Bool
				for i := range sessions {
					ctx, end := context.WithCancelCause(t.Context())
					sessions[i] = ctx
					lock := watchedLock(ctx, store, "remora-system", strconv.Itoa(i), end)
					running.Go(func() { end(elect(ctx, lock, &leads[i])) })
					synctest.Wait()
				}
				time.Sleep(5 * retryPeriod)
				backup := store.save()
				time.Sleep(time.Minute + time.Millisecond)
				require.True(t, leads[0].Load())
				require.False(t, leads[1].Load())

				store.restore(test.next(backup, store.save()))
				time.Sleep(leaseDuration / 2)
				for _, ctx := range sessions {
					require.ErrorIs(t, context.Cause(ctx), test.want)
				}
			})
		})
	}
}
