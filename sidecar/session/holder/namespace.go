package holder

import "os"

// pinMountNamespace opens the process's mount namespace. Every process that holds a FUSE descriptor
// keeps such a file open for as long as the descriptor, or it could deadlock when it is killed.
//
// An exiting process leaves its mount namespace before the kernel has released its files. If it is
// the last user of a block volume's mount, as when a whole container or node is stopped, it then
// writes the file system back through a connection that only its own descriptor keeps open, and
// never finishes exiting. With the pin, the namespace is destroyed only after all files have been
// released, which has ended the connection.
//
// The result is nil without /proc. Close accepts that.
func pinMountNamespace() *os.File {
	f, _ := os.Open("/proc/self/ns/mnt")
	return f
}
