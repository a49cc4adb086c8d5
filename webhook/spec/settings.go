package spec

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
)

// Settings returns the settings with which a new sidecar would serve the volume.
func (v Volume) Settings() health.Settings {
	trace := v.Trace.String()
	if p := v.TracePolicy; p != nil {
		trace += fmt.Sprintf(" %q %t %q %t", p.Default, p.Allowed == nil, p.Allowed, p.DirectoryNames)
	}
	locality := v1alpha1.LocalityRequired
	if v.MayBeRemote {
		locality = v1alpha1.LocalityPreferred
	}
	return health.Settings{
		Locality:           locality,
		SyncWrites:         v.SyncWrites,
		ConcurrentDirectIO: v.ConcurrentDirectIO || v.Mode == ModeBlock || !v.SerialDirectIO && !v.Eviction().Enabled(),
		BalanceReads:       v.BalanceReads,
		LocalReads:         v.LocalReads,
		PipelineWrites:     v.PipelineWrites,
		Bucket:             v.Bucket.Class != "",
		Ship:               v.Ship,
		ShipKeep:           v.ShipKeep,
		Standby:            v.Standby.Enabled,
		Lease:              v.Standby.Lease,
		Trace:              crc32.ChecksumIEEE([]byte(trace)),
	}
}

// SidecarOf returns the injected container of a pod, or nil if the pod has none.
func SidecarOf(pod *corev1.Pod) *corev1.Container {
	i := slices.IndexFunc(pod.Spec.InitContainers, func(c corev1.Container) bool { return c.Name == reserved })
	if i < 0 {
		return nil
	}
	return &pod.Spec.InitContainers[i]
}

// InjectedVolumes returns the annotated volumes that a pod's sidecar serves, with the settings that
// they had at injection. It omits malformed values, which the sidecar reports when it starts.
func InjectedVolumes(pod *corev1.Pod) (volumes []Volume) {
	sidecar := SidecarOf(pod)
	if sidecar == nil {
		return nil
	}
	for _, arg := range sidecar.Args {
		flag, isVolume := strings.CutPrefix(arg, "--volume=")
		if !isVolume {
			continue
		}
		if v, err := ParseVolumeFlag(flag); err == nil {
			volumes = append(volumes, v)
		}
	}
	for _, e := range sidecar.Env {
		switch e.Name {
		case BucketVariable:
			_ = ParseBucketUses(e.Value, volumes)
		case TracePolicyVariable:
			_ = ParseTracePolicies(e.Value, volumes)
		}
	}
	return volumes
}

// LacksSidecar reports whether a pod's annotations request volumes, but the pod was never injected.
func LacksSidecar(pod *corev1.Pod) bool {
	if pod.Annotations[KeyVolumes] == "" || pod.Annotations[KeyStatus] != "" {
		return false
	}
	optedOut := pod.Annotations[KeyInject] == "false" || pod.Labels[KeyInject] == "false"
	ended := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
	return !optedOut && !ended && pod.DeletionTimestamp == nil
}
