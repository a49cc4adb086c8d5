package cachefs

import (
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// xattrSuperseded is a hidden attribute of the root directory. It holds the token of a site that a
// standby has replaced. A clone of the volume inherits the attribute, but has another token.
const xattrSuperseded = "remora.superseded"

// MarkSuperseded records that the site with a token was replaced. The mark is durable once the Log
// has accepted the returned record.
func (fs *FS) MarkSuperseded(token string) (record.Seq, error) {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	c := fs.begin(&Caller{})
	c.set(meta.XattrKey(meta.Root, xattrSuperseded), []byte(token))
	err := c.commit(nil)
	return fs.seq, err
}

// Superseded reports whether an owner has called MarkSuperseded with the token.
func (fs *FS) Superseded(token string) (bool, error) {
	marked, found, err := fs.attribute(xattrSuperseded)
	return found && string(marked) == token, err
}
