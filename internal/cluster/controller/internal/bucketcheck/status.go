package bucketcheck

import (
	"context"
	"errors"
	"maps"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// statusEvery is how often the status of the classes is compared with the results. That reads only the
// cache.
const statusEvery = time.Second

// allClasses is the only key of the loop that calls updateClasses.
type allClasses struct{}

// updateClasses sets the status of every class.
func (r *checker) updateClasses(ctx context.Context, _ allClasses) error {
	list := &unstructured.UnstructuredList{}
	list.SetAPIVersion(v1alpha1.APIVersion)
	list.SetKind(v1alpha1.KindVolumeClass + "List")
	err := r.Cached.List(ctx, list)
	r.Remaining.Reset()
	for i := range list.Items {
		class := list.Items[i].DeepCopy()
		if invalid := r.setStatus(class); invalid != nil {
			err = errors.Join(err, invalid)
			continue
		}
		if !equality.Semantic.DeepEqual(class, &list.Items[i]) {
			err = errors.Join(err, r.Live.Status().Update(ctx, class))
		}
	}
	return err
}

// setStatus updates the fields of the status that this release knows.
func (r *checker) setStatus(class *unstructured.Unstructured) error {
	var status v1alpha1.VolumeClassStatus
	fields, _ := class.Object["status"].(map[string]any)
	text, err := class.MarshalJSON()
	if err = errors.Join(err, runtime.DefaultUnstructuredConverter.FromUnstructured(fields, &status)); err != nil {
		return err
	}
	status.ObservedGeneration = class.GetGeneration()
	set := func(kind string, c metav1.Condition) {
		c.Type, c.ObservedGeneration = kind, class.GetGeneration()
		apimeta.SetStatusCondition(&status.Conditions, c)
	}
	ready := metav1.Condition{Status: metav1.ConditionTrue, Reason: "Valid"}
	b := rules.BucketOf(class)
	if bucket := b.InUse(); bucket.URL != "" {
		ready = r.bucketCondition(class.GetName(), bucket)
		set(v1alpha1.ConditionBucketUsable, ready)
		set(v1alpha1.ConditionBucketProtected, r.protectionOf(class.GetName(), bucket).condition())
	} else {
		apimeta.RemoveStatusCondition(&status.Conditions, v1alpha1.ConditionBucketUsable)
		apimeta.RemoveStatusCondition(&status.Conditions, v1alpha1.ConditionBucketProtected)
	}
	if status.Bucket = r.bucketStatus(class.GetName(), b, ready.Status == metav1.ConditionTrue); b.Leaving() {
		ready = movingCondition(status.Bucket)
	}
	if _, problems := webhook.ParseClass(text); len(problems) > 0 {
		ready = metav1.Condition{Status: metav1.ConditionFalse, Reason: "Invalid", Message: rules.OneLine(spec.Join(problems))}
	}
	set(v1alpha1.ConditionReady, ready)
	known, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&status)
	if fields == nil {
		fields = map[string]any{}
	}
	delete(fields, "bucket")
	maps.Copy(fields, known)
	class.Object["status"] = fields
	return err
}

// bucketCondition is Unknown until the class's current bucket has been checked.
func (r *checker) bucketCondition(class string, current v1alpha1.BucketSpec) metav1.Condition {
	stored, _ := r.results.Load(class)
	switch last, checked := stored.(result); {
	case !checked || last.of != current:
		return metav1.Condition{Status: metav1.ConditionUnknown, Reason: "BucketNotChecked"}
	case last.problem != "":
		return metav1.Condition{Status: metav1.ConditionFalse, Reason: "BucketUnusable", Message: last.problem}
	}
	return metav1.Condition{Status: metav1.ConditionTrue, Reason: "BucketUsable"}
}
