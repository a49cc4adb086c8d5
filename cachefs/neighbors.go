package cachefs

import (
	"sync"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Files that were created together have neighboring inode numbers, and are often read together: by a
// backup, a compiler or an interpreter that starts. A walk is a series of reads that begin such files.
// The files that follow a walk are read ahead, so that it does not wait for the disk once per file.
const (
	// walkReach is the largest distance between the inode numbers of two files of a walk.
	walkReach = 16
	// walkAfter is the number of files from which a walk is read ahead. Random reads rarely get there.
	walkAfter = 4
	// maxFilesAhead limits how many inodes are read ahead of a walk. They are announced in batches.
	maxFilesAhead = 64
	walkBatch     = 8
	// maxBlocksAhead is how much of each file is read ahead.
	maxBlocksAhead = 256 << 10 / record.BlockSize
)

// runner is a Replicas that also runs work in the background.
type runner interface {
	// Go calls work in another goroutine, unless the volume is closing or much work is already running.
	Go(work func())
}

// walks detects walks. Each thread of an application may have its own.
type walks struct {
	mu     sync.Mutex
	recent [4]walk // most recently advanced first
}

type walk struct {
	at        meta.Ino // the file that was read last
	length    meta.Ino // in files
	announced meta.Ino // the inode after the last one that was read ahead
}

// advance records that a read has begun a file, and returns the inodes [from, to) to read ahead.
func (w *walks) advance(ino meta.Ino) (from, to meta.Ino) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i, next := len(w.recent)-1, walk{at: ino, length: 1}
	for n, r := range w.recent {
		if r.at == ino {
			return 0, 0
		} else if r.length > 0 && max(r.at, ino)-min(r.at, ino) <= walkReach {
			i, next = n, walk{at: ino, length: r.length + 1, announced: r.announced}
			break
		}
	}
	from, to = max(next.announced, ino+1), ino+1+min(2*next.length, maxFilesAhead)
	if next.length < walkAfter || to < from+walkBatch {
		from, to = 0, 0
	} else {
		next.announced = to
	}
	copy(w.recent[1:], w.recent[:i])
	w.recent[0] = next
	return from, to
}

// readNeighborsAhead announces the files that follow a read, if it is part of a walk. No lock may be held.
func (fs *FS) readNeighborsAhead(ino meta.Ino, off uint64) {
	background, ok := fs.cfg.Replicas.(runner)
	if off != 0 || !ok {
		return
	}
	if from, to := fs.walks.advance(ino); from < to {
		background.Go(func() {
			for ; from < to; from++ {
				fs.readFileAhead(from)
			}
		})
	}
}

// readFileAhead loads the metadata of an inode, which need not exist, and announces its first blocks.
func (fs *FS) readFileAhead(ino meta.Ino) {
	switch in, known := fs.preloadInode(ino); {
	case !known || in.Size == 0:
	case in.Mode&syscall.S_IFMT != syscall.S_IFREG:
	case in.Flags&meta.FlagInline != 0:
		fs.preload(meta.InlineKey(ino), func([]byte, bool) {})
	default:
		ch := fs.preloadChunk(chunkID{ino, 0})
		for first, count := range ch.Blocks.Runs() {
			if first == 0 {
				fs.cfg.Replicas.ReadAhead(ch.Blob, 0, min(count, maxBlocksAhead))
			}
		}
	}
}
