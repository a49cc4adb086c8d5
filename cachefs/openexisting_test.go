package cachefs

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
)

func TestProvesAccess(t *testing.T) {
	owner, member, other := Caller{UID: 1, GID: 9}, Caller{UID: 9, GID: 2}, Caller{UID: 9, GID: 9}
	read, write, truncate := Access{Read: true}, Access{Write: true}, Access{Read: true, Truncate: true}
	const file, plain = syscall.S_IFREG, meta.FlagPlain
	for name, c := range map[string]struct {
		caller               Caller
		access               Access
		mode, flags, dirMode uint32
		want                 bool
	}{
		"the owner":                           {owner, write, file | 0o200, plain, syscall.S_ISVTX, true},
		"the owner has no other permissions":  {owner, read, file | 0o266, plain, 0, false},
		"the group":                           {member, write, file | 0o020, plain, 0, true},
		"the group has no other permissions":  {member, write, file | 0o646, plain, 0, false},
		"another user":                        {other, read, file | 0o644, plain, 0, true},
		"another user may be in the group":    {other, read, file | 0o604, plain, 0, false},
		"another user may not be in it":       {other, read, file | 0o640, plain, 0, false},
		"root may lack capabilities":          {Caller{}, write, file | 0o644, plain, 0, false},
		"an ACL":                              {other, read, file | 0o666, meta.FlagAccessACL, 0, false},
		"a sticky directory":                  {other, read, file | 0o666, plain, syscall.S_ISVTX, false},
		"a symlink":                           {owner, read, syscall.S_IFLNK | 0o777, plain, 0, false},
		"a truncation":                        {owner, truncate, file | 0o600, plain, 0, true},
		"a truncation needs write permission": {owner, truncate, file | 0o400, plain, 0, false},
		"a truncation with set-ID bits":       {owner, truncate, file | 0o4700, plain, 0, false},
		"a truncation with capabilities":      {owner, truncate, file | 0o700, 0, 0, false},
	} {
		in := meta.Inode{Mode: c.mode, UID: 1, GID: 2, Flags: c.flags}
		require.Equal(t, c.want, provesAccess(&c.caller, &meta.Inode{Mode: c.dirMode}, &in, c.access), name)
	}
}
