package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/internal/cluster/undelete"
	"github.com/remora-storage/remora/volume"
)

// requestTimeout is how long the controller and the nodes may take to act on a request.
const requestTimeout = time.Minute

// deleted is a recoverable volume. Only an administrator sees its tombstone.
type deleted struct {
	v1alpha1.DeletedVolume
	namespace string
	tombstone *undelete.Deleted
}

// recoverable returns the namespace's recoverable volumes, the most recently deleted first.
func (c *Cluster) recoverable(ctx context.Context) (all []deleted, _ error) {
	var list corev1.ConfigMapList
	err := c.Objects.List(ctx, &list, client.InNamespace(v1alpha1.KeysNamespace), client.HasLabels{volume.LabelTombstone})
	if apierrors.IsForbidden(err) {
		report, err := c.currentReport(ctx)
		if err != nil {
			return nil, err
		}
		for _, v := range report.Status.Deleted {
			all = append(all, deleted{v, c.Namespace, nil})
		}
		return all, nil
	}
	for _, d := range undelete.Recoverable(diagnosis.Pointers(list.Items), volume.ParseTombstone) {
		if c.Namespace == "" || d.Volume.Namespace == c.Namespace {
			all = append(all, deleted{d.Summary(), d.Volume.Namespace, &d})
		}
	}
	return all, err
}

// Deleted lists the deleted volumes that can be recovered.
func (c *Cluster) Deleted(ctx context.Context) error {
	all, err := c.recoverable(ctx)
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NAMESPACE\tVOLUME\tID\tUSED\tDELETED\tKEPT UNTIL\tCLAIM")
	for _, v := range all {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", v.namespace, v.Name, v.ID, cmp.Or(v.Used, "-"),
			v.Time.UTC().Format(time.RFC3339), v.Until.UTC().Format(time.RFC3339), cmp.Or(v.Claim, "-"))
	}
	return table.Flush()
}

// liveNamespace returns the Namespace object, or an error if no volume can be created in it.
func (c *Cluster) liveNamespace(ctx context.Context) (*corev1.Namespace, error) {
	var namespace corev1.Namespace
	err := c.Objects.Get(ctx, client.ObjectKey{Name: c.Namespace}, &namespace)
	if apierrors.IsNotFound(err) {
		err = fmt.Errorf("%w; a volume can be recovered only into its original namespace: kubectl create namespace %s",
			err, c.Namespace)
	} else if err == nil && namespace.DeletionTimestamp != nil {
		err = fmt.Errorf("namespace %s is being deleted: wait until it is gone, run kubectl create namespace %[1]s, "+
			"and try again", c.Namespace)
	}
	return &namespace, err
}

// Undelete recovers a deleted volume, identified by its name, its ID or the name of its claim.
func (c *Cluster) Undelete(ctx context.Context, which string) error {
	all, err := c.recoverable(ctx)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(v deleted) bool { return !slices.Contains([]string{v.Name, v.ID, cmp.Or(v.Claim, v.Name)}, which) })
	if len(all) == 0 {
		return fmt.Errorf("no recoverable deleted volume %s/%s; kubectl remora undelete -n %[1]s lists the recoverable volumes",
			c.Namespace, which)
	}
	if len(all) > 1 {
		return fmt.Errorf("%d deleted volumes had the name %s; specify one by its ID, which kubectl remora undelete -n %s lists",
			len(all), which, c.Namespace)
	}
	v := all[0]
	if err := c.recoverVolume(ctx, v); err != nil {
		return err
	} else if v.Claim != "" {
		c.PrintLine("%s/%s is recovered; if its claim was deleted too, run: kubectl remora claim -n %[1]s %[2]s", v.namespace, v.Name)
		return nil
	}
	c.PrintLine("%s/%s is recovered, with reclaim set to Retain; you can start its workload", v.namespace, v.Name)
	return nil
}

