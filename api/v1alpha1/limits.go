package v1alpha1

import "cmp"

// MinIOPS is the lowest value of IOLimits.IOPS.
const MinIOPS = 100

// IOLimits limits the reads and writes of a volume together. Requests above a limit wait; they
// never fail. Reads from the page cache and fsync are not counted. A zero field sets no limit.
type IOLimits struct {
	// IOPS is the number of reads and changes per second.
	// +kubebuilder:validation:Minimum=100
	// +kubebuilder:validation:Maximum=100000000
	IOPS int64 `json:"iops,omitempty"`
	// Bandwidth is the bytes read and written per second, as a whole number of Mi or Gi.
	// +kubebuilder:validation:Pattern=`^[1-9][0-9]{0,5}[MG]i$`
	Bandwidth Rate `json:"bandwidth,omitempty"`
}

// Or returns l, with the limits of fallback in place of those that l does not set.
func (l IOLimits) Or(fallback IOLimits) IOLimits {
	return IOLimits{cmp.Or(l.IOPS, fallback.IOPS), cmp.Or(l.Bandwidth, fallback.Bandwidth)}
}

// Within returns l, lowered to the limits that ceiling sets.
func (l IOLimits) Within(ceiling IOLimits) IOLimits {
	l = l.Or(ceiling)
	if ceiling.IOPS > 0 {
		l.IOPS = min(l.IOPS, ceiling.IOPS)
	}
	if most := ceiling.Bandwidth.BytesPerSecond(); most > 0 && l.Bandwidth.BytesPerSecond() > most {
		l.Bandwidth = ceiling.Bandwidth
	}
	return l
}
