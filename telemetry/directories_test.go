package telemetry_test

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
)

// tree is a fake telemetry.Tree that returns at most two entries per call.
type tree map[uint64][]telemetry.Entry

func (t tree) Entries(dir, after uint64) []telemetry.Entry {
	return t[dir][after:min(int(after)+2, len(t[dir]))]
}

func (t tree) add(dir uint64, name string, inode uint64, isDir bool) {
	t[dir] = append(t[dir], telemetry.Entry{Name: name, Inode: inode, Cookie: uint64(len(t[dir]) + 1), IsDir: isDir})
	if isDir && name != ".." {
		t.add(inode, "..", dir, true)
	}
}

func (g *rig) request(op telemetry.Op, inode uint64, bytes int) {
	io := g.Begin(op, 1, inode)
	io.SetRange(0, bytes)
	io.End(0)
}

// exports repeatedly calls requests and scrapes the metrics until they contain text. Retrying is
// needed because a scrape waits only briefly for the directory search.
func (g *rig) exports(t *testing.T, text string, requests func()) {
	t.Helper()
	require.Eventually(t, func() bool {
		g.now.Add(1e9)
		requests()
		return strings.Contains(g.scrape(""), text)
	}, time.Minute, time.Millisecond, text)
}

func TestBusiestOfManyDirectories(t *testing.T) {
	g := newRig(t, "off")
	g.Found(7, 5)
	for dir := range uint64(100_000) {
		g.request(telemetry.OpLookup, 100+dir, 0)
		if dir%20 == 0 {
			g.request(telemetry.OpWrite, 7, 8192)
		}
	}
	text := g.scrape("")
	require.Equal(t, 20, strings.Count(text, "remora_directory_request_duration_seconds_count"))
	const series = `remora_directory_request_size_bytes_bucket{directory="5",op="write",volume="v",le="%d"} %d`
	require.Contains(t, text, fmt.Sprintf(series, 4096, 0))
	require.Contains(t, text, fmt.Sprintf(series, 16384, 5000))

	g.at(3600_000)
	for dir := range uint64(20) {
		g.request(telemetry.OpLookup, 10+dir, 0)
	}
	require.NotContains(t, g.scrape(""), `directory="5"`, "a directory that was busy an hour ago has aged out")
}

func TestDirectoryLabels(t *testing.T) {
	files := tree{}
	files.add(1, "pg", 2, true)
	files.add(2, strings.Repeat("x", 255), 3, true)
	files.add(2, "wal\xff\x1b", 4, true)
	files.add(2, "wal\xff\x1b", 5, true) // duplicate path, as seen just after a rename
	files.add(4, "segment", 9, false)
	for named, label := range map[bool]string{true: `/pg/wal\\xff\\x1b`, false: "4"} {
		g := newRig(t, "off")
		g.SetTree(files, named)
		g.exports(t, `directory="unknown"`, func() { g.request(telemetry.OpFsync, 9, 0) })
		g.exports(t, label+`",op="write"`, func() { g.request(telemetry.OpWrite, 9, 1) })
		g.Found(9, 2)
		g.Moved()
		g.exports(t, label+`",op="read"`, func() { g.request(telemetry.OpRead, 9, 1) })
		g.exports(t, `directory="3"`, func() { g.request(telemetry.OpLookup, 3, 0) })
		g.exports(t, `directory="5"`, func() { g.request(telemetry.OpLookup, 5, 0) })
		require.Equal(t, named, strings.Contains(g.scrape(""), "/pg"))
	}
}

type hangingTree chan []telemetry.Entry

func (t hangingTree) Entries(_, _ uint64) []telemetry.Entry { return <-t }

func TestScrapeSucceedsWhileTreeHangs(t *testing.T) {
	g, hangs := newRig(t, "off"), make(hangingTree)
	defer close(hangs)
	g.SetTree(hangs, true)
	g.request(telemetry.OpLookup, 3, 0)
	for range 2 {
		require.Contains(t, g.scrape(""), `directory="3"`)
	}
}

func TestPathsAreServedButNotExported(t *testing.T) {
	files := tree{}
	files.add(1, "pg", 2, true)
	files.add(2, "wal\x1b", 3, false)
	files.add(2, "unseen", 4, false)
	g := newRig(t, "off")
	g.SetTree(files, false)
	g.Found(3, 2)
	g.request(telemetry.OpWrite, 3, 1)
	serves := func(query, want string) {
		require.Eventually(t, func() bool {
			w := httptest.NewRecorder()
			g.r.ServePaths(w, httptest.NewRequest("GET", "/paths?volume=v&"+query, nil))
			return w.Body.String() == want+"\n"
		}, time.Minute, time.Millisecond, want)
	}
	serves("inode=2&inode=3&inode=4", `{"2":"/pg","3":"/pg/wal\\x1b"}`)
	serves("inode=4&inode=5&scan", `{"4":"/pg/unseen"}`)
	require.NotContains(t, g.scrape(""), "/pg")
}
