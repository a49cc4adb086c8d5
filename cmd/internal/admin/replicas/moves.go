// Package replicas implements the `kubectl remora` commands that move and compare replicas, and prepare nodes for their removal.
package replicas

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/placement"
)

const (
	// startTimeout is how long a move may take to start, unless the user waits longer.
	startTimeout = 30 * time.Second
	maxPlanned   = 200
)

// Move asks the controller to move a replica, and waits up to wait for the move to finish.
func Move(ctx context.Context, c *admin.Cluster, name string, m v1alpha1.Move, wait time.Duration) error {
	o, err := c.VolumeOrClaim(ctx, name)
	if err != nil {
		return err
	}
	s, err := c.State(ctx)
	if err != nil {
		return err
	}
	if err := s.CheckMove(o, m); err != nil {
		return fmt.Errorf("cannot move the replica of %s: %w", name, err)
	}
	return move(ctx, c, o, m, wait)
}

func move(ctx context.Context, c *admin.Cluster, o *v1alpha1.VolumeObject, m v1alpha1.Move, wait time.Duration) error {
	key, began, before := client.ObjectKeyFromObject(o), time.Now(), slices.Clone(o.Status.Members)
	if err := c.Annotate(ctx, o, v1alpha1.AnnotationMove, rules.FormatMove(m)); err != nil {
		return err
	}
	until := func(limit time.Duration, done func() bool) (bool, error) {
		return admin.Await(ctx, limit, func() (bool, error) {
			o = &v1alpha1.VolumeObject{}
			err := c.Objects.Get(ctx, key, o)
			return err == nil && done(), err
		})
	}
	moving := func(member v1alpha1.Member) bool {
		return member.Node == m.From && slices.ContainsFunc(before, sameReplica(member))
	}
	stays := func() bool {
		return !slices.Contains(o.Status.Nodes, m.To) ||
			slices.ContainsFunc(o.Status.Members, func(old v1alpha1.Member) bool { return moving(old) && old.Role != v1alpha1.RoleLeaving })
	}
	to := strings.TrimSuffix(m.To+":"+m.Disk, ":")
	switch taken, err := until(max(wait, startTimeout), func() bool { return o.Annotations[v1alpha1.AnnotationMove] == "" }); {
	case err != nil:
		return err
	case !taken:
		return fmt.Errorf("the move of %s has not started, because node %s is rebuilding other replicas or no controller of this "+
			"version runs; it stays requested. To cancel it: kubectl -n %s annotate volumes.remora.dev %s %s-",
			key, m.To, key.Namespace, key.Name, v1alpha1.AnnotationMove)
	case stays():
		return whyNotMoved(ctx, c, o, began)
	}
	if c.PrintLine("%s: moving the replica from %s to %s", key, m.From, to); wait == 0 {
		return nil
	}
	switch ended, err := until(wait-time.Since(began), func() bool { return stays() || !slices.ContainsFunc(o.Status.Members, moving) }); {
	case err != nil:
		return err
	case !ended:
		return fmt.Errorf("the move of %s has not finished after %v, and continues; see kubectl remora status -n %s", key, wait, key.Namespace)
	case stays():
		return whyNotMoved(ctx, c, o, began)
	}
	c.PrintLine("%s: the replica is on %s", key, to)
	return nil
}

func sameReplica(m v1alpha1.Member) func(v1alpha1.Member) bool {
	return func(other v1alpha1.Member) bool { return other.Replica == m.Replica }
}

// whyNotMoved returns the controller's explanation, which follows its update of the Volume.
func whyNotMoved(ctx context.Context, c *admin.Cluster, o *v1alpha1.VolumeObject, since time.Time) error {
	why := fmt.Sprintf("see kubectl -n %s describe volumes.remora.dev %s", o.Namespace, o.Name)
	_, err := admin.Await(ctx, 5*time.Second, func() (found bool, _ error) {
		var events corev1.EventList
		err := c.Objects.List(ctx, &events, client.InNamespace(o.Namespace), client.MatchingFields{"involvedObject.name": o.Name})
		for _, e := range events.Items {
			if (e.Reason == rules.ReasonMoveRefused || e.Reason == rules.ReasonMoveAborted) &&
				!e.LastTimestamp.Time.Before(since.Truncate(time.Second)) {
				why, since, found = e.Message, e.LastTimestamp.Time, true
			}
		}
		return found, err
	})
	return cmp.Or(err, fmt.Errorf("the replica of %s was not moved: %s", o.Name, why))
}

