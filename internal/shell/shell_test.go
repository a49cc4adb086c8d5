package shell

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWordIsOneWord(t *testing.T) {
	require.Equal(t, "shop/data-db-0@3", Word("shop/data-db-0@3"))
	require.Equal(t, "' --server=evil'", Word("--server=evil"))
	for _, value := range []string{"", "a b", "a; echo b", "$(echo a)", "`echo a`", "it's", `a\`, "*", "~", "a\n", "#"} {
		out, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '[%s]' "+Word(value)).Output()
		require.NoError(t, err)
		require.Equal(t, "["+value+"]", string(out))
	}
}
