package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/undelete"
	"github.com/remora-storage/remora/volume"
)

// adoptTimeout is how long the nodes may take to exchange the shares of a key, and to recreate a Volume.
const adoptTimeout = 2 * time.Minute

// stranded returns the volumes of the namespace that only the nodes know. In a new installation, it first
// waits for the nodes to report.
func (c *Cluster) stranded(ctx context.Context) (all []rules.StrandedVolume, _ error) {
	system, err := c.system(ctx)
	if err != nil {
		return nil, err
	}
	_, err = Await(ctx, requestTimeout, func() (bool, error) {
		s, err := reader.Read(ctx, &pager{Reader: c.Objects, system: system}, system)
		if err != nil {
			return false, err
		}
		all = s.Stranded()
		return !s.AwaitsContacts(), nil
	})
	return slices.DeleteFunc(all, func(v rules.StrandedVolume) bool { return c.Namespace != "" && v.Namespace != c.Namespace }), err
}

// namespaceOf returns the Namespace of a stranded volume. Its UID is empty if it does not exist.
func (c *Cluster) namespaceOf(ctx context.Context, v rules.StrandedVolume) (*corev1.Namespace, error) {
	namespace := &corev1.Namespace{Name: v.Namespace}
	return namespace, client.IgnoreNotFound(c.Objects.Get(ctx, client.ObjectKeyFromObject(namespace), namespace))
}

// ListStranded lists the volumes that Adopt can recover.
func (c *Cluster) ListStranded(ctx context.Context) error {
	all, err := c.stranded(ctx)
	if err != nil {
		return err
	} else if len(all) == 0 {
		c.PrintLine("no node has a volume to recover in %s", cmp.Or(c.Namespace, "any namespace"))
		return nil
	}
	table := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NAMESPACE\tVOLUME\tID\tCLAIM\tSIZE\tNODES\tSTATE")
	for _, v := range all {
		namespace, err := c.namespaceOf(ctx, v)
		if err != nil {
			return err
		}
		state := "Stranded"
		if v.Deleted {
			state = "Deleted"
		} else if !v.Blocks(namespace) {
			state = "Abandoned"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", v.Namespace, v.Name, v.ID, cmp.Or(v.Claim, "-"),
			v1alpha1.FormatSize(v.Size), strings.Join(v.Nodes, ","), state)
	}
	return table.Flush()
}

// selectStranded returns the volume with the given name, claim or ID. If which is empty, it returns all that
// were neither deleted nor abandoned.
func (c *Cluster) selectStranded(ctx context.Context, which string) ([]rules.StrandedVolume, error) {
	all, err := c.stranded(ctx)
	if err != nil {
		return nil, err
	}
	var wanted, others []rules.StrandedVolume
	for _, v := range all {
		if which != "" && !slices.Contains([]string{v.Name, v.Claim, v.ID}, which) {
			continue
		} else if namespace, err := c.namespaceOf(ctx, v); err != nil {
			return nil, err
		} else if v.Blocks(namespace) {
			wanted = append(wanted, v)
		} else {
			others = append(others, v)
		}
	}
	if which != "" && len(wanted) == 0 {
		wanted = others
	}
	taken := map[string]bool{}
	for _, v := range wanted {
		name := cmp.Or(which, v.Namespace+"/"+v.Name)
		if taken[name] {
			return nil, fmt.Errorf("several volumes had the name %s; fix: specify one by its ID, which kubectl remora adopt -A lists; "+
				"nothing was changed", name)
		}
		taken[name] = true
	}
	if which != "" && len(wanted) == 0 {
		return nil, fmt.Errorf("no node has a lost volume %q in %s; kubectl remora adopt -A lists them. The nodes must have their "+
			"original names and disks. For a deleted volume, use kubectl remora undelete", which, cmp.Or(c.Namespace, "any namespace"))
	}
	return wanted, nil
}

// Adopt makes the nodes recreate lost Volume objects and their keys from their disks; see selectStranded.
// With abandon, it instead lets new volumes take their names.
func (c *Cluster) Adopt(ctx context.Context, which string, abandon bool) (err error) {
	wanted, err := c.selectStranded(ctx, which)
	if err != nil {
		return err
	} else if len(wanted) == 0 {
		c.PrintLine("no node has a volume to recover in %s", cmp.Or(c.Namespace, "any namespace"))
		return nil
	}
	requested := map[string]*corev1.Namespace{}
	defer func() { // so that the nodes cannot act on a request unexpectedly later
		for _, namespace := range requested {
			err = errors.Join(err, c.Annotate(context.WithoutCancel(ctx), namespace, v1alpha1.AnnotationAdopt, nil))
		}
	}()
	pending := map[string]rules.StrandedVolume{}
	var refusals []error
	for _, v := range wanted {
		if namespace, err := c.request(ctx, v, abandon); err != nil {
			refusals = append(refusals, err)
		} else if abandon {
			c.PrintLine("%s/%s is abandoned: a new volume may take its name, and its data stays on the disks", v.Namespace, v.Name)
		} else {
			requested[v.Namespace], pending[v.ID] = namespace, v
		}
	}
	return errors.Join(append(refusals, c.awaitAdopted(ctx, pending))...)
}