// recoverVolume recreates a Volume, or has the controller do that.
func (c *Cluster) recoverVolume(ctx context.Context, v deleted) error {
	if v.tombstone != nil {
		namespace, err := c.liveNamespace(ctx)
		if err != nil {
			return err
		}
		return v.tombstone.Recover(ctx, c.Objects, namespace)
	}
	report := &v1alpha1.StorageReport{Namespace: c.Namespace, Name: v1alpha1.ReportName}
	request := v.ID + "/" + strconv.FormatInt(time.Now().UnixNano(), 36)
	if err := c.Annotate(ctx, report, v1alpha1.AnnotationUndelete, request); err != nil {
		return err
	}
	_, err := Await(ctx, requestTimeout, func() (bool, error) {
		now, err := c.storedReport(ctx)
		return now.Status.Undelete.Request == request, err
	})
	// Always withdraw the request, so that the controller cannot act on it unexpectedly later.
	switch err = errors.Join(err, c.Annotate(context.WithoutCancel(ctx), report, v1alpha1.AnnotationUndelete, nil)); {
	case err != nil:
		return err
	case report.Status.Undelete.Request != request:
		return errNoDecision
	case report.Status.Undelete.Refusal != "":
		return errors.New(report.Status.Undelete.Refusal)
	}
	return nil
}

// AcceptLoss recovers a volume that has lost quorum from one surviving replica. Unless confirmed is
// set, it only returns an error that explains the consequences.
func (c *Cluster) AcceptLoss(ctx context.Context, name string, confirmed bool) error {
	o, err := c.VolumeOrClaim(ctx, name)
	if err != nil {
		return err
	}
	name = o.Name
	s, err := c.State(ctx)
	if err != nil {
		return err
	}
	survivor, err := s.Survivor(o)
	if err != nil {
		return fmt.Errorf("%s: %w; nothing was changed", name, err)
	}
	if !confirmed {
		return errors.New(lossWarning(s, o, survivor))
	}
	down := downNodes(s, o)
	before := o.Status.AcceptedLosses
	if err := c.Annotate(ctx, o, v1alpha1.AnnotationAcceptLoss, strconv.FormatUint(o.Status.Generation, 10)); err != nil {
		return err
	}
	_, err = Await(ctx, requestTimeout, func() (bool, error) {
		now, err := c.Volume(ctx, name)
		return now.Annotations[v1alpha1.AnnotationAcceptLoss] == "", err
	})
	// Always withdraw the request, so that the controller cannot act on it unexpectedly later.
	if err = errors.Join(err, c.Annotate(context.WithoutCancel(ctx), o, v1alpha1.AnnotationAcceptLoss, nil)); err != nil {
		return err
	}
	if o.Status.AcceptedLosses == before {
		return fmt.Errorf("the controller did not accept the loss, and nothing was changed; see kubectl remora doctor, and "+
			"kubectl -n %s describe volumes.remora.dev %s", o.Namespace, name)
	}
	c.PrintLine("%s continues with its replica on %s; the other replicas are rebuilt when nodes are available",
		name, o.Status.Members[0].Node)
	if len(down) > 0 {
		c.PrintLine("If these nodes will not return, delete them so that their pods are recreated: kubectl delete node %s",
			strings.Join(down, " "))
	}
	return nil
}

// lossWarning explains which data accepting a loss discards, and how each replica could be
// recovered instead.
func lossWarning(s *rules.State, o *v1alpha1.VolumeObject, survivor v1alpha1.Member) string {
	lines := []string{fmt.Sprintf("%s would continue with its replica on %s, and permanently lose the writes that only "+
		"the other replicas have, even if those come back:", o.Name, survivor.Node)}
	for _, m := range o.Status.Members {
		switch d := s.Diagnose(o, m); {
		case m.Replica == survivor.Replica:
		case d.Cause == rules.CauseNone:
			lines = append(lines, "  the replica on "+m.Node+" is running, and would be discarded")
		case d.Fix == "":
			lines = append(lines, "  "+d.String())
		default:
			lines = append(lines, "  "+d.String()+". To recover it: "+d.Fix)
		}
	}
	if d, _ := s.Download(o); d != nil {
		lines = append(lines, "The download would resume: "+diagnosis.InBucket+".")
	}
	return strings.Join(append(lines, "Only if these replicas cannot be recovered, and no pod still uses them, repeat the "+
		"command with --accept-data-loss; nothing was changed"), "\n")
}

// downNodes returns the nodes of a volume that still exist and are not ready.
func downNodes(s *rules.State, o *v1alpha1.VolumeObject) (nodes []string) {
	for _, d := range s.Diagnoses(o) {
		if d.Cause == rules.CauseNodeDown {
			nodes = append(nodes, d.Node)
		}
	}
	return nodes
}
