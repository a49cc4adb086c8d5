package meta

// A block volume is a volume with one file, and an extended attribute of its root directory that says so. Both
// are in the log, so they go wherever the content goes: to copies, snapshots and restored volumes.
const (
	// DiskName is the file's name in the root directory.
	DiskName = "disk"
	// XattrDisk holds the type of the file system on the disk, or DiskUnformatted.
	XattrDisk = "trusted.remora.disk"
	// DiskUnformatted says that no mkfs has finished: nothing of a program was ever on the disk.
	DiskUnformatted = "unformatted"
)
