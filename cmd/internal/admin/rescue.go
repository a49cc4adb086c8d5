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
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
)

// requestTimeout is how long the controller and the nodes may take to act on a request.
const requestTimeout = time.Minute

// tombstones returns the tombstones of the namespace's recoverable volumes, most recently deleted
// first, and the resource version of each.
func (c *Cluster) tombstones(ctx context.Context) (all []volume.Tombstone, versions map[types.UID]string, _ error) {
	var list corev1.ConfigMapList
	err := c.Objects.List(ctx, &list, client.InNamespace(v1alpha1.KeysNamespace), client.HasLabels{volume.LabelTombstone})
	slices.SortFunc(list.Items, func(a, b corev1.ConfigMap) int { return b.CreationTimestamp.Compare(a.CreationTimestamp.Time) })
	versions = map[types.UID]string{}
	for _, m := range list.Items {
		if t, err := volume.ParseTombstone(&m); err == nil && !t.Purge && (c.Namespace == "" || t.Volume.Namespace == c.Namespace) {
			all, versions[t.Volume.UID] = append(all, t), m.ResourceVersion
		}
	}
	return all, versions, err
}

// Deleted lists the deleted volumes that can be recovered.
func (c *Cluster) Deleted(ctx context.Context) error {
	all, _, err := c.tombstones(ctx)
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NAMESPACE\tVOLUME\tID\tUSED\tDELETED\tKEPT UNTIL\tCLAIM")
	for _, t := range all {
		o := t.Volume
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", o.Namespace, o.Name, o.ID(), cmp.Or(o.Status.Used, "-"),
			cmp.Or(o.DeletionTimestamp, &o.CreationTimestamp).UTC().Format(time.RFC3339),
			t.Until.UTC().Format(time.RFC3339), cmp.Or(o.Spec.Claim, "-"))
	}
	return table.Flush()
}

// checkVacant returns the Namespace object, or an error if a volume with this name cannot be
// created in the namespace.
func (c *Cluster) checkVacant(ctx context.Context, name string) (*corev1.Namespace, error) {
	var namespace corev1.Namespace
	if err := c.Objects.Get(ctx, client.ObjectKey{Name: c.Namespace}, &namespace); apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("%w; a volume can be recovered only into its original namespace: kubectl create namespace %s",
			err, c.Namespace)
	} else if err != nil {
		return nil, err
	} else if namespace.DeletionTimestamp != nil {
		return nil, fmt.Errorf("namespace %s is being deleted: wait until it is gone, run kubectl create namespace %[1]s, "+
			"and try again", c.Namespace)
	}
	o, err := c.Volume(ctx, name)
	if err == nil && volume.IsPlaceholder(o) { // a backup tool restored the object without its data
		o.Finalizers = nil
		if err = c.Objects.Update(ctx, o); err == nil {
			err = c.Objects.Delete(ctx, o, client.Preconditions{ResourceVersion: &o.ResourceVersion})
		}
	} else if err == nil {
		err = fmt.Errorf("the Volume %s/%s already exists and may be the one that you want. If it is a new volume, "+
			"save its data, scale its workload to 0, delete the Volume, and retry", c.Namespace, name)
	}
	return &namespace, client.IgnoreNotFound(err)
}

// Undelete recovers a deleted volume, identified by its name, its ID or the name of its claim.
func (c *Cluster) Undelete(ctx context.Context, which string) error {
	all, versions, err := c.tombstones(ctx)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(t volume.Tombstone) bool {
		return !slices.Contains([]string{t.Volume.Name, t.Volume.ID(), cmp.Or(t.Volume.Spec.Claim, t.Volume.Name)}, which)
	})
	if len(all) == 0 {
		return fmt.Errorf("no recoverable deleted volume %s/%s; kubectl remora undelete -A lists the recoverable volumes",
			c.Namespace, which)
	}
	if len(all) > 1 {
		return fmt.Errorf("%d deleted volumes had the name %s; specify one by its ID, which kubectl remora undelete -n %s lists",
			len(all), which, c.Namespace)
	}
	t, o := all[0], volume.Undeleted(all[0].Volume)
	namespace, err := c.checkVacant(ctx, o.Name)
	if err != nil {
		return err
	}
	// Extend the tombstone with a compare-and-swap, so that it cannot expire before the Volume is
	// created.
	if soon := time.Now().Add(time.Hour); t.Until.Before(soon) {
		t.Until = soon
	}
	if err := c.Objects.Update(ctx, t.ConfigMap(versions[t.Volume.UID])); err != nil {
		return err
	}
	o.Status.NamespaceUID = string(namespace.UID)
	if err := c.Objects.Create(ctx, o); err != nil {
		return err
	}
	if o.Spec.Claim != "" {
		c.PrintLine("%s/%s is recovered; if its claim was deleted too, run: kubectl remora claim -n %[1]s %[2]s", o.Namespace, o.Name)
		return nil
	}
	c.PrintLine("%s/%s is recovered, with reclaim set to Retain; you can start its workload", o.Namespace, o.Name)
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
		lines = append(lines, "The download would resume: "+inBucket+".")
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
