package restore_test

import (
	"bytes"
	"crypto/rand"
	mrand "math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// TestVerify checks that a flipped bit, a truncation or the loss of any object is reported for
// exactly the snapshots that need the object.
func TestVerify(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *mrand.Rand) {
		end := faulty.New()
		m := newMachine(t, rng, end)
		ino := m.chunks("file", 3)
		needs := map[string][]pack.Number{}
		for range 2 {
			m.overwrite(ino, 1, 0, 1)
			s, err := m.try()
			require.NoError(t, err)
			needs[volume.Manifest(s.Number)] = []pack.Number{s.Number}
			for _, p := range m.newest().Packs {
				needs[volume.Pack(p.ID)] = append(needs[volume.Pack(p.ID)], s.Number)
			}
		}
		damagedWith := func(key string, content []byte, wantText string) (damaged []pack.Number) {
			require.NoError(t, end.Delete(t.Context(), key))
			if content != nil {
				_, err := m.bucket.PutNew(t.Context(), key, bucket.Bytes(content))
				require.NoError(t, err)
			}
			verdicts, err := restore.Verify(t.Context(), m.source(), 0)
			require.NoError(t, err)
			for _, v := range verdicts {
				if len(v.Damage) > 0 {
					require.Contains(t, strings.Join(v.Damage, "\n"), wantText)
					damaged = append(damaged, v.Number)
				}
			}
			return damaged
		}
		for _, key := range end.Keys() {
			if needs[key] == nil {
				continue
			}
			good := end.Object(key)
			flipped := bytes.Clone(good)
			// Skip the version byte, because a newer version is not corruption.
			flipped[5+rng.IntN(len(good)-5)] ^= 1 << rng.IntN(8)
			for _, bad := range [][]byte{flipped, good[:rng.IntN(len(good))], nil} {
				require.Equal(t, needs[key], damagedWith(key, bad, key))
			}
			require.Empty(t, damagedWith(key, good, ""))
		}
		short := m.newest()
		short.Packs = short.Packs[1:]
		b, err := short.Seal(volume.Manifest(2), m.cfg.Keys, rand.Reader)
		require.NoError(t, err)
		require.Equal(t, []pack.Number{2}, damagedWith(volume.Manifest(2), b, "packs are missing blocks"))
	})
}
