package check

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/remora-storage/remora/disk"
)

// Config configures a check.
type Config struct {
	FS disk.FS // nil means the operating system's file system
	// Dir is a disk directory, or the directory of a replica, a tenant, a node or remora dev.
	Dir string
	// KeyDir holds the key files, as <tenant>/<volume>.key or <volume>.key. If it is empty, the
	// keys of the remora dev directory are used.
	KeyDir  string
	OnBlock func(offset int64) // if set, called with the arena offset of every block in use
	// MaxFindings limits the findings per replica or disk directory; further findings are only
	// counted. 0 means 1000.
	MaxFindings int
}

func (c Config) withDefaults() Config {
	if c.FS == nil {
		c.FS = disk.OS
	}
	if c.MaxFindings == 0 {
		c.MaxFindings = 1000
	}
	c.Dir = filepath.Clean(c.Dir)
	return c
}

// ErrNotOurs means that the directory holds no Remora data.
var ErrNotOurs = errors.New("not a Remora directory: expected a disk directory (disk-N) or the directory " +
	"of a replica, tenant, node or remora dev")

type checker struct {
	cfg Config
	out *Report

	fromMemory atomic.Pointer[string] // why reads could not bypass the page cache, if so
}

// Run checks every replica below a directory without modifying anything. Problems with the replicas
// are returned in the report. An error means that the check itself failed; it is ErrNotOurs, the
// context's error, or an I/O error.
func Run(ctx context.Context, cfg Config) (Report, error) {
	c := &checker{cfg: cfg.withDefaults(), out: &Report{Replicas: []Replica{}, Findings: []Finding{}, Notes: []Finding{}}}
	c.cfg.FS = disk.MediumFS(c.cfg.FS, c.cached)
	targets, err := find(c.cfg.FS, c.cfg.Dir)
	if err != nil {
		return *c.out, err
	}
	for _, t := range targets {
		if err := c.disk(ctx, t); err != nil {
			return *c.out, err
		}
	}
	c.compare()
	if why := c.fromMemory.Load(); why != nil {
		c.scope(c.cfg.Dir).note(c.cfg.Dir, "disk", "", "%s: reads may have come from the page cache, which can hide "+
			"corruption on the disk", *why)
	}
	return *c.out, nil
}

// cached is called for files whose reads cannot bypass the page cache. It ignores files outside the
// checked directory, such as key files.
func (c *checker) cached(path, why string) {
	if strings.HasPrefix(path, c.cfg.Dir) {
		c.fromMemory.CompareAndSwap(nil, &why)
	}
}

// compare reports replicas of the same volume whose digests differ at the same log index.
func (c *checker) compare() {
	first := map[string]*Replica{}
	for i := range c.out.Replicas {
		r := &c.out.Replicas[i]
		if r.Digest == "" {
			continue
		}
		key := fmt.Sprintf("%v %d", r.Group, r.Index)
		other := first[key]
		if other == nil {
			first[key] = r
			continue
		}
		s := c.scope(r.Path)
		if r.Digest != other.Digest {
			s.find(r.Path, "digest", fmt.Sprintf("index %d", r.Index),
				"differs from that of %s: one of these two replicas of volume %s is wrong", other.Path, r.Volume)
		} else {
			s.note(r.Path, "digest", fmt.Sprintf("index %d", r.Index), "matches that of %s", other.Path)
		}
	}
}

// quietLogger discards the store's log output, because the returned errors carry the same
// information.
func quietLogger() *slog.Logger { return slog.New(slog.DiscardHandler) }

// disk checks a disk directory and the selected replicas in it.
func (c *checker) disk(ctx context.Context, t target) error {
	d := &diskCheck{checker: c, scope: c.scope(t.dir), dir: t.dir}
	lock, err := disk.LockShared(c.cfg.FS, filepath.Join(t.dir, "lock"))
	if errors.Is(err, disk.ErrLocked) {
		d.find(t.dir, "lock", "", "a sidecar is serving this directory, so it was not checked: stop its pod (or remora dev) first")
		return nil
	}
	if err != nil {
		return fmt.Errorf("lock %s: %w", t.dir, err)
	}
	return errors.Join(d.run(ctx, t.replicas), lock.Close())
}

func exists(on disk.FS, path string) bool {
	_, err := on.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

func isDir(on disk.FS, path string) bool {
	st, err := on.Stat(path)
	return err == nil && st.IsDir()
}
