package apipath

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestJoin(t *testing.T) {
	for apiVersion, want := range map[string]string{"v1": "/api/v1/things/a.b-1", "apps/v1": "/apis/apps/v1/things/a.b-1"} {
		path, err := Join(apiVersion, "things", "a.b-1")
		require.NoError(t, err)
		require.Equal(t, want, path)
		require.NoError(t, Check(path))
	}
	for _, name := range []string{"", ".", "..", "a/b", "../a", "a%2fb", "a?watch=1", "A"} {
		_, err := Join("v1", "things", name)
		require.ErrorIs(t, err, ErrInvalid, name)
		_, err = Join("apps/"+name, "things")
		require.ErrorIs(t, err, ErrInvalid, name)
	}
}

func TestCheck(t *testing.T) {
	for _, path := range []string{"", "/", "api/v1", "/api//v1", "/api/v1/", "/api/v1/../v2", "/api/./v1", "/api/v1?watch=1"} {
		require.ErrorIs(t, Check(path), ErrInvalid, path)
	}
}
