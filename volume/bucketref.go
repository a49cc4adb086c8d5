package volume

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// BucketRef names a bucket in requests to a keeper's relay:
//
//	CLASS        the bucket that a VolumeClass uses
//	CLASS@HASH   the same, but only if it holds what was stored at one particular URL, so that a change of
//	             the class cannot redirect the requests of a volume with cold data
//	CLASS+HASH   the bucket with particular settings, in the spec or the status of the class. Only the
//	             controller uses it, to check a bucket and to copy between two.
type BucketRef string

// ColdBucket returns the reference to the bucket that a volume is bound to.
func ColdBucket(c v1alpha1.ColdStatus) BucketRef { return hashedRef(c.Class, "@", c.Bucket) }

// DirectBucket returns the reference to one of a class's buckets, whether or not the class uses it.
func DirectBucket(class string, b v1alpha1.BucketSpec) BucketRef {
	return hashedRef(class, "+", fmt.Sprintf("%q %q %q", b.URL, b.Secret, b.Identity))
}

func hashedRef(class, separator, text string) BucketRef {
	return BucketRef(fmt.Sprintf("%s%s%.12x", class, separator, sha256.Sum256([]byte(text))))
}

// Class returns the name of the VolumeClass.
func (r BucketRef) Class() string {
	if i := strings.IndexAny(string(r), "@+"); i >= 0 {
		return string(r[:i])
	}
	return string(r)
}

// Exact reports whether r is a result of ColdBucket.
func (r BucketRef) Exact() bool { return strings.Contains(string(r), "@") }

// Direct reports whether r is a result of DirectBucket.
func (r BucketRef) Direct() bool { return strings.Contains(string(r), "+") }

// Resolve returns the bucket that r refers to, given the spec.bucket and status.bucket of its class.
func (r BucketRef) Resolve(wanted v1alpha1.BucketSpec, status v1alpha1.BucketStatus) (_ v1alpha1.BucketSpec, ok bool) {
	inUse := status.InUse(wanted)
	switch {
	case !r.Direct():
		return inUse, slices.Contains(RefsInUse(r.Class(), wanted, status), r)
	case r == DirectBucket(r.Class(), wanted):
		return wanted, true
	}
	return inUse, r == DirectBucket(r.Class(), inUse)
}

// RefsInUse returns all references that follow the bucket that a class uses.
func RefsInUse(class string, wanted v1alpha1.BucketSpec, status v1alpha1.BucketStatus) []BucketRef {
	refs := []BucketRef{BucketRef(class)}
	for _, url := range append([]string{status.InUse(wanted).URL}, status.Former...) {
		if status.Holds(wanted, url) {
			refs = append(refs, ColdBucket(v1alpha1.ColdStatus{Class: class, Bucket: url}))
		}
	}
	return refs
}
