package controller

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// decoded keeps what was decoded from objects in one pass for the next, because most objects do not
// change in between. The zero value is ready to use.
type decoded[T any] struct{ last, current map[objectVersion]T }

type objectVersion struct {
	uid             types.UID
	resourceVersion string
}

// nextPass forgets the objects that the last pass has not requested.
func (d *decoded[T]) nextPass() { d.last, d.current = d.current, map[objectVersion]T{} }

// get returns the result of decode for this version of an object. The result must not be modified.
func (d *decoded[T]) get(o metav1.Object, decode func() (T, error)) (value T, err error) {
	key := objectVersion{o.GetUID(), o.GetResourceVersion()}
	value, known := d.last[key]
	if !known {
		value, err = decode()
	}
	if err == nil {
		d.current[key] = value
	}
	return value, err
}
