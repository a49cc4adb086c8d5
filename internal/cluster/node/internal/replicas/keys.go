package replicas

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/volume"
)

const (
	prefetchEvery = 10 * time.Second
	// keyCheckEvery is how often a node looks for a rotation of the key service's key, and for requests
	// for the shares that it has as a key holder.
	keyCheckEvery = time.Minute
)

// Escrow lets the keys of volumes survive the loss of their Secrets. kube.Keys describes the methods.
type Escrow interface {
	EscrowVersion(context.Context) (volumekey.Version, error)
	Escrow(ctx context.Context, v v1alpha1.Volume, node string) (volumekey.Escrow, error)
	Recover(ctx context.Context, v v1alpha1.Volume, e volumekey.Escrow, offer bool) error
}

// prefetchKeys caches the keys of the node's replicas. A new plugin pod starts with an empty cache,
// and a running sidecar needs its key again only when it restarts, which may be during an outage of
// the API server or the key service.
func (s *Service) prefetchKeys(ctx context.Context) (first error) {
	for _, r := range s.ledger.All() {
		st := &r.Object.Status
		if s.cfg.PrefetchKey == nil || st.KeyID == "" || st.Witness == s.cfg.Node || !s.wanted(r) || s.diskOf(r) == "" {
			continue
		}
		err := s.cfg.PrefetchKey(ctx, r.Object.Volume())
		if errors.Is(err, kube.ErrNotFound) && !r.Gone {
			err = s.ensureKey(ctx, r)
		}
		// One unreadable key must not keep the others out of the cache. A lost key is reported when
		// its replica opens.
		if !errors.Is(err, kube.ErrNotFound) {
			first = cmp.Or(first, err)
		}
	}
	return first
}

// escrowKeys returns the step that keeps an Escrow in the record of each encrypted volume for which this
// node is a member or the key holder.
func (s *Service) escrowKeys() func(context.Context) error {
	var latest volumekey.Version
	var queried time.Time
	return func(ctx context.Context) (first error) {
		due := time.Since(queried) >= keyCheckEvery
		if due {
			version, err := s.cfg.Escrow.EscrowVersion(ctx)
			if err != nil {
				return err
			}
			latest, queried = version, time.Now()
		}
		for _, r := range s.ledger.All() {
			var err error
			switch v := r.Object.Volume(); {
			case v.KeyID == "" || r.Gone && !r.Deleted:
			case !volume.HasMember(&v, s.cfg.Node) && volume.KeyHolder(r.Object) != s.cfg.Node:
			case !r.Escrow.Current(v.KeyID, latest):
				err = s.escrowKey(ctx, r.Object)
			case due && !r.Gone && volume.KeyHolder(r.Object) == s.cfg.Node && r.Escrow.Share != "":
				// The holder never needs the key, so it must look for the offer of the replica's node.
				err = s.cfg.Escrow.Recover(ctx, v, r.Escrow, false)
			}
			if !errors.Is(err, kube.ErrNotFound) {
				first = cmp.Or(first, err)
			}
		}
		return first
	}
}

func (s *Service) escrowKey(ctx context.Context, o *v1alpha1.VolumeObject) error {
	escrow, err := s.cfg.Escrow.Escrow(ctx, o.Volume(), s.cfg.Node)
	if err != nil {
		return err
	}
	return s.ledger.UpdateRecord(o, func(r *ledger.Record) error {
		if r.Object != nil {
			r.Escrow = escrow
		}
		return nil
	})
}

// ensureKey makes sure that the API server has a volume's key. It restores a lost key from the node's
// cache, or else from its Escrow. It returns kube.ErrNotFound while that is impossible.
func (s *Service) ensureKey(ctx context.Context, r ledger.Record) error {
	v := r.Object.Volume()
	err := s.cfg.EnsureKey(ctx, v)
	if !errors.Is(err, kube.ErrNotFound) || r.Escrow.KeyID != v.KeyID {
		return err
	}
	// A key holder can outlast a deleted volume, so it only responds to the offer of a member.
	if err = s.cfg.Escrow.Recover(ctx, v, r.Escrow, volume.KeyHolder(r.Object) != s.cfg.Node); err == nil {
		s.volumeEvent(r.Object, true, "KeyRecovered", "the Secret with the volume's key was missing, and node %s "+
			"recreated it from what the nodes keep on their disks", s.cfg.Node)
	}
	return err
}