// policyOf returns the policy with which the controller runs.
func policyOf(s *rules.State) placement.Policy {
	policy := rules.Defaults().Rebalance
	if i := slices.IndexFunc(s.OwnPods, diagnosis.ReadyController); i >= 0 {
		args := s.OwnPods[i].Spec.Containers[0].Args
		for n, arg := range args {
			if value, is := strings.CutPrefix(arg, "--rebalance="); is {
				policy = placement.Policy(value)
			} else if n > 0 && args[n-1] == "--rebalance" {
				policy = placement.Policy(arg)
			}
		}
	}
	return policy
}

// choosePolicy returns the policy that the user has asked for, or else one that moves replicas.
func choosePolicy(s *rules.State, asked placement.Policy) placement.Policy {
	if own := policyOf(s); own.Moves() {
		return cmp.Or(asked, own)
	}
	return cmp.Or(asked, placement.Pressure)
}

// PrintPlan prints the moves of a policy, and their effect on the disks. An empty policy means the
// controller's.
func PrintPlan(ctx context.Context, c *admin.Cluster, policy placement.Policy) error {
	s, err := c.State(ctx)
	if err != nil {
		return err
	}
	policy, before := choosePolicy(s, policy), s.DiskUsages()
	c.PrintLine("policy: %s (the controller's is %s)", policy, policyOf(s))
	changing := 0
	for _, o := range s.Volumes {
		if len(o.Status.Nodes) > 1 && o.Status.Phase == v1alpha1.VolumeReady && !s.Settled(o) {
			changing++
		}
	}
	moves, table := rules.Plan(s, policy, maxPlanned), tabwriter.NewWriter(c.Out, 0, 0, 3, ' ', 0)
	if len(moves) == 0 {
		fmt.Fprintln(table, "no move is needed, or possible now; kubectl remora doctor lists the replicas that cannot move")
	} else {
		fmt.Fprintln(table, "\nVOLUME\tFROM\tTO\tDATA\tTHE REPLICA")
	}
	for _, m := range moves {
		names := make([]string, len(m.Volumes))
		for i, o := range m.Volumes {
			names[i] = o.Namespace + "/" + o.Name
		}
		plain.Fprintf(table, "%s\t%s\t%s\t%dMi\t%s\n", strings.Join(names, ","), m.From, strings.TrimSuffix(m.To+":"+m.Disk, ":"),
			m.Bytes>>20, m.Why)
	}
	if len(moves) == maxPlanned {
		fmt.Fprintln(table, "more moves may follow")
	}
	if changing > 0 {
		plain.Fprintf(table, "volumes that are moving or not in sync, and are left out: %d\n", changing)
	}
	fmt.Fprintln(table, "\nNODE\tDISK\tUSED\tAFTERWARDS")
	for i, after := range s.DiskUsages() {
		plain.Fprintf(table, "%s\t%s\t%.0f%%\t%.0f%%\n", after.Node, after.Report.Path, before[i].Percent(0), after.Percent(0))
	}
	return table.Flush()
}

// Rebalance requests the moves of a policy one at a time, until none is left. An empty policy means the
// controller's.
func Rebalance(ctx context.Context, c *admin.Cluster, policy placement.Policy, wait time.Duration) error {
	for made := 0; ; {
		s, err := c.State(ctx)
		if err != nil {
			return err
		}
		moves := rules.Plan(s, choosePolicy(s, policy), 1)
		if len(moves) == 0 {
			c.PrintLine("replicas moved: %d; no other move is needed, or possible now", made)
			return nil
		}
		for _, o := range moves[0].Volumes {
			if err := move(ctx, c, o, moves[0].Move, wait); err != nil {
				return err
			}
			made++
		}
		select { // the nodes report the result
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(health.Expiry):
		}
	}
}
