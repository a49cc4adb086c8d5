package snapshot

import (
	"context"
	"errors"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/upload"
)

// UploadClone stores the state of the queue's replica as the first snapshot of a new volume, which can
// then be restored lazily. Unlike Clone, it needs no disk space for the content, and unlike a snapshot,
// it does not write the source's catalog. A repeated call resumes the upload, or returns its result.
func (q *Queue) UploadClone(ctx context.Context, to *catalogue.Client, name string, r Request) (*restore.Snapshot, error) {
	if s, err := restore.Find(ctx, to, 0); !errors.Is(err, catalogue.ErrNoSnapshot) {
		return s, err
	}
	err := q.withFrozen(ctx, func(from image) error {
		if err := meta.CheckNotReverting(from.Get); err != nil {
			return err
		}
		cfg := q.cfg.Upload
		cfg.Bucket, cfg.Volume, cfg.Keys, cfg.Writer = to.Bucket, to.Volume, to.Keys.Copy(), to.Writer
		cfg.Name, cfg.Class, cfg.Size, cfg.Automatic = name, r.Class, r.Size, true
		cfg.Store = reencrypted{Source: from, from: q.cfg.Upload.Keys, to: cfg.Keys}
		cfg.Keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
			owner, err := upload.OwnerOf(from, i)
			return owner.Salt, err
		})
		_, err := upload.Run(ctx, cfg)
		return err
	})
	if err != nil {
		return nil, err
	}
	return restore.Find(ctx, to, 0)
}

// reencrypted presents the blocks of a source under other keys.
type reencrypted struct {
	upload.Source
	from, to *seal.Keys
}

func (s reencrypted) ExportTo(w store.Want, old store.Content) (store.Content, error) {
	c, err := s.Source.ExportTo(w, old)
	if err != nil {
		return c, err
	}
	return c, s.to.Reencrypt(s.from, c.Seals, c.Data)
}
