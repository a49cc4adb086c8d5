package revert

import (
	"context"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/protection"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
)

// lead returns the next step of a revert, given its first volume.
func (p planner) lead(ctx context.Context, o *v1alpha1.VolumeObject) (step, error) {
	s, all := &o.Status.Revert, []*v1alpha1.VolumeObject{o}
	if o.DeletionTimestamp != nil && s.Phase != v1alpha1.RevertWriting {
		return p.end(o, v1alpha1.RevertFailed, "the volume is being deleted"), nil
	}
	for _, v := range s.Volumes[1:] {
		m, err := p.member(ctx, o.Namespace, v)
		if err != nil {
			return nil, err
		}
		switch {
		case m != nil && m.Status.Revert.ID == s.ID && m.Status.Revert.Phase == s.Phase:
			all = append(all, m)
		case m != nil && mayAdopt(&m.Status.Revert, s):
			return p.adopt(m, s), nil
		case s.Phase != v1alpha1.RevertWriting:
			return p.end(o, v1alpha1.RevertFailed, "Volume "+v.Name+" was deleted, or is part of another revert; fix: repeat the request"), nil
		}
	}
	switch s.Phase {
	case v1alpha1.RevertWaiting:
		return p.awaitPods(ctx, all)
	case v1alpha1.RevertSaving:
		return p.save(ctx, all)
	}
	return p.awaitKeepers(all), nil
}

// catchUp gives a leader the phase of a follower that is ahead of it, which only a restore of etcd causes.
// The follower may have begun to write, so the revert must neither go back nor be canceled.
func (p planner) catchUp(ctx context.Context, leader *v1alpha1.VolumeObject) (step, error) {
	s := &leader.Status.Revert
	for _, v := range s.Volumes[1:] {
		m, err := p.member(ctx, leader.Namespace, v)
		if err != nil {
			return nil, err
		} else if m != nil && m.Status.Revert.Active() && volume.RevertPrecedes(s, &m.Status.Revert) {
			return p.advance(leader, m.Status.Revert.Phase), nil
		}
	}
	return nil, nil
}

// mayAdopt reports whether a volume with the status have may take the leader's status. A volume joins only
// while the revert waits for pods, or if it is part of the revert that is being replaced.
func mayAdopt(have, leader *v1alpha1.RevertStatus) bool {
	switch {
	case have.ID == leader.ID:
		return have.Active()
	case have.Active():
		return leader.Phase == v1alpha1.RevertWriting && have.Safety == leader.Safety
	}
	return leader.Phase == v1alpha1.RevertWaiting
}

func (p planner) adopt(m *v1alpha1.VolumeObject, leader *v1alpha1.RevertStatus) step {
	var e rules.Event
	if m.Status.Revert.ID != leader.ID {
		e = started(leader)
	}
	m.Status.Revert = *leader.DeepCopy()
	m.Status.Revert.Message, m.Status.Revert.Keeper = "", v1alpha1.RevertReport{}
	return p.write(m, e)
}

// follow ends the revert of a volume whose leader has ended it, or is gone.
func (p planner) follow(ctx context.Context, o *v1alpha1.VolumeObject) (step, error) {
	s := &o.Status.Revert
	leader, err := p.member(ctx, o.Namespace, s.Volumes[0])
	if err != nil {
		return nil, err
	}
	why := "Volume " + s.Volumes[0].Name + " is no longer being reverted"
	if leader != nil && leader.Status.Revert.Safety == s.Safety {
		if why = leader.Status.Revert.Message; leader.Status.Revert.Active() {
			return nil, nil
		}
	}
	if s.Phase != v1alpha1.RevertWriting {
		return p.end(o, v1alpha1.RevertFailed, why), nil
	} else if s.Keeper.Done {
		return p.end(o, v1alpha1.RevertSucceeded, ""), nil
	}
	return nil, nil
}

// advance moves a revert to its next phase.
func (p planner) advance(leader *v1alpha1.VolumeObject, to v1alpha1.RevertPhase) step {
	s := &leader.Status.Revert
	s.Phase, s.Message, s.Keeper = to, "", v1alpha1.RevertReport{}
	return p.write(leader, rules.Event{})
}

