package rules

import (
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// ClassBucket is what a VolumeClass specifies and reports about its bucket.
type ClassBucket struct {
	Wanted  v1alpha1.BucketSpec   // spec.bucket
	Status  v1alpha1.BucketStatus // status.bucket
	MovedTo string                // the annotation v1alpha1.AnnotationBucketMoved
}

// BucketOf reads a ClassBucket from a class. It omits values of the wrong type, which the webhook reports.
func BucketOf(class *unstructured.Unstructured) (b ClassBucket) {
	wanted, _, _ := unstructured.NestedMap(class.Object, "spec", "bucket")
	status, _, _ := unstructured.NestedMap(class.Object, "status", "bucket")
	_ = runtime.DefaultUnstructuredConverter.FromUnstructured(wanted, &b.Wanted)
	_ = runtime.DefaultUnstructuredConverter.FromUnstructured(status, &b.Status)
	b.Wanted, b.MovedTo = b.Wanted.WithDefaults(), class.GetAnnotations()[v1alpha1.AnnotationBucketMoved]
	return b
}

// InUse returns the bucket that the class stores snapshots in.
func (b ClassBucket) InUse() v1alpha1.BucketSpec { return b.Status.InUse(b.Wanted) }

// Leaving reports whether the class has yet to move to the bucket in its spec.
func (b ClassBucket) Leaving() bool { return b.Status.Leaving(b.Wanted) }
