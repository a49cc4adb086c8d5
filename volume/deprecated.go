package volume

import "github.com/remora-storage/remora/api/v1alpha1"

// Claim is the former name of Acquire.
//
// Deprecated: use Acquire.
func Claim(v *v1alpha1.Volume, by Owner, disk string, unavailable []string) {
	Acquire(v, by, disk, unavailable)
}
