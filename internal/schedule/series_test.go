package schedule

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/validation"
)

func TestNamesOfAttempts(t *testing.T) {
	long := strings.Repeat("a.", 126) + "a"
	require.NotEqual(t, ClassSeries(long), ClassSeries(long[2:]))
	for _, name := range []string{"db", "x-20200101-000000.7", long} {
		series := ClassSeries(name)
		require.Empty(t, validation.IsValidLabelValue(series))
		require.True(t, PerWorkload(series))
		for retry := range 2 {
			want := Attempt{time.Date(2027, 1, 31, 3, 0, 0, 0, time.UTC), retry}
			require.Empty(t, validation.IsDNS1123Subdomain(want.Name(series, name)))
			got, ok := ParseAttempt(series, want.Name(series, name))
			require.True(t, ok)
			require.Equal(t, want, got)
		}
	}
	_, ok := ParseAttempt("class.db", "class.db-other-20270131-030000-data")
	require.False(t, ok)
}

func TestStartsAreSpreadEvenly(t *testing.T) {
	daily, err := Parse("0 3 * * *", time.UTC, Keep{})
	require.NoError(t, err)
	at := daily.Next(time.Unix(1e9, 0))
	var perMinute [30]int
	for i := range 3000 {
		perMinute[daily.Stagger(at, fmt.Sprint("volume-", i))/time.Minute]++
	}
	for _, n := range perMinute {
		require.InDelta(t, 100, n, 50)
	}
	require.Equal(t, at.Add(26*time.Hour), daily.Deadline(at))
}
