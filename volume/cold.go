package volume

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// BucketRef names a bucket in requests to a keeper's relay. CLASS means the current bucket of a
// VolumeClass. CLASS@HASH means the bucket with one particular URL, so that a change of the class
// cannot redirect the requests of a volume with cold data.
type BucketRef string

// ColdBucket returns the reference to the bucket that a volume is bound to.
func ColdBucket(c v1alpha1.ColdStatus) BucketRef {
	return BucketRef(fmt.Sprintf("%s@%.12x", c.Class, sha256.Sum256([]byte(c.Bucket))))
}

// Class returns the name of the VolumeClass.
func (r BucketRef) Class() string {
	class, _, _ := strings.Cut(string(r), "@")
	return class
}

// Exact reports whether r names one particular URL.
func (r BucketRef) Exact() bool { return strings.Contains(string(r), "@") }

// Matches reports whether r may be resolved to the given URL.
func (r BucketRef) Matches(url string) bool {
	return !r.Exact() || r == ColdBucket(v1alpha1.ColdStatus{Class: r.Class(), Bucket: url})
}

// OnDisk returns how much of a volume's content, given in bytes, each replica keeps on its disk if it
// evicts above the given limit. The seals of evicted blocks stay, and take 1.2% of their size.
func OnDisk(content, evictAbove int64) int64 {
	if evictAbove > 0 && evictAbove < content {
		return evictAbove + (content-evictAbove)/80
	}
	return content
}
