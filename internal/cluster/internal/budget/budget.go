// Package budget limits the total size of a namespace's volumes. It has no I/O and no clock.
//
// Node plugins create and grow annotated volumes, and the controller those of claims. To keep them
// from spending the same bytes twice, each first records a reservation in one ConfigMap per namespace,
// by compare-and-swap. A reservation counts like its Volume until that exists, or until it expires.
package budget

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/quantity"
	"github.com/remora-storage/remora/webhook/spec"
)

// Reasons of the events about budgets.
const (
	ReasonExceeded = "BudgetExceeded"
	ReasonInvalid  = "BudgetInvalid"
)

// Defaults holds the limits that the administrator sets for the whole cluster. They are in bytes, and
// zero means no limit.
type Defaults struct {
	Volumes int64 // total size of the volumes of a namespace without v1alpha1.AnnotationBudget
	Bucket  int64 // likewise, for v1alpha1.AnnotationBucketBudget
	MaxSize int64 // size of one volume, in any class
}

// none is the value that removes a limit.
const none = "none"

// Parse parses a limit: a quantity such as 500Gi, or "none", for which it returns 0.
func Parse(text string) (int64, error) {
	if strings.TrimSpace(text) == none {
		return 0, nil
	}
	q, err := quantity.Parse(strings.TrimSpace(text))
	if err != nil || q.CmpInt64(spec.MinSize) < 0 || q.CmpInt64(spec.MaxSize) > 0 {
		return 0, fmt.Errorf("allowed is a size from %s to %s, such as 500Gi, or %q for no limit",
			v1alpha1.FormatSize(spec.MinSize), v1alpha1.FormatSize(spec.MaxSize), none)
	}
	return q.Value(), nil
}

// Of returns the budget of a namespace's volumes.
func (d Defaults) Of(namespace *corev1.Namespace) (int64, error) {
	return annotated(namespace, v1alpha1.AnnotationBudget, d.Volumes)
}

// BucketOf returns the bytes that a namespace may store in a bucket.
func (d Defaults) BucketOf(namespace *corev1.Namespace) (int64, error) {
	return annotated(namespace, v1alpha1.AnnotationBucketBudget, d.Bucket)
}

func annotated(namespace *corev1.Namespace, key string, otherwise int64) (int64, error) {
	text, set := namespace.Annotations[key]
	if !set {
		return otherwise, nil
	}
	bytes, err := Parse(text)
	if err != nil {
		return 0, fmt.Errorf("namespace %s: annotation %s: %q: %w; fix: kubectl annotate namespace %[1]s --overwrite %[2]s=SIZE",
			namespace.Name, key, text, err)
	}
	return bytes, nil
}

// CheckSize returns an error if no volume may have the given size.
func (d Defaults) CheckSize(size int64) error {
	if d.MaxSize == 0 || size <= d.MaxSize {
		return nil
	}
	return fmt.Errorf("size %s exceeds the limit of this installation; allowed: at most %s; fix: request less, or ask an "+
		"administrator to raise --max-volume-size", v1alpha1.FormatSize(size), v1alpha1.FormatSize(d.MaxSize))
}

// SizeOf returns how much of the budget a Volume uses, which does not depend on its replicas.
func SizeOf(o *v1alpha1.VolumeObject) int64 {
	if o.Status.Phase == v1alpha1.VolumeDeleted {
		return 0
	}
	return max(o.Spec.Size, spec.RequestedSize(o))
}
