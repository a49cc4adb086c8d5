package restore

import (
	"context"

	"github.com/remora-storage/remora/tiering/pack"
)

// Page downloads metadata page i of the manifest with one request. Decode the result with
// pack.NextPair.
func (s *Snapshot) Page(ctx context.Context, i int) ([]byte, error) {
	page := &s.Pages[i]
	p := &pages{ctx: ctx, s: s, readers: map[pack.ID]*pack.Reader{}, page: i, ahead: make([]byte, page.Length)}
	if _, _, err := s.source.Bucket.Get(ctx, s.source.Volume.Pack(page.Pack), p.ahead, page.Offset); err != nil {
		return nil, err
	}
	err := p.read()
	return p.rest, err
}
