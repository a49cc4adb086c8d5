package upload

import (
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// owner is who had an incarnation; the zero Owner if the store knows of none.
func (u *Upload) owner(i record.Incarnation) (pack.Owner, error) {
	if o, ok := u.owners[i]; ok {
		return o, nil
	}
	b, ok, err := u.cfg.Store.Get(meta.SaltKey(uint32(i)))
	if err != nil || !ok {
		return pack.Owner{}, err
	}
	epoch, err := meta.SaltEpoch(b)
	if err != nil {
		return pack.Owner{}, err
	}
	u.owners[i] = pack.Owner{Epoch: epoch, Incarnation: i, Salt: b[8:]}
	return u.owners[i], nil
}

// writer is the owner of an incarnation that has written to the store.
func (u *Upload) writer(i record.Incarnation) (pack.Owner, error) {
	o, err := u.owner(i)
	if err == nil && o.Salt == nil {
		err = fmt.Errorf("%w: incarnation %d has written, and has no salt", store.ErrDamaged, i)
	}
	return o, err
}

func (u *Upload) newestOwner() (pack.Owner, error) {
	return u.writer(u.cfg.Store.Position().Acceptance.Incarnation)
}
