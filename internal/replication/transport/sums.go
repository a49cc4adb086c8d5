package transport

import (
	"hash/crc32"
	"sync"
)

// Sum returns the CRC-32C of one 4 KiB block of a part that consists of whole blocks. Reusing known
// checksums avoids rereading the part for each peer, which costs a fifth as much as encrypting it.
// A nil Sum means that the checksums are unknown.
type Sum = func(block int) uint32

// extend returns the CRC-32C of data with checksum crc followed by the given number of blocks,
// whose checksums s provides.
func extend(crc uint32, s Sum, blocks int) uint32 {
	t := shift4K()
	for i := range blocks {
		crc = t.shift(crc) ^ s(i)
	}
	return crc
}

const sumBlock = 4 << 10

// shifts is a lookup table for how a CRC changes when zeros are appended to the data, ignoring the
// initial and final inversion. The operation is linear, so each byte of the CRC contributes
// independently. CRC(AB) is then CRC(A), shifted by the length of B, XOR CRC(B), as in zlib's
// crc32_combine.
type shifts [4][256]uint32

func (t *shifts) shift(crc uint32) uint32 {
	return t[0][byte(crc)] ^ t[1][byte(crc>>8)] ^ t[2][byte(crc>>16)] ^ t[3][crc>>24]
}

var shift4K = sync.OnceValue(func() *shifts {
	t, zeros := &shifts{}, make([]byte, sumBlock)
	for bit := range 32 {
		one := ^crc32.Update(^(uint32(1) << bit), castagnoli, zeros)
		for b := range 256 {
			if b>>(bit%8)&1 == 1 {
				t[bit/8][b] ^= one
			}
		}
	}
	return t
})
