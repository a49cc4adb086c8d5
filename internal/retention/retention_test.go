package retention

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestExpired(t *testing.T) {
	members := map[string][]Member{"a1": {{"a", 1}}, "both": {{"a", 2}, {"b", 1}}, "a4": {{"a", 4}}, "a3": {{"a", 3}}}
	all, of := []string{"a1", "both", "a4", "a3"}, func(name string) []Member { return members[name] }
	require.Equal(t, []string{"a1", "a3"}, Expired(all, of, Each(1)), "the group has the newest snapshot of b")
	require.Equal(t, []string{"a1"}, Expired(all, of, Each(2)))
	require.Empty(t, Expired(all, of, Each(4)))
}
