package catalogue

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrNeedsRepair means that the catalog is missing, corrupt or outdated although the volume has
// other objects in the bucket. The error text describes the fix.
var ErrNeedsRepair = errors.New("rebuild it from the manifests with remora bucket repair")

// NeedsRepair wraps a cause, such as ErrOutdated, in ErrNeedsRepair.
func (cl *Client) NeedsRepair(cause error) error {
	return fmt.Errorf("catalogue %s: %w; %w", cl.Volume.Catalogue(), cause, ErrNeedsRepair)
}

// missingError is the ErrOutdated of a catalog that is known to have been deleted.
type missingError struct{}

func (missingError) Error() string { return "it is missing, but other objects of the volume exist" }
func (missingError) Unwrap() error { return ErrOutdated }

func (cl *Client) missing() error { return cl.NeedsRepair(missingError{}) }

// explainCorruption wraps err in ErrNeedsRepair if err means that the catalog is corrupt.
func (cl *Client) explainCorruption(ctx context.Context, err error) error {
	corrupt := errors.Is(err, pack.ErrDamaged) || errors.Is(err, bucket.ErrDamaged)
	if errors.Is(err, pack.ErrWrongKey) { // either the key is wrong or the header's key ID is corrupt
		corrupt, _ = cl.HasPointer(ctx)
	}
	if corrupt {
		return cl.NeedsRepair(err)
	}
	return err
}

// hadCatalogue reports whether an object exists that is only written after the catalog. It probes
// known keys because sidecars cannot list the bucket.
func (cl *Client) hadCatalogue(ctx context.Context) (bool, error) {
	if ok, err := cl.HasPointer(ctx); ok || err != nil {
		return ok, err
	}
	if ok, err := cl.exists(ctx, cl.Volume.Manifest(1)); ok || err != nil {
		return ok, err
	}
	if cl.Keys == nil {
		return cl.exists(ctx, cl.Volume.Marker())
	}
	return false, nil
}

// HasPointer reports whether the bucket has a valid pointer from the volume's key to the volume.
func (cl *Client) HasPointer(ctx context.Context) (bool, error) {
	if cl.Keys == nil {
		return false, nil
	}
	b, _, err := cl.Bucket.GetAll(ctx, pack.PointerKey(cl.Keys), pack.MaxDocument)
	if errors.Is(err, bucket.ErrNotFound) || errors.Is(err, bucket.ErrDamaged) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	p, err := pack.OpenPointerWithin(ctx, b, cl.Keys)
	if errors.Is(err, readbudget.ErrExhausted) || ctx.Err() != nil {
		return false, cmp.Or(err, ctx.Err())
	}
	return err == nil && p.Volume == cl.Volume, nil
}

// Mark records that an unencrypted volume has a catalog, so that the loss of the catalog can be
// detected.
func (cl *Client) Mark(ctx context.Context) error {
	_, err := cl.Bucket.PutNew(ctx, cl.Volume.Marker(), bucket.Bytes([]byte(cl.Volume)))
	if errors.Is(err, bucket.ErrExists) { // only the marker's existence matters
		return nil
	}
	return err
}

func (cl *Client) exists(ctx context.Context, key string) (bool, error) {
	_, err := cl.Bucket.Head(ctx, key)
	if errors.Is(err, bucket.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
