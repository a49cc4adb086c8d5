package node

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// injected returns the volumes that the webhook wrote into the sidecar's arguments, which are
// immutable.
func injected(pod *corev1.Pod, mode string) ([]spec.Volume, error) {
	i := slices.IndexFunc(pod.Spec.InitContainers, func(c corev1.Container) bool { return c.Name == sidecarName })
	if i < 0 {
		return nil, errors.New("has no init container " + sidecarName)
	}
	c := &pod.Spec.InitContainers[i]
	if c.RestartPolicy == nil || *c.RestartPolicy != corev1.ContainerRestartPolicyAlways {
		return nil, fmt.Errorf("init container %s is missing restartPolicy: Always; "+
			"another webhook probably removed it", sidecarName)
	}
	if len(c.Args) == 0 || c.Args[0] != "sidecar" || !slices.Contains(c.Args, "--mode="+mode) {
		return nil, fmt.Errorf("init container %s is not a sidecar in mode %s", sidecarName, mode)
	}
	var volumes []spec.Volume
	for _, arg := range c.Args {
		flag, ok := cutFlag(arg, "volume")
		if !ok {
			continue
		}
		v, err := spec.ParseVolumeFlag(flag)
		if err != nil {
			return nil, fmt.Errorf("init container %s: %w", sidecarName, err)
		}
		if slices.ContainsFunc(volumes, func(o spec.Volume) bool { return o.Name == v.Name }) {
			return nil, fmt.Errorf("init container %s lists volume %q twice", sidecarName, v.Name)
		}
		v.Bucket = spec.BucketUsesOf(pod)[v.Name]
		volumes = append(volumes, v)
	}
	if len(volumes) == 0 && !servesClaims(pod) {
		return nil, fmt.Errorf("init container %s has no --volume argument", sidecarName)
	}
	return volumes, nil
}

// wanted returns the volumes that the pod's sidecar serves, followed by the pod's volumes of engine
// local. Both come from immutable fields of the pod.
func wanted(pod *corev1.Pod) ([]spec.Volume, error) {
	var volumes []spec.Volume
	served := false
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		if v.CSI == nil || v.CSI.Driver != Driver {
			continue
		}
		if a := v.CSI.VolumeAttributes; Kind(a[attrKind]) == KindLocal {
			size, err := strconv.ParseInt(a[attrSize], 10, 64)
			if err != nil || size <= 0 || a[attrClass] == "" {
				return nil, fmt.Errorf("has a local volume %q with an invalid class or size (class %q, size %q)",
					v.Name, a[attrClass], a[attrSize])
			}
			volumes = append(volumes, spec.Volume{Name: v.Name, Class: a[attrClass], Size: size, Replicas: 1, Engine: v1alpha1.EngineLocal})
			continue
		}
		served = true
	}
	if !served {
		if len(volumes) == 0 {
			return nil, errors.New("has no sidecar and no volumes that use the CSI driver " + Driver)
		}
		return volumes, nil
	}
	by, err := injected(pod, "node")
	if err != nil {
		return nil, err
	}
	for _, v := range by {
		if slices.ContainsFunc(volumes, func(o spec.Volume) bool { return o.Name == v.Name }) {
			return nil, fmt.Errorf("lists volume %q twice", v.Name)
		}
	}
	return append(by, volumes...), nil
}

func cutFlag(arg, name string) (string, bool) {
	prefix := "--" + name + "="
	if len(arg) < len(prefix) || arg[:len(prefix)] != prefix {
		return "", false
	}
	return arg[len(prefix):], true
}
