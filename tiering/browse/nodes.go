package browse

import (
	"context"
	"fmt"
	"hash/crc32"
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/tiering/pack"
)

// A node ID is bit 63, 23 bits for the snapshot, and 40 for the inode. So nothing is kept for the inodes that
// the kernel knows, and the next process understands them.
const (
	// ListNode is the directory of all snapshots, and the lowest ID. So is the root of a mount of its own.
	ListNode = 1 << 63
	inoBits  = 40
	inoMask  = 1<<inoBits - 1
	tagMask  = 1<<(63-inoBits) - 1
)

func inoOf(node uint64) meta.Ino { return meta.Ino(node & inoMask) }

// tags are the bits of the snapshots that were looked up. None is given twice.
type tags struct {
	mu    sync.Mutex
	given map[uint64]pack.Snapshot
}

func preferredTag(s pack.Snapshot) uint64 {
	return uint64(crc32.ChecksumIEEE(fmt.Append(nil, nameOf(s), s.Time.UnixNano()))) & tagMask
}

// rootOf is the node of a snapshot's root.
func (t *tags) rootOf(s pack.Snapshot) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	for tag := preferredTag(s); ; tag = (tag + 1) & tagMask {
		if other, taken := t.given[tag]; !taken || sameAs(s)(other) {
			t.given[tag] = s
			return ListNode | tag<<inoBits | uint64(meta.Root)
		}
	}
}

// snapshotOf finds that of a node, which an earlier process may have given.
func (t *tags) snapshotOf(ctx context.Context, b *Browser, node uint64) (pack.Snapshot, error) {
	tag := node >> inoBits & tagMask
	t.mu.Lock()
	s, ok := t.given[tag]
	t.mu.Unlock()
	if ok {
		return s, nil
	}
	s, err := b.find(ctx, func(s pack.Snapshot) bool { return preferredTag(s) == tag })
	if err == nil {
		t.rootOf(s)
	}
	return s, err
}
