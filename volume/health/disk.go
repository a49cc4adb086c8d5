package health

// DiskFault is a condition of a node's data disk that makes it unfit for replicas. The node plugin
// detects it by writing and syncing a small file.
type DiskFault string

// The faults. The empty DiskFault is a healthy disk, or a plugin that does not probe its disk.
const (
	DiskReadOnly DiskFault = "ReadOnly" // writes fail with EROFS
	DiskFailing  DiskFault = "Failing"  // writes fail with another error than EROFS or ENOSPC
	DiskSlow     DiskFault = "Slow"     // a write and its fsync take seconds, or do not return
)

// Describe completes the sentence "the disk is ...".
func (f DiskFault) Describe() string {
	switch f {
	case DiskReadOnly:
		return "read-only"
	case DiskSlow:
		return "very slow or hung"
	}
	return "failing"
}
