package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/internal/cluster/controller/orphans"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/volume"
)

const (
	orphanListTimeout = 2 * time.Minute
	orphansPerRequest = 20 // deletions, so that the command shows its progress
)

// requestOrphans submits a request to the controller, and waits for the response.
func requestOrphans(ctx context.Context, c *admin.Cluster, r orphans.Request) (response *orphans.Response, err error) {
	m, limit := r.ConfigMap(), orphanListTimeout
	if len(r.Delete) > 0 {
		limit = orphans.Lifetime
	}
	if err := c.Objects.Create(ctx, m); err != nil {
		return nil, fmt.Errorf("namespace %s does not exist, and its snapshots are available only to an administrator: %w", r.Namespace, err)
	}
	defer func() { _ = c.Objects.Delete(context.WithoutCancel(ctx), m) }() // otherwise the controller deletes it
	responded, err := admin.Await(ctx, limit, func() (_ bool, err error) {
		if err = c.Objects.Get(ctx, client.ObjectKeyFromObject(m), m); err == nil {
			response, err = orphans.ResponseOf(m)
		}
		return response != nil, err
	})
	if err == nil && !responded {
		err = fmt.Errorf("the controller has not responded within %v; fix: check that it has this version, and run kubectl remora doctor", limit)
	}
	return response, err
}

func errorsOf(namespace string, r *orphans.Response) (err error) {
	for _, text := range r.Errors {
		err = errors.Join(err, fmt.Errorf("namespace %s: %s", namespace, plain.Line(text)))
	}
	return err
}

// omissionsOf returns why a response may not list all snapshots of a namespace, or nil.
func omissionsOf(namespace string, r *orphans.Response) error {
	if r.More == 0 {
		return errorsOf(namespace, r)
	}
	return errors.Join(errorsOf(namespace, r), fmt.Errorf("namespace %s: %d newer snapshots are not listed; fix: delete some, "+
		"or use remora snapshot group list with the bucket's credentials", namespace, r.More))
}

// OrphanedSnapshots is like Snapshots for all deleted namespaces that have left a key or a tombstone.
func OrphanedSnapshots(ctx context.Context, c *admin.Cluster, volumeName string, asJSON bool) error {
	var names []string
	for _, kind := range []string{"SecretList", "ConfigMapList"} {
		list := metav1.PartialObjectMetadataList{APIVersion: "v1", Kind: kind}
		if err := c.Objects.List(ctx, &list, client.InNamespace(v1alpha1.KeysNamespace), client.HasLabels{volume.LabelKeyNamespace}); err != nil {
			return fmt.Errorf("find deleted namespaces: %w", err)
		}
		for _, o := range list.Items {
			names = append(names, o.Labels[volume.LabelKeyNamespace])
		}
	}
	var existing corev1.NamespaceList
	if err := c.Objects.List(ctx, &existing); err != nil {
		return fmt.Errorf("find deleted namespaces: %w", err)
	}
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return slices.ContainsFunc(existing.Items, func(n corev1.Namespace) bool { return n.Name == name })
	})
	return listOrphans(ctx, c, names, volumeName, asJSON)
}

// listOrphans prints the snapshots of deleted namespaces. It prints those that it has found even if it
// returns an error.
func listOrphans(ctx context.Context, c *admin.Cluster, namespaces []string, volumeName string, asJSON bool) (incomplete error) {
	all := []foundSnapshot{}
	for _, namespace := range namespaces {
		r, err := requestOrphans(ctx, c, orphans.Request{Namespace: namespace})
		if err != nil {
			return err
		}
		incomplete = errors.Join(incomplete, omissionsOf(namespace, r))
		for _, s := range r.Snapshots {
			o := orphanedSnapshot(namespace, s)
			if volumeName == "" || slices.Contains(o.Spec.Volumes, volumeName) {
				all = append(all, foundSnapshot{Snapshot: o})
			}
		}
	}
	switch {
	case asJSON:
		return errors.Join(c.PrintJSON(map[string]any{"snapshots": all}), incomplete)
	case len(all) > 0:
		return errors.Join(printSnapshots(c, all), incomplete)
	case incomplete == nil && len(namespaces) == 1:
		c.PrintLine("Namespace %s does not exist, and the buckets have no matching snapshots of it.", namespaces[0])
	case incomplete == nil:
		c.PrintLine("There are no snapshots of deleted namespaces.")
		c.PrintLine("To list those of a lost cluster, name one of its namespaces: kubectl remora snapshot list -n NAMESPACE")
	}
	return incomplete
}

