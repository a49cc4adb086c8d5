package conformance

import (
	"errors"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// fullInodes checks a file system without free inodes. Every call that creates a file must fail
// with ENOSPC and leave no partial file, and calls that need no new inode must still work.
func fullInodes(c *check) {
	c.must(unix.Mkdir("dir", 0o777))
	c.place(root, regular, "kept")
	n, err := 0, error(nil)
	for ; err == nil && n < 100_000; n++ {
		err = makeFile(regular, "dir/"+strconv.Itoa(n))
	}
	c.returned(err, "create a file on a full file system", []error{unix.ENOSPC})
	was := c.remember(".")["."]
	for _, m := range makers() {
		c.call(m.name, func() error { return m.make("new", 0o644) }, []error{unix.ENOSPC})
		c.gone("new")
	}
	c.symlink("test", "new", unix.ENOSPC)
	c.gone("new")
	c.returned(bindSocket("new"), "bind", []error{unix.ENOSPC})
	c.gone("new")
	c.at(".").marks(was, "").nlink(3)
	c.chmod("kept", 0o600)
	c.rename("kept", "moved")
	c.link("moved", "kept")
	c.at("kept").mode(0o600).nlink(2)
	for _, m := range makers() {
		c.unlink("dir/0")
		c.returned(retryENOSPC(func() error { return m.make("new", 0o644) }), m.name+" after an unlink", nil)
		c.remove(m.kind, "new")
		c.returned(retryENOSPC(func() error { return makeFile(regular, "dir/0") }), "reuse the last free inode", nil)
	}
}

// retryENOSPC retries f for up to ten seconds while it fails with ENOSPC. Remora frees an inode
// only after the kernel has sent FORGET for it.
func retryENOSPC(f func() error) error {
	err := f()
	for deadline := time.Now().Add(10 * time.Second); errors.Is(err, unix.ENOSPC) && time.Now().Before(deadline); err = f() {
		time.Sleep(time.Millisecond)
	}
	return err
}
