package snapshot

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// A standby keeps a store in its staging directory, and moves it along with the bucket:
//
//  1. After a demotion, Seed starts from one of the former replicas.
//  2. Within the log of one base, it applies the new segments.
//  3. For any other state, it installs that state's base, and keeps the blocks that are the same.
//  4. At a promotion, CreateReplicaIn takes a last such step, and turns the store into a replica.
//
// The store has no journal. After a crash while blocks are written, step 3 verifies all blocks. The store
// is only a cache of the bucket, so it is discarded if it fails.

// followedFile holds a followed in JSON. Without it, the staging directory counts as empty.
const followedFile = "followed"

// followed describes the store of a standby.
type followed struct {
	Volume     string           `json:"volume"` // the ID
	Checkpoint store.Checkpoint `json:"checkpoint"`
	// Base is the installed snapshot. It is 0 while the store may differ from its state at Checkpoint.
	Base     pack.Number `json:"base,omitempty"`
	Complete bool        `json:"complete,omitempty"`
	// Intact means that only the metadata may differ from that state, because step 3 was interrupted.
	Intact bool `json:"intact,omitempty"`
	// Site is the token of the site that wrote a seed, until another state has been installed.
	Site string `json:"site,omitempty"`
}

// followDelay is how far a standby stays behind. A promotion of several volumes to their common time
// would otherwise have to replay the whole log of a base.
const followDelay = 30 * time.Second

// storeFiles returns the entries of a store's directory. The last one is optional.
func storeFiles() []string { return []string{"meta", "arena", store.SealFileName} }

func (p *Place) followed() (f followed) {
	if json.Unmarshal([]byte(p.read(filepath.Join(p.Staging(), followedFile))), &f) != nil || f.Volume != p.UID {
		return followed{}
	}
	return f
}

func (p *Place) saveFollowed(f followed) error {
	f.Volume = p.UID
	text, _ := json.Marshal(f) // plain data
	return disk.ReplaceFile(p.FS, filepath.Join(p.Staging(), followedFile), text)
}

func (p *Place) discardFollowed() error {
	if err := p.FS.MkdirAll(p.Staging(), 0o700); err != nil {
		return err
	}
	return p.remove(p.Staging(), append([]string{followedFile}, storeFiles()...)...)
}

// Follow moves the staged store of a standby close to the volume's newest state, and downloads its blocks.
// If warm is false, it only verifies a seed, which would otherwise delay the promotion. Follow never writes
// to the bucket.
func (p *Place) Follow(ctx context.Context, source *catalogue.Client, warm bool) error {
	f := p.followed()
	if !warm && f.Site == "" {
		return nil
	}
	c, err := source.Catalogue(ctx)
	if err != nil {
		return err
	}
	s, err := restore.Trailing(ctx, source, c, followDelay)
	if err != nil || f.Complete && f.Base == s.Number && f.Checkpoint == s.Checkpoint(restoredIndex) {
		return err
	}
	to, err := p.openFollowed(ctx, s)
	if err != nil {
		return p.explainFull(err)
	}
	if warm && !to.Filler.Complete() {
		if err = p.checkFreeForContent(s, to); err == nil {
			err = s.FillSparse(ctx, to, p.Keys, func() error { return saveStaged(to) })
		}
	}
	return p.explainFull(errors.Join(err, p.checkpointFollowed(to, s.Number), to.Close()))
}

// openFollowed moves the staged store of a standby to a state, and opens it. Blocks of the base may be absent.
func (p *Place) openFollowed(ctx context.Context, s *restore.Snapshot) (_ *store.Store, err error) {
	p.Keys = p.Keys.Copy() // the salts of a diverged history must not stay in memory
	f, cfg := p.followed(), p.stagingConfig()
	if cfg.Checkpoint = f.Checkpoint; f.Base != s.Number || f.Checkpoint.Acceptance.Last > s.Position.Seq {
		if cfg.Checkpoint, err = p.reinstall(ctx, s, f); err != nil {
			return nil, err
		}
	}
	if err := cmp.Or(p.checkFree(openBytes, "metadata"), p.saveFollowed(followed{Checkpoint: cfg.Checkpoint})); err != nil {
		return nil, err
	}
	cfg.Bulk = f.Base == 0
	to, err := store.Open(cfg)
	if err != nil {
		return nil, errors.Join(err, p.discardFollowed())
	}
	if err = saveStaged(to); err == nil {
		err = s.Continue(ctx, cfg, to)
	}
	if err = errors.Join(err, p.checkpointFollowed(to, s.Number)); err != nil {
		return nil, errors.Join(err, to.Close())
	}
	return to, nil
}

// checkpointFollowed makes the store of a standby durable, and records its position.
func (p *Place) checkpointFollowed(to *store.Store, base pack.Number) error {
	at, err := to.Checkpoint()
	if err == nil {
		err = to.Reclaimer.Reclaim(at.Index, false)
	}
	if err != nil { // a failed sync is never retried
		return errors.Join(err, p.remove(p.Staging(), followedFile))
	}
	return p.saveFollowed(followed{Checkpoint: at, Base: base, Complete: to.Filler.Complete()})
}

// reinstall installs the base of s over the store that f describes.
func (p *Place) reinstall(ctx context.Context, s *restore.Snapshot, f followed) (none store.Checkpoint, err error) {
	if f.Site != "" {
		c, err := s.Source().Catalogue(ctx)
		if err != nil {
			return none, err
		} else if c.Site == nil || !c.Site.OwnsEpoch(f.Site, f.Checkpoint.Acceptance.Epoch) {
			p.Logger.Warn("discarding the former replica, because another site may have used its epochs", "volume", p.Volume)
			f = followed{}
		}
	}
	intact := f.Base != 0 || f.Intact
	if f.Volume == "" {
		err = p.discardFollowed()
	} else {
		err = p.saveFollowed(followed{Checkpoint: f.Checkpoint, Site: f.Site, Intact: intact})
	}
	if err = cmp.Or(err, p.checkFreeForMetadata(s)); err != nil {
		return none, err
	}
	cfg := p.stagingConfig()
	cfg.Checkpoint = f.Checkpoint
	return s.Reinstall(ctx, cfg, restoredIndex, !intact)
}
