package v1alpha1

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRate(t *testing.T) {
	for text, want := range map[string]int64{
		"1Mi": 1 << 20, "200Mi": 200 << 20, "2Gi": 2 << 30,
		"": 0, "0": 0, "0Mi": 0, "-5Mi": 0, "200": 0, "200M": 0, "1.5Gi": 0, "200Mi/s": 0,
	} {
		_, err := ParseRate(text)
		require.Equal(t, want == 0, err != nil, text)
		require.Equal(t, want, Rate(text).BytesPerSecond(), text)
	}
}
