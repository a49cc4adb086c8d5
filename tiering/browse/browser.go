// Package browse reads files directly from snapshots, without a restore. It implements the
// .snapshots directory of a mount, ReadOnlyMany volumes, copies of snapshots, `remora bucket mount`
// and `remora snapshot diff`, and provides the target of a revert.
//
// It needs a disk only to replay a log, and never writes to the source. It therefore pins nothing: a snapshot that is
// deleted while it is being browsed stays readable until its objects are garbage collected.
package browse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// Config configures a Browser.
type Config struct {
	Catalogue *catalogue.Client
	// Queue is the snapshot queue of the local replica, which shares its keys with Catalogue. If
	// Queue is nil, the salts of the snapshots are loaded into the keys as needed.
	Queue     *snapshot.Queue
	PageBytes int // size of the metadata page cache; 0 means 16 MiB
}

// Browser reads the snapshots of one volume. It is safe for concurrent use.
type Browser struct {
	cfg   Config
	pages pageCache

	mu     sync.Mutex
	stored []pack.Snapshot
	listed time.Time           // when stored was last refreshed; zero means never
	open   []*restore.Snapshot // most recently opened snapshots
}

const (
	// listTTL is how long the cached list of snapshots is trusted.
	listTTL = 5 * time.Second
	// listTimeout is how long List waits for the bucket if it has cached snapshots to return
	// instead.
	listTimeout = 3 * time.Second
	maxOpen     = 4
)

// New returns a Browser without contacting the bucket.
func New(cfg Config) *Browser {
	return &Browser{cfg: cfg, pages: pageCache{limit: cmp.Or(cfg.PageBytes, 16<<20), byHash: map[string]*page{}}}
}

// List returns the snapshots, oldest first. Snapshots that are still waiting for upload have no
// number. During a bucket outage, List returns the snapshots that it already knows.
func (b *Browser) List(ctx context.Context) ([]pack.Snapshot, error) {
	if known, _ := b.known(); len(known) > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, listTimeout)
		defer cancel()
	}
	err := b.refresh(ctx)
	if known, _ := b.known(); len(known) > 0 {
		return known, nil
	}
	return nil, err
}

func (b *Browser) refresh(ctx context.Context) error {
	began := time.Now()
	c, err := b.cfg.Catalogue.Catalogue(ctx)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		c = &pack.Catalogue{}
	} else if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if began.After(b.listed) {
		b.stored = slices.DeleteFunc(c.Snapshots, func(s pack.Snapshot) bool { return s.Phase != pack.Stored })
		b.listed = began
	}
	return nil
}

// known returns the cached and queued snapshots without a request, and the time of the last
// refresh.
func (b *Browser) known() (all []pack.Snapshot, listed time.Time) {
	b.mu.Lock()
	all, listed = slices.Clone(b.stored), b.listed
	b.mu.Unlock()
	if b.cfg.Queue == nil {
		return all, listed
	}
	for _, st := range b.cfg.Queue.Recent() {
		fresh := st.Phase == snapshot.Waiting || st.Phase == pack.Stored && st.Finished.After(listed)
		if fresh && !slices.ContainsFunc(all, sameAs(st.Snapshot)) {
			all = append(all, st.Snapshot)
		}
	}
	return all, listed
}

// sameAs returns a predicate that matches snapshot a both before and after its upload.
func sameAs(a pack.Snapshot) func(pack.Snapshot) bool {
	return func(b pack.Snapshot) bool { return nameOf(a) == nameOf(b) && a.Time.Equal(b.Time) }
}

func nameOf(s pack.Snapshot) string { return cmp.Or(s.Name, numberOf(s)) }

func numberOf(s pack.Snapshot) string { return strconv.FormatUint(uint64(s.Number), 10) }

// Find returns the snapshot with the given number, or the newest with the given name, or
// catalogue.ErrNoSnapshot.
func (b *Browser) Find(ctx context.Context, name string) (pack.Snapshot, error) {
	s, err := b.find(ctx, func(s pack.Snapshot) bool {
		return nameOf(s) == name || s.Number != 0 && numberOf(s) == name
	})
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		err = fmt.Errorf("%w: @%s; run remora snapshot list to see the available snapshots", err, name)
	}
	return s, err
}

func (b *Browser) find(ctx context.Context, match func(pack.Snapshot) bool) (pack.Snapshot, error) {
	for refreshed := false; ; refreshed = true {
		all, listed := b.known()
		for _, s := range slices.Backward(all) {
			if match(s) && (refreshed || s.Number == 0 || time.Since(listed) < listTTL) {
				return s, nil
			}
		}
		if refreshed {
			return pack.Snapshot{}, catalogue.ErrNoSnapshot
		}
		if err := b.refresh(ctx); err != nil {
			return pack.Snapshot{}, err
		}
	}
}

// Read calls read with the image of a snapshot from List or Find. If a queued snapshot is uploaded
// and dropped from the disk during the call, read is called again with the stored snapshot.
func (b *Browser) Read(ctx context.Context, s pack.Snapshot, read func(cachefs.Image) error) (err error) {
	if s.Number == 0 {
		if err := b.cfg.Queue.Read(ctx, s.Time, read); !errors.Is(err, store.ErrDropped) {
			return err
		}
		same := sameAs(s)
		if s, err = b.find(ctx, func(s pack.Snapshot) bool { return s.Number != 0 && same(s) }); err != nil {
			return err
		}
	}
	from, err := b.snapshot(ctx, s.Number)
	if err != nil {
		return err
	}
	return read(&storedImage{ctx, b, from})
}

func (b *Browser) snapshot(ctx context.Context, n pack.Number) (*restore.Snapshot, error) {
	b.mu.Lock()
	open := b.open
	b.mu.Unlock()
	if i := slices.IndexFunc(open, func(s *restore.Snapshot) bool { return s.Number == n }); i >= 0 {
		return open[i], nil
	}
	m, err := b.cfg.Catalogue.Manifest(ctx, n)
	if err != nil {
		return nil, err
	}
	s := restore.New(b.cfg.Catalogue, m)
	if len(open) > 0 {
		s = open[0].Sibling(m)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open = append([]*restore.Snapshot{s}, b.open[:min(len(b.open), maxOpen-1)]...)
	return s, nil
}
