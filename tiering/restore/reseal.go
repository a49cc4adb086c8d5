package restore

import (
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// reseal verifies the wanted blocks against their original checksums, encrypts them with keys into
// dst, and returns them as store content.
func (s *Snapshot) reseal(dst []byte, w store.Want, names []record.Seal, data []byte, keys *seal.Keys,
) (store.Content, error) {
	c := store.Content{Ino: w.Ino, Chunk: w.Chunk, Blob: w.Blob, Last: w.Last, Blocks: w.Blocks,
		Seals: make([]record.Seal, 0, w.Blocks.Count()), Data: dst[:w.Bytes()]}
	for i, was := range names {
		if !w.Blocks.Has(was.Block) {
			continue
		}
		block, stored := data[i*record.BlockSize:][:record.BlockSize], dst[len(c.Seals)*record.BlockSize:]
		c.Seals = append(c.Seals, was)
		if err := s.resealBlock(&c.Seals[len(c.Seals)-1], stored, block, keys); err != nil {
			return c, err
		}
	}
	return c, nil
}

// resealBlock verifies a block, encrypts it with keys into dst, and completes its seal.
func (s *Snapshot) resealBlock(name *record.Seal, dst, block []byte, keys *seal.Keys) error {
	was := *name
	if err := checkBlock(s.source.Keys, name, block, dst); err != nil || keys == s.source.Keys {
		return err
	}
	*name = was
	return keys.Block(name, dst, block)
}

// checkBlock encrypts a block into dst as the source volume did, and compares the result with the
// original checksum.
func checkBlock(keys *seal.Keys, name *record.Seal, block, dst []byte) error {
	was := *name
	err := keys.Block(name, dst, block)
	if err == nil && name.CRC != was.CRC {
		err = fmt.Errorf("%w: checksum mismatch in blob %d block %d", pack.ErrDamaged, was.Origin, was.Block)
	}
	return err
}

// saltOf extracts the salt from the value of an incarnation's meta.SaltKey entry.
func saltOf(i record.Incarnation, value []byte) ([]byte, error) {
	if len(value) != 8+seal.SaltSize {
		return nil, fmt.Errorf("%w: missing salt for incarnation %d", pack.ErrDamaged, i)
	}
	return value[8:], nil
}