// explain records what a revert waits for. It returns nil if the status says so already.
func (p planner) explain(leader *v1alpha1.VolumeObject, message string) step {
	if message = fmt.Sprintf("%.900s", message); leader.Status.Revert.Message == message {
		return nil
	}
	leader.Status.Revert.Message = message
	return p.write(leader, rules.Event{})
}

func (p planner) awaitPods(ctx context.Context, all []*v1alpha1.VolumeObject) (step, error) {
	var pods []string
	for _, o := range all {
		users, err := protection.Users(ctx, p.from, o)
		if err != nil {
			return nil, err
		}
		pods = append(pods, users...)
	}
	if len(pods) == 0 {
		return p.advance(all[0], v1alpha1.RevertSaving), nil
	}
	slices.Sort(pods)
	return p.explain(all[0], "waiting for these pods to end: "+strings.Join(slices.Compact(pods), " ")), nil
}

// save requests the safety snapshot, and waits until it is stored.
func (p planner) save(ctx context.Context, all []*v1alpha1.VolumeObject) (step, error) {
	leader, safety := all[0], &v1alpha1.Snapshot{}
	name := leader.Status.Revert.Safety
	switch err := p.from.Get(ctx, client.ObjectKey{Namespace: leader.Namespace, Name: name}, safety); {
	case apierrors.IsNotFound(err):
		safety.ObjectMeta = metav1.ObjectMeta{Namespace: leader.Namespace, Name: name}
		for _, o := range all {
			// The snapshot starts from the State, and would mistake the eviction of the owner for a new pod.
			stale := func(known *v1alpha1.VolumeObject) bool {
				return known.UID == o.UID && known.Status.OwnerUID != o.Status.OwnerUID
			}
			if len(all) > 1 && slices.ContainsFunc(p.state.Volumes, stale) {
				return nil, nil
			}
			safety.Spec.Claims = append(safety.Spec.Claims, userName(p.state, o))
		}
		return func(ctx context.Context) error {
			return p.Live.Create(ctx, safety, client.FieldValidation(metav1.FieldValidationStrict))
		}, nil
	case err != nil:
		return nil, err
	case safety.Status.Phase == v1alpha1.SnapshotFailed:
		return p.end(leader, v1alpha1.RevertFailed, fmt.Sprintf("cannot take the safety snapshot %s: %s; fix: correct that, and "+
			"repeat the request", name, safety.Status.Message)), nil
	case safety.Status.Phase != v1alpha1.SnapshotStored:
		return p.explain(leader, strings.TrimSuffix("storing the safety snapshot "+name+": "+safety.Status.Message, ": ")), nil
	}
	for _, o := range all {
		if !slices.ContainsFunc(safety.Status.Volumes, func(v v1alpha1.SnapshotVolume) bool { return v.ID == o.ID() }) {
			return p.end(leader, v1alpha1.RevertFailed, fmt.Sprintf("the safety snapshot %s lacks Volume %s, whose name a claim "+
				"has too; fix: restore the snapshot to a new claim", name, o.Name)), nil
		}
	}
	return p.advance(leader, v1alpha1.RevertVerifying), nil
}

// awaitKeepers ends the phases Verifying and Writing.
func (p planner) awaitKeepers(all []*v1alpha1.VolumeObject) step {
	leader, done, problem := all[0], true, ""
	verifying := leader.Status.Revert.Phase == v1alpha1.RevertVerifying
	for _, o := range all {
		report := o.Status.Revert.Keeper
		if done = done && report.Done; report.Error == "" {
			continue
		}
		problem = "volume " + userName(p.state, o) + ": " + report.Error
		if report.Unusable && verifying {
			return p.end(leader, v1alpha1.RevertFailed, "the snapshot is unusable: "+problem+"; fix: choose another snapshot")
		}
	}
	switch {
	case !done && problem != "":
		return p.explain(leader, "retrying after an error: "+problem)
	case !done:
		return p.explain(leader, "")
	case verifying:
		return p.advance(leader, v1alpha1.RevertWriting)
	}
	return p.end(leader, v1alpha1.RevertSucceeded, "")
}
