package replicas

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/needs"
)

// Verify compares a volume's replicas while it is in use, and returns an error if they differ.
func Verify(ctx context.Context, c *admin.Cluster, name string, scrub bool, limit time.Duration) error {
	o, err := c.VolumeOrClaim(ctx, name)
	if err != nil {
		return err
	}
	if o.Status.Phase == v1alpha1.VolumePending {
		return fmt.Errorf("%s has no data yet; if a pod is waiting for it, see kubectl remora doctor", name)
	}
	if len(o.Status.Members) < 2 {
		return fmt.Errorf("%s has one replica, so there is nothing to compare; to add replicas: %s", name, diagnosis.GrowCommand(o))
	}
	s, err := c.State(ctx)
	if err != nil && !apierrors.IsForbidden(err) {
		return err
	} else if err != nil {
		s = nil
	}
	if err := awaitInSync(ctx, c, s, o); err != nil {
		return err
	}
	if err := awaitDownload(ctx, c, s, o, limit); err != nil {
		return err
	}
	request := strconv.FormatInt(time.Now().UnixNano(), 36)
	if scrub {
		request = "scrub-" + request
	}
	if err := c.Annotate(ctx, o, v1alpha1.AnnotationVerify, request); err != nil {
		return err
	}
	var verdict v1alpha1.Verification
	_, err = admin.Await(ctx, limit, func() (bool, error) {
		err := refresh(ctx, c, s, o)
		if verdict = o.Status.Verification; s != nil {
			verdict, _ = s.Verification(o, request)
		}
		return verdict.Request == request, err
	})
	switch err = errors.Join(err, c.Annotate(context.WithoutCancel(ctx), o, v1alpha1.AnnotationVerify, nil)); {
	case err != nil:
		return err
	case verdict.Request != request:
		return fmt.Errorf("%s: no result within %v; increase --timeout", name, limit)
	case !verdict.Same || len(verdict.Problems) > 0:
		problems := plain.Line(strings.Join(verdict.Problems, "; "))
		for _, m := range o.Status.Members {
			problems = strings.ReplaceAll(problems, "replica "+m.Replica, "the replica on "+m.Node)
		}
		return fmt.Errorf("%s: the replicas differ or could not all be compared: %s", name, problems)
	}
	c.PrintLine("%s: all replicas are the same at log position %d", name, verdict.Index)
	if scrub {
		c.PrintLine("all content was read; blocks repaired: %d", verdict.Healed)
	}
	return nil
}

// refresh updates the nodes' reports. For a tenant, s is nil, and refresh updates the Volume instead, in which
// the controller summarizes them.
func refresh(ctx context.Context, c *admin.Cluster, s *rules.State, o *v1alpha1.VolumeObject) error {
	if s != nil {
		return c.FetchReports(ctx, s)
	}
	now, err := c.Volume(ctx, o.Name)
	if err == nil {
		*o = *now
	}
	return err
}

// awaitInSync waits until all voters are in sync. It waits only as long as a replica's handover
// from a terminated pod to the keeper takes.
func awaitInSync(ctx context.Context, c *admin.Cluster, s *rules.State, o *v1alpha1.VolumeObject) error {
	const handoverTimeout = 20 * time.Second
	var behind []string
	ok, err := admin.Await(ctx, handoverTimeout, func() (bool, error) {
		err := refresh(ctx, c, s, o)
		behind = nil
		for _, r := range admin.StatusOf(o, s).Replicas {
			if r.Role == v1alpha1.RoleVoter && r.State != status.InSync {
				behind = append(behind, "the replica on "+r.Node+" is "+r.State)
			}
		}
		return len(behind) == 0, err
	})
	if ok || err != nil {
		return err
	}
	return fmt.Errorf("%s was not compared: %s. Retry when kubectl remora status -n %s shows all replicas in sync",
		o.Name, strings.Join(behind, ", "), o.Namespace)
}

// awaitDownload waits until the replicas have the content of a lazy restore, without which they have
// no digest.
func awaitDownload(ctx context.Context, c *admin.Cluster, s *rules.State, o *v1alpha1.VolumeObject, limit time.Duration) error {
	if s == nil && needs.ReadsSource(o) {
		return fmt.Errorf("%s was not compared, because it is still downloading its source snapshot; retry when kubectl remora "+
			"doctor no longer lists the download", o.Name)
	} else if s == nil {
		return nil
	}
	d, _ := s.Download(o)
	if d == nil {
		return nil
	}
	c.PrintLine("%s: waiting, because it is still %v", o.Name, d)
	ok, err := admin.Await(ctx, limit, func() (bool, error) {
		err := c.FetchReports(ctx, s)
		d, _ = s.Download(o)
		return d == nil, err
	})
	if ok || err != nil {
		return err
	}
	return fmt.Errorf("%s was not compared, because it is still %v; increase --timeout, or retry when the download has ended",
		o.Name, d)
}
