package telemetry

import (
	"maps"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Tree reads the directories of a volume. It is never called on the I/O path.
type Tree interface {
	// Entries returns the next entries of dir, including "." and "..", that follow the cookie
	// after. A cookie of 0 starts at the beginning. The result is empty at the end of the directory
	// or if the directory cannot be read.
	Entries(dir, after uint64) []Entry
}

// Entry is a directory entry.
type Entry struct {
	Name          string
	Inode, Cookie uint64
	IsDir         bool
}

const (
	rootInode    = 1
	walkEntries  = 10_000  // entries that one search may read to locate files
	nameEntries  = 200_000 // entries that one search may read to resolve paths
	searchWait   = 200 * time.Millisecond
	searchEvery  = int64(time.Second) // minimum interval between searches
	pathTTL      = int64(time.Minute) // cached paths expire to pick up renames
	longestLabel = 256
)

// treeSearch looks up information that FUSE requests do not carry: the parent directories of files
// and the paths of directories.
type treeSearch struct {
	paths atomic.Pointer[map[uint64]foundPath] // a stored map is never modified
	asked atomic.Bool                          // ServePaths is running

	mu     sync.Mutex // held during a search; acquired before directories.mu
	tree   Tree
	named  bool
	shared bool                 // see SetShared
	files  map[uint64]foundPath // the results of ServePaths, which must not become labels
	next   int64                // earliest start time of the next search
	walk   []position           // positions left to read; empty if no walk is in progress
}

type position struct{ dir, after uint64 }

type foundPath struct {
	label string // empty if the path is unknown or too long
	at    int64
}

// SetTree sets the source of the volume's directory entries. If named is true, metric labels may
// contain directory paths.
func (v *VolumeRecorder) SetTree(tree Tree, named bool) {
	if v != nil {
		v.search.mu.Lock()
		defer v.search.mu.Unlock()
		v.search.tree, v.search.named = tree, named
	}
}

// SetShared keeps scrapes from searching the tree for the directories of files. Each pod of a shared
// volume would otherwise list all directories at the owner. Call it before SetTree.
func (v *VolumeRecorder) SetShared() {
	if v != nil {
		v.search.mu.Lock()
		defer v.search.mu.Unlock()
		v.search.shared = true
	}
}

// busiestDirectories returns the counters and metric labels of the busiest directories. It waits at
// most searchWait for the tree search, because the volume may be hung.
func (v *VolumeRecorder) busiestDirectories() (counts []directoryCounts, labels []string) {
	counts = v.directories.busiest()
	if s := &v.search; s.mu.TryLock() {
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer s.mu.Unlock()
			s.run(&v.directories, counts, v.r.now())
		}()
		select {
		case <-done:
		case <-time.After(searchWait):
		}
	}
	paths, taken := v.search.knownPaths(), map[string]bool{"": true}
	for i := range counts {
		inode := counts[i].inode
		label := paths[inode].label
		if inode == dirUnknown {
			label = "unknown"
			// After a rename, two directories can temporarily have the same cached path.
		} else if taken[label] {
			label = strconv.FormatUint(inode, 10)
		}
		labels, taken[label] = append(labels, label), true
	}
	return counts, labels
}

func (s *treeSearch) knownPaths() map[uint64]foundPath {
	if paths := s.paths.Load(); paths != nil {
		return *paths
	}
	return map[uint64]foundPath{}
}

func (s *treeSearch) run(d *directories, busiest []directoryCounts, now int64) {
	if s.tree == nil || now < s.next {
		return
	}
	s.next = now + searchEvery
	if s.named {
		s.findPaths(busiest, now)
	}
	if !s.shared {
		s.findFiles(d)
	}
}

func (s *treeSearch) findPaths(busiest []directoryCounts, now int64) {
	paths, budget := maps.Clone(s.knownPaths()), nameEntries
	maps.DeleteFunc(paths, func(_ uint64, p foundPath) bool { return now-p.at >= pathTTL })
	for i := range busiest {
		dir := busiest[i].inode
		if _, known := paths[dir]; !known && dir != dirUnknown && budget > 0 {
			paths[dir] = foundPath{s.pathOf(dir, &budget), now}
		}
	}
	s.paths.Store(&paths)
}

// pathOf returns the path of dir as printable UTF-8, with Go escapes for other bytes. The result is
// empty if the path is too long or was not found.
func (s *treeSearch) pathOf(dir uint64, budget *int) (path string) {
	for dir != rootInode {
		parent := s.find(dir, budget, func(e Entry) bool { return e.Name == ".." }).Inode
		name := s.find(parent, budget, func(e Entry) bool { return e.Inode == dir }).Name
		if path = joinPath("/", name) + path; name == "" || len(path) > longestLabel {
			return ""
		}
		dir = parent
	}
	return "/" + strings.TrimPrefix(path, "/")
}

func (s *treeSearch) find(dir uint64, budget *int, is func(Entry) bool) Entry {
	for after := uint64(0); *budget > 0; {
		entries := s.tree.Entries(dir, after)
		if *budget -= len(entries); len(entries) == 0 {
			break
		}
		for _, e := range entries {
			if after = e.Cookie; is(e) {
				return e
			}
		}
	}
	return Entry{}
}

// findFiles continues the tree walk for a bounded number of entries and updates the cached
// directory of each file that it visits.
func (s *treeSearch) findFiles(d *directories) {
	if len(s.walk) == 0 {
		if !d.takeStale() {
			return
		}
		s.walk = []position{{dir: rootInode}}
	}
	for budget := walkEntries; budget > 0 && len(s.walk) > 0; {
		at := s.walk[len(s.walk)-1]
		s.walk = s.walk[:len(s.walk)-1]
		entries := s.tree.Entries(at.dir, at.after)
		if budget -= 1 + len(entries); len(entries) > 0 {
			s.walk = append(s.walk, position{at.dir, entries[len(entries)-1].Cookie})
		}
		for _, e := range entries {
			if !e.IsDir {
				d.correct(e.Inode, at.dir)
			} else if e.Name != "." && e.Name != ".." {
				d.correct(e.Inode, e.Inode)
				s.walk = append(s.walk, position{dir: e.Inode})
			}
		}
	}
}

func (d *directories) takeStale() (stale bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	stale, d.stale = d.stale, false
	return stale
}

func (d *directories) correct(file, dir uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := &d.places[file%placesSize]; p.file == file {
		p.dir = dir
	}
}
