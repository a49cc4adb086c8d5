package quantity

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/resource"
)

func TestParse(t *testing.T) {
	for _, text := range []string{"0", "-1", "+1.5Gi", ".5", "1.", "500m", "2E", "1e9", "1E-99"} {
		q, err := Parse(text)
		require.NoError(t, err, text)
		require.Equal(t, resource.MustParse(text), q)
	}
	for _, text := range []string{"", ".", "Gi", "1GiB", "1e-999999999", "1e999999999", strings.Repeat("9", 1<<20)} {
		_, err := Parse(text)
		require.ErrorIs(t, err, ErrForm)
	}
}
