package restore

import (
	"context"
	"fmt"
	"io"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// readAhead of the pages is asked for at once, where they are beside each other.
const readAhead = 4 << 20

// Install makes the metadata in the directory of a store that nobody has open; see store.Install. index is that of the new volume's log at
// which the state stands; epochs go on from the snapshot's. The records up to a moment follow it.
func (s *Snapshot) Install(ctx context.Context, cfg store.Config, index record.Index) (store.Checkpoint, error) {
	pages := &pages{ctx: ctx, s: s, readers: map[pack.ID]*pack.Reader{}}
	err := store.Install(cfg, s.base(index), func() (key, value []byte, err error) {
		if key, value, err = pages.next(); isLoss(err) {
			err = fmt.Errorf("%w: %w", ErrMetadataLost, err)
		}
		return key, value, err
	})
	if cfg.Checkpoint = s.base(index); err == nil && s.Records > 0 {
		err = s.replay(ctx, cfg)
	}
	return s.Checkpoint(index), err
}

// Checkpoint is where a store stands that was made of the snapshot at an index.
func (s *Snapshot) Checkpoint(index record.Index) store.Checkpoint {
	p := s.Position
	at := record.Acceptance{Epoch: p.Epoch, Incarnation: p.Incarnation, Last: p.Seq}
	return store.Checkpoint{Index: index + record.Index(s.Records), Acceptance: at}
}

// Advance moves the snapshot's position to that of a store that was made of it at an index, and
// has applied more records since. Afterwards, the snapshot must not be installed again.
func (s *Snapshot) Advance(index record.Index, to store.Checkpoint) {
	s.Records = record.Seq(to.Index - index)
	s.Position.Owner = pack.Owner{Epoch: to.Acceptance.Epoch, Incarnation: to.Acceptance.Incarnation}
	s.Position.Seq = to.Acceptance.Last
}

// base is Checkpoint before the log is replayed.
func (s *Snapshot) base(index record.Index) store.Checkpoint {
	at := s.Checkpoint(index)
	at.Index, at.Acceptance.Last = index, at.Acceptance.Last-s.Records
	return at
}

// pages reads the keys of a snapshot, in order.
type pages struct {
	ctx     context.Context
	s       *Snapshot
	readers map[pack.ID]*pack.Reader
	page    int    // the next
	rest    []byte // of the page before it
	ahead   []byte // frames from the next page on
}

func (p *pages) next() (key, value []byte, err error) {
	if len(p.rest) == 0 {
		if p.page == len(p.s.Pages) {
			return nil, nil, io.EOF
		}
		if err := p.read(); err != nil {
			return nil, nil, err
		}
	}
	key, value, p.rest, err = pack.NextPair(p.rest)
	return key, value, err
}

// read opens the next page.
func (p *pages) read() error {
	page := &p.s.Pages[p.page]
	object := p.s.source.Volume.Pack(page.Pack)
	if len(p.ahead) == 0 {
		p.ahead = make([]byte, p.contiguousBytes())
		if _, _, err := p.s.source.Bucket.Get(p.ctx, object, p.ahead, page.Offset); err != nil {
			return err
		}
	}
	r := p.readers[page.Pack]
	if r == nil {
		var err error
		if r, err = pack.NewReader(object, p.s.source.Keys, p.head(page.Pack)); err != nil {
			return err
		}
		p.readers[page.Pack] = r
	}
	var err error
	p.rest, err = r.Page(page.Place, p.ahead[:page.Length:page.Length])
	if err == nil && len(p.rest) == 0 {
		err = fmt.Errorf("%w: empty metadata page in %s", pack.ErrDamaged, object)
	}
	p.ahead = p.ahead[page.Length:]
	p.page++
	return err
}

// beside is how many bytes the next pages have that follow each other in one pack.
func (p *pages) contiguousBytes() int {
	next := p.s.Pages[p.page:]
	n := next[0].Length
	for i := 1; i < len(next) && next[i].Pack == next[0].Pack && next[i].Offset == next[0].Offset+int64(n) && n+next[i].Length <= readAhead; i++ {
		n += next[i].Length
	}
	return n
}

func (p *pages) head(id pack.ID) []byte {
	for i := range p.s.Packs {
		if p.s.Packs[i].ID == id {
			return p.s.Packs[i].Head
		}
	}
	return nil
}
