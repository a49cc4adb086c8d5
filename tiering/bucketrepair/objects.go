package bucketrepair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// objects is the sorted listing of a volume's objects.
type objects struct {
	manifests []pack.Number
	packs     []pack.ID
	runs      []pack.Segments // ranges of consecutively numbered log segments
	encrypted []string        // object keys of all manifests, packs and segments
	other     []string
}

func list(ctx context.Context, source *catalogue.Client) (*objects, error) {
	o, v := &objects{}, source.Volume
	var segments []pack.Segments
	err := source.Bucket.List(ctx, v.Prefix(), func(object bucket.Object) {
		if n, ok := v.ParseManifestKey(object.Key); ok {
			o.manifests = append(o.manifests, n)
		} else if id, ok := v.ParsePackKey(object.Key); ok {
			o.packs = append(o.packs, id)
		} else if epoch, n, ok := v.ParseSegmentKey(object.Key); ok {
			segments = append(segments, pack.Segments{Epoch: epoch, First: n, End: n + 1})
		} else {
			o.other = append(o.other, object.Key)
			return
		}
		o.encrypted = append(o.encrypted, object.Key)
	})
	slices.Sort(o.manifests)
	slices.SortFunc(o.packs, pack.ID.Compare)
	slices.SortFunc(segments, func(a, b pack.Segments) int {
		return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.First, b.First))
	})
	for _, s := range segments {
		if last := len(o.runs) - 1; last >= 0 && o.runs[last].Epoch == s.Epoch && o.runs[last].End == s.First {
			o.runs[last].End = s.End
		} else {
			o.runs = append(o.runs, s)
		}
	}
	return o, err
}

// highestNumber returns the highest snapshot number that has a manifest or pack.
func (o *objects) highestNumber() (n pack.Number) {
	if len(o.manifests) > 0 {
		n = o.manifests[len(o.manifests)-1]
	}
	if len(o.packs) > 0 {
		n = max(n, o.packs[len(o.packs)-1].Upload)
	}
	return n
}

// checkKey verifies the encryption key, so that a repair with the wrong key does not write a
// catalog that the volume cannot read.
func (o *objects) checkKey(ctx context.Context, source *catalogue.Client) error {
	for _, key := range o.encrypted {
		if id, err := keyID(ctx, source.Bucket, key); err != nil || id == source.Keys.ID() {
			return err
		}
	}
	if len(o.encrypted) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s; pass the volume's key with --key FILE", pack.ErrWrongKey, o.encrypted[0])
}

// unreadableKey is the key ID of an object that has no complete header.
const unreadableKey = "unreadable"

func keyID(ctx context.Context, b *bucket.Bucket, key string) (string, error) {
	head := make([]byte, pack.HeadSize)
	_, _, err := b.Get(ctx, key, head, 0)
	if errors.Is(err, bucket.ErrNotFound) || isCorrupt(err) {
		return unreadableKey, nil
	}
	return pack.KeyID(head), err
}

// FindVolume lists the bucket for the volume that a key encrypts, for when its pointer is lost. It
// returns "" if there is none.
func FindVolume(ctx context.Context, b *bucket.Bucket, keys *seal.Keys) (pack.Volume, error) {
	samples := map[pack.Volume][]string{} // the catalog and one manifest, in case either is corrupt
	err := b.List(ctx, pack.Volumes, func(o bucket.Object) {
		v, ok := pack.VolumeOf(o.Key)
		if _, manifest := v.ParseManifestKey(o.Key); ok && (manifest && len(samples[v]) < 2 || o.Key == v.Catalogue()) {
			samples[v] = append(samples[v], o.Key)
		}
	})
	if err != nil {
		return "", err
	}
	for v, sample := range samples {
		for _, key := range sample {
			if id, err := keyID(ctx, b, key); err != nil {
				return "", err
			} else if id == keys.ID() {
				return v, nil
			}
		}
	}
	return "", nil
}

// HasObjects reports whether the bucket has a manifest, pack or segment of the volume.
func HasObjects(ctx context.Context, source *catalogue.Client) (bool, error) {
	o, err := list(ctx, source)
	return len(o.encrypted) > 0, err
}
