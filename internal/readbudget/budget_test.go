package readbudget

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCountEntries(t *testing.T) {
	for text, want := range map[string]int{
		`{"a":1,"b":2}`:                0,
		`{"a":[{"b":1,"c":2},null,3]}`: 3,
		`{"a":[[1,2],[3]],"b":"[,,"}`:  5,
		`{"a":"\"[","b":["\\",2]}`:     2,
	} {
		entries, err := countEntries([]byte(text))
		require.NoError(t, err)
		require.Equal(t, want, entries, text)
	}
	for _, text := range []string{list(MaxEntries + 1), strings.Repeat("[", maxDepth+1)} {
		_, err := countEntries([]byte(text))
		require.ErrorIs(t, err, ErrTooComplex)
	}
}

func list(entries int) string { return "[" + strings.Repeat("0,", entries-1) + "0]" }

func begin(t *testing.T, b *Budget, tenant string) context.Context {
	ctx, end := b.Begin(t.Context(), tenant)
	t.Cleanup(end)
	return ctx
}

func TestATenantWaitsOnlyForItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := New(), time.Now()
		first, end := b.Begin(t.Context(), "shop")
		second := begin(t, b, "shop")
		for range 3 { // documents of one kind replace each other
			require.NoError(t, Hold(first, Manifest, TenantBytes-1))
		}
		require.ErrorIs(t, Hold(first, Catalog, 2), ErrExhausted, "no other task could release that")
		require.NoError(t, Hold(begin(t, b, "bank"), Manifest, TenantBytes))
		require.Zero(t, time.Since(began))

		require.ErrorIs(t, Hold(second, Catalog, 2), ErrExhausted)
		require.Equal(t, MaxWait, time.Since(began))
		time.AfterFunc(time.Second, end)
		require.NoError(t, Hold(second, Catalog, TenantBytes))
		Release(second)
		require.NoError(t, Hold(begin(t, b, "shop"), Catalog, TenantBytes))
	})
}

func TestLargeDocumentsAreDecodedInTurn(t *testing.T) {
	large := []byte(list(MaxEntries))
	synctest.Test(t, func(t *testing.T) {
		b, finish, decoding := New(), make(chan struct{}), make(chan string, 2)
		for _, tenant := range []string{"shop", "bank"} {
			ctx := begin(t, b, tenant)
			go func() { _ = Decode(ctx, Catalog, large, func() { decoding <- tenant; <-finish }) }()
		}
		synctest.Wait()
		require.Len(t, decoding, 1)
		require.NoError(t, Decode(begin(t, b, "blog"), Catalog, []byte(list(100)), func() {}))
		close(finish)
		synctest.Wait()
		require.Len(t, decoding, 2)
	})
}
