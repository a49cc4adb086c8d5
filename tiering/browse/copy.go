package browse

import (
	"context"
	"errors"
	"sync"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/upload"
)

// FSType returns the file system in a stored snapshot of a block volume, which may be
// meta.DiskUnformatted. It returns "" for any other volume.
func (b *Browser) FSType(ctx context.Context, n pack.Number) (fsType string, _ error) {
	err := b.Read(ctx, pack.Snapshot{Number: n}, func(im cachefs.Image) error {
		value, _, err := im.Get(meta.XattrKey(meta.Root, meta.XattrDisk))
		fsType = string(value)
		return err
	})
	return fsType, err
}

// Copy uploads a stored snapshot as the snapshot of another volume, with that volume's keys. The copy
// has only the live blocks, so it reveals nothing that was overwritten or deleted earlier. Copy sets
// Store, Class, Size and Time in to. A repeated call reuses the packs of an interrupted one,
// or starts over if that one copied another snapshot. The target must exist only in the bucket.
func (b *Browser) Copy(ctx context.Context, n pack.Number, to upload.Config) (pack.Snapshot, error) {
	from, err := b.snapshot(ctx, n)
	if err != nil {
		return pack.Snapshot{}, err
	}
	source := &reencrypted{storedImage: storedImage{ctx, b, from}, keys: to.Keys}
	to.Keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
		owner, err := upload.OwnerOf(source, i)
		return owner.Salt, err
	})
	to.Store, to.Class, to.Size, to.Time = source, from.Class, from.Size, from.Time
	s, err := upload.Run(ctx, to)
	if errors.Is(err, errOtherSnapshot) || errors.Is(err, upload.ErrNotOwner) || errors.Is(err, upload.ErrOvertaken) {
		to.Unrelated = true
		return upload.Run(ctx, to)
	}
	return s, err
}

var errOtherSnapshot = errors.New("the target of a copy contains another snapshot")

// reencrypted is an upload.Source that presents a stored snapshot under other keys.
type reencrypted struct {
	storedImage
	keys       *seal.Keys
	prefetched sync.Map // store.Want to store.Content
}

func (s *reencrypted) Position() store.Checkpoint { return s.from.Checkpoint(s.from.Position.Index) }

func (s *reencrypted) Each(visit func(key, value []byte) error) error {
	return s.Scan(nil, []byte{0xff}, visit)
}

// Seals is needed only to find the changes since an earlier snapshot, and a copy has none.
func (*reencrypted) Seals(record.BlobID, uint32, uint32) ([]record.Seal, error) {
	return nil, errOtherSnapshot
}

// Prefetch downloads small files concurrently.
func (s *reencrypted) Prefetch(wants []store.Want) {
	var requests panics.Group
	requests.SetLimit(16)
	for _, w := range wants {
		requests.Go(func() error {
			c, err := s.ExportTo(w, store.Content{})
			if err == nil {
				s.prefetched.Store(w, c)
			}
			return err
		})
	}
	_ = requests.Wait() // ExportTo repeats a failed download, and returns its error
}

func (s *reencrypted) ExportTo(w store.Want, old store.Content) (store.Content, error) {
	if c, ok := s.prefetched.LoadAndDelete(w); ok {
		return c.(store.Content), nil
	}
	c, err := s.storedImage.ExportTo(w, old)
	if c.Last = w.Last; err != nil {
		return c, err
	}
	return c, s.keys.Reencrypt(s.b.cfg.Catalogue.Keys, c.Seals, c.Data)
}
