package catalogue

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// listRequests is the number of pages of a pack list that are downloaded at once.
const listRequests = 16

// Summary reads the manifest of a stored snapshot, and returns it without its packs and pages. Unlike
// Manifest, it sends one request for a snapshot of any size.
func (cl *Client) Summary(ctx context.Context, n pack.Number) (*pack.Manifest, error) {
	m, err := cl.openManifest(ctx, n)
	if err == nil {
		m.Packs, m.Pages, m.PackList = nil, nil, nil
	}
	return m, err
}

func (cl *Client) openManifest(ctx context.Context, n pack.Number) (*pack.Manifest, error) {
	b, _, err := cl.Bucket.GetAll(ctx, cl.Volume.Manifest(n), pack.MaxDocument)
	if err != nil {
		return nil, err
	}
	return pack.OpenManifestWithin(ctx, cl.Volume.Manifest(n), b, cl.Keys)
}

// readManifest returns a manifest with all its packs. bucket.ErrNotFound always refers to the manifest
// itself, because callers take it as a sign that the snapshot was deleted.
func (cl *Client) readManifest(ctx context.Context, n pack.Number) (*pack.Manifest, error) {
	m, err := cl.openManifest(ctx, n)
	if err != nil || !m.Paged() {
		return m, err
	}
	key := cl.Volume.Manifest(n)
	if err = cl.loadPackList(ctx, m); errors.Is(err, bucket.ErrNotFound) {
		if _, err := cl.Bucket.Head(ctx, key); err != nil {
			return nil, err
		}
		err = fmt.Errorf("%w: %s", pack.ErrDamaged, err.Error())
	}
	if err != nil {
		return nil, fmt.Errorf("read the pack list of %s: %w", key, err)
	}
	return m, nil
}

func (cl *Client) loadPackList(ctx context.Context, m *pack.Manifest) error {
	if err := readbudget.Hold(ctx, readbudget.PackList, int64(m.ListedPacks()+len(m.Packs))*pack.InfoBytes); err != nil {
		return err
	}
	var pages [listRequests][]byte
	return m.LoadPackList(func(i int) ([]byte, error) {
		if i%listRequests > 0 {
			return pages[i%listRequests], nil
		}
		requests, ctx := panics.WithContext(ctx)
		for j, at := range m.PackList[i:min(i+listRequests, len(m.PackList))] {
			requests.Go(func() (err error) {
				pages[j], err = cl.listPage(ctx, m.Pack(at.Pack), at.Place)
				return err
			})
		}
		err := requests.Wait()
		return pages[0], err
	})
}

func (cl *Client) listPage(ctx context.Context, in *pack.Info, at pack.Place) ([]byte, error) {
	key := cl.Volume.Pack(in.ID)
	r, err := pack.NewReader(key, cl.Keys, in.Head)
	if err != nil {
		return nil, err
	}
	frame := make([]byte, at.Length)
	n, _, err := cl.Bucket.Get(ctx, key, frame, at.Offset)
	if errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, bucket.ErrUnavailable) {
		return nil, fmt.Errorf("%w: %w", pack.ErrDamaged, err)
	} else if err != nil && (!errors.Is(err, bucket.ErrCorrupt) || n < len(frame)) { // the frame has its own checksum
		return nil, err
	}
	return r.Page(at, frame)
}
