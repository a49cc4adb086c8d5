package restore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// Verdict is the result of Verify for one snapshot.
type Verdict struct {
	Number pack.Number `json:"number"`
	Damage []string    `json:"damage"`        // empty if the snapshot is intact
	Log    *Window     `json:"log,omitempty"` // interval that the snapshot's log covers, if the log is intact
	// Warnings lists missing packs that the manifest references but a restore does not need.
	Warnings []string `json:"warnings,omitempty"`
}

// Verify checks snapshot n, or all snapshots if n is 0, without using a disk. Every page and block
// must exist, decrypt, and match its original checksum. Each pack is downloaded once, however many
// snapshots use it. Corruption is reported in the verdicts; an error means that the check could not
// be completed.
func Verify(ctx context.Context, source *catalogue.Client, n pack.Number) ([]Verdict, error) {
	c, err := source.Catalogue(ctx)
	if err == nil {
		_, err = catalogue.Stored(c, n)
	}
	if err != nil {
		return nil, err
	}
	v := &verifier{source: source, catalogue: c, packs: map[pack.ID]verifiedPack{}}
	var verdicts []Verdict
	for _, s := range c.Snapshots {
		if s.Phase != pack.Stored || n != 0 && s.Number != n {
			continue
		}
		verdict := Verdict{Number: s.Number, Damage: []string{}}
		errs, harmless := v.snapshot(ctx, s.Number)
		for i := 0; harmless && i < len(errs); i++ {
			verdict.Warnings = append(verdict.Warnings, errs[i].Error())
		}
		if harmless {
			errs = nil
		}
		if s.Log != (pack.Log{}) && len(errs) == 0 {
			if verdict.Log, err = (segments{source, s.Log}).verify(ctx, s.Number); err != nil {
				errs = append(errs, fmt.Errorf("shipped log after the snapshot: %w", err))
			}
		}
		for _, err := range errs {
			if !IsDamage(err) {
				return nil, err
			}
			verdict.Damage = append(verdict.Damage, err.Error())
		}
		verdicts = append(verdicts, verdict)
	}
	return verdicts, nil
}

// IsDamage reports whether err means that an object is missing or corrupt.
func IsDamage(err error) bool {
	kinds := []error{pack.ErrDamaged, pack.ErrWrongKey, bucket.ErrNotFound, bucket.ErrDamaged, io.ErrUnexpectedEOF}
	return !errors.Is(err, bucket.ErrUnavailable) && // a truncated response says nothing about the object
		slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
}

type verifier struct {
	source    *catalogue.Client
	catalogue *pack.Catalogue
	packs     map[pack.ID]verifiedPack
}

type verifiedPack struct {
	has blocks
	err error
}

// blocks is a set of blocks, grouped by chunk.
type blocks map[chunk]chunkBlocks

// chunkBlocks is a set of blocks of one chunk, and the chunk's last change.
type chunkBlocks struct {
	meta.Bitmap
	last meta.Change
}

type chunk struct {
	ino    meta.Ino
	number uint64
	blob   record.BlobID
}

// snapshot returns the problems of a snapshot, and whether a restore succeeds in spite of them.
func (v *verifier) snapshot(ctx context.Context, n pack.Number) (errs []error, harmless bool) {
	m, err := v.source.Manifest(ctx, n)
	if err != nil {
		return []error{err}, false
	}
	needed, err := v.metadata(ctx, New(v.source, m))
	if err != nil {
		return []error{err}, false
	}
	var missing []pack.Chunks // chunk ranges of the missing newer packs
	for _, info := range slices.Backward(m.Packs) {
		if !v.catalogue.Holds(n, info.ID) {
			errs = append(errs, fmt.Errorf("%w: the catalogue does not retain pack %v", pack.ErrDamaged, info.ID))
		}
		p, ok := v.packs[info.ID]
		if !ok {
			p.has, p.err = v.pack(ctx, info)
			v.packs[info.ID] = p
		}
		if p.err != nil {
			if errs = append(errs, p.err); !IsDamage(p.err) {
				return errs, false
			} else if errors.Is(p.err, bucket.ErrNotFound) {
				missing = append(missing, info.Chunks)
			}
		}
		needed.remove(p.has, missing)
	}
	if len(errs) == 0 && len(needed) > 0 {
		errs = append(errs, fmt.Errorf("%w: the snapshot's packs are missing blocks of %d chunks",
			pack.ErrDamaged, len(needed)))
	}
	slices.Reverse(errs)
	return errs, len(errs) == len(missing) && len(needed) == 0
}

// remove deletes from b the blocks that a restore would take from a pack. If a missing newer pack
// may cover a chunk, a restore trusts the older pack only if the chunk has not changed since.
func (b blocks) remove(has blocks, missing []pack.Chunks) {
	for c, found := range has {
		want, ok := b[c]
		covers := func(m pack.Chunks) bool { return m.MayHave(c.ino, c.number) }
		if !ok || found.last != want.last && slices.ContainsFunc(missing, covers) {
			continue
		}
		if want.Bitmap = want.Without(found.Bitmap); want.IsZero() {
			delete(b, c)
		} else {
			b[c] = want
		}
	}
}

// metadata reads all metadata pages, loads their salts into the keys, and returns the blocks that
// the snapshot should contain.
func (v *verifier) metadata(ctx context.Context, s *Snapshot) (blocks, error) {
	pages := &pages{ctx: ctx, s: s, readers: map[pack.ID]*pack.Reader{}}
	had, salts := blocks{}, map[string][]byte{}
	v.source.Keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
		return saltOf(i, salts[string(meta.SaltKey(uint32(i)))])
	})
	for {
		key, value, err := pages.next()
		switch {
		case errors.Is(err, io.EOF) && pages.page == len(s.Pages):
			return had, nil
		case err != nil:
			return nil, err
		case key[0] == meta.SaltKey(0)[0]:
			salts[string(key)] = bytes.Clone(value)
		case key[0] == meta.ChunkKey(0, 0)[0]:
			k, errKey := meta.ParseKey(key)
			row, err := meta.DecodeChunk(value)
			if err = errors.Join(errKey, err); err != nil {
				return nil, fmt.Errorf("%w: %w", pack.ErrDamaged, err)
			}
			if !row.Blocks.IsZero() {
				had[chunk{k.Ino, k.Number, row.Blob}] = chunkBlocks{row.Blocks, row.Last}
			}
		}
	}
}

func (v *verifier) pack(ctx context.Context, info pack.Info) (blocks, error) {
	key, whole := v.source.Volume.Pack(info.ID), make([]byte, info.Size)
	if _, _, err := v.source.Bucket.Get(ctx, key, whole, 0); err != nil {
		return nil, err
	}
	if !bytes.HasPrefix(whole, info.Head) {
		return nil, fmt.Errorf("%w: the header of %s does not match the manifest", pack.ErrDamaged, key)
	}
	r, err := pack.NewReader(key, v.source.Keys, info.Head)
	if err != nil {
		return nil, err
	}
	has, scratch := blocks{}, make([]byte, record.BlockSize+seal.Spare)
	return has, r.Parts(whole, func(p *pack.Part, read func() error) error {
		if err := read(); err != nil {
			return err
		}
		for i, was := range p.Seals {
			block := p.Data[i*record.BlockSize:][:record.BlockSize]
			if err := checkBlock(v.source.Keys, &was, block, scratch); err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
		}
		c := chunk{p.Ino, p.Chunk, p.Blob}
		has[c] = chunkBlocks{has[c].Or(p.Blocks), p.Last}
		return nil
	})
}
