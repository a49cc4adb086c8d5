package e2e

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/e2e/internal/baddisk"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/longtest"
)

// badFile is a file of a replica, and what docs/operate/replication.md promises if some of its
// pages are bad.
type badFile struct {
	name    string
	pattern string // relative to the replica's directory
	pages   []int  // nil means the first page that has data
	// atStart marks a file that a process reads only when it starts, or keeps in memory.
	atStart  bool
	replaces bool // the replica gets a new ID
	remounts bool // the open files of a local mount fail if the replica is the owner's
}

// badFiles lists the seal file before any replacement, because a small new replica has none.
var badFiles = []badFile{
	{name: "seals", pattern: "seals"},
	{name: "arena", pattern: "arena"},
	{name: "table", pattern: "meta/*.sst", atStart: true},
	{name: "manifest", pattern: "meta/MANIFEST-*", atStart: true},
	{name: "session", pattern: "session", atStart: true, remounts: true},
	{name: "disk-superblock-copy", pattern: "../../superblock", atStart: true},
	{name: "superblock", pattern: "superblock", pages: []int{0, 1}, atStart: true, replaces: true, remounts: true},
	{name: "journal", pattern: "../../journal/*.seg", pages: []int{1}, atStart: true, replaces: true, remounts: true},
}

// TestBadPages makes each file of a replica corrupt and unreadable, on the owner and on a follower, below a
// local and a remote mount.
func TestBadPages(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	for mount, settings := range map[string]string{"local": "", "remote": remoteSettings} {
		for _, fault := range []baddisk.Fault{baddisk.Corrupt, baddisk.Unreadable} {
			t.Run(fmt.Sprint(mount, "-", fault), func(t *testing.T) {
				t.Parallel()
				b := startOnBadDisk(t, settings, fault)
				for _, file := range badFiles {
					for _, role := range []string{"owner", "follower"} {
						if file.name == "session" && (role != "owner" || mount != "local") {
							continue // no other process reads it
						}
						b.restart()
						require.True(t, t.Run(file.name+"-"+role, func(t *testing.T) { b.try(t, file, role == "owner") }))
					}
				}
			})
		}
	}
}

// badPages is a volume whose three replicas have seal files, and share a baddisk.Disk.
type badPages struct {
	*instance
	disk  *baddisk.Disk
	fault baddisk.Fault
	sum   string // of the volume's file
}

func startOnBadDisk(t *testing.T, settings string, fault baddisk.Fault) *badPages {
	dir := filepath.Join(tempDir(t), "dev")
	b := &badPages{disk: baddisk.Mount(t, filepath.Join(dir, "nodes")), fault: fault}
	b.instance = start(t, dir, withClass("{replicas: 3, "+settings+"}"))
	b.inSync("db-0")
	b.stop()
	for _, m := range b.object().Members {
		require.NoError(t, os.WriteFile(filepath.Join(b.directoryOf(m), "seals"), nil, 0o600))
	}
	b.startAgain()
	b.sum = strings.TrimSpace(b.inVolume("dd if=/dev/urandom of=file bs=1M count=2 conv=fsync status=none; md5sum <file"))
	b.verifyReplicas("data-db-0")
	return b
}

// restart empties all caches, and then gives the journals more than a page of synced records.
func (b *badPages) restart() {
	b.stop()
	b.startAgain()
	b.inSync("db-0")
	b.inVolume("for n in 1 2 3 4; do dd if=/dev/urandom of=small bs=2000 count=1 conv=fsync status=none; done")
}

func (b *badPages) object() v1alpha1.Volume {
	o, err := authority.Files{Dir: filepath.Join(b.dir, "volumes", "default")}.Get(b.t.Context(), "data-db-0")
	require.NoError(b.t, err)
	return o
}

func (b *badPages) directoryOf(m v1alpha1.Member) string {
	return filepath.Join(b.dir, "nodes", m.Node, "default", m.Disk, "replicas", m.Replica)
}

func (b *badPages) try(t *testing.T, file badFile, onOwner bool) {
	i, o := b.within(t), b.object()
	m := o.Members[slices.IndexFunc(o.Members, func(m v1alpha1.Member) bool {
		// A pod's sidecar reopens a follower only after a minute.
		return (m.Node == o.OwnerNode) == onOwner && (onOwner || m.Pod != "db-0")
	})]
	const use = "md5sum <&3; date >small; sync small"
	app := i.program("", nil, "sh", "-ec", `cd "$0"; exec 3<file; echo open; read go; `+use, i.mount("db-0")).dialog()
	app.expect("open")
	remains := b.damage(t, m, file)
	if file.atStart {
		i.crash(cmp.Or(m.Pod, "db-0"))
	}
	if app.send(""); file.remounts && onOwner && !o.Remote {
		require.Error(t, app.wait(2*startLimit))
		i.served("db-0", 0)
	} else {
		app.expect(b.sum)
		app.ok(2 * startLimit)
	}
	if file.replaces {
		i.waitForReplacement("db-0", m.Node, m.Replica)
	}
	i.verifyReplicas("data-db-0")
	i.inSync("db-0")
	require.Equal(t, b.sum+"\n", i.inVolume("exec 3<file; "+use))
	if !file.replaces {
		require.Equal(t, m.Replica, i.replicaOn("db-0", m.Node))
		require.Eventually(t, func() bool { return !remains() }, startLimit, 50*time.Millisecond, "the page is still bad")
	}
}

// damage damages the last of the matching files that has data.
func (b *badPages) damage(t *testing.T, m v1alpha1.Member, file badFile) (remains func() bool) {
	paths, err := filepath.Glob(filepath.Join(b.directoryOf(m), file.pattern))
	require.NoError(t, err)
	for _, path := range slices.Backward(paths) {
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		zeros := len(content) - len(bytes.TrimLeft(content, "\x00"))
		if zeros == len(content) || zeros > 0 && file.pages != nil { // a spare journal segment has no header
			continue
		} else if file.pages == nil {
			file.pages = []int{zeros / baddisk.PageBytes}
		}
		for _, page := range file.pages {
			remains = b.disk.Damage(t, path, page, b.fault)
		}
		return remains
	}
	require.FailNow(t, "no file has data", "%s: %v", file.pattern, paths)
	return nil
}
