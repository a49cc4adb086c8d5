package bucketmove

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/liveneeds"
	"github.com/remora-storage/remora/volume/needs"
	"github.com/remora-storage/remora/webhook/spec"
)

// skipsCopy reports whether the classes switch without a copy. Cold data is always copied, because the
// volumes would lose data if the administrator's copy were incomplete. A site with standbys leaves only a
// bucket that is lost, because the other sites would see its lease expire there.
func (j *job) skipsCopy(ctx context.Context) (bool, error) {
	if !j.confirmed {
		return false, nil
	}
	if refusal := j.checkStandbys(); refusal != nil {
		if _, err := j.Access.Tenants(ctx, j.ref(j.from), bucket.Config{Patience: requestTimeout}); err == nil {
			return false, refusal
		}
	}
	objects, err := liveneeds.ReadWithSnapshots(ctx, j.Live)
	return !slices.ContainsFunc(needs.Derive(objects).Classes, func(need needs.Class) bool {
		return need.Use == needs.UseColdData && slices.Contains(j.classes, need.Name)
	}), err
}

// selectTenants returns the namespaces to copy: all in the bucket, except those that use it only through
// other classes. A namespace moves as a whole, because its groups, clones and restores span classes.
func (j *job) selectTenants(ctx context.Context) ([]string, error) {
	if err := j.checkStandbys(); err != nil {
		return nil, err
	}
	all, err := j.Access.Tenants(ctx, j.ref(j.from), bucket.Config{Patience: requestTimeout})
	if err != nil {
		return nil, fmt.Errorf("cannot read the previous bucket: %w; fix: restore its server and its Secret; or, if it is "+
			"lost for good, set the annotation %s of the class to the new URL", err, v1alpha1.AnnotationBucketMoved)
	}
	moving, staying, err := j.users(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range all {
		if moving[name].class != "" && staying[name].class != "" {
			return nil, j.conflict(name, moving[name], staying[name])
		}
	}
	return slices.DeleteFunc(all, func(name string) bool { return staying[name].class != "" }), nil
}

// classUse is a class through which a namespace uses the previous bucket.
type classUse struct {
	class  string
	purged *v1alpha1.VolumeObject // the deleted Volume, if the use ends with its purge
}

// conflict explains why a namespace that uses both a moving and a staying class blocks the move.
func (j *job) conflict(namespace string, moving, staying classUse) error {
	o := cmp.Or(staying.purged, moving.purged)
	if o == nil {
		return fmt.Errorf("namespace %s uses the previous bucket through the classes %s and %s, which can only move "+
			"together; fix: give class %[3]s the same spec.bucket.url", namespace, moving.class, staying.class)
	}
	cause, fix, nodes := "", "wait until the purge has ended", j.State().Nodes
	for _, name := range append(volume.Concerned(o), volume.KeyHolder(o)) {
		if n := nodes[name]; n.Object != nil && n.Report == nil {
			cause = fmt.Sprintf(", because node %s does not respond", name)
			fix = fmt.Sprintf("repair node %s, or delete its Node object if it is gone", name)
			break
		}
	}
	return fmt.Errorf("the purge of the deleted Volume %s/%s is unfinished%s, so the namespace still uses the previous "+
		"bucket through both of the classes %s and %s; fix: %s", namespace, o.Name, cause, moving.class, staying.class, fix)
}

// users returns, by namespace, one class of the job that it uses, and one other class with the same bucket.
// It returns the class of a purge only if there is no lasting use.
func (j *job) users(ctx context.Context) (moving, staying map[string]classUse, _ error) {
	moving, staying = map[string]classUse{}, map[string]classUse{}
	state := j.State()
	note := func(namespace string, use classUse) {
		uses := staying
		if slices.Contains(j.classes, use.class) {
			uses = moving
		} else if state.Classes[use.class].Bucket.URL != j.from.URL {
			return
		}
		// The purges are noted first, so a lasting use replaces them.
		if old := uses[namespace]; use.class > old.class || old.purged != nil && use.purged == nil {
			uses[namespace] = use
		}
	}
	objects, err := liveneeds.ReadWithSnapshots(ctx, j.Live)
	for _, t := range objects.Tombstones {
		// A purge releases the volume's pins only in the bucket of its class. A copy would keep them forever.
		if o := t.Volume; t.Purge && (o.Status.Cold.Bound() || volume.HasOrigin(o)) {
			note(o.Namespace, classUse{class: cmp.Or(o.Status.Cold.Class, o.Spec.Class), purged: o})
		}
	}
	set := needs.Derive(objects)
	for _, need := range set.Classes {
		note(need.By.Namespace, classUse{class: need.Name})
	}
	for _, need := range set.Snapshots {
		note(need.Namespace, classUse{class: need.Class})
	}
	for _, pod := range state.Pods {
		for _, use := range spec.BucketUsesOf(pod) {
			note(pod.Namespace, classUse{class: use.Class})
		}
	}
	return moving, staying, err
}

// checkStandbys refuses to copy the catalogs that keep two sites from serving one volume. Each site would
// then have its own.
func (j *job) checkStandbys() error {
	for _, o := range j.State().Volumes {
		if volume.ActivityOf(o).Fenced && slices.Contains(j.classes, o.Spec.Class) {
			return fmt.Errorf("volume %s/%s can have standbys, whose sites must share one bucket; fix: restore "+
				"spec.bucket, and clone the claim (dataSource) into a class with the new bucket", o.Namespace, o.Name)
		}
	}
	return nil
}
