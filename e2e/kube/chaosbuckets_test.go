//go:build kube

package kube

import (
	"fmt"
	"math/rand/v2"
)

// This file holds the chaos test's action that changes where the snapshots are.

// prefixOf returns the part of the server's bucket that a class uses. Standbys cannot change theirs.
func (c *chaos) prefixOf(standby bool) string {
	return either(standby, "standby", fmt.Sprint("place-", c.place))
}

// changeBucket moves the classes to one of two other buckets, which may have an outdated copy. The previous
// one then refuses all requests.
func (c *chaos) changeBucket(_ *workload, random *rand.Rand) {
	c.place = (c.place + 1 + random.IntN(2)) % 3
	c.bucket.intercept.Store(nil)
	classes := []string{c.volumeClass(false), c.volumeClass(true), c.remoteClass()}
	for _, class := range classes {
		c.must("patch", "volumeclass", class, "--type=merge", "-p",
			fmt.Sprintf(`{"spec":{"bucket":{"url":%q}}}`, c.bucket.url+"/"+c.prefixOf(false)))
	}
	c.retry("the move to "+c.prefixOf(false), func() error {
		_, err := c.remora(append([]string{"snapshot", "move", "--wait=20s"}, classes...)...)
		return err
	})
	c.bucket.refuseExcept(c.prefixOf(false), c.prefixOf(true))
}
