package node

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// checkOperations refuses a pod whose volume does not admit it now. The kubelet retries in any case.
func checkOperations(o *v1alpha1.VolumeObject, podUID string) error {
	switch d := volume.ActivityOf(o).AdmitPod(podUID); {
	case d.Verdict == volume.Admit:
		return nil
	case d.Cause&volume.Inactive != 0:
		return refuse("VolumeIsStandby", codes.FailedPrecondition, "%v", d.Err())
	case d.Cause&volume.Reverting != 0:
		return &refusal{reason: "VolumeReverting", brief: true, err: startsAfterward(d)}
	case d.Cause == volume.Importing:
		return &refusal{reason: "VolumeImporting", brief: true, err: startsAfterward(d)}
	default:
		return refuse("VolumeRefused", codes.FailedPrecondition, "%s; refusing to start with an empty volume; fix: %s", d.Why, d.Fix)
	}
}

func startsAfterward(d volume.Decision) error {
	return status.Errorf(codes.FailedPrecondition, "%s, and the pod starts afterward; fix: %s", d.Why, d.Fix)
}
