package browse

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// storedImage implements cachefs.Image for a snapshot in the bucket. It is valid during one
// Browser.Read.
type storedImage struct {
	ctx  context.Context
	b    *Browser
	from *restore.Snapshot
}

func (im *storedImage) Get(key []byte) (value []byte, found bool, err error) {
	err = im.Scan(key, append(slices.Clip(key), 0), func(_, v []byte) error {
		value, found = bytes.Clone(v), true
		return nil
	})
	return value, found, err
}

func (im *storedImage) Scan(lower, upper []byte, visit func(key, value []byte) error) error {
	pages := im.from.Pages
	i, exact := slices.BinarySearchFunc(pages, lower,
		func(p pack.Page, key []byte) int { return bytes.Compare(p.First, key) })
	if !exact {
		i = max(i-1, 0)
	}
	for ; i < len(pages) && bytes.Compare(pages[i].First, upper) < 0; i++ {
		p, err := im.page(i)
		if err != nil {
			return err
		}
		for _, at := range p.starts[p.search(lower):p.search(upper)] {
			if err := visit(p.pair(at)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (im *storedImage) page(i int) (*page, error) {
	hash := string(im.from.Pages[i].Hash)
	if p := im.b.pages.get(hash); p != nil {
		return p, nil
	}
	p := &page{}
	err := retryCorrupt(func() (err error) {
		p.pairs, err = im.from.Page(im.ctx, i)
		return err
	})
	for rest := p.pairs; err == nil && len(rest) > 0; _, _, rest, err = pack.NextPair(rest) {
		p.starts = append(p.starts, uint32(len(p.pairs)-len(rest)))
	}
	if err == nil {
		im.b.pages.put(hash, p)
	}
	return p, err
}

// retryCorrupt retries a read that returned corrupt data, because the corruption may have happened
// in transit.
func retryCorrupt(read func() error) (err error) {
	for range 3 {
		if err = read(); !restore.IsDamage(err) {
			break
		}
	}
	return err
}

func (im *storedImage) ExportTo(w store.Want, _ store.Content) (all store.Content, _ error) {
	value, _, err := im.Get(meta.ChunkKey(w.Ino, w.Chunk))
	if err != nil {
		return all, err
	}
	row, err := meta.DecodeChunk(value)
	if w.Last = row.Last; err != nil {
		return all, err
	}
	err = retryCorrupt(func() error {
		pieces, err := im.from.LocateReadable(im.ctx, w)
		for i := 0; i < len(pieces) && err == nil; i++ {
			if err = im.learnSalts(&pieces[i]); err == nil {
				err = im.from.Read(im.ctx, pieces[i], im.b.cfg.Catalogue.Keys, func(c store.Content) error {
					all = c.With(all)
					return nil
				})
			}
		}
		return err
	})
	return all, err
}

// learnSalts loads the salts that a piece needs into the keys. It never modifies a replica's keys,
// which get their salts from the replica's log and encrypt its writes.
func (im *storedImage) learnSalts(p *restore.Piece) error {
	for _, name := range p.Names {
		if im.b.cfg.Queue == nil && p.Blocks.Has(name.Block) && im.b.cfg.Catalogue.Keys.Knows(name.Incarnation) != nil {
			if err := im.learn(name.Incarnation); err != nil {
				return err
			}
		}
	}
	return nil
}

func (im *storedImage) learn(i record.Incarnation) error {
	value, _, err := im.Get(meta.SaltKey(uint32(i)))
	if len(value) != 8+seal.SaltSize {
		return cmp.Or(err, fmt.Errorf("%w: missing salt for incarnation %d", pack.ErrDamaged, i))
	}
	return im.b.cfg.Catalogue.Keys.Learn(i, value[8:])
}

// page is a cached metadata page: sorted keys and values, and their offsets.
type page struct {
	pairs  []byte
	starts []uint32
	used   int // pageCache.clock at the last use
}

func (p *page) pair(at uint32) (key, value []byte) {
	key, value, _, _ = pack.NextPair(p.pairs[at:]) // the page was validated when it was loaded
	return key, value
}

// search returns the number of keys in the page that are less than key.
func (p *page) search(key []byte) int {
	i, _ := slices.BinarySearchFunc(p.starts, key, func(at uint32, key []byte) int {
		k, _ := p.pair(at)
		return bytes.Compare(k, key)
	})
	return i
}

// pageCache is an LRU cache of metadata pages by hash, so snapshots share unchanged pages.
type pageCache struct {
	mu                  sync.Mutex
	byHash              map[string]*page
	limit, bytes, clock int
}

func (c *pageCache) get(hash string) *page {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.byHash[hash]
	if c.clock++; p != nil {
		p.used = c.clock
	}
	return p
}

func (c *pageCache) put(hash string, p *page) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byHash[hash] != nil {
		return
	}
	c.byHash[hash], p.used = p, c.clock
	for c.bytes += len(p.pairs); c.bytes > c.limit; {
		oldest, used := "", c.clock+1
		for hash, other := range c.byHash {
			if other.used < used {
				oldest, used = hash, other.used
			}
		}
		c.bytes -= len(c.byHash[oldest].pairs)
		delete(c.byHash, oldest)
	}
}
