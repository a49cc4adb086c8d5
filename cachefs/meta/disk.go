package meta

// A block volume is a volume with a single file, marked by an extended attribute of its root
// directory. Both are in the log, so they carry over to replicas, snapshots and restored volumes.
const (
	// DiskName is the name of the backing file in the root directory.
	DiskName = "disk"
	// XattrDisk is the attribute that holds the type of the file system on the disk, or
	// DiskUnformatted.
	XattrDisk = "trusted.remora.disk"
	// DiskUnformatted means that mkfs has never completed, so the disk has never held application
	// data.
	DiskUnformatted = "unformatted"
	// DiskRaw means that applications get the disk itself. Remora never interprets its content.
	DiskRaw = "none"
)
