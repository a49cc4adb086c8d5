package datasource

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestOneNamespaceCannotTakeAllCopySlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots, started := newCopySlots(), make(chan string, 5)
		for _, namespace := range []string{"shop", "shop", "shop", "bank", "blog"} {
			go func() {
				if _, err := slots.wait(t.Context(), namespace); err == nil {
					started <- namespace
				}
			}()
			synctest.Wait()
		}
		require.Len(t, started, maxCopies)
		require.Equal(t, []string{"shop", "bank"}, []string{<-started, <-started})
	})
}
