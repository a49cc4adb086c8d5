package node

import (
	"context"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/pvc"
)

// claimsDriver is the CSI Node service of the driver for PersistentVolumes.
type claimsDriver struct{ *node }

// NodePublishVolume mounts one claim of a pod. Of the request, it uses only the pod and the name of
// the PersistentVolume, and it reads everything else from the API server. The container runtime
// enforces readOnly.
func (d claimsDriver) NodePublishVolume(ctx context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	q, err := d.cfg.parseRequest(r, pvc.Driver)
	if err != nil {
		return nil, err
	}
	q.kind = kindClaim
	return d.publishAndReport(ctx, q)
}

// NodeGetCapabilities reports that the driver has volume statistics. Expansion needs no step on the
// node, because the sidecar grows a mounted volume.
func (claimsDriver) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	stats := &csi.NodeServiceCapability_RPC{Type: csi.NodeServiceCapability_RPC_GET_VOLUME_STATS}
	return &csi.NodeGetCapabilitiesResponse{
		Capabilities: []*csi.NodeServiceCapability{{Type: &csi.NodeServiceCapability_Rpc{Rpc: stats}}}}, nil
}

// NodeGetVolumeStats returns the usage that the volume's sidecar last reported. A call of statfs
// would block while the sidecar restarts.
func (d claimsDriver) NodeGetVolumeStats(_ context.Context, r *csi.NodeGetVolumeStatsRequest) (*csi.NodeGetVolumeStatsResponse, error) {
	handle, err := pvc.ParseHandle(r.GetVolumeId())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if t, err := d.cfg.parseTarget(r.GetVolumePath()); err == nil && t.raw { // only its application knows the usage
		size, err := block.RawSize(t.path)
		if err != nil {
			return nil, status.Error(codes.NotFound, err.Error())
		}
		return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{{Unit: csi.VolumeUsage_BYTES, Total: size}}}, nil
	}
	var u health.Usage
	if d.replicas != nil {
		u = d.replicas.Usage(handle)
	}
	if u.Bytes == 0 {
		return nil, status.Errorf(codes.NotFound, "no sidecar on this node reports the usage of Volume %s", handle.Name)
	}
	usage := func(unit csi.VolumeUsage_Unit, total, used uint64) *csi.VolumeUsage {
		return &csi.VolumeUsage{Unit: unit, Total: int64(total), Used: int64(used), Available: int64(total - min(used, total))}
	}
	return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{
		usage(csi.VolumeUsage_BYTES, u.Bytes, u.UsedBytes), usage(csi.VolumeUsage_INODES, u.Inodes, u.UsedInodes)}}, nil
}
