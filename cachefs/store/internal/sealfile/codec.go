package sealfile

import (
	"crypto/cipher"
	"encoding/binary"
	"iter"
	"math/bits"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
)

// These sizes are part of the on-disk format.
const (
	GroupSeals = 8
	BlobGroups = record.ChunkBlocks / GroupSeals
	BlobPages  = BlobGroups / pageGroups
	SlotBytes  = BlobPages * pageBytes

	entryBytes = 32
	groupBytes = GroupSeals * entryBytes
	pageBytes  = 4096
	pageGroups = pageBytes / groupBytes
)

// Groups is a set of the seal groups of one blob. Bit g stands for the blocks 8g to 8g+7.
type Groups uint32

// AllGroups has every group of a blob.
const AllGroups Groups = 1<<BlobGroups - 1

// Has reports whether the set includes a group.
func (s Groups) Has(group int) bool { return s&(1<<group) != 0 }

// All yields the groups of the set in ascending order.
func (s Groups) All() iter.Seq[int] {
	return func(yield func(int) bool) {
		for left := uint32(s); left != 0 && yield(bits.TrailingZeros32(left)); {
			left &= left - 1
		}
	}
}

// PageGroups returns the groups in a page of a blob.
func PageGroups(page int) Groups { return (1<<pageGroups - 1) << (page * pageGroups) }

// PageOf returns the page of a blob that holds a group.
func PageOf(group int) int { return group / pageGroups }

// Group holds the seals of GroupSeals consecutive blocks. The seal of a hole is zero.
type Group struct {
	Seals [GroupSeals]record.Seal
	sum   uint64 // of the group as it was last read from the file or put into it
}

// Index is what the metadata records about the seals that a blob has in the file.
type Index struct {
	Groups Groups
	Sums   [BlobPages]uint64 // for each page, the sum of the authenticators of its Groups
}

// Remove takes a group out of the index, if it is there. was must be the result of File.Read or the
// argument of the last File.Put, although its seals may have changed since.
func (x *Index) Remove(group int, was *Group) {
	if x.Groups.Has(group) {
		x.Groups &^= 1 << group
		x.Sums[PageOf(group)] -= was.sum
	}
}

func (x *Index) add(group int, g *Group) {
	x.Groups |= 1 << group
	x.Sums[PageOf(group)] += g.sum
}

// Location identifies a blob and its part of the file.
type Location struct {
	Blob record.BlobID
	Slot uint32
}

type encodedGroup = [groupBytes]byte

// codec converts between groups and their stored form.
type codec struct {
	entries cipher.Block
	groups  cipher.AEAD
	flags   uint32 // of every seal in the file
}

func newCodec(keys *seal.Keys) (c codec, err error) {
	if keys != nil {
		c.flags = record.Sealed
	}
	c.entries, c.groups, err = keys.SealFile()
	return c, err
}

// Fits reports whether the file can store a group. An entry omits the fields of a seal that follow
// from its position.
func (c *codec) Fits(id record.BlobID, group int, g *Group) bool {
	for k := range g.Seals {
		s := &g.Seals[k]
		if !s.IsZero() && (s.Origin != id || s.Block != uint32(group*GroupSeals+k) || s.Flags != c.flags) {
			return false
		}
	}
	return true
}

func (c *codec) encode(dst *encodedGroup, g *Group) {
	le := binary.LittleEndian
	clear(dst[:])
	for k := range g.Seals {
		if s, e := &g.Seals[k], dst[k*entryBytes:][:entryBytes]; !s.IsZero() {
			le.PutUint32(e, uint32(s.Incarnation))
			le.PutUint64(e[4:], uint64(s.Seq))
			le.PutUint16(e[10:], s.N)
			le.PutUint32(e[12:], s.CRC)
			c.entries.Encrypt(e, e) // the nonce makes the input unique
			copy(e[16:], s.Tag[:])
		}
	}
}

// decode decodes a group, and overwrites src.
func (c *codec) decode(src *encodedGroup, id record.BlobID, group int) *Group {
	le, g := binary.LittleEndian, new(Group)
	for k := range g.Seals {
		e := src[k*entryBytes:][:entryBytes]
		if [entryBytes]byte(e) == [entryBytes]byte{} {
			continue
		}
		c.entries.Decrypt(e, e)
		g.Seals[k] = record.Seal{
			Incarnation: record.Incarnation(le.Uint32(e)), Seq: record.Seq(le.Uint64(e[4:]) & (1<<48 - 1)),
			N: le.Uint16(e[10:]), CRC: le.Uint32(e[12:]), Tag: [16]byte(e[16:]),
			Origin: id, Block: uint32(group*GroupSeals + k), Flags: c.flags,
		}
	}
	return g
}

// macBuffer is the memory that authenticate needs.
type macBuffer struct {
	nonce [12]byte
	tag   [16]byte
}

// authenticate returns the first half of a group's GMAC. Each version of a group has the same nonce.
// That is safe only because the result is never stored outside the encrypted metadata.
func (c *codec) authenticate(m *macBuffer, e *encodedGroup, id record.BlobID, group int) uint64 {
	le := binary.LittleEndian
	le.PutUint64(m.nonce[:], uint64(id))
	le.PutUint32(m.nonce[8:], uint32(group))
	return le.Uint64(c.groups.Seal(m.tag[:0], m.nonce[:], nil, e[:]))
}
