package cold

import (
	"encoding/binary"
	"encoding/hex"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/bubble"
)

func sampleUse() savedUse {
	s := savedUse{time.Unix(0, 1), 2, history{[]period{{3, meta.Change{Epoch: 4, Seq: 5}, blobSet{}}}, blobSet{}}}
	s.current.add(6*256 + 9)
	return s
}

func TestLastUseFileGolden(t *testing.T) {
	s := sampleUse()
	b := s.encode()
	require.Equal(t, "524d4c55"+"01000000"+"60000000"+"1b13b09b"+"0100000000000000"+"0200000000000000"+
		"0100000000000000"+"0600000000000000"+"0002"+strings.Repeat("00", 30)+
		"0300000000000000"+"0400000000000000"+"0500000000000000"+"0000000000000000", hex.EncodeToString(b))
	decoded, err := decodeSavedUse(b)
	require.NoError(t, err)
	require.Equal(t, s, decoded)
	for i := range b {
		_, err = decodeSavedUse(b[:i])
		require.ErrorIs(t, err, errBadLastUse)
		b[i] ^= 1
		_, err = decodeSavedUse(b)
		require.ErrorIs(t, err, errBadLastUse, "byte %d", i)
		b[i] ^= 1
	}
}

func FuzzLastUseFile(f *testing.F) {
	f.Add(new(sampleUse()).encode()[lastUseHeader:])
	f.Fuzz(func(t *testing.T, body []byte) {
		b := binary.LittleEndian.AppendUint32([]byte("RMLU\x01\x00\x00\x00"), uint32(len(body)))
		s, err := decodeSavedUse(append(binary.LittleEndian.AppendUint32(b, record.Checksum(body)), body...))
		if err == nil {
			again, err := decodeSavedUse(s.encode())
			require.NoError(t, err)
			require.Equal(t, s, again)
		}
	})
}

// TestLastUseOfATebibyte reads 2^20 chunks, and passes the reads on to a follower.
func TestLastUseOfATebibyte(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var owner, follower lastUse
		pass := func(d time.Duration) {
			for range d / time.Minute {
				owner.advance(meta.Change{})
				follower.advance(meta.Change{})
				require.Empty(t, follower.learn(owner.reports()))
				time.Sleep(time.Minute)
			}
		}
		for _, u := range []*lastUse{&owner, &follower} {
			u.resume(history{current: blobSet{}}, 0, 0, 8*time.Minute)
		}
		pass(10 * time.Minute)
		for id := range record.BlobID(1 << 20) {
			owner.read(id)
		}
		require.Less(t, len((&savedUse{history: owner.history}).encode()), 200<<10)
		pass(7 * time.Minute)
		require.False(t, follower.isIdle(store.Want{Blob: 1<<20 - 1}))
		require.True(t, follower.isIdle(store.Want{Blob: 1 << 20}))
		pass(4 * time.Minute)
		for _, u := range []*lastUse{&owner, &follower} {
			require.True(t, u.isIdle(store.Want{Blob: 1<<20 - 1}))
			require.Less(t, len((&savedUse{history: u.history}).encode()), 100)
			require.False(t, u.advance(meta.Change{}), "an idle replica has nothing to save")
		}
	})
}

func TestTrimKeepsTheNewestEntries(t *testing.T) {
	var u usage
	u.enable(true)
	for id := range record.BlobID(2 * trimTo) {
		u.promote(id)
	}
	u.trim()
	require.False(t, u.reread(trimTo-1))
	require.True(t, u.reread(trimTo))
	require.False(t, u.needsPruning())
}
