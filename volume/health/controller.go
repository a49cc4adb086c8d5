package health

// Snapshot endpoints that a node plugin serves to the controller on Port. The controller
// authenticates with a client certificate.
const (
	SidecarPath = "/sidecar" // POST ?pod=UID&method=&path= forwards a request to a pod's sidecar
	RelayPath   = "/relay"   // POST ?tenant= returns access to the tenant's bucket relay
)

// BucketChecks names a ConfigMap in v1alpha1.KeysNamespace. For each class with a bucket, the
// controller records there why the bucket is unusable, or an empty value if it works.
const BucketChecks = "bucket-checks"

// KeyServiceCheck names a ConfigMap in v1alpha1.KeysNamespace. In its field KeyServiceProblem, the
// controller records why it cannot use the key service or rewrap keys, or an empty value.
const (
	KeyServiceCheck   = "key-service-check"
	KeyServiceProblem = "problem"
)

// ReasonRestoreFailed is the reason of a pod event whose related object is the Volume. Its message
// begins with "Volume NAME: ", which is all that released node plugins provide.
const ReasonRestoreFailed = "RestoreFailed"
