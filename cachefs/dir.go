package cachefs

import (
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
)

// These are the readdir cookies of the "." and ".." entries.
const (
	cookieDot    = 1
	cookieDotDot = 2
)

// ReadDir calls visit for each entry after the given cookie until visit returns false. Cookie 0
// starts at the beginning. visit must not call methods of fs.
//
// Entries are listed in creation order, using durable cookies that are never reused. A name that
// exists throughout a listing therefore appears exactly once, despite concurrent changes or a
// restart of the process. A rename within the directory keeps the entry's cookie, and a rename over
// an existing name takes the cookie of that name. A listing thus ends even if the caller renames
// every entry that it sees.
func (fs *FS) ReadDir(ino meta.Ino, after uint64, visit func(meta.CookieEntry) bool) error {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	in, err := fs.view.inode(ino)
	if err != nil {
		return err
	}
	if in.Mode&syscall.S_IFMT != syscall.S_IFDIR {
		return syscall.ENOTDIR
	}
	for _, e := range []meta.CookieEntry{
		{Cookie: cookieDot, Ino: ino, Type: syscall.DT_DIR, Name: "."},
		{Cookie: cookieDotDot, Ino: in.Parent, Type: syscall.DT_DIR, Name: ".."},
	} {
		if after < e.Cookie && !visit(e) {
			return nil
		}
	}
	lower, upper := meta.CookieKey(ino, after+1), meta.CookieKey(ino+1, 0)
	return fs.view.scan(lower, upper, func(key, value []byte) (bool, error) {
		e, err := meta.DecodeCookieEntry(key, value)
		return err == nil && visit(e), err
	})
}

// ReadDirAttr is like ReadDir but also passes each entry's attributes (READDIRPLUS). The attributes
// are nil for "." and "..".
func (fs *FS) ReadDirAttr(ino meta.Ino, after uint64, visit func(meta.CookieEntry, *Attr) bool) error {
	var errInner error
	err := fs.ReadDir(ino, after, func(e meta.CookieEntry) bool {
		if e.Cookie <= cookieDotDot {
			return visit(e, nil)
		}
		in, err := fs.view.inode(e.Ino)
		if err != nil {
			errInner = err
			return false
		}
		a := fs.attr(e.Ino, in)
		return visit(e, &a)
	})
	if err == nil {
		err = errInner
	}
	return err
}

// NextCookie returns a cookie that is above those of all existing entries. Entries that are created
// later have at least this cookie.
func (fs *FS) NextCookie() uint64 {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	return fs.counters.NextCookie
}
