package session

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// TestACLOfAnInheritedFile checks that only the owner's attributes can show that a file has no ACL.
func TestACLOfAnInheritedFile(t *testing.T) {
	const (
		ino meta.Ino = 2
		acl          = "system.posix_acl_access"
	)
	saved := &savedHandles{slot: make([]byte, slotSize), offsets: map[uint64]int{}, end: savedDataAt}
	saved.add(ino, 1)
	inodes := newRemoteInodes(true, nil)
	inodes.adopt(&savedHandles{slot: saved.slot, offsets: map[uint64]int{}, end: savedDataAt})
	require.False(t, inodes.lacksXattr(ino, acl))

	inodes.observe(&cachefs.Attr{Ino: ino}, false)
	require.True(t, inodes.lacksXattr(ino, acl))
}
