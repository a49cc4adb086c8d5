package restore

import (
	"context"
	"fmt"
	"io"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// readAhead is the maximum number of bytes of adjacent metadata pages to download in one request.
const readAhead = 4 << 20

// Install writes the snapshot's metadata into the directory of a closed store; see store.Install.
// index is the position of that state in the new volume's log, and epochs continue from the
// snapshot's epoch. For a point-in-time restore, Install then replays the shipped log.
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

// Checkpoint returns the position of a store after the snapshot was installed at the given log
// index.
func (s *Snapshot) Checkpoint(index record.Index) store.Checkpoint {
	p := s.Position
	at := record.Acceptance{Epoch: p.Epoch, Incarnation: p.Incarnation, Last: p.Seq}
	return store.Checkpoint{Index: index + record.Index(s.Records), Acceptance: at}
}

// Advance moves the snapshot's position to that of a store that was installed at index and has
// applied more records since. Afterwards, the snapshot must not be installed again.
func (s *Snapshot) Advance(index record.Index, to store.Checkpoint) {
	s.Records = record.Seq(to.Index - index)
	s.Position.Owner = pack.Owner{Epoch: to.Acceptance.Epoch, Incarnation: to.Acceptance.Incarnation}
	s.Position.Seq = to.Acceptance.Last
}

// base is like Checkpoint, but returns the position before the shipped log is replayed.
func (s *Snapshot) base(index record.Index) store.Checkpoint {
	at := s.Checkpoint(index)
	at.Index, at.Acceptance.Last = index, at.Acceptance.Last-s.Records
	return at
}

// pages iterates over the metadata keys of a snapshot in order.
type pages struct {
	ctx     context.Context
	s       *Snapshot
	readers map[pack.ID]*pack.Reader
	page    int    // index of the next page
	rest    []byte // unread remainder of the current page
	ahead   []byte // downloaded frames, starting with the next page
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

// read decrypts the next page, downloading it first if needed.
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
		if r, err = pack.NewReader(object, p.s.source.Keys, p.s.Pack(page.Pack).Head); err != nil {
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

// contiguousBytes returns the total size of the next pages that are adjacent in one pack, up to
// readAhead.
func (p *pages) contiguousBytes() int {
	next := p.s.Pages[p.page:]
	n := next[0].Length
	for i := 1; i < len(next) && next[i].Pack == next[0].Pack && next[i].Offset == next[0].Offset+int64(n) && n+next[i].Length <= readAhead; i++ {
		n += next[i].Length
	}
	return n
}
