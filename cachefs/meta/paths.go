package meta

import (
	"fmt"
	"syscall"
)

// Scanner calls visit for each key in [lower, upper), in order.
type Scanner func(lower, upper []byte, visit func(key, value []byte) error) error

// Paths returns one path for each inode, for display, or "inode N" if no path is found. It scans
// all directories once.
func Paths(scan Scanner, inodes ...Ino) []string {
	names := map[Ino]Key{}
	for _, ino := range inodes {
		names[ino] = Key{}
	}
	// Ignore scan errors: inodes that were not reached are shown by number.
	_ = scan([]byte{prefixDirent}, []byte{prefixDirent + 1}, func(key, value []byte) error {
		d, err := DecodeDirent(value)
		if _, wanted := names[d.Ino]; err == nil && (wanted || d.Type == syscall.S_IFDIR>>12) {
			names[d.Ino], err = ParseKey(key)
		}
		return err
	})
	paths := make([]string, len(inodes))
	for i, ino := range inodes {
		for at, depth := ino, 0; at != Root; at, depth = names[at].Ino, depth+1 {
			if names[at].Name == "" || depth > len(names) {
				paths[i] = fmt.Sprint("inode ", ino)
				break
			}
			paths[i] = "/" + names[at].Name + paths[i]
		}
	}
	return paths
}
