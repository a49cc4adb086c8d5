package telemetry

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	maxPathsAsked = 64
	// scanEntries is how many entries a search of the whole tree may read.
	scanEntries = 2_000_000
)

// ServePaths handles GET /paths?volume=NAME&inode=N[&inode=N][&scan], and returns the paths that it finds, by inode
// number. Only with scan does it search the whole volume. Paths are never exported, so only this handler has them.
func (r *Recorder) ServePaths(w http.ResponseWriter, q *http.Request) {
	query := q.URL.Query()
	var inodes []uint64
	for _, text := range query["inode"] {
		inode, err := strconv.ParseUint(text, 10, 64)
		if inodes = append(inodes, inode); err != nil || len(inodes) > maxPathsAsked {
			http.Error(w, fmt.Sprintf("inode=%q: must be one of at most %d inode numbers", text, maxPathsAsked), http.StatusBadRequest)
			return
		}
	}
	found, wait := make(chan map[uint64]string, 1), searchWait
	if query.Has("scan") {
		wait = 8 * time.Second // less than the timeout of kubectl remora
	}
	volumes := r.allVolumes()
	i := slices.IndexFunc(volumes, func(v *VolumeRecorder) bool { return v.name == query.Get("volume") })
	if i >= 0 && volumes[i].search.asked.CompareAndSwap(false, true) { // a hung volume must not collect goroutines
		go func() {
			defer volumes[i].search.asked.Store(false)
			found <- volumes[i].paths(inodes, query.Has("scan"))
		}()
		select {
		case paths := <-found:
			writeJSON(w, paths)
			return
		case <-time.After(wait):
		}
	}
	http.Error(w, "the volume is not open, or its directories are still being read; retry", http.StatusServiceUnavailable)
}

func (v *VolumeRecorder) paths(inodes []uint64, scan bool) map[uint64]string {
	s, now, budget := &v.search, v.r.now(), nameEntries
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.files == nil || len(s.files) > 4*maxPathsAsked {
		s.files = map[uint64]foundPath{}
	}
	maps.DeleteFunc(s.files, func(_ uint64, p foundPath) bool { return scan || now-p.at >= pathTTL })
	paths := map[uint64]string{}
	for _, inode := range inodes {
		if _, known := s.files[inode]; !known && s.tree != nil {
			path := s.pathIn(v.directories.placeOf(inode), inode, &budget)
			if path == "" && scan {
				path = s.scan(inode)
			}
			s.files[inode] = foundPath{path, now}
		}
		if path := s.files[inode].label; path != "" {
			paths[inode] = path
		}
	}
	return paths
}

// placeOf returns the directory in which a file was last seen. It returns the inode itself for a directory, or if
// the file has not been seen.
func (d *directories) placeOf(inode uint64) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.places[inode%placesSize]; p.file == inode && p.dir != dirUnknown {
		return p.dir
	}
	return inode
}

// pathIn returns the path of an inode that is dir, or one of its entries.
func (s *treeSearch) pathIn(dir, inode uint64, budget *int) string {
	parent := s.pathOf(dir, budget)
	if dir == inode || parent == "" {
		return parent
	}
	return joinPath(parent, s.find(dir, budget, func(e Entry) bool { return e.Inode == inode }).Name)
}

func joinPath(parent, name string) string {
	if name == "" {
		return ""
	}
	quoted := strconv.Quote(name)
	return strings.TrimSuffix(parent, "/") + "/" + quoted[1:len(quoted)-1]
}

// scan searches the whole tree for an inode.
func (s *treeSearch) scan(inode uint64) (path string) {
	type directory struct {
		inode uint64
		path  string
	}
	for left, budget := []directory{{rootInode, "/"}}, scanEntries; len(left) > 0 && budget > 0 && path == ""; {
		at := left[len(left)-1]
		left = left[:len(left)-1]
		path = joinPath(at.path, s.find(at.inode, &budget, func(e Entry) bool {
			if e.Name == "." || e.Name == ".." {
				return false
			} else if e.IsDir {
				left = append(left, directory{e.Inode, joinPath(at.path, e.Name)})
			}
			return e.Inode == inode
		}).Name)
	}
	return path
}
