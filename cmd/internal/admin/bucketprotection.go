package admin

import (
	"context"
	"strings"

	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/tiering/bucket"
)

// examineProtection reports for each class with a bucket whether the cluster's credentials can destroy
// the bucket's history.
func (c *Cluster) examineProtection(ctx context.Context) (all []doctor.Finding) {
	var classes unstructured.UnstructuredList
	classes.SetAPIVersion(v1alpha1.APIVersion)
	classes.SetKind(v1alpha1.KindVolumeClass + "List")
	if err := c.Objects.List(ctx, &classes); err != nil {
		return unreadable("bucket protection", err)
	}
	for _, item := range classes.Items {
		class := &v1alpha1.VolumeClass{}
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(item.Object, class); err != nil {
			all = append(all, unreadable("class "+item.GetName(), err)...)
		} else if class.Spec.Bucket.WithDefaults().URL != "" {
			all = append(all, doctor.BucketProtection("class "+class.Name, protectionOf(class)))
		}
	}
	return all
}

// protectionOf returns the result of the controller's check, unless the class has changed since.
func protectionOf(class *v1alpha1.VolumeClass) bucket.Protection {
	p := bucket.Protection{State: bucket.ProtectionUnknown, Detail: "the controller has not checked it yet"}
	c := apimeta.FindStatusCondition(class.Status.Conditions, v1alpha1.ConditionBucketProtected)
	if c == nil || c.ObservedGeneration != class.Generation {
		return p
	}
	p.Detail, p.Fix, _ = strings.Cut(c.Message, "; fix: ")
	switch c.Status {
	case metav1.ConditionTrue:
		p.State = bucket.Protected
	case metav1.ConditionFalse:
		if p.State = bucket.Unprotected; class.Spec.EvictAbove != "" || class.Spec.EvictAfter != "" {
			p.Detail += "; the bucket also has the only copy of the cold data of live volumes"
		}
	}
	return p
}
