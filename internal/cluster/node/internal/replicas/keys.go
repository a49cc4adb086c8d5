package replicas

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
)

const (
	prefetchEvery = 10 * time.Second
	// keyCheckEvery is how often a node looks for a rotation of the key service's key.
	keyCheckEvery = time.Minute
)

// Secrets has what the controller delivers to the node. secrets.Inbox describes the methods.
type Secrets interface {
	Escrow
	SourceKey(ctx context.Context, namespace, name string, source podsocket.Source) ([]byte, error)
	Credentials(ctx context.Context, secret string) (map[string][]byte, error)
	IsController(*x509.Certificate) bool
}

// Escrow lets the keys of volumes survive the loss of their Secrets.
type Escrow interface {
	EscrowVersion(context.Context) (volumekey.Version, error)
	Escrow(context.Context, v1alpha1.Volume) (volumekey.Escrow, error)
	Lost(v1alpha1.Volume) bool
	Restore(ctx context.Context, v v1alpha1.Volume, key []byte, e volumekey.Escrow) (created bool, _ error)
}

// prefetchKeys caches the keys of the node's replicas, and restores those whose Secrets are lost. A new plugin
// pod starts with an empty cache, and a running sidecar needs its key again only when it restarts, which may be
// during an outage of the key service.
func (s *Service) prefetchKeys(ctx context.Context) (first error) {
	for _, r := range s.ledger.All() {
		var err error
		switch v := r.Object.Volume(); {
		case v.KeyID == "":
		case s.cfg.Secrets.Lost(v) && !r.Gone:
			err = s.ensureKey(ctx, r)
		case v.Witness != s.cfg.Node && s.wanted(r) && s.diskOf(r) != "" && s.cfg.CachedKey(v) == nil:
			_, err = s.cfg.Key(ctx, v, false)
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
// node is a member or the key holder. A former member keeps its Escrow while its data may be needed, but no
// share beside a key service: the other nodes replace theirs, so the share could only serve to bypass it.
func (s *Service) escrowKeys() func(context.Context) error {
	var latest volumekey.Version
	var queried time.Time
	return func(ctx context.Context) (first error) {
		if time.Since(queried) >= keyCheckEvery {
			version, err := s.cfg.Secrets.EscrowVersion(ctx)
			if err != nil {
				return err
			}
			latest, queried = version, time.Now()
		}
		for _, r := range s.ledger.All() {
			var err error
			switch v := r.Object.Volume(); {
			case v.KeyID == "" || r.Gone && !r.Deleted:
			case s.onlyMounts(r):
				err = s.dropEscrow(r.Object)
			case !volume.HasMember(&v, s.cfg.Node) && volume.KeyHolder(r.Object) != s.cfg.Node && r.Escrow.Share == "":
			case !r.Escrow.Current(v.KeyID, latest):
				err = s.escrowKey(ctx, r.Object)
			}
			if !errors.Is(err, kube.ErrNotFound) {
				first = cmp.Or(first, err)
			}
		}
		return first
	}
}

func (s *Service) escrowKey(ctx context.Context, o *v1alpha1.VolumeObject) error {
	escrow, err := s.cfg.Secrets.Escrow(ctx, o.Volume())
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

// onlyMounts reports whether a record remains only because a pod on this node has a remote mount. Without
// that pod, the ledger would have deleted the record with its Escrow, so no recovery depends on the Escrow.
func (s *Service) onlyMounts(r ledger.Record) bool {
	return !slices.Contains(volume.Concerned(r.Object), s.cfg.Node) && volume.KeyHolder(r.Object) != s.cfg.Node
}

func (s *Service) dropEscrow(o *v1alpha1.VolumeObject) error {
	return s.ledger.UpdateRecord(o, func(r *ledger.Record) error {
		if r.Object == o { // a newer version may need the Escrow again
			r.Escrow = volumekey.Escrow{}
		}
		return nil
	})
}

// ensureKey makes sure that the API server has a volume's key. It restores a lost key from the node's
// cache, or else from its Escrow. It returns kube.ErrNotFound while that is impossible.
func (s *Service) ensureKey(ctx context.Context, r ledger.Record) error {
	v := r.Object.Volume()
	created, err := s.cfg.Secrets.Restore(ctx, v, s.cfg.CachedKey(v), r.Escrow)
	if created {
		s.volumeEvent(r.Object, true, "KeyRecovered", "the Secret with the volume's key was missing, and was "+
			"recreated from what node %s and its peers have of the key", s.cfg.Node)
	}
	return err
}
