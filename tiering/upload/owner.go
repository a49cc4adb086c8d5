package upload

import (
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// OwnerOf returns the owner with the given incarnation, or the zero Owner if the source does not
// know the incarnation.
func OwnerOf(s Source, i record.Incarnation) (pack.Owner, error) {
	b, ok, err := s.Get(meta.SaltKey(uint32(i)))
	if err != nil || !ok {
		return pack.Owner{}, err
	}
	epoch, err := meta.SaltEpoch(b)
	if err != nil {
		return pack.Owner{}, err
	}
	return pack.Owner{Epoch: epoch, Incarnation: i, Salt: b[8:]}, nil
}

// owner is OwnerOf with a cache.
func (u *Upload) owner(i record.Incarnation) (_ pack.Owner, err error) {
	if u.owners[i].Salt == nil {
		u.owners[i], err = OwnerOf(u.cfg.Store, i)
	}
	return u.owners[i], err
}

// writer is like owner for an incarnation that is known to have written to the store. An unknown
// incarnation therefore means corruption.
func (u *Upload) writer(i record.Incarnation) (pack.Owner, error) {
	o, err := u.owner(i)
	if err == nil && o.Salt == nil {
		err = fmt.Errorf("%w: incarnation %d wrote to the volume but has no salt", store.ErrCorrupt, i)
	}
	return o, err
}

func (u *Upload) newestOwner() (pack.Owner, error) {
	return u.writer(u.cfg.Store.Position().Acceptance.Incarnation)
}
