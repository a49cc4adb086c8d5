package volume

import "github.com/remora-storage/remora/api/v1alpha1"

// The explanation and the fix for ImplicitSingleReplica.
const (
	WhyImplicitSingleReplica = "VolumeClass default does not set spec.replicas, so new volumes that name no class " +
		"get one replica instead of three, and are lost with their disk"
	FixImplicitSingleReplica = "set spec.replicas in the class to 3, or to 1 if that is intended; for existing " +
		"volumes, see docs/operate/replication.md#number-of-replicas"
)

// ImplicitSingleReplica reports whether the VolumeClass objects, by name, take replication away from the
// volumes that name no class, without saying so.
func ImplicitSingleReplica(classes map[string]v1alpha1.VolumeClassSpec) bool {
	class, defined := classes["default"]
	return defined && class.Replicas == nil
}
