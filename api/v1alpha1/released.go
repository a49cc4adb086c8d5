package v1alpha1

import "strings"

// EffectiveReason returns Reason. If that is empty, because the controller or the installed CRD
// predates the field, it derives the reason from the messages that released controllers write.
func (s SnapshotStatus) EffectiveReason() SnapshotReason {
	waiting := strings.HasPrefix(s.Message, "waiting: ")
	switch {
	case s.Reason != "":
		return s.Reason
	case waiting && strings.Contains(s.Message, "the bucket has no room"):
		return SnapshotBucketFull
	case waiting:
		return SnapshotUploadDelayed
	case strings.HasPrefix(s.Message, "deletion is pending: "):
		return SnapshotDeletionPending
	}
	return ""
}
