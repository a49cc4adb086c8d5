package inventory

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/tiering/catalogue"
)

// Rotate moves all volumes from one public recovery key to another, and returns how many it moved. A
// volume whose key is unavailable keeps the retired one. Rotate can be repeated after any failure.
func (c *Client) Rotate(ctx context.Context, retired, current string) (rotated int, _ error) {
	from, errFrom := recoverykey.ParsePublic(retired)
	to, errTo := recoverykey.ParsePublic(current)
	if errFrom != nil || errTo != nil || from.ID() == to.ID() {
		return 0, errors.New("a rotation needs two different public recovery keys")
	}
	inv, err := c.Read(ctx)
	if err != nil {
		return 0, err
	}
	var errs failures
	for _, v := range inv.Volumes {
		if !slices.Contains(v.RecoveryKeys, from.ID()) {
			continue
		}
		if err := c.rotate(ctx, v, from.ID(), current); errors.Is(err, catalogue.ErrOtherSite) {
			continue // that site rotates the key
		} else if err != nil {
			errs.add(fmt.Errorf("volume %s: %w", v.Name, err))
		} else {
			rotated++
		}
	}
	return rotated, errs.err()
}

// rotate stores and lists the new wrapped key before it deletes the old one.
func (c *Client) rotate(ctx context.Context, v Volume, retiredID, current string) error {
	source, err := c.Open(ctx, Volume{Name: v.Name, ID: v.ID, KeyID: v.KeyID}) // without its wrapped keys
	if err != nil {
		return err
	}
	if source.Keys == nil || source.Keys.ID() != v.KeyID {
		return errors.New("the stored key is not the one that encrypts its snapshots")
	}
	if err := checkSite(ctx, source); err != nil {
		return err
	}
	if err := c.Register(ctx, v, current); err != nil {
		return err
	}
	if err := c.Bucket.Delete(ctx, keyObject(v.ID, retiredID)); err != nil {
		return err
	}
	return c.edit(ctx, func(inv *Inventory) error {
		if listed := inv.Volume(v.ID); listed != nil {
			listed.RecoveryKeys = slices.DeleteFunc(listed.RecoveryKeys, func(id string) bool { return id == retiredID })
		}
		return nil
	})
}
