package v1alpha1

// FormatCold is the first value of status.format at which every member can read evicted data in a
// cluster.
const FormatCold = 2

// ColdStatus binds a volume to the bucket that may hold the only copy of some of its data. The
// controller sets it before a lazy restore or the first eviction, and clears it when all data is on the
// disks.
type ColdStatus struct {
	// Class is the VolumeClass that provides the bucket's credentials and the eviction limits.
	Class string `json:"class,omitempty"`
	// Bucket is the URL of the bucket. It is empty if the volume does not depend on a bucket.
	Bucket string `json:"bucket,omitempty"`
	// Unpin lists removed replicas, and former replica groups of this site, whose pins the
	// controller has yet to drop from the bucket. The volume's own ID stands for all pins on the
	// snapshot that it was restored from.
	Unpin []string `json:"unpin,omitempty"`
}

// Bound reports whether the volume may have data that exists only in the bucket.
func (c ColdStatus) Bound() bool { return c.Bucket != "" }
