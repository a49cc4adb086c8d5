package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume/health"
)

// bucketProblems returns the result of the controller's bucket check for each class, from the
// ConfigMap health.BucketChecks. It returns nil if the user may not read the ConfigMap.
func (c *Cluster) bucketProblems(ctx context.Context) map[string]string {
	var m corev1.ConfigMap
	_ = c.Objects.Get(ctx, client.ObjectKey{Namespace: v1alpha1.KeysNamespace, Name: health.BucketChecks}, &m)
	return m.Data
}

func examineBuckets(problems map[string]string) (all []doctor.Finding) {
	for _, class := range slices.Sorted(maps.Keys(problems)) {
		f := doctor.Finding{Level: doctor.Fine, About: "class " + class, Text: "its bucket is usable"}
		if why := problems[class]; why != "" {
			f.Level, f.Text = doctor.Stops, "its bucket is unusable: "+why
			f.Fix = "fix the error; the bucket is checked every minute. To see its URL and Secret: kubectl get volumeclass " +
				class + " -o yaml"
		}
		all = append(all, f)
	}
	return all
}

// examineLocalBucket reminds the administrator of what the local bucket does not protect against.
func examineLocalBucket(s *rules.State) []doctor.Finding {
	var classes []string
	for _, name := range slices.Sorted(maps.Keys(s.Classes)) {
		if s.Classes[name].Bucket.Local {
			classes = append(classes, name)
		}
	}
	if len(classes) == 0 {
		return nil
	}
	f := doctor.Finding{Level: doctor.Warns, About: "local bucket",
		Text: "it is not an off-site backup: the snapshots of the classes " + strings.Join(classes, ", ") + " are stored at this site",
		Fix:  "for data that must survive the loss of the cluster, use a class with spec.bucket.url, or Velero (docs/backup/bucket.md#the-local-bucket)"}
	return []doctor.Finding{f}
}

// restoreProblem returns the most recent restore error of a volume that is still pending, or "" if
// there is none.
func (c *Cluster) restoreProblem(ctx context.Context, o *v1alpha1.VolumeObject) (problem string) {
	var events corev1.EventList
	about := o.Status.OwnerUID
	if o.KeeperOwned() { // a keeper restores the volume, and records its events on the Volume
		about = string(o.UID)
	}
	if o.Status.Phase != v1alpha1.VolumePending || c.Objects.List(ctx, &events, client.InNamespace(o.Namespace),
		client.MatchingFields{"reason": health.ReasonRestoreFailed, "involvedObject.uid": about}) != nil {
		return ""
	}
	slices.SortStableFunc(events.Items, func(a, b corev1.Event) int {
		return a.LastTimestamp.Compare(b.LastTimestamp.Time)
	})
	for _, e := range events.Items {
		if o.KeeperOwned() || relatedVolume(e) == o.Name {
			why := strings.TrimPrefix(e.Message, "Volume "+o.Name+": ")
			problem = fmt.Sprint("its restore has failed and is being retried: ", why)
		}
	}
	return problem
}

// relatedVolume returns the name of the Volume that a restore event is about. Released node plugins
// name it only in the message.
func relatedVolume(e corev1.Event) string {
	if e.Related != nil {
		return e.Related.Name
	}
	subject, _, _ := strings.Cut(e.Message, ": ")
	return strings.TrimPrefix(subject, "Volume ")
}
