package node

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// checkSite refuses a volume that is not active in this cluster.
func checkSite(o *v1alpha1.VolumeObject) error {
	if !o.Status.Standby.Inactive() {
		return nil
	}
	why, fix := volume.ExplainInactive(o)
	return refuse("VolumeIsStandby", codes.FailedPrecondition, "%s; fix: %s", why, fix)
}

// checkRevert refuses a pod a volume that is being reverted.
func checkRevert(o *v1alpha1.VolumeObject, podUID string) error {
	if volume.AdmitsDuringRevert(o, podUID) {
		return nil
	}
	name, at := o.Status.Revert.Target()
	return &refusal{reason: "VolumeReverting", brief: true, err: status.Errorf(codes.FailedPrecondition, "Volume %s is being "+
		"reverted to %s (phase %s), and the pod starts afterward; if that takes long, see kubectl remora doctor",
		o.Name, name+at, o.Status.Revert.Phase)}
}
