package v1alpha1

import (
	"cmp"
	"encoding/json"
)

// Names of the bucket that the Helm value localBucket installs.
const (
	// LocalBucketName names its namespace, StatefulSet, Service and claim, the VolumeClass of that claim,
	// and the Secret in Remora's namespace.
	LocalBucketName = "remora-bucket"
	// LocalBucketURL is the URL of classes with bucket.local.
	LocalBucketURL = "https://" + LocalBucketName + "." + LocalBucketName + ".svc/local"
)

// WithDefaults returns the spec with the URL and the Secret that Local implies.
func (b BucketSpec) WithDefaults() BucketSpec {
	if b.Local {
		b.URL, b.Secret = cmp.Or(b.URL, LocalBucketURL), cmp.Or(b.Secret, LocalBucketName)
	}
	return b
}

// UnmarshalJSON applies WithDefaults, which a CRD cannot express, so that every reader of a class sees
// a URL.
func (b *BucketSpec) UnmarshalJSON(text []byte) error {
	type plain BucketSpec
	err := json.Unmarshal(text, (*plain)(b))
	*b = b.WithDefaults()
	return err
}
