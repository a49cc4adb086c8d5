package bucket

import (
	"context"
	"errors"
	"fmt"
)

// Lister is implemented by endpoints that can list objects. Only command-line tools and package
// emulated list; a sidecar's endpoint does not implement Lister.
type Lister interface {
	// List returns one page of the objects under the prefix folder. token is "" for the first page,
	// and otherwise the next value of the previous call. next is "" after the last page.
	List(ctx context.Context, folder, token string) (objects []Object, next string, err error)
}

// Object is an entry in a listing.
type Object struct {
	Key  string
	Size int64
}

// List calls visit for every object whose key starts with folder and a slash.
func (b *Bucket) List(ctx context.Context, folder string, visit func(Object)) error {
	lister, ok := b.end.(Lister)
	if !ok {
		return fmt.Errorf("bucket: list %s: %w", folder, errors.ErrUnsupported)
	}
	for token := ""; ; {
		err := b.try(ctx, "list", folder, func() (progress bool, err error) {
			objects, next, err := lister.List(ctx, folder, token)
			if err != nil {
				return false, err
			}
			for _, o := range objects {
				visit(o)
			}
			token = next
			return false, nil
		})
		if err != nil || token == "" {
			return err
		}
	}
}
