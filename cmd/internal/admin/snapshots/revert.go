package snapshots

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/volume"
)

// RevertRequest is a request to revert volumes in place.
type RevertRequest struct {
	// Targets is one snapshot, as NAME, VOLUME@NAME or VOLUME@N. With At, it lists volumes instead.
	Targets []string
	At      time.Time
	Restart bool          // delete the pods that use the volumes
	Wait    time.Duration // 0 means that the revert is only requested
}

// Revert annotates the first volume of a request, and follows the revert.
func Revert(ctx context.Context, c *admin.Cluster, r RevertRequest) error {
	target, names, err := revertTarget(ctx, c, r)
	if err != nil {
		return err
	}
	var all []*v1alpha1.VolumeObject
	for _, name := range names {
		o, err := c.VolumeOrClaim(ctx, name)
		if err != nil {
			return fmt.Errorf("%w; only an existing volume can be reverted; fix: use kubectl remora restore", err)
		}
		// A request that replaces an unfinished revert belongs on the same volume.
		if s := &o.Status.Revert; s.Active() && s.Volumes[0].ID == o.ID() {
			all = slices.Insert(all, 0, o)
		} else {
			all = append(all, o)
		}
	}
	leader, request := all[0], volume.RevertRequest{Target: target, Number: all[0].Reverts() + 1}
	if s := &leader.Status.Revert; s.Active() && s.Volumes[0].ID == leader.ID() && strings.HasPrefix(s.Request, target+"/") &&
		len(s.Volumes) == len(all) {
		return followRevert(ctx, c, leader, s.Request, r)
	} else if err := volume.ActivityOf(leader).Admit(volume.ToRevert).Err(); err != nil && s.Phase != v1alpha1.RevertWriting {
		return err
	}
	var with []string
	for _, o := range all[1:] {
		with = append(with, admin.ClaimOrName(o))
	}
	if err := setRevert(ctx, c, leader, request.String(), strings.Join(with, ",")); err != nil {
		return err
	}
	if r.Wait <= 0 {
		c.PrintLine("requested the revert; to follow it: kubectl -n %s get volume.remora.dev %s -o yaml", c.Namespace, leader.Name)
		return nil
	}
	return followRevert(ctx, c, leader, request.String(), r)
}

// revertTarget returns the snapshot's name or the time, and the names of the volumes.
func revertTarget(ctx context.Context, c *admin.Cluster, r RevertRequest) (target string, names []string, _ error) {
	if !r.At.IsZero() {
		return r.At.UTC().Format(time.RFC3339Nano), r.Targets, nil
	}
	s, err := findSnapshot(ctx, c, r.Targets[0])
	name, which, one := strings.Cut(r.Targets[0], "@")
	if errors.Is(err, errNoSnapshot) && one {
		if _, other := findSnapshot(ctx, c, which); other == nil {
			err = fmt.Errorf("snapshot %s was not taken of %s; allowed: the volume's own snapshots; fix: restore it to a new "+
				"claim with kubectl remora restore", which, name)
		}
	}
	switch {
	case err != nil:
		return "", nil, err
	case s.Status.Phase != v1alpha1.SnapshotStored:
		return "", nil, fmt.Errorf("snapshot %s is not stored (%s); fix: wait for it, or choose another one", s.Name, s.Status.Phase)
	case one:
		return s.Name, []string{name}, nil
	}
	for _, v := range s.Status.Volumes {
		names = append(names, v.Name)
	}
	return s.Name, names, nil
}

// setRevert sets the annotations of a revert on the claim of a volume, or on a Volume without a claim.
// An empty value removes an annotation.
func setRevert(ctx context.Context, c *admin.Cluster, o *v1alpha1.VolumeObject, request, with string) error {
	var annotated client.Object = o.DeepCopy()
	if o.Spec.Claim != "" {
		claim := &corev1.PersistentVolumeClaim{}
		if err := c.Objects.Get(ctx, client.ObjectKey{Namespace: o.Namespace, Name: o.Spec.Claim}, claim); err != nil {
			return err
		}
		annotated = claim
	}
	values := map[string]*string{v1alpha1.AnnotationRevert: &request, v1alpha1.AnnotationRevertWith: &with}
	for key, value := range values {
		if *value == "" {
			values[key] = nil
		}
	}
	patch, _ := json.Marshal(values) // plain data
	return c.Objects.Patch(ctx, annotated, client.RawPatch(types.MergePatchType, fmt.Appendf(nil, `{"metadata":{"annotations":%s}}`, patch)))
}

