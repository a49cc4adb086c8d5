package pack

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyACatalogWithASiteHasVersion2(t *testing.T) {
	plain, fenced := sampleCatalogue(), sampleFencedCatalog()
	for version, c := range map[byte]*Catalogue{1: plain, 2: fenced} {
		b, err := c.Seal(volume.Catalogue(), nil, random(1))
		require.NoError(t, err)
		require.Equal(t, version, b[4])
		b[4] = 3 - version
		_, err = OpenCatalogue(volume.Catalogue(), b, nil)
		require.ErrorIs(t, err, ErrDamaged)
	}
}

func sampleFencedCatalog() *Catalogue {
	c := sampleCatalogue()
	c.Site = &Site{SiteID: SiteID{"token", "cluster"}, SiteSettings: SiteSettings{time.Minute, 1 << 30, "xfs"}, State: SiteActive,
		Since: time.Unix(1e9, 0).UTC(), Epoch: 2, Incarnation: 3, Start: Start{1, true}, Former: []FormerSite{{"former", true, 2}}}
	return c
}
