package volume_test

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
)

// inState returns a Volume that has exactly one state, and the other volumes that cause it.
func inState(s volume.State) (o *v1alpha1.VolumeObject, others []*v1alpha1.VolumeObject) {
	o = volumetest.Ready("db-0", "n1", "n2", "n3")
	o.Spec.Claim = "data"
	st, source := &o.Status, v1alpha1.SourceStatus{Kind: v1alpha1.SourceClaim, Namespace: o.Namespace, Name: "data"}
	st.Standby.Role = map[volume.State]v1alpha1.SiteRole{volume.Following: v1alpha1.SiteImporting, volume.Standby: v1alpha1.SiteStandby,
		volume.Promoting: v1alpha1.SitePromoting, volume.Demoting: v1alpha1.SiteDemoting, volume.Superseded: v1alpha1.SiteSuperseded}[s]
	st.Revert = v1alpha1.RevertStatus{ID: "r", Request: "nightly/1", Volumes: []v1alpha1.RevertVolume{{ID: o.ID(), Number: 7}},
		Phase: map[volume.State]v1alpha1.RevertPhase{volume.RevertWaiting: v1alpha1.RevertWaiting, volume.RevertSaving: v1alpha1.RevertSaving,
			volume.RevertVerifying: v1alpha1.RevertVerifying, volume.RevertWriting: v1alpha1.RevertWriting}[s]}
	switch s {
	case volume.Importing:
		st.Source, st.Phase, st.ImportedFrom = source, v1alpha1.VolumePending, "lab/old/id"
	case volume.Cloning:
		st.Source, st.Phase = source, v1alpha1.VolumePending
	case volume.Restoring:
		st.Source, st.Source.ID = source, "source-id"
	case volume.Moving:
		st.Move = v1alpha1.Move{From: "n3", To: "n4"}
	case volume.BeingCloned:
		clone, _ := inState(volume.Cloning)
		others = append(others, clone)
	}
	return o, others
}

func TestEveryStateIsDerivedAndExplained(t *testing.T) {
	states := 0
	for s := volume.Following; s <= volume.BeingCloned; s <<= 1 {
		o, others := inState(s)
		a := volume.ActivityOf(o, others...)
		require.Equal(t, s, a.States)
		limits := 0
		for r := volume.ToMount; r <= volume.ToDiscard; r++ {
			if d := a.Admit(r); d.Verdict != volume.Admit {
				require.Equal(t, s, d.Cause)
				require.Contains(t, d.Why, "data", "the reason names the claim")
				require.NotEmpty(t, d.Fix)
				limits++
			}
		}
		require.Positive(t, limits, "state %b limits nothing", s)
		states++
	}
	require.Len(t, volume.Matrix(), states+1)
}

func TestTheLeastPermissiveStateDecides(t *testing.T) {
	o, _ := inState(volume.RevertWriting)
	require.Equal(t, volume.Queue, volume.ActivityOf(o).Admit(volume.ToSnapshot).Verdict)
	o.Status.Standby.Role = v1alpha1.SiteSuperseded
	require.Equal(t, volume.Refuse, volume.ActivityOf(o).Admit(volume.ToSnapshot).Verdict)
	require.NoError(t, volume.ActivityOf(o).Admit(volume.ToDiscard).Err(), "a stuck revert must not keep a superseded volume")
}

func TestOnlyItsPodsRestartWhileARevertWaits(t *testing.T) {
	o, _ := inState(volume.RevertWaiting)
	o.Status.OwnerUID, o.Status.Guests = "owner", []v1alpha1.Guest{{UID: "guest"}}
	for uid, want := range map[string]volume.Verdict{"owner": volume.Admit, "guest": volume.Admit, "new": volume.Queue} {
		require.Equal(t, want, volume.ActivityOf(o).AdmitPod(uid).Verdict, uid)
	}
	o.Status.Revert.Phase = v1alpha1.RevertSaving
	require.Equal(t, volume.Queue, volume.ActivityOf(o).AdmitPod("owner").Verdict)
}

func TestOperationsLookAlike(t *testing.T) {
	for s, want := range map[volume.State]string{
		volume.Following: "Follow Resolving 1/1 true", volume.Promoting: "Promote Fencing 1/2 false",
		volume.Demoting: "Demote Releasing 1/1 false", volume.Cloning: "Clone Resolving 1/3 true",
		volume.Importing: "Import Resolving 1/3 false", volume.Restoring: "Restore Downloading 2/2 false",
		volume.RevertWaiting: "Revert Waiting 1/4 true", volume.RevertSaving: "Revert Saving 2/4 true",
		volume.RevertVerifying: "Revert Verifying 3/4 true", volume.RevertWriting: "Revert Writing 4/4 false",
		volume.Moving: "Move Creating 1/3 false",
	} {
		o, _ := inState(s)
		volume.Store(o, o.Volume(), time.Now())
		op := o.Status.Operation
		require.Equal(t, want, fmt.Sprint(op.Kind, " ", op.Phase, " ", op.Progress, " ", op.Cancelable))
		require.NotEmpty(t, op.WaitingFor)
	}
	o, _ := inState(volume.Standby)
	require.Zero(t, volume.ActivityOf(o).Operation())
}

func TestAReportBelongsToItsTask(t *testing.T) {
	o, _ := inState(volume.RevertVerifying)
	v := o.Volume()
	verify, _ := volume.TaskOf(&v, "")
	require.Equal(t, volume.Task{Kind: volume.VerifyRevert, ID: "r", Snapshot: 7}, verify)
	require.True(t, volume.SetReport(&v, verify, volume.NewReport("n1", nil)))
	require.False(t, volume.SetReport(&v, verify, volume.NewReport("n2", io.EOF)), "a completed phase stays completed")
	v.Revert.Phase, v.Revert.Report = v1alpha1.RevertWriting, v1alpha1.RevertReport{}
	require.False(t, volume.SetReport(&v, verify, volume.NewReport("n1", nil)), "a late report must not complete the next phase")

	v = v1alpha1.Volume{Group: "first", Standby: v1alpha1.StandbyTask{Warm: true}}
	follow, _ := volume.TaskOf(&v, "")
	require.True(t, volume.SetReport(&v, follow, volume.NewReport("n1", io.EOF)))
	require.Equal(t, v1alpha1.StandbyReport{Error: "node n1: EOF"}, v.Standby.Report)
	v.Group = "second"
	require.False(t, volume.SetReport(&v, follow, volume.NewReport("n1", nil)))
}

func TestAnUpdateStaysObserved(t *testing.T) {
	o := &v1alpha1.VolumeObject{}
	o.Generation, o.Status.ObservedGeneration = 4, 4
	require.EqualValues(t, 5, volume.ForUpdate(o).Status.ObservedGeneration)
	o.Generation++ // a user has edited the spec
	require.False(t, volume.Observed(volume.ForUpdate(o)))
}
