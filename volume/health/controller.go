package health

// What the controller asks of a node plugin for snapshots, at Port. It shows the field TokenField of the Secret
// TokenSecret in v1alpha1.KeysNamespace as a bearer token.
const (
	SidecarPath = "/sidecar" // POST ?pod=UID&method=&path=: a request to the sidecar of a pod
	RelayPath   = "/relay"   // POST ?tenant=: the way to that tenant's part of the buckets

	TokenSecret = "controller-token"
	TokenField  = "token"
)

// BucketChecks is a ConfigMap in v1alpha1.KeysNamespace. For each class with a bucket, the controller says there
// why that cannot be used, or nothing.
const BucketChecks = "bucket-checks"

// ReasonRestoreFailed is that of a pod's event. Its message begins with "Volume NAME: ".
const ReasonRestoreFailed = "RestoreFailed"
