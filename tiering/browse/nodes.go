package browse

import (
	"context"
	"fmt"
	"hash/crc32"
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/tiering/pack"
)

// A FUSE node ID consists of bit 63, a 23-bit snapshot tag and a 40-bit inode number. No per-inode
// state is needed, and node IDs stay valid after a restart.
const (
	// ListNode is the node ID of the snapshot list directory, and the lowest ID that FS uses. In a
	// standalone mount, the FUSE root ID refers to the same directory.
	ListNode = 1 << 63
	inoBits  = 40
	inoMask  = 1<<inoBits - 1
	tagMask  = 1<<(63-inoBits) - 1
)

func inoOf(node uint64) meta.Ino { return meta.Ino(node & inoMask) }

// numberOfNode returns the inode number that applications see. It is below 2^53, because some hold it in a double,
// and above those of a volume. It is unique within a snapshot, and across snapshots below 2^28 inodes.
func numberOfNode(node uint64) uint64 {
	if node < ListNode {
		return node
	}
	return 1<<52 + (node>>inoBits&tagMask)<<28 + node&inoMask
}

// tags assigns a unique node ID tag to each snapshot that is looked up.
type tags struct {
	mu    sync.Mutex
	given map[uint64]pack.Snapshot
}

func preferredTag(s pack.Snapshot) uint64 {
	return uint64(crc32.ChecksumIEEE(fmt.Append(nil, nameOf(s), s.Time.UnixNano()))) & tagMask
}

// rootOf returns the node ID of a snapshot's root directory.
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

// snapshotOf returns the snapshot of a node ID, which an earlier process may have assigned.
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
