package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// module holds the files of a small Go module with two packages. It depends only on the standard
// library.
var module = map[string]string{
	"go.mod":       "module example.com/hello\n\ngo 1.21\n",
	"part/part.go": "package part\n\nfunc Double(n int) int { return 2 * n }\n",
	"main.go": `package main

import (
	"os"
	"strconv"

	"example.com/hello/part"
)

func main() { os.Stdout.WriteString(strconv.Itoa(part.Double(21)) + "\n") }
`,
}

// TestGoBuild builds a Go module with both the sources and the build cache on the mount. It then
// runs the binary, which makes the kernel map the file into memory.
func TestGoBuild(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	goTool, err := exec.LookPath("go")
	require.NoError(t, err)
	i := startOne(t)
	dir, scratch := i.mount("db-0"), tempDir(t)
	for name, text := range module {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(scratch, name)), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(scratch, name), []byte(text), 0o644))
	}
	i.program("", nil, "cp", "-r", scratch, filepath.Join(dir, "mod")).run(time.Minute)
	env := []string{"GOFLAGS=-mod=mod -buildvcs=false", "GOPROXY=off", "GOTOOLCHAIN=local", "GOWORK=off", "CGO_ENABLED=0",
		"GOCACHE=" + filepath.Join(dir, "cache"), "GOPATH=" + filepath.Join(dir, "gopath"), "GOTMPDIR=" + dir}
	build := func() *child {
		return i.program("", env, goTool, "build", "-C", filepath.Join(dir, "mod"), "-o", filepath.Join(dir, "hello"), ".")
	}
	began := time.Now()
	first := build()
	first.start()
	time.Sleep(time.Second) // let the build run before killing the sidecar
	i.killSidecar("db-0")
	first.ok(5 * time.Minute)
	t.Logf("go build with an empty cache: %v", time.Since(began).Round(time.Millisecond))
	run := func() {
		t.Helper()
		require.Equal(t, "42\n", i.program("", nil, filepath.Join(dir, "hello")).run(time.Minute))
	}
	run()
	i.stop()
	i.startAgain()
	run()
	build().run(time.Minute) // the build cache must still be valid
	run()
}
