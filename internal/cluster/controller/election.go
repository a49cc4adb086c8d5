package controller

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

const (
	leaseName     = "remora-controller"
	leaseDuration = 10 * time.Second
	renewDeadline = 7 * time.Second
	retryPeriod   = 2 * time.Second
)

var errRestored = errors.New("the leader election Lease is missing or has an earlier version; etcd may have been restored")

// elect takes part in leader election until ctx is canceled or the Lease is lost.
func elect(ctx context.Context, lock resourcelock.Interface, leads *atomic.Bool) error {
	elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Lock: lock, LeaseDuration: leaseDuration, RenewDeadline: renewDeadline, RetryPeriod: retryPeriod,
		ReleaseOnCancel: true,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(context.Context) { leads.Store(true) },
			OnStoppedLeading: func() { leads.Store(false) },
		}})
	if err != nil {
		return err
	}
	elector.Run(ctx)
	return errors.New("lost the leader election Lease")
}

// newLeaseClient returns a client whose timeout allows a second request within renewDeadline.
func (c *controller) newLeaseClient() (coordinationclient.LeasesGetter, error) {
	cfg := rest.AddUserAgent(rest.CopyConfig(c.cfg.REST), "leader-election")
	cfg.Timeout = renewDeadline / 2
	return coordinationclient.NewForConfig(cfg)
}

// watchedLock returns a leader election lock that calls stale when caches can no longer be trusted: the
// API server does not respond, or etcd has been restored since this call.
//
// After a restore, an informer resumes its watch at a resource version that lies in the future, and
// silently receives nothing. A controller can miss the outage, which may fit between two of its
// requests.
func watchedLock(ctx context.Context, leases coordinationclient.LeasesGetter, namespace, pod string, stale func(error),
) resourcelock.Interface {
	watched := &watchedLeases{LeaseInterface: leases.Leases(namespace), stale: stale}
	_, _ = watched.Get(ctx, leaseName, metav1.GetOptions{}) // records the version, or calls stale
	return &resourcelock.LeaseLock{LeaseMeta: metav1.ObjectMeta{Namespace: namespace, Name: leaseName}, Client: watched,
		LockConfig: resourcelock.ResourceLockConfig{Identity: pod}}
}

// watchedLeases follows the version of one Lease. Calls must not overlap.
type watchedLeases struct {
	coordinationclient.LeaseInterface
	stale   func(error)
	version string // empty until the Lease exists
}

func (w *watchedLeases) Leases(string) coordinationclient.LeaseInterface { return w }

func (w *watchedLeases) Get(ctx context.Context, name string, o metav1.GetOptions) (*coordinationv1.Lease, error) {
	lease, err := w.LeaseInterface.Get(ctx, name, o)
	switch {
	case err == nil:
		w.record(lease)
	case !apierrors.IsNotFound(err):
		w.stale(err)
	case w.version != "":
		w.stale(errRestored)
	}
	return lease, err
}

// Update renews the Lease. A leader calls Get only after Update has failed.
func (w *watchedLeases) Update(ctx context.Context, lease *coordinationv1.Lease, o metav1.UpdateOptions,
) (*coordinationv1.Lease, error) {
	lease, err := w.LeaseInterface.Update(ctx, lease, o)
	if err == nil {
		w.record(lease)
	}
	return lease, err
}

func (w *watchedLeases) record(lease *coordinationv1.Lease) {
	order, err := resourceversion.CompareResourceVersion(lease.ResourceVersion, cmp.Or(w.version, lease.ResourceVersion))
	if err == nil && order < 0 {
		w.stale(errRestored)
	}
	w.version = lease.ResourceVersion
}
