package bucketrepair

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/tiering/pack"
)

// TestScatteredPacksFitInARebuiltCatalog lists packs of which only every other one is in use.
func TestScatteredPacksFitInARebuiltCatalog(t *testing.T) {
	r, c, lastHolder := &repair{objects: &objects{}}, &pack.Catalogue{}, map[pack.ID]pack.Number{}
	for id := range (pack.Range{Upload: 1, End: pack.MaxRanges + 200}).IDs() {
		if r.objects.packs = append(r.objects.packs, id); id.N%2 == 1 && id.N < pack.MaxRanges+100 {
			lastHolder[id] = 2
		}
	}
	r.addPacks(c, lastHolder)
	require.Equal(t, []pack.Held{{Upload: 1, End: pack.MaxRanges + 100, Until: 2}}, c.Packs)
	require.Len(t, c.Garbage, 1)
}

func TestEachSiteCanNameTheVolume(t *testing.T) {
	manifests := []*pack.Manifest{{Volume: "shop/pvc-east"}, {Volume: "shop/pvc-west"}, {}}
	require.NoError(t, checkName("shop/pvc-east", manifests))
	require.NoError(t, checkName("shop/pvc-west", manifests))
	require.ErrorContains(t, checkName("shop/other", manifests), "belong to volume shop/pvc-west")
	require.NoError(t, checkName("shop/other", manifests[2:]))
}
