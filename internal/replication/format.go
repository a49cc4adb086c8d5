package replication

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/telemetry"
)

// format converts a disk directory and its replicas while they are in use.
//
// A replica that has outgrown Config.SealFileBytes raises the directory's format to 2, creates its seal
// file, and moves its seals there. Replicas convert independently, because the messages between them are
// the same in both formats.
type format struct {
	wanted atomic.Uint32 // a diskdir.Format
	actual atomic.Uint32

	mu sync.Mutex // held while the directory's format changes or a seal file is created
}

const (
	// errorPause is the delay after a pass has failed.
	errorPause = 10 * time.Minute
	// moveSpace is the usable free space below which no seals are moved.
	moveSpace = 16 << 20
)

// SetFormat sets the newest format to which the directory may be converted in the background. Until it is
// called, the directory keeps its format.
func (d *Disk) SetFormat(f diskdir.Format) {
	if f > diskdir.NewestFormat {
		f = diskdir.NewestFormat
	}
	if d.format.wanted.Swap(uint32(f)) == uint32(f) {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, g := range d.groups {
		wake(g.convert)
	}
}

// Format returns the directory's current format.
func (d *Disk) Format() diskdir.Format { return diskdir.Format(d.format.actual.Load()) }

func (d *Disk) wantedFormat() diskdir.Format { return diskdir.Format(d.format.wanted.Load()) }

// loadFormat raises the directory's format if a replica needs that, which is the case if a crash has
// undone the removal of a seal file.
func (d *Disk) loadFormat() error {
	needed, err := d.dir.NeededFormat()
	if err != nil {
		return err
	}
	return d.changeFormat(max(needed, d.dir.Format()))
}

// changeFormat must be called with d.format.mu held, or before the Disk is shared.
func (d *Disk) changeFormat(to diskdir.Format) error {
	from := d.dir.Format()
	if err := d.dir.SetFormat(to); err != nil {
		return err
	}
	if d.format.actual.Store(uint32(to)); from != to {
		d.cfg.Logger.Info("changed the format of the disk directory", "dir", d.dir.Path(), "format", int(to))
	}
	return nil
}

// useSealFile makes a store use a seal file.
func (d *Disk) useSealFile(s *store.Store) error {
	d.format.mu.Lock()
	defer d.format.mu.Unlock()
	if err := d.changeFormat(diskdir.FormatSealFile); err != nil {
		return err
	}
	return s.SealMover.CreateSealFile()
}

// needsSealFile reports whether a store should have a seal file, and has none yet.
func (d *Disk) needsSealFile(s *store.Store) bool {
	return d.wantedFormat() == diskdir.FormatSealFile && !s.HasSealFile() && s.ContentBytes() >= d.cfg.SealFileBytes
}

// conversionPending reports whether the replica's seals are not where they belong.
func (g *Group) conversionPending() bool {
	s := g.Store()
	return s != nil && (s.SealMover.SealsToMove() || g.disk.needsSealFile(s))
}

// checkConversion wakes runConversion if it has work.
func (g *Group) checkConversion() {
	if g.conversionPending() {
		wake(g.convert)
	}
}

// runConversion converts the replica until ctx is canceled.
func (g *Group) runConversion(ctx context.Context) {
	for moved, logged := 0, false; ctx.Err() == nil; {
		blobs, err := g.convertPass(ctx)
		// Later passes are routine, for example after a snapshot.
		if moved += blobs; moved > 0 && !logged && ctx.Err() == nil && !g.conversionPending() {
			g.replica.Logger.Info("finished moving the replica's seals", "replica", local.Name(g.replica.ID), "chunks", moved)
			logged = true
		}
		var pause <-chan time.Time
		changed := g.convert
		switch {
		case err != nil:
			g.replica.Logger.Error("cannot move the replica's seals; retrying later", "err", err)
			pause, changed = time.After(errorPause), nil
		case g.conversionPending():
			pause, changed = time.After(g.disk.cfg.MovePause), nil
		}
		select {
		case <-ctx.Done():
		case <-pause:
		case <-changed:
		}
	}
}

// convertPass makes one pass over the replica's blobs. It leaves the store to the apply loop for at least
// half of the time. A pass that finds no work has no span.
func (g *Group) convertPass(ctx context.Context) (blobs int, err error) {
	span := g.replica.StartSpan("volume.convert")
	for moved := (store.Moved{More: true}); moved.More && err == nil && ctx.Err() == nil; {
		start := time.Now()
		moved, err = g.Convert()
		blobs += moved.Blobs
		g.replica.Pace(ctx, int64(moved.Blobs)*record.ChunkBlocks*record.SealSize)
		if moved.More {
			select {
			case <-ctx.Done():
			case <-time.After(time.Since(start)):
			}
		}
	}
	if blobs > 0 || err != nil {
		span.SetAttributes(attribute.Int("remora.convert.chunks", blobs))
		telemetry.End(span, err)
	}
	return blobs, err
}

// Convert does one step of the replica's conversion to the format of Disk.SetFormat. It is called in the
// background, unless Config.Manual is set. Only a failure of the store stops the replica.
func (g *Group) Convert() (moved store.Moved, err error) {
	g.apply.Change(func(s *store.Store) error {
		if moved, err = g.convertStore(s); err != nil && s.Stopped() {
			return err
		}
		return nil
	})
	if disk.IsNoSpace(err) {
		err = nil
	}
	return moved, err
}

func (g *Group) convertStore(s *store.Store) (store.Moved, error) {
	d := g.disk
	if !s.HasSealFile() && !d.needsSealFile(s) {
		return store.Moved{}, nil
	}
	if free, err := d.spare(); err == nil && free < min(moveSpace, d.cfg.SealFileBytes) {
		return store.Moved{}, nil
	}
	if !s.HasSealFile() {
		if err := d.useSealFile(s); err != nil {
			return store.Moved{}, err
		}
		g.replica.Logger.Info("replica changed its format", "replica", local.Name(g.replica.ID))
	}
	return s.SealMover.MoveSeals()
}
