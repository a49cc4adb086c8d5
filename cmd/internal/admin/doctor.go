package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/internal/cluster/waiting"
	"github.com/remora-storage/remora/volume/health"
)

// Examine returns the problems that put replicas or snapshots at risk, and the pods and deletions that
// wait for Remora, each with a fix. Without a controller, as in privileged mode or after an uninstall,
// it returns only the latter.
func (c *Cluster) Examine(ctx context.Context) []doctor.Finding {
	system, err := c.system(ctx)
	installed := !errors.Is(err, errNoController)
	if installed && err != nil {
		return unreadable("copies", err)
	}
	from := &pager{Reader: c.Objects, system: cmp.Or(system, "remora-system")}
	s, err := c.readState(ctx, from)
	if err != nil {
		return unreadable("copies", err)
	}
	if !installed {
		return examineWaiting(ctx, from, s)
	}
	// examineWaiting links the claims that examineMachines needs.
	findings := slices.Concat(c.examineData(ctx, s), examineCoverage(ctx, from, s), examineWaiting(ctx, from, s),
		examineMachines(ctx, c.Objects, s), c.examineMigrations(ctx))
	diagnosis.Attribute(s, findings)
	served, err := c.pods.Discovery().ServerGroups()
	if err != nil {
		return append(findings, unreadable("group snapshots", err)...)
	}
	return append(findings, examineGroupAPI(served)...)
}

func unreadable(about string, err error) []doctor.Finding {
	fix := "check the API server (kubectl get --raw /readyz), and run the check again"
	if apierrors.IsForbidden(err) {
		fix = "use an administrator's kubeconfig"
	}
	return []doctor.Finding{{Level: doctor.Warns, About: about, Text: "cannot be checked: " + err.Error(), Fix: fix, Unchecked: true}}
}

func examineWaiting(ctx context.Context, from *pager, s *rules.State) []doctor.Finding {
	const about = "pods and deletions"
	objects, err := diagnosis.ReadWaiting(ctx, from, s, from.system, from.unready)
	if err != nil {
		return unreadable(about, err)
	}
	if findings := waiting.Diagnose(objects); len(findings) > 0 {
		return findings
	}
	text := fmt.Sprintf("none has waited for Remora for %v or more", waiting.Grace)
	return []doctor.Finding{{Level: doctor.Fine, About: about, Text: text}}
}

// examineData returns the findings about replicas, buckets and keys.
func (c *Cluster) examineData(ctx context.Context, s *rules.State) []doctor.Finding {
	var events corev1.EventList
	if err := c.Objects.List(ctx, &events, client.MatchingFields{"reason": health.ReasonUnreachable}); err != nil {
		return unreadable("copies", err)
	}
	copies := diagnosis.Cluster(s, events.Items, func(pod *corev1.Pod, set string) string {
		found, err := c.pods.AppsV1().StatefulSets(pod.Namespace).Get(ctx, set, metav1.GetOptions{})
		if err != nil || !rollsOut(found, pod) {
			return ""
		}
		return found.Status.UpdateRevision
	})
	return slices.Concat(copies, c.strandedFindings(ctx, s), examineClients(ctx, s, c.ownerError),
		examineBuckets(c.bucketProblems(ctx)), examineBucketMoves(s),
		c.examineProtection(ctx), examineLocalBucket(s), c.examineKeyService(ctx, s), diagnosis.Throttling(s))
}

// rollsOut reports whether a StatefulSet replaces a pod by itself when its template changes.
func rollsOut(set *appsv1.StatefulSet, pod *corev1.Pod) bool {
	strategy := set.Spec.UpdateStrategy
	if r := strategy.RollingUpdate; r != nil && r.Partition != nil {
		ordinal, err := strconv.Atoi(pod.Labels[appsv1.PodIndexLabel])
		return err != nil || ordinal >= int(*r.Partition)
	}
	return strategy.Type != appsv1.OnDeleteStatefulSetStrategyType
}