// request records in a volume's namespace whether the volume is adopted or abandoned.
func (c *Cluster) request(ctx context.Context, v rules.StrandedVolume, abandon bool) (*corev1.Namespace, error) {
	namespace, err := c.namespaceOf(ctx, v)
	if err == nil && namespace.UID == "" {
		namespace.Labels = map[string]string{v1alpha1.Group + "/injection": "enabled"}
		if err = c.Objects.Create(ctx, namespace); err == nil {
			c.PrintLine("created namespace %s", v.Namespace)
		}
	}
	if err == nil && !abandon {
		in := *c
		in.Namespace = v.Namespace
		if _, err = in.liveNamespace(ctx); err == nil {
			err = undelete.Vacate(ctx, c.Objects, v.Namespace, v.Name)
		}
	}
	for key, add := range map[string]bool{v1alpha1.AnnotationAdopt: !abandon, v1alpha1.AnnotationAbandon: abandon} {
		if err != nil || add == volume.Lists(namespace, key, v.ID) {
			continue
		}
		ids := slices.DeleteFunc(strings.Split(namespace.Annotations[key], ","), func(id string) bool { return id == "" || id == v.ID })
		if add {
			ids = append(ids, v.ID)
		}
		err = c.Annotate(ctx, namespace, key, strings.Join(ids, ","))
	}
	return namespace, err
}

// awaitAdopted waits for the Volumes of pending, which is by ID.
func (c *Cluster) awaitAdopted(ctx context.Context, pending map[string]rules.StrandedVolume) error {
	if len(pending) == 0 {
		return nil
	}
	c.PrintLine("waiting for the nodes, for up to %v", adoptTimeout)
	done, err := Await(ctx, adoptTimeout, func() (bool, error) {
		var all v1alpha1.VolumeObjectList
		err := c.Objects.List(ctx, &all, client.InNamespace(c.Namespace))
		for _, o := range all.Items {
			if _, ours := pending[o.ID()]; ours && !volume.Proposed(&o) {
				delete(pending, o.ID())
				c.PrintLine("%s/%s is recovered; %s", o.Namespace, o.Name, c.nextStep(ctx, &o))
			}
		}
		return len(pending) == 0, err
	})
	if done || err != nil {
		return err
	}
	now, err := c.stranded(ctx)
	errs := []error{err}
	for _, id := range slices.Sorted(maps.Keys(pending)) {
		v := pending[id]
		if i := slices.IndexFunc(now, func(s rules.StrandedVolume) bool { return s.ID == id }); i >= 0 {
			v = now[i]
		}
		errs = append(errs, fmt.Errorf("%s/%s was not recovered: %s", v.Namespace, v.Name,
			cmp.Or(v.Problem, "see the logs of the node plugin on "+strings.Join(v.Nodes, ", "))))
	}
	return errors.Join(errs...)
}

// nextStep explains how a workload gets an adopted Volume.
func (c *Cluster) nextStep(ctx context.Context, o *v1alpha1.VolumeObject) string {
	if o.Spec.Claim == "" {
		return "you can start its workload"
	}
	var claim corev1.PersistentVolumeClaim
	switch err := c.Objects.Get(ctx, client.ObjectKey{Namespace: o.Namespace, Name: o.Spec.Claim}, &claim); {
	case o.Annotations[volume.AnnotationAwaitsClaim] != "" && (apierrors.IsNotFound(err) || claim.Spec.VolumeName == ""):
		return "the claim " + o.Spec.Claim + " gets it once its pod starts"
	case err == nil && volume.LastClaimUID(o) == string(claim.UID):
		return "it belongs to the claim " + o.Spec.Claim
	}
	return fmt.Sprintf("to use it, run: kubectl remora claim -n %s %s NEW-CLAIM", o.Namespace, o.Name)
}

// strandedFindings reports the volumes that wait for Adopt.
func (c *Cluster) strandedFindings(ctx context.Context, s *rules.State) (findings []doctor.Finding) {
	for _, v := range s.Stranded() {
		if namespace, err := c.namespaceOf(ctx, v); err == nil && v.Blocks(namespace) {
			findings = append(findings, doctor.Finding{Level: doctor.Warns, About: "volume " + v.Namespace + "/" + v.Name,
				Text: "its object was lost, but its data is on " + strings.Join(v.Nodes, ", "),
				Fix:  fmt.Sprintf("kubectl remora adopt -n %s %s; or add --abandon, to let an empty volume take its name", v.Namespace, v.ID)})
		}
	}
	return findings
}
