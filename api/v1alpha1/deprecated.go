package v1alpha1

// Several is the former name of UsesReplicaGroup.
//
// Deprecated: use UsesReplicaGroup.
func (v *Volume) Several() bool { return v.UsesReplicaGroup() }

// Have is the former name of LiveReplicas.
//
// Deprecated: use LiveReplicas.
func (v *Volume) Have() int { return v.LiveReplicas() }

// Copies is the former name of DesiredReplicas.
//
// Deprecated: use DesiredReplicas.
func (v *Volume) Copies() int { return v.DesiredReplicas() }

// GiveUp is the former name of MarkLost.
//
// Deprecated: use MarkLost.
func (v *Volume) GiveUp(replica string) { v.MarkLost(replica) }
