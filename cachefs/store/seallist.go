package store

import (
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// SealList lists blocks of a chunk that a replica has evicted, with their seals. A peer that is
// missing those blocks can record them as evicted without receiving their data. FORMAT.md specifies
// the encoding.
type SealList struct {
	Want                // Last is the blob's last change in the sender's applied state
	Seals []record.Seal // one seal per block in Blocks, in block order
}

var sealListMagic = [4]byte{'R', 'M', 'E', '1'}

// SealListSize returns the encoded size of a SealList with all blocks of w.
func (w *Want) SealListSize() int { return WantSize + w.Blocks.Count()*record.SealSize }

// Append appends the encoding of l to b.
func (l *SealList) Append(b []byte) []byte {
	b = l.append(b, sealListMagic)
	for i := range l.Seals {
		b = record.AppendSeal(b, &l.Seals[i])
	}
	return b
}

// Keep removes the blocks that are not in the given set.
func (l *SealList) Keep(blocks meta.Bitmap) {
	l.Blocks = l.Blocks.And(blocks)
	l.Seals = slices.DeleteFunc(l.Seals, func(s record.Seal) bool { return !blocks.Has(s.Block) })
}

// DecodeSealLists decodes a peer's response, which must have one list for each of the wants. It
// returns the lists that are not empty.
func DecodeSealLists(b []byte, wants []Want) (lists []SealList, err error) {
	for i := range wants {
		var l SealList
		if l, b, err = decodeSealList(b); err != nil {
			return nil, err
		}
		w := &wants[i]
		if l.Ino != w.Ino || l.Chunk != w.Chunk || l.Blob != w.Blob || !atOrBefore(w.Last, l.Last) ||
			l.Blocks.And(w.Blocks) != l.Blocks {
			return nil, fmt.Errorf("%w: seal list %d does not match the request for blob %d", ErrMalformed, i, w.Blob)
		}
		if !l.IsZero() {
			lists = append(lists, l)
		}
	}
	if len(b) > 0 {
		return nil, fmt.Errorf("%w: %d bytes follow the last seal list", ErrMalformed, len(b))
	}
	return lists, nil
}

func decodeSealList(b []byte) (l SealList, rest []byte, err error) {
	if len(b) < WantSize {
		return l, nil, fmt.Errorf("%w: seal list of %d bytes is shorter than its header", ErrMalformed, len(b))
	}
	if l.Want, err = decodeWant(b[:WantSize], sealListMagic); err != nil {
		return l, nil, err
	}
	if len(b) < l.SealListSize() {
		return l, nil, fmt.Errorf("%w: seal list of %d blocks has only %d bytes", ErrMalformed, l.Blocks.Count(), len(b))
	}
	for i, block := range list(l.Blocks) {
		s := record.DecodeSeal(b[WantSize+i*record.SealSize:])
		if s.IsZero() || s.Origin != l.Blob || s.Block != block {
			return l, nil, fmt.Errorf("%w: seal for blob %d block %d belongs to blob %d block %d",
				ErrMalformed, l.Blob, block, s.Origin, s.Block)
		}
		l.Seals = append(l.Seals, s)
	}
	return l, b[l.SealListSize():], nil
}

// sealBatch is the number of chunks whose seals are loaded or stored while Apply is blocked.
const sealBatch = 32

// ExportEvicted returns, for each Want of a peer, the requested blocks that this replica has
// evicted. The list is empty in the cases in which Export returns ErrBehind or ErrGone.
func (s *Evictor) ExportEvicted(wants []Want) ([]SealList, error) {
	lists := make([]SealList, len(wants))
	for i := range wants {
		lists[i].Want = wants[i]
	}
	for batch := range slices.Chunk(lists, sealBatch) {
		if err := s.exportEvicted(batch); err != nil {
			return nil, err
		}
	}
	return lists, nil
}

// exportEvicted replaces the request in each list with its response.
func (s *Evictor) exportEvicted(lists []SealList) error {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	for i := range lists {
		l := &lists[i]
		evicted, err := s.blobs.evictedOf(&l.Want)
		if err != nil {
			return err
		}
		if l.Blocks = l.Blocks.And(evicted); l.IsZero() {
			continue
		}
		c, _, err := s.Exporter.exportSeals(&l.Want, nil, func(b *blob) meta.Bitmap { return b.evicted })
		switch {
		case errors.Is(err, ErrBehind) || errors.Is(err, ErrGone):
			l.Blocks = meta.Bitmap{}
		case err != nil:
			return err
		default:
			l.Last, l.Blocks, l.Seals = c.Last, c.Blocks, c.Seals
		}
	}
	return nil
}
