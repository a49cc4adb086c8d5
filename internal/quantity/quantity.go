// Package quantity parses the Kubernetes quantities that users write.
package quantity

import (
	"errors"
	"regexp"

	"k8s.io/apimachinery/pkg/api/resource"
)

// form matches a quantity with at most 40 digits on each side of the point, and two in its exponent.
var form = regexp.MustCompile(`^[+-]?([0-9]{1,40}(\.[0-9]{0,40})?|\.[0-9]{1,40})([numkMGTPE]|[KMGTPE]i|[eE][+-]?[0-9]{1,2})?$`)

// ErrForm means that a text is not a quantity, or is far beyond the range of one.
var ErrForm = errors.New("want a Kubernetes quantity such as 500m or 20Gi, with at most 40 digits and an exponent from -99 to 99")

// Parse is like resource.ParseQuantity, but checks the form first. That function computes with
// arbitrary precision, so a value such as 1e-999999999 would hang it.
func Parse(text string) (resource.Quantity, error) {
	if !form.MatchString(text) {
		return resource.Quantity{}, ErrForm
	}
	return resource.ParseQuantity(text)
}
