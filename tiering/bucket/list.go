package bucket

import (
	"context"
	"errors"
	"fmt"
)

// Lister is an Endpoint that can list. Only tools do that: the endpoint of a sidecar is not one.
type Lister interface {
	// List returns some of the objects below a folder. token is "", or what the call before has returned
	// as next; behind the last objects, next is "".
	List(ctx context.Context, folder, token string) (objects []Object, next string, err error)
}

// Object is one that was listed.
type Object struct {
	Key  string
	Size int64
}

// List visits all objects whose keys begin with the folder and a slash.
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
