package v1alpha1

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestCRDValidatesRate checks that the API server refuses the same rates as ParseRate, such as
// zero.
func TestCRDValidatesRate(t *testing.T) {
	for _, file := range []string{"base/crd-volumes.yaml", "chart/crds/remora.yaml"} {
		crd, err := os.ReadFile("../../manifests/" + file)
		require.NoError(t, err)
		require.Contains(t, string(crd), "self.matches('"+ratePattern.String()+"')", file)
	}
}
