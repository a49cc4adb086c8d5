package spec

import (
	"errors"
	"fmt"
	"strconv"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// AnnotationRequestedSize, on a Volume, is the size in bytes that its latest pod asked for. It
// distinguishes a Volume whose spec.size was raised from a workload whose size was lowered.
const AnnotationRequestedSize = Domain + "/requested-size"

// RequestedSize returns the AnnotationRequestedSize of a Volume, or 0 if it has none.
func RequestedSize(o *v1alpha1.VolumeObject) int64 {
	size, _ := strconv.ParseInt(o.Annotations[AnnotationRequestedSize], 10, 64)
	return size
}

// CheckShrink returns a Problem if v asks for less than both the size of the Volume named object
// and what that Volume's previous pod requested. Otherwise the pod gets the larger of v.Size and size.
func (v Volume) CheckShrink(object string, size, requested int64) error {
	minimum := min(size, requested)
	if v.Size >= minimum {
		return nil
	}
	return Problem{Key: volumeKey(v.Name, AttrSize), Value: formatSize(v.Size), HasValue: true,
		What:    fmt.Sprintf("is less than the size of Volume %s, and a volume cannot shrink", object),
		Allowed: formatSize(minimum) + " or more", Fix: "use " + Quote(formatSize(minimum))}
}

// CheckGrowth returns a Problem if a Volume cannot have the size in its spec, given its class.
func CheckGrowth(o *v1alpha1.VolumeObject, class Class) error {
	maximum, limit := class.MaxSize, "the maximum of class "+class.Name
	if o.Status.FSType+o.Spec.FS != "" && maximum > maxDisk {
		maximum, limit = maxDisk, "the maximum of a block volume"
	}
	if o.Spec.Size <= maximum {
		return nil
	}
	return Problem{Key: "spec.size", Value: strconv.FormatInt(o.Spec.Size, 10), HasValue: true,
		What: "exceeds " + limit, Allowed: fmt.Sprintf("at most %d (%s)", maximum, formatSize(maximum)),
		Fix: "choose a smaller size"}
}

// CheckExpansion returns a Problem if a claim requests more than its Volume can grow to.
func CheckExpansion(o *v1alpha1.VolumeObject, request resource.Quantity, classes Classes) error {
	class, known := classes[o.Spec.Class]
	if !known {
		class = Class{Name: o.Spec.Class, MaxSize: MaxSize}
	}
	grown := *o
	if grown.Spec.Size = RequestedBytes(request); grown.Spec.Size <= o.Spec.Size {
		return nil
	}
	problem, failed := errors.AsType[Problem](CheckGrowth(&grown, class))
	if !failed {
		return nil
	}
	problem.Key, problem.Value = "spec.resources.requests.storage", request.String()
	return problem
}

// RequestedBytes returns a claim's request in bytes, rounded up. For a request above MaxSize, which
// may not fit in an int64, it returns MaxSize+1.
func RequestedBytes(request resource.Quantity) int64 {
	if request.CmpInt64(MaxSize) > 0 {
		return MaxSize + 1
	}
	return request.Value()
}
