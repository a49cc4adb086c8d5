package rules

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
)

// Reasons of the condition FreeSpace, and of its events.
const (
	ReasonEnoughSpace = "EnoughSpace"
	ReasonFillingUp   = "VolumeFillingUp"
	ReasonAlmostFull  = "VolumeAlmostFull"
)

const (
	// usageEvery is the least time between two writes of a volume's usage. A volume whose usage
	// stays at the same percentage is never written.
	usageEvery = 30 * time.Second

	fillingUpPercent  = 80
	almostFullPercent = 95
	// hysteresisPercent keeps a volume that hovers at a threshold from raising an event each time.
	hysteresisPercent = 2
)

// Usage returns how full a volume is according to its sidecar, or the zero Usage if none reports.
func (s *State) Usage(o *v1alpha1.VolumeObject) health.Usage {
	// Only the pod's node can look into the file system of a block-backed volume.
	if report := s.Nodes[o.PodNode()].Report; report != nil && o.Status.Remote && o.Status.FSType != "" {
		return report.Remote[o.ID()]
	}
	return s.Replica(o, memberOn(new(o.Volume()), o.Status.OwnerNode)).Usage
}

// Percentages formats a known usage like status.used and status.usedInodes.
func Percentages(u health.Usage) (bytes, inodes string) {
	if u.Inodes > 0 {
		inodes = fmt.Sprintf("%d%%", u.InodesPercent())
	}
	return fmt.Sprintf("%d%%", u.BytesPercent()), inodes
}

// updateUsage stores the reported usage in the status, and warns when it reaches a threshold.
// Without a report the last values stay: a volume does not change while it has no pod.
func (p *summarizer) updateUsage(o *v1alpha1.VolumeObject) {
	st, usage := &o.Status, p.Usage(o)
	if EngineLocal(o) {
		st.Used = "" // local volumes are not measured; older controllers wrote 0%
	}
	due := p.lasted(usageEvery, fact{"usage", string(o.UID), [2]string{st.Used, st.UsedInodes}})
	if usage.Bytes == 0 || !due && st.Used != "" {
		return
	}
	st.Used, st.UsedInodes = Percentages(usage)
	before := storedThreshold(o)
	c := spaceCondition(o, usage)
	c.LastTransitionTime = metav1.NewTime(p.Now)
	apimeta.SetStatusCondition(&st.Conditions, c)
	if storedThreshold(o) > before {
		p.do(Notify, o, warning(c.Reason, "%s", c.Message))
	}
}

// storedThreshold returns the threshold that the condition FreeSpace reports as reached, or 0.
func storedThreshold(o *v1alpha1.VolumeObject) int {
	if c := apimeta.FindStatusCondition(o.Status.Conditions, v1alpha1.ConditionFreeSpace); c != nil {
		return map[string]int{ReasonFillingUp: fillingUpPercent, ReasonAlmostFull: almostFullPercent}[c.Reason]
	}
	return 0
}

// spaceCondition names the threshold and not the usage, so that its message is stable.
func spaceCondition(o *v1alpha1.VolumeObject, u health.Usage) metav1.Condition {
	for _, level := range []struct {
		percent int
		reason  string
	}{{almostFullPercent, ReasonAlmostFull}, {fillingUpPercent, ReasonFillingUp}} {
		limit := level.percent
		if storedThreshold(o) >= limit {
			limit -= hysteresisPercent
		}
		var full []string
		if u.BytesPercent() >= limit {
			full = append(full, "bytes")
		}
		if u.InodesPercent() >= limit {
			full = append(full, "inodes")
		}
		if len(full) > 0 {
			return fails(v1alpha1.ConditionFreeSpace, level.reason, "usage of the volume's %s has reached %d%%; at 100%% "+
				"writes fail with ENOSPC. Remove files that are not needed, or increase the size, for example to %s",
				strings.Join(full, " and "), level.percent, v1alpha1.FormatSize(LargerSize(o)))
		}
	}
	return holds(v1alpha1.ConditionFreeSpace, ReasonEnoughSpace)
}

// LargerSize returns a size at which a volume has at least twice its bytes and twice its inodes.
func LargerSize(o *v1alpha1.VolumeObject) int64 {
	const blockGroup = 128 << 20 // ext4 adds inodes only with whole block groups
	if o.Status.FSType == "ext4" {
		return 2 * ((o.Spec.Size + blockGroup - 1) / blockGroup * blockGroup)
	}
	return 2 * o.Spec.Size
}

// usedPercent returns status.used as a number, or 0 while it is unknown.
func usedPercent(o *v1alpha1.VolumeObject) int64 {
	n, _ := strconv.ParseInt(strings.TrimSuffix(o.Status.Used, "%"), 10, 64)
	return n
}

// EngineLocal reports whether a volume is a plain directory, which no sidecar serves.
func EngineLocal(o *v1alpha1.VolumeObject) bool {
	return len(o.Status.Members) == 1 && strings.HasPrefix(o.Status.Members[0].Disk, "local-")
}
