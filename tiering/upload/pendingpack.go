package upload

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// pendingPack is a pack that is being written to an unlinked temporary file. The file disappears
// with the process, and lets the upload compute the length and checksum before the PUT.
type pendingPack struct {
	*pack.Writer
	id   pack.ID
	info pack.Info
	file disk.File
	sum  uint32
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Write implements io.Writer.
func (g *pendingPack) Write(b []byte) (int, error) {
	g.sum = crc32.Update(g.sum, castagnoli, b)
	return g.file.Write(b)
}

func (u *Upload) newPack() (*pendingPack, error) {
	g := &pendingPack{id: pack.ID{Upload: u.number, N: u.next}}
	u.next++
	name := u.cfg.FS.PathJoin(u.cfg.Dir, "pack-"+string(u.cfg.Volume)+"-"+g.id.String())
	var err error
	if g.file, err = u.cfg.FS.Create(name, disk.Category); err != nil {
		return nil, fmt.Errorf("create a temporary file for a pack: %w", err)
	}
	if err = u.cfg.FS.Remove(name); err == nil {
		g.Writer, err = pack.NewWriter(g, u.cfg.Volume.Pack(g.id), u.cfg.Keys, u.cfg.Rand)
	}
	if err != nil {
		return nil, errors.Join(err, g.file.Close())
	}
	return g, nil
}

// endPack finishes the pending pack, if any, and appends it to u.packs.
func (u *Upload) endPack() (*pendingPack, error) {
	g := u.pack
	if g == nil {
		return nil, nil
	}
	u.pack = nil
	owner, err := u.newestOwner()
	if err == nil {
		g.info, err = g.Writer.Close(owner)
	}
	if err != nil {
		return nil, errors.Join(err, g.file.Close())
	}
	g.info.ID = g.id
	u.packs = append(u.packs, g.info)
	return g, nil
}

// sender uploads one pack in the background while the next pack is being written.
type sender struct {
	inFlight *panics.Group // nil if no upload is in flight
}

// send waits for the previous pack's upload and then starts uploading g. It takes over g's file and
// closes it.
func (s *sender) send(ctx context.Context, u *Upload, g *pendingPack) error {
	err := s.wait()
	if err == nil && g.id.N >= u.reserved {
		u.reserved = g.id.N + u.cfg.Names
		err = u.catalogue.Reserve(ctx, u.number, u.reserved)
	}
	if err != nil {
		return errors.Join(err, g.file.Close())
	}
	s.inFlight = &panics.Group{}
	s.inFlight.Go(func() error {
		_, err := u.cfg.Bucket.PutNew(ctx, u.cfg.Volume.Pack(g.id), bucket.Body{Content: g.file, Size: g.info.Size, CRC32C: g.sum})
		return errors.Join(err, g.file.Close())
	})
	return nil
}

func (s *sender) wait() error {
	upload := s.inFlight
	if s.inFlight = nil; upload == nil {
		return nil
	}
	return upload.Wait()
}
