package revert

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// maxVolumes limits the volumes of one revert, each of which stores the whole list.
const maxVolumes = 256

// answer returns the step that accepts or refuses the annotation of a volume, or nil if that is done.
func (p planner) answer(o *v1alpha1.VolumeObject, text string) step {
	if text == "" {
		return nil
	}
	request, err := volume.ParseRevertRequest(text)
	next := o.Reverts() + 1
	if err == nil && request.Number == next {
		return func(ctx context.Context) error { return p.accept(ctx, o, text) }
	} else if last, _ := p.answered.Load(pvc.HandleOf(o)); last == text || o.Status.Revert.Active() && o.Status.Revert.Request == text {
		return nil
	}
	e := rules.Event{Warning: true, Reason: ReasonFailed, Message: fmt.Sprint(err)}
	if err == nil && request.Number < next {
		e = rules.Event{Reason: ReasonSkipped, Message: fmt.Sprintf("%s %q has no effect, because request %d has been handled; "+
			"remove the annotation, or to revert again, end it with /%d", v1alpha1.AnnotationRevert, text, request.Number, next)}
	} else if err == nil {
		e.Message = fmt.Sprintf("%s %q has the wrong number; allowed: status.reverts of the Volume plus one; fix: end it with /%d",
			v1alpha1.AnnotationRevert, text, next)
	}
	return func(ctx context.Context) error {
		p.answered.Store(pvc.HandleOf(o), text)
		p.Record(ctx, annotated(p.state, o), e)
		return nil
	}
}

// accept begins a revert. A refusal also uses up the request's number, because the request would otherwise
// take effect whenever its cause ends, for example when a snapshot gets the mistyped name.
func (p planner) accept(ctx context.Context, o *v1alpha1.VolumeObject, text string) error {
	was, now := o.Status.Revert, time.Now().UTC()
	s := v1alpha1.RevertStatus{ID: fmt.Sprintf("%s/%d/%d", o.ID(), o.Reverts()+1, now.Unix()), Request: text, Phase: v1alpha1.RevertWaiting}
	s.Safety = fmt.Sprintf("before-revert-%s-%.2x", now.Format("20060102-150405"), sha256.Sum256([]byte(s.ID)))
	all, err := p.volumesOf(ctx, o)
	if err == nil {
		s.Volumes, err = p.findSnapshots(ctx, &s, all)
	}
	for i := 0; i < len(all) && err == nil; i++ {
		err = p.pinTarget(ctx, all[i], &s)
	}
	if err != nil && (ctx.Err() != nil || bucket.Temporary(err) || errors.Is(err, inventory.ErrKeyLookup) || errors.As(err, new(readError))) {
		if last, _ := p.answered.Swap(pvc.HandleOf(o), text); last != text {
			p.Record(ctx, annotated(p.state, o), rules.Event{Warning: true, Reason: ReasonFailed,
				Message: fmt.Sprintf("cannot look up %s yet, retrying: %.800s", target(&s), err)})
		}
		return err
	}
	p.answered.Store(pvc.HandleOf(o), text)
	volume.SetReverts(o, o.Reverts()+1)
	switch {
	case err != nil && was.Active():
		return p.write(o, rules.Event{Warning: true, Reason: ReasonFailed, Message: fmt.Sprintf("%q was refused: %.800s", text, err)})(ctx)
	case err != nil:
		o.Status.Revert = v1alpha1.RevertStatus{ID: s.ID, Request: text}
		return p.end(o, v1alpha1.RevertFailed, err.Error())(ctx)
	case was.Active(): // the volumes are partly reverted, so there is nothing to save or to return to
		s.Phase, s.Safety = v1alpha1.RevertWriting, was.Safety
	}
	o.Status.Revert = s
	return p.write(o, started(&s))(ctx)
}

func started(s *v1alpha1.RevertStatus) rules.Event {
	return rules.Event{Reason: ReasonReverting, Message: "the volume is reverted to " + target(s) + " once its pods have ended; new pods wait for that"}
}

// readError is a failure of the API server, which says nothing about a request.
type readError struct{ error }