// followRevert waits for the revert with the given annotation, and then removes the annotation.
func followRevert(ctx context.Context, c *admin.Cluster, o *v1alpha1.VolumeObject, text string, r RevertRequest) error {
	request, err := volume.ParseRevertRequest(text)
	if err != nil {
		return err
	}
	var s v1alpha1.RevertStatus
	shown := ""
	ended, err := admin.Await(ctx, r.Wait, func() (bool, error) {
		now, err := c.Volume(ctx, o.Name)
		if err != nil {
			return false, err
		} else if s = now.Status.Revert; s.Request != text && now.Reverts() >= request.Number {
			return false, fmt.Errorf("the request was refused or replaced, and the volume's revert is %s; fix: see kubectl -n %s "+
				"events --types Warning", s.Request, c.Namespace)
		} else if s.Request != text {
			return false, nil
		}
		if line := strings.TrimSuffix(string(s.Phase)+": "+s.Message, ": "); s.Active() && line != shown {
			if shown = line; s.Phase == v1alpha1.RevertWaiting && s.Message != "" && !r.Restart {
				line += "; delete them, or use --restart"
			}
			c.PrintLine("%s", line)
		}
		// The controller sets the message once no volume admits new pods.
		if r.Restart && s.Phase == v1alpha1.RevertWaiting && s.Message != "" {
			err = deleteUsers(ctx, c, now)
		}
		return !s.Active(), err
	})
	if !ended && ctx.Err() != nil {
		return fmt.Errorf("the command was interrupted, but the revert continues; to cancel it: kubectl remora snapshot revert "+
			"--cancel %s -n %s", admin.ClaimOrName(o), c.Namespace)
	} else if err != nil {
		return err
	} else if !ended {
		return fmt.Errorf("the revert has not ended after %v, and continues; to see why: kubectl remora doctor", r.Wait)
	}
	// A Volume and its claim that are restored from a backup must not be reverted again.
	err = setRevert(ctx, c, o, "", "")
	if s.Phase == v1alpha1.RevertFailed {
		return fmt.Errorf("the revert has failed, and the data is unchanged: %s", plain.Line(s.Message))
	}
	c.PrintLine("reverted to %s; to undo that: kubectl remora snapshot revert %s --restart -n %s", request.Target, s.Safety, c.Namespace)
	return err
}

// deleteUsers deletes the pods that the revert of a volume waits for.
func deleteUsers(ctx context.Context, c *admin.Cluster, leader *v1alpha1.VolumeObject) error {
	for _, v := range leader.Status.Revert.Volumes {
		o, err := c.Volume(ctx, v.Name)
		if err != nil {
			return err
		} else if s := &o.Status.Revert; s.ID != leader.Status.Revert.ID || s.Phase != v1alpha1.RevertWaiting {
			continue
		}
		for _, user := range volume.Users(o) {
			var pod corev1.Pod
			err := c.Objects.Get(ctx, client.ObjectKey{Namespace: o.Namespace, Name: user.Pod}, &pod)
			if err == nil && string(pod.UID) == user.UID && pod.DeletionTimestamp == nil && pod.Status.Phase != corev1.PodSucceeded &&
				pod.Status.Phase != corev1.PodFailed {
				c.PrintLine("deleting pod %s", pod.Name)
				err = c.Objects.Delete(ctx, &pod, client.Preconditions{UID: &pod.UID})
			}
			if client.IgnoreNotFound(err) != nil && !apierrors.IsConflict(err) {
				return err
			}
		}
	}
	return nil
}

// CancelRevert ends the revert of a volume, and of the others that are reverted with it.
func CancelRevert(ctx context.Context, c *admin.Cluster, name string) error {
	o, err := c.VolumeOrClaim(ctx, name)
	if err == nil && o.Status.Revert.Active() {
		o, err = c.Volume(ctx, o.Status.Revert.Volumes[0].Name)
	}
	if err != nil {
		return err
	} else if err := setRevert(ctx, c, o, "", ""); err != nil {
		return err
	} else if !o.Status.Revert.Active() {
		c.PrintLine("%s is not being reverted", name)
		return nil
	}
	ended, err := admin.Await(ctx, time.Minute, func() (_ bool, err error) {
		o, err = c.Volume(ctx, o.Name)
		return err == nil && (!o.Status.Revert.Active() || o.Status.Revert.Phase == v1alpha1.RevertWriting), err
	})
	if err != nil {
		return err
	} else if !ended {
		return errors.New("the controller has not canceled the revert within a minute; to see why: kubectl remora doctor")
	} else if s := &o.Status.Revert; s.Phase != v1alpha1.RevertFailed {
		return fmt.Errorf("the revert has changed data, and cannot be canceled; fix: undo it with kubectl remora snapshot "+
			"revert %s --restart -n %s", s.Safety, c.Namespace)
	}
	c.PrintLine("canceled the revert; the data is unchanged")
	return nil
}
