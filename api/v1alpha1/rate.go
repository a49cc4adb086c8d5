package v1alpha1

import (
	"fmt"
	"regexp"

	"k8s.io/apimachinery/pkg/api/resource"
)

// Rate is a number of bytes per second, written as a whole number of Mi or Gi: "200Mi". The empty
// Rate means the default.
type Rate string

// ratePattern matches the CRD's validation rule for VolumeObjectSpec.RebuildRate.
var ratePattern = regexp.MustCompile(`^[1-9][0-9]{0,5}[MG]i$`)

// ParseRate validates a rate such as "200Mi".
func ParseRate(s string) (Rate, error) {
	if !ratePattern.MatchString(s) {
		return "", fmt.Errorf("rate %q: allowed is a whole number of Mi or Gi per second, at least 1Mi, "+
			"because a rebuild must finish: write for example 200Mi", s)
	}
	return Rate(s), nil
}

// BytesPerSecond returns the rate as a number; 0 if it is empty or invalid.
func (r Rate) BytesPerSecond() int64 {
	if !ratePattern.MatchString(string(r)) {
		return 0
	}
	q := resource.MustParse(string(r))
	return q.Value()
}