// orphanedSnapshot returns the object that a snapshot would have if its namespace existed.
func orphanedSnapshot(namespace string, s orphans.Snapshot) *v1alpha1.Snapshot {
	o := &v1alpha1.Snapshot{Namespace: namespace, Name: s.Name,
		Status: v1alpha1.SnapshotStatus{Phase: v1alpha1.SnapshotStored, Time: metav1.NewTime(s.Time), Consistency: s.Consistency,
			Class: s.Class, Message: "the namespace does not exist in this cluster"}}
	if s.Schedule != "" {
		o.Labels = map[string]string{v1alpha1.LabelSchedule: s.Schedule}
	}
	if s.Deleting {
		o.Status.Reason, o.Status.Message = v1alpha1.SnapshotDeletionPending, "deletion is pending: delete the snapshot again"
	}
	for _, m := range s.Members {
		o.Spec.Volumes = append(o.Spec.Volumes, m.Volume)
		o.Status.Volumes = append(o.Status.Volumes, v1alpha1.SnapshotVolume{Name: m.Volume, ID: string(m.ID),
			Time: metav1.NewTime(m.Time), Number: uint64(m.Number), Bytes: m.Bytes, Claim: m.Claim})
	}
	return o
}

// noOrphan returns the error for a reference that is not the name of a snapshot of the deleted namespace.
func noOrphan(c *admin.Cluster, reference string) error {
	hint := "choose a NAME from kubectl remora snapshot list -n " + c.Namespace
	if strings.Contains(reference, "@") {
		return fmt.Errorf("namespace %s does not exist, so %s cannot be resolved; fix: %s", c.Namespace, reference, hint)
	}
	return fmt.Errorf("%w: %s, and namespace %s does not exist; fix: %s", errNoSnapshot, reference, c.Namespace, hint)
}

// findOrphan returns one snapshot of a deleted namespace.
func findOrphan(ctx context.Context, c *admin.Cluster, name string) (foundSnapshot, error) {
	r, err := requestOrphans(ctx, c, orphans.Request{Namespace: c.Namespace})
	if err != nil {
		return foundSnapshot{}, err
	}
	for _, s := range r.Snapshots {
		if s.Name == name {
			return foundSnapshot{Snapshot: orphanedSnapshot(c.Namespace, s)}, nil
		}
	}
	return foundSnapshot{}, cmp.Or(omissionsOf(c.Namespace, r), noOrphan(c, name))
}

// deleteOrphan deletes one snapshot of a deleted namespace.
func deleteOrphan(ctx context.Context, c *admin.Cluster, name string) error {
	if strings.Contains(name, "@") {
		return noOrphan(c, name)
	}
	r, err := requestOrphans(ctx, c, orphans.Request{Namespace: c.Namespace, Delete: []string{name}})
	if err != nil {
		return err
	} else if len(r.Deleted)+len(r.Errors) == 0 {
		return noOrphan(c, name)
	} else if len(r.Deleted) > 0 {
		c.PrintLine("%s is deleted", name)
	}
	return errorsOf(c.Namespace, r)
}

// DeleteOrphanedSnapshots deletes all snapshots of a deleted namespace, except those that are still needed.
func DeleteOrphanedSnapshots(ctx context.Context, c *admin.Cluster) error {
	if !c.NamespaceIsDeleted(ctx) {
		return fmt.Errorf("--all is allowed only for a deleted namespace, and %s exists or cannot be looked up; "+
			"fix: delete its snapshots by name", c.Namespace)
	}
	request, tried, deleted := orphans.Request{Namespace: c.Namespace}, map[string]bool{}, 0
	var failures orphans.Response
	for {
		r, err := requestOrphans(ctx, c, request)
		if err != nil {
			return err
		}
		for _, name := range r.Deleted {
			c.PrintLine("%s is deleted", name)
		}
		deleted, failures.Errors, request.Delete = deleted+len(r.Deleted), append(failures.Errors, r.Errors...), nil
		for _, s := range r.Snapshots {
			if !tried[s.Name] && len(request.Delete) < orphansPerRequest {
				tried[s.Name], request.Delete = true, append(request.Delete, s.Name)
			}
		}
		if len(request.Delete) == 0 {
			c.PrintLine("snapshots of namespace %s: %d deleted, %d remaining", c.Namespace, deleted, len(r.Snapshots)+r.More)
			slices.Sort(failures.Errors)
			failures.Errors = slices.Compact(failures.Errors)
			return errorsOf(c.Namespace, &failures)
		}
	}
}
