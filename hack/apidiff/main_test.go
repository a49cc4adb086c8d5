package main

import (
	"os"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestIncompatible(t *testing.T) {
	module := func(sources map[string]string) string {
		dir, files := t.TempDir(), fstest.MapFS{"go.mod": {Data: []byte("module example\ngo 1.24\n")}}
		for name, source := range sources {
			files[name+"/p.go"] = &fstest.MapFile{Data: []byte("package p; " + source)}
		}
		require.NoError(t, os.CopyFS(dir, files))
		return dir
	}
	all := []string{"./..."}
	old := module(map[string]string{"a": "type T struct{ F int }; func Gone() {}", "b": "", "internal": ""})
	changes, err := incompatible(old, module(map[string]string{"a": "type T struct{ F, New string }", "c": ""}), all)
	require.NoError(t, err)
	require.ElementsMatch(t,
		[]string{"example/a: Gone: removed", "example/a: T.F: changed from int to string", "example/b: removed"}, changes)

	_, err = incompatible(old, module(map[string]string{"a": "var V undefined"}), all)
	require.Error(t, err)
}