// volumesOf returns the leader and the volumes that are to be reverted with it.
func (p planner) volumesOf(ctx context.Context, leader *v1alpha1.VolumeObject) ([]*v1alpha1.VolumeObject, error) {
	all := []*v1alpha1.VolumeObject{leader}
	with := strings.Fields(strings.ReplaceAll(annotated(p.state, leader).GetAnnotations()[v1alpha1.AnnotationRevertWith], ",", " "))
	if len(with) >= maxVolumes {
		return nil, fmt.Errorf("%s lists %d volumes; allowed: %d; fix: revert them in parts", v1alpha1.AnnotationRevertWith, len(with), maxVolumes-1)
	}
	for _, name := range with {
		o, err := p.state.VolumeNamed(leader.Namespace, name), error(nil)
		if o != nil {
			o, err = p.get(ctx, pvc.HandleOf(o))
		}
		if err != nil {
			return nil, readError{err}
		} else if o == nil {
			return nil, fmt.Errorf("%s names %.100q, which is neither a bound claim nor a Volume; fix: correct it", v1alpha1.AnnotationRevertWith, name)
		} else if !slices.ContainsFunc(all, func(other *v1alpha1.VolumeObject) bool { return other.UID == o.UID }) {
			all = append(all, o)
		}
	}
	if s := &leader.Status.Revert; s.Active() {
		return all, checkReplacement(s, all)
	}
	for _, o := range all {
		if err := volume.ActivityOf(o).Admit(volume.ToRevert).Err(); err != nil {
			return nil, err
		} else if err := p.checkVolume(o, leader); err != nil {
			return nil, fmt.Errorf("volume %s %w", userName(p.state, o), err)
		}
	}
	return all, nil
}

func (p planner) checkVolume(o, leader *v1alpha1.VolumeObject) error {
	switch url := p.state.Classes[o.Spec.Class].Bucket.URL; {
	case o.Spec.ReadOnly:
		return errors.New("is ReadOnlyMany, and never changes; fix: create a claim from the other snapshot")
	case o.DeletionTimestamp != nil || o.Status.Phase != v1alpha1.VolumeReady:
		return errors.New("has never been mounted, or is being deleted; fix: restore the snapshot to a new claim")
	case o.Status.Revert.Active(): // only its own leader can replace it
		return fmt.Errorf("is being reverted to %s; fix: wait for that revert", target(&o.Status.Revert))
	case url == "":
		return fmt.Errorf("has class %s, which has no bucket; fix: give the class the bucket that holds the snapshot", o.Spec.Class)
	case url != p.state.Classes[leader.Spec.Class].Bucket.URL:
		return fmt.Errorf("uses another bucket than %s; fix: revert them separately", userName(p.state, leader))
	}
	return nil
}

// checkReplacement returns an error unless a request for the volumes may replace an unfinished revert.
func checkReplacement(s *v1alpha1.RevertStatus, all []*v1alpha1.VolumeObject) error {
	same := s.Phase == v1alpha1.RevertWriting && s.Volumes[0].ID == all[0].ID() && len(s.Volumes) == len(all)
	var names []string
	for _, v := range s.Volumes {
		names = append(names, v.Name)
		same = same && slices.ContainsFunc(all, func(o *v1alpha1.VolumeObject) bool { return o.ID() == v.ID })
	}
	if !same {
		return fmt.Errorf("the volume is being reverted to %s; fix: wait, or replace that revert with one for the same "+
			"volumes, in this order: %s", target(s), strings.Join(names, ", "))
	}
	return nil
}

// findSnapshots returns the snapshot of each volume.
func (p planner) findSnapshots(ctx context.Context, s *v1alpha1.RevertStatus, all []*v1alpha1.VolumeObject) (found []v1alpha1.RevertVolume, _ error) {
	in := p.Inventory(all[0].Namespace, all[0].Spec.Class)
	inv, err := in.Read(ctx)
	if err != nil {
		return nil, err
	}
	for _, o := range all {
		var n pack.Number
		if name, at := s.Target(); name != "" {
			n, err = memberOf(inv, name, o)
		} else {
			n, err = baseOf(ctx, in, at, o)
		}
		if err != nil {
			return nil, fmt.Errorf("volume %s: %w", userName(p.state, o), err)
		}
		found = append(found, v1alpha1.RevertVolume{Name: o.Name, ID: o.ID(), Number: uint64(n)})
	}
	return found, nil
}

func memberOf(inv *inventory.Inventory, group string, o *v1alpha1.VolumeObject) (pack.Number, error) {
	g := inv.Group(group)
	if g == nil || g.Deleting {
		return 0, fmt.Errorf("the bucket has no snapshot %s; fix: choose a stored one from kubectl remora snapshot list -n %s", group, o.Namespace)
	}
	for _, m := range g.Members {
		if string(m.ID) == o.ID() {
			return m.Number, nil
		}
	}
	return 0, fmt.Errorf("snapshot %s was taken of another volume; allowed: the volume's own snapshots; fix: restore it "+
		"to a new claim with kubectl remora restore", group)
}

func baseOf(ctx context.Context, in *inventory.Client, text string, o *v1alpha1.VolumeObject) (pack.Number, error) {
	at, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		return 0, err
	}
	source, err := catalogOf(ctx, in, o)
	if err != nil {
		return 0, err
	}
	s, err := restore.At(ctx, source, at)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return 0, restore.TimeUnavailable(nil, at)
	} else if err != nil {
		return 0, err
	}
	return s.Number, nil
}
