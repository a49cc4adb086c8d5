// Package classes implements the `kubectl remora class` commands.
package classes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/webhook/spec"
)

// AllowBlock adds namespaces to spec.blockNamespaces of a class. A built-in class gets an object first.
func AllowBlock(ctx context.Context, c *admin.Cluster, name string, namespaces []string) error {
	if _, problems := spec.NewClass(name, v1alpha1.VolumeClassSpec{BlockNamespaces: namespaces}); len(problems) > 0 {
		return problems[0]
	}
	// The controller writes a class's status at any time, above all just after its creation.
	raced := func(err error) bool { return apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) }
	return retry.OnError(retry.DefaultRetry, raced, func() error { return addBlockNamespaces(ctx, c, name, namespaces) })
}

func addBlockNamespaces(ctx context.Context, c *admin.Cluster, name string, namespaces []string) error {
	class := &unstructured.Unstructured{}
	class.SetAPIVersion(v1alpha1.APIVersion)
	class.SetKind(v1alpha1.KindVolumeClass)
	class.SetName(name)
	err := c.Objects.Get(ctx, client.ObjectKeyFromObject(class), class)
	builtIn, isBuiltIn := spec.BuiltIn()[name]
	missing := apierrors.IsNotFound(err)
	if missing && !isBuiltIn {
		return unknownClass(name)
	} else if err != nil && !missing {
		return err
	} else if missing && builtIn.Witness {
		class.Object["spec"] = map[string]any{"witness": true}
	}
	allowed, _, _ := unstructured.NestedStringSlice(class.Object, "spec", "blockNamespaces") // the schema ensures the type
	allowed = slices.Compact(slices.Sorted(slices.Values(append(allowed, namespaces...))))
	if err = unstructured.SetNestedStringSlice(class.Object, allowed, "spec", "blockNamespaces"); err == nil && missing {
		err = c.Objects.Create(ctx, class, client.FieldValidation("Strict"))
	} else if err == nil {
		err = c.Objects.Update(ctx, class, client.FieldValidation("Strict"))
	}
	if err == nil {
		c.PrintLine("class %s allows block-backed volumes and raw devices in: %s", name, strings.Join(allowed, ", "))
	}
	return err
}

// AllowExistingBlock calls AllowBlock for the classes and namespaces that have block volumes.
// It is limited to c.Namespace, unless that is empty.
func AllowExistingBlock(ctx context.Context, c *admin.Cluster) error {
	var all v1alpha1.VolumeObjectList
	if err := c.Objects.List(ctx, &all, client.InNamespace(c.Namespace)); err != nil {
		return err
	}
	users := map[string][]string{}
	for _, o := range all.Items {
		if o.Spec.FS+o.Status.FSType != "" {
			users[o.Spec.Class] = append(users[o.Spec.Class], o.Namespace)
		}
	}
	if len(users) == 0 {
		c.PrintLine("found no block-backed volume or raw device; nothing was changed")
	}
	var errs []error
	for _, class := range slices.Sorted(maps.Keys(users)) {
		errs = append(errs, AllowBlock(ctx, c, class, users[class]))
	}
	return errors.Join(errs...)
}

func unknownClass(name string) error {
	return fmt.Errorf("there is no VolumeClass %q; allowed: %s, and those that kubectl get volumeclasses lists",
		name, strings.Join(spec.BuiltIn().Names(), ", "))
}
