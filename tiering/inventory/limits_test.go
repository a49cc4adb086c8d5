package inventory

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/internal/retention"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

func clientWithGroups(t *testing.T, volumes, groups string) *Client {
	c := &Client{Bucket: bucket.New(faulty.New(), bucket.Config{}), Tenant: "shop", Key: KeysIn("")}
	text := []byte(`{"version":1,"volumes":[` + volumes + `],"groups":[` + groups + `]}`)
	_, err := c.Bucket.PutNew(t.Context(), c.object(), bucket.Bytes(fmt.Appendf(nil, "%s\n%08x", text, bucket.Sum(text))))
	require.NoError(t, err)
	return c
}

func TestLongListsAreRefused(t *testing.T) {
	_, err := clientWithGroups(t, "", strings.Repeat("{},", readbudget.MaxEntries)+"{}").Read(t.Context())
	require.ErrorIs(t, err, pack.ErrDamaged)
}

func TestPruningReportsALimitedNumberOfErrors(t *testing.T) {
	const locked = `{"name":"g","deleting":true,"members":[{"id":"v"}]}`
	c := clientWithGroups(t, `{"id":"v","keyID":"lost"}`, strings.Repeat(locked+",", 99)+locked)
	_, err := c.PruneUnscheduled(t.Context(), retention.Each(1), func(Group) bool { return true })
	require.ErrorAs(t, err, new(noKeyError))
	require.Equal(t, maxFailures, strings.Count(err.Error(), "\n"))
}
