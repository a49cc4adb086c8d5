package bucketmove

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/volume/health"
)

const (
	// drainTimeout is how long a keeper may take to finish its writes.
	drainTimeout = 30 * time.Second
	// keeperRereads is longer than a keeper caches a class.
	keeperRereads = 35 * time.Second
)

// pause returns once no keeper writes to the previous bucket through the classes.
func (j *job) pause(ctx context.Context) error {
	if _, _, err := j.keepers(); err != nil {
		return err
	}
	if err := j.setPaused(ctx, true); err != nil {
		return err
	}
	nodes, silent, err := j.keepers()
	if err != nil {
		return err
	}
	if silent && !backoff.Sleep(ctx, keeperRereads) { // the controller may use such a keeper if it returns
		return ctx.Err()
	}
	var drains panics.Group
	drains.SetLimit(32)
	for _, node := range nodes {
		for _, class := range j.classes {
			drains.Go(func() error { return j.drain(ctx, node, class) })
		}
	}
	return drains.Wait()
}

// keepers returns the nodes whose keepers respond, and whether there are others. It fails if one of those
// has a replica that could write to the bucket, because its keeper may be unable to read the class.
func (j *job) keepers() (nodes []string, silent bool, _ error) {
	state := j.State()
	for _, name := range slices.Sorted(maps.Keys(state.Nodes)) {
		if report := state.Nodes[name].Report; report != nil && report.Keeper {
			nodes = append(nodes, name)
		}
	}
	isSilent := func(node string) bool {
		_, responds := slices.BinarySearch(nodes, node)
		return !responds && state.Nodes[node].Object != nil
	}
	for _, m := range state.Contacts {
		silent = silent || isSilent(health.ParseContact(m.Name, m.Data).Node)
	}
	for _, o := range state.Volumes {
		uses := slices.Contains(j.classes, o.Spec.Class) || slices.Contains(j.classes, o.Annotations[v1alpha1.AnnotationBucketClass])
		for _, m := range o.Status.Members {
			if uses && !m.Lost && isSilent(m.Node) {
				return nil, true, fmt.Errorf("the keeper on node %s does not respond, and could still write to the previous "+
					"bucket; fix: repair the node, or delete its Node object if it is gone", m.Node)
			}
		}
	}
	return nodes, silent, nil
}

func (j *job) drain(ctx context.Context, node, class string) error {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	for {
		paused, err := j.Access.Refresh(ctx, node, class)
		if err != nil {
			return fmt.Errorf("pause the writes of the keeper on node %s: %w", node, err)
		} else if paused {
			return nil
		} else if !backoff.Sleep(ctx, time.Second/2) {
			return fmt.Errorf("the keeper on node %s has not stopped writing within %v", node, drainTimeout)
		}
	}
}

// setPaused returns errOutdated if a class no longer needs the job.
func (j *job) setPaused(ctx context.Context, paused bool) error {
	return j.updateStatus(ctx, func(b rules.ClassBucket) (v1alpha1.BucketStatus, error) {
		if b.Status.Paused = paused; !j.appliesTo(b) {
			return b.Status, errOutdated
		}
		return b.Status, nil
	})
}

// resume ends the pause of the classes that have not switched.
func (j *job) resume(ctx context.Context) error {
	return j.updateStatus(ctx, func(b rules.ClassBucket) (v1alpha1.BucketStatus, error) {
		b.Status.Paused = b.Status.Paused && b.Status.URL != j.from.URL
		return b.Status, nil
	})
}

// updateStatus changes status.bucket of each class, as the API server has it now.
func (j *job) updateStatus(ctx context.Context, change func(rules.ClassBucket) (v1alpha1.BucketStatus, error)) error {
	for _, name := range j.classes {
		err := j.updateClass(ctx, name, change)
		for apierrors.IsConflict(err) {
			err = j.updateClass(ctx, name, change)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (j *job) updateClass(ctx context.Context, name string, change func(rules.ClassBucket) (v1alpha1.BucketStatus, error)) error {
	list := &unstructured.UnstructuredList{}
	list.SetAPIVersion(v1alpha1.APIVersion)
	list.SetKind(v1alpha1.KindVolumeClass + "List")
	if err := j.Live.List(ctx, list); err != nil {
		return err
	}
	i := slices.IndexFunc(list.Items, func(class unstructured.Unstructured) bool { return class.GetName() == name })
	if i < 0 {
		return errOutdated
	}
	class := &list.Items[i]
	before := rules.BucketOf(class)
	status, err := change(before)
	if err != nil || reflect.DeepEqual(status, before.Status) {
		return err
	}
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&status)
	if err == nil {
		err = unstructured.SetNestedMap(class.Object, fields, "status", "bucket")
	}
	if err != nil {
		return err
	}
	return j.Live.Status().Update(ctx, class)
}
