package volume

import (
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Inherits reports whether an administrator lets a namespace use the snapshots of others with its name.
func Inherits(namespace metav1.Object) bool {
	return namespace.GetAnnotations()[v1alpha1.AnnotationInheritSnapshots] == "true"
}

// NotInherited returns the error for a namespace that asks for the snapshots of another one with its name.
// what names a snapshot or a volume.
func NotInherited(namespace, what string) error {
	return fmt.Errorf("%s belongs to an earlier namespace named %s, or to one in another cluster; fix: ask an "+
		"administrator to run kubectl annotate namespace %[2]s %s=true", what, namespace, v1alpha1.AnnotationInheritSnapshots)
}
