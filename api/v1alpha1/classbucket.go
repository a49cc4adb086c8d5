package v1alpha1

import "slices"

// BucketStatus names the bucket that a class uses. After a change of spec.bucket.url, that stays the
// previous bucket until the controller has copied its content to the new one.
type BucketStatus struct {
	// URL of the bucket. It is empty until a bucket has passed its check.
	URL string `json:"url,omitempty"`
	// Secret is the last spec.bucket.secret with which this URL has passed its check.
	Secret string `json:"secret,omitempty"`
	// Identity is the last spec.bucket.identity with which this URL has passed its check.
	Identity BucketIdentity `json:"identity,omitempty"`
	// Former lists the URLs of earlier buckets whose content was copied to this one.
	Former []string `json:"former,omitempty"`
	// Paused makes keepers delay writes to the bucket, during the last step of a move.
	Paused bool `json:"paused,omitempty"`
	// Move is the progress of the copy to the bucket in spec.bucket.
	// +optional
	Move BucketMove `json:"move,omitzero"`
}

// BucketMove is the progress of a copy from one bucket to another.
type BucketMove struct {
	// To is the URL of the new bucket.
	To string `json:"to,omitempty"`
	// CopiedBytes is how much of TotalBytes is in the new bucket, and verified.
	CopiedBytes int64 `json:"copiedBytes,omitempty"`
	// TotalBytes is the size of the objects to copy.
	TotalBytes int64 `json:"totalBytes,omitempty"`
	// Problem is why the last attempt has failed. The controller retries.
	Problem string `json:"problem,omitempty"`
}

// Leaving reports whether a class whose spec.bucket is wanted has yet to move to that bucket.
func (s BucketStatus) Leaving(wanted BucketSpec) bool {
	return s.URL != "" && wanted.URL != "" && wanted.URL != s.URL
}

// InUse returns the settings of the bucket that a class uses, given its spec.bucket.
func (s BucketStatus) InUse(wanted BucketSpec) BucketSpec {
	if s.Leaving(wanted) {
		wanted.URL, wanted.Secret, wanted.Identity, wanted.Local = s.URL, s.Secret, s.Identity, s.URL == LocalBucketURL
	}
	return wanted
}

// Holds reports whether the bucket in use has what the class has stored in the bucket at url.
func (s BucketStatus) Holds(wanted BucketSpec, url string) bool {
	return wanted.URL != "" && (url == s.InUse(wanted).URL || slices.Contains(s.Former, url))
}

// Confirmed reports whether the value of AnnotationBucketMoved asks for a switch without a copy. An annotation
// that names a former bucket is left over from the class's first move there.
func (s BucketStatus) Confirmed(wanted BucketSpec, movedTo string) bool {
	return movedTo != "" && movedTo == wanted.URL && !slices.Contains(s.Former, movedTo)
}

// Switched returns the status after a move to another bucket, with or without a copy of the present one.
func (s BucketStatus) Switched(to BucketSpec, copied bool) BucketStatus {
	next := BucketStatus{URL: to.URL, Secret: to.Secret, Identity: to.Identity}
	if copied {
		next.Former = slices.DeleteFunc(append(slices.Clone(s.Former), s.URL), func(url string) bool { return url == to.URL })
	}
	return next
}
