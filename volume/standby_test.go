package volume_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/volume"
)

func TestParseSiteRequest(t *testing.T) {
	for _, text := range []string{"promote/1", "demote/20", "discard/3", "force-promote/4", "force-promote/4/2030-01-02T03:04:05.000006Z"} {
		r, err := volume.ParseSiteRequest(text)
		require.NoError(t, err)
		require.Equal(t, text, r.String())
	}
	for _, text := range []string{"", "promote", "promote/-1", "Promote/1", "force-promote/1/", "force-promote/1/now", "promote/1/2030-01-02T03:04:05Z"} {
		_, err := volume.ParseSiteRequest(text)
		require.ErrorContains(t, err, "allowed: promote/N", text)
	}
}
